/** Reads every record in a data directory, and changes nothing there. */
import { stat } from 'node:fs/promises';
import { join, resolve } from 'node:path';
import type { Membership } from '../cluster/membership.ts';
import { type Database, NODE } from './database.ts';
import { assertFreeSpace } from './directory.ts';
import { FullDiskError, NoStoreError, StoreError, StoreInUseError } from './errors.ts';
import { DATA_FILE } from './lmdb-store.ts';
import type { Manifested } from './manifest.ts';
import { openReadOnly } from './reading.ts';

/** The most damages that are reported. More of them say nothing new. */
const MOST = 10;

export interface StoreContents {
  readonly manifest: Manifested;
  /** The number of counters, without damaged ones. */
  readonly counters: number;
  /** Increments that were answered 202 and are not known to be counted: of how many counters, and their sum. */
  readonly pending: { readonly counters: number; readonly sum: bigint };
  /** Null if the node has no config yet. */
  readonly membership: Membership | null;
}

export interface Checked {
  readonly directory: string;
  readonly lastWritten: Date | null;
  /** Null if nothing can be read. */
  readonly contents: StoreContents | null;
  /** Each error names its file. Empty if the data are sound. */
  readonly damages: readonly StoreError[];
  /** The number of further damages. */
  readonly moreDamages: number;
  /** The disk has too little room for a start. */
  readonly lack: FullDiskError | null;
}

/** Rejects if a node uses the data, and if there are none. */
export async function checkStore(path: string): Promise<Checked> {
  const directory = resolve(path);
  const damages: StoreError[] = [];
  const damaged = (error: StoreError) => void damages.push(error);
  let contents: StoreContents | null = null;
  try {
    const { manifest, database, close } = await openReadOnly(directory, damaged);
    try {
      contents = { manifest, ...examine(database, damaged) };
    } finally {
      await close();
    }
  } catch (error) {
    const isDamage = error instanceof StoreError && !(error instanceof StoreInUseError);
    if (!isDamage || error instanceof NoStoreError) throw error;
    damaged(error);
  }
  return {
    directory,
    lastWritten: await lastWritten(directory),
    contents,
    damages: damages.slice(0, MOST),
    moreDamages: Math.max(0, damages.length - MOST),
    lack: await assertFreeSpace(directory).then(
      () => null,
      (error: unknown) => (error instanceof FullDiskError ? error : null),
    ),
  };
}

function examine(database: Database, damaged: (error: StoreError) => void): Omit<StoreContents, 'manifest'> {
  const { registers, allPending, changes, nodes, meta, progress } = database;
  const pending = [...allPending.intact(damaged)].map(([, { sealed, open }]) =>
    [sealed, open].reduce((sum, batch) => sum + (batch?.amount ?? 0n), 0n),
  );
  for (const table of [changes, nodes, meta, progress]) for (const _ of table.intact(damaged));
  let counters = 0;
  for (const _ of registers.intact(damaged)) counters += 1;
  return {
    counters,
    pending: { counters: pending.length, sum: pending.reduce((sum, amount) => sum + amount, 0n) },
    membership: meta.read(NODE)?.membership ?? null,
  };
}

async function lastWritten(directory: string): Promise<Date | null> {
  const files = ['journal-0', 'journal-1', DATA_FILE];
  const found = await Promise.all(files.map((name) => stat(join(directory, name)).catch(() => null)));
  const times = found.flatMap((file) => file?.mtimeMs ?? []);
  return times.length === 0 ? null : new Date(Math.max(...times));
}
