import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { ExecutionContext } from 'ava';
import { writeBackup } from '../../../src/service/backup/file.ts';
import {
  type BackupRecord,
  type CounterRecord,
  type EntryRecord,
  isEntry,
} from '../../../src/service/backup/records.ts';
import { FakeClock } from '../../fake-clock.ts';
import { exported } from '../../protocols/http/harness.ts';
import { parsed } from '../../service/backup/parsed.ts';

/** The content of a backup file. `records` must be in the order of the file. */
export async function backupOf(records: readonly BackupRecord[], horizon = 0): Promise<string> {
  const file = writeBackup(
    { consistency: 'linearizable', source: 'test', clock: new FakeClock() },
    exported(records, { horizon }),
    async () => {},
  );
  return (await Array.fromAsync(file)).join('');
}

/** Rejects unless `backup` is complete. */
export function recordsIn(backup: string): Promise<BackupRecord[]> {
  return parsed([Buffer.from(backup)]);
}

export async function countersIn(backup: string): Promise<CounterRecord[]> {
  return (await recordsIn(backup)).filter((record): record is CounterRecord => !isEntry(record));
}

/** The path of a file in a directory of its own, which is removed after the test. */
export async function fileWith(t: ExecutionContext, content: string): Promise<string> {
  const directory = await mkdtemp(join(tmpdir(), 'quorate-backup-'));
  t.teardown(() => rm(directory, { recursive: true, force: true }));
  const file = join(directory, 'counters.ndjson');
  await writeFile(file, content);
  return file;
}

const LATER = 2 ** 50;

export const HOLD = {
  name: 'a',
  id: `h${'a'.repeat(22)}`,
  expiresAt: LATER,
  hold: {
    digest: 'd'.repeat(11),
    status: 'held',
    amount: '4',
    committed: '0',
    expiresAt: LATER,
    generation: 0,
    group: 1,
    tags: [],
    hasRejectedCommit: false,
    min: null,
    max: '10',
    limits: [],
    expiry: null,
  },
} satisfies EntryRecord;

export const RESPONSE = {
  name: 'a',
  id: `k${'a'.repeat(22)}`,
  expiresAt: LATER,
  response: {
    digest: 'd'.repeat(11),
    number: 0,
    time: 1,
    result: 'counted',
    before: null,
    after: { value: '1' },
  },
} satisfies EntryRecord;
