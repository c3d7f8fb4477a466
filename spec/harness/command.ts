/** What the harness's commands have in common. */
import { mkdtemp, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { buildChallenge } from '../../scripts/challenge.ts';

const INTERRUPTED = 130;

/** A signal's default action would skip the cleanup that an exit runs. */
export function cleanUpOnInterrupt(): void {
  for (const signal of ['SIGINT', 'SIGTERM'] as const) process.on(signal, () => process.exit(INTERRUPTED));
}

export async function build(): Promise<string> {
  const tarball = 'dist/challenge.tar.gz';
  console.log(`building ${tarball}`);
  await buildChallenge(tarball);
  return tarball;
}

export async function keep(logs: readonly string[]): Promise<string> {
  const directory = await mkdtemp(join(tmpdir(), 'quorate-logs-'));
  await Promise.all(logs.map((log, index) => writeFile(join(directory, `${index + 1}.log`), log)));
  return directory;
}
