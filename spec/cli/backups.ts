import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { ExecutionContext } from 'ava';
import { type CounterRecord, jsonLine } from '../../src/api/backup.ts';
import { readBackup, writeBackup } from '../../src/cli/backup-file.ts';

/** The content of a backup file. `records` must be sorted by name. */
export async function backupOf(records: readonly CounterRecord[]): Promise<string> {
  async function* pages() {
    yield { lines: records.map(jsonLine).join(''), counters: records.length };
  }
  const pieces = await Array.fromAsync(writeBackup({ consistency: 'linearizable', source: 'test' }, pages()));
  return pieces.join('');
}

/** Rejects unless `backup` is complete. */
export function recordsIn(backup: string): Promise<CounterRecord[]> {
  return Array.fromAsync(readBackup([Buffer.from(backup)]));
}

/** The path of a file in a directory of its own, which is removed after the test. */
export async function fileWith(t: ExecutionContext, content: string): Promise<string> {
  const directory = await mkdtemp(join(tmpdir(), 'quorate-backup-'));
  t.teardown(() => rm(directory, { recursive: true, force: true }));
  const file = join(directory, 'counters.ndjson');
  await writeFile(file, content);
  return file;
}
