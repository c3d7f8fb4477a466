/** A token file, created with the CLI. */
import { randomBytes } from 'node:crypto';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { withResource } from '../resources.ts';
import { quorate } from './quorate.ts';

export interface Tokens {
  /** The flags that make a node use it. */
  readonly flags: readonly string[];
  readonly admin: string;
  /** Can read and write the counters whose names start with the prefix. */
  readonly client: string;
}

export function withTokens<T>(use: (tokens: Tokens) => Promise<T>, prefix = 'bench-'): Promise<T> {
  return withResource(
    mkdtemp(join(tmpdir(), 'quorate-tokens-')),
    (directory) => rm(directory, { recursive: true }),
    async (directory) => {
      const file = join(directory, 'tokens.json');
      const admin = await add(file, 'admin', '--admin');
      const client = await add(file, 'client', '--read', prefix, '--add', prefix);
      // A node with tokens has to authenticate its peers.
      const secret = join(directory, 'secret');
      await writeFile(secret, randomBytes(32).toString('base64'));
      return use({ flags: ['--tokens', file, '--secret', secret], admin, client });
    },
  );
}

async function add(file: string, ...args: readonly string[]): Promise<string> {
  const { code, output, errors } = await quorate('tokens', 'add', ...args, '--file', file);
  if (code !== 0) throw new Error(errors);
  return output.trim();
}
