import { execFileSync } from 'node:child_process';
import { existsSync, mkdtempSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { basename, join, resolve } from 'node:path';
import { SOURCE_LAUNCHER } from '../../spec/built.ts';
import { checkOut, hasCommit } from '../../spec/check-out.ts';

/** A version of Quorate. */
export interface Code {
  readonly name: string;
  /** Its entry point. */
  readonly program: string;
  /** The source of its JavaScript client. */
  readonly client: string;
}

const LAUNCHER = 'src/quorate.mjs';
const CLIENT = 'client/src/quorate.ts';

export const THIS_CODE: Code = {
  name: 'this code',
  program: SOURCE_LAUNCHER,
  client: join(import.meta.dirname, '../..', CLIENT),
};

/** Resolves `--against`: a checkout with its own node_modules, or a commit, which runs with this checkout's. */
export function otherCode(against: string): Code {
  const directory = resolve(against);
  if (existsSync(join(directory, LAUNCHER)))
    return { name: nameOf(directory), program: join(directory, LAUNCHER), client: join(directory, CLIENT) };
  if (!hasCommit(against))
    throw new Error(
      `--against needs a commit of this repository or a directory with ${LAUNCHER}; got ${against}`,
    );
  const copy = checkOut(against, mkdtempSync(join(tmpdir(), 'former-')));
  return { name: against, program: join(copy, LAUNCHER), client: join(copy, CLIENT) };
}

/** Results are published, so they name a checkout by its commit rather than its path. */
function nameOf(directory: string): string {
  if (!existsSync(join(directory, '.git'))) return basename(directory);
  return execFileSync('git', ['rev-parse', '--short', 'HEAD'], { cwd: directory, encoding: 'utf8' }).trim();
}
