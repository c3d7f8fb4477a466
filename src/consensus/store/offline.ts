/** Read-only access to the data directory of a stopped node, for `quorate check` and `quorate export --data`. */

import { constants, existsSync } from 'node:fs';
import { access, mkdtemp, readdir, rm, stat, symlink } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { explain } from '../../base/observe/explain.ts';
import type { Membership } from '../cluster/membership.ts';
import type { NodeId } from '../paxos/ballot.ts';
import type { StateMachine } from '../register/machine.ts';
import type { EntryRow } from '../register/recent-entries.ts';
import { pendingRecords } from './codec.ts';
import { Contents, rowOf } from './contents.ts';
import { firstGeneration, restore } from './data-directory.ts';
import { corruption, verifyDataFile } from './data-file.ts';
import { openDatabase } from './database.ts';
import { assertFreeSpace } from './directory.ts';
import {
  FullDiskError,
  NoStoreError,
  StoreError,
  StoreInUseError,
  unlessDamaged,
  withoutManifest,
} from './errors.ts';
import { freeListDamage } from './free-list.ts';
import { JOURNAL_BYTES, recover } from './journal.ts';
import { damaged } from './lmdb-format.ts';
import { DATA_FILE } from './lmdb-store.ts';
import { type Identification, MANIFEST_FILE, Manifest } from './manifest.ts';
import { takeSnapshot } from './snapshot.ts';
import type { Snapshot } from './store.ts';
import { hasWitnesses } from './witnesses.ts';

/** LMDB's lock file goes here if possible, so that a store on a full disk can still be read. */
const TMPFS = '/dev/shm';

type OnDamage = (error: StoreError) => void;

/** No node can start on the store until it is closed. */
interface ReadOnlyStore {
  readonly format: number;
  readonly identification: Identification;
  readonly contents: Contents;
  close(): Promise<void>;
}

/** Rejects if a node is using the directory, or if nothing in it can be read. */
async function openReadOnly(machine: StateMachine, path: string, onDamage: OnDamage): Promise<ReadOnlyStore> {
  const directory = resolve(path);
  const file = join(directory, DATA_FILE);
  await assertReadable(directory);
  const opened = new AsyncDisposableStack();
  try {
    if (!existsSync(join(directory, MANIFEST_FILE))) throw withoutManifest(file);
    const lock = opened.adopt(new Manifest(directory, true), (one) => one.release());
    const identification = lock.read();
    if (identification === null) throw withoutManifest(file);
    if (identification.state === 'creating') {
      throw new NoStoreError(`${directory}: the first start of this node did not finish. Start it again`);
    }
    const { identity } = identification;
    const { format } = lock;
    const damage = freeListDamage(file, verifyDataFile(file));
    if (damage !== null) onDamage(damage);
    const parent = existsSync(TMPFS) ? TMPFS : tmpdir();
    const lockDirectory = await mkdtemp(join(parent, 'quorate-read-'));
    opened.defer(() => rm(lockDirectory, { recursive: true }));
    await symlink(file, join(lockDirectory, DATA_FILE));
    const isWitnessed = hasWitnesses(format, identification);
    const database = openDatabase(file, 'process', {
      readOnlyLink: join(lockDirectory, DATA_FILE),
      witnesses: isWitnessed ? 'optional' : 'ignored',
    });
    opened.defer(() => database.root.close());
    for (const { name, witnesses } of database.tables)
      if (isWitnessed && witnesses === null)
        onDamage(corruption(file, `the witnesses of ${name} are missing`));
    const contents = new Contents(database, machine);
    const generation = firstGeneration(file, contents, identity);
    const journal = { directory, identity, durability: 'process', bytes: JOURNAL_BYTES } as const;
    const recovered = await recover(journal, generation).catch((error: unknown) => {
      if (!(error instanceof StoreError)) throw error;
      onDamage(error);
      return null;
    });
    if (recovered === null) contents.restore();
    else restore(contents, journal, recovered);
    contents.findUnfinished(onDamage);
    return { format, identification, contents, close: () => opened.disposeAsync() };
  } catch (error) {
    await opened.disposeAsync();
    throw error;
  }
}

/** Distinguishes missing permissions and missing data from damage. */
async function assertReadable(directory: string): Promise<void> {
  const names: readonly string[] = await readdir(directory).catch((cause: NodeJS.ErrnoException) => {
    if (cause.code === 'ENOENT') return [];
    throw new NoStoreError(`${directory}: expected a directory that this user can read`, { cause });
  });
  for (const name of names) {
    await access(join(directory, name), constants.R_OK).catch((cause: unknown) => {
      throw new NoStoreError(`${directory}: expected files that this user can read`, { cause });
    });
  }
  if (names.includes(MANIFEST_FILE) || names.includes(DATA_FILE)) return;
  throw new NoStoreError(
    `${directory}: no node data found. If this node had data, treat its disk as lost: start the node, then run ` +
      '`quorate members replace ADDRESS ADDRESS` with its address in both places',
  );
}

const MAX_REPORTED_ERRORS = 10;

export interface StoreContents {
  readonly format: number;
  readonly identification: Identification;
  /** The number of intact counters. */
  readonly counters: number;
  /** The number of intact entries: idempotency keys and holds. */
  readonly keys: number;
  /** Increments acknowledged with 202 that may not be committed yet: how many counters have some, and their sum. */
  readonly pending: { readonly counters: number; readonly sum: bigint };
  /** Null if the node has no configuration yet. */
  readonly membership: Membership | null;
}

export interface Checked {
  readonly directory: string;
  readonly lastWritten: Date | null;
  /** Null if nothing can be read. */
  readonly contents: StoreContents | null;
  /** Each error names its file. Empty if the data is intact. */
  readonly damages: readonly StoreError[];
  /** How many more errors were found beyond MAX_REPORTED_ERRORS. */
  readonly moreDamages: number;
  /** Set if the disk has too little free space for the node to start. */
  readonly lack: FullDiskError | null;
}

/** Reads and verifies every record. Rejects if a node is using the directory, or if it holds no store. */
export async function checkStore(machine: StateMachine, path: string): Promise<Checked> {
  const directory = resolve(path);
  const damages: StoreError[] = [];
  const onDamage = (error: StoreError) => void damages.push(error);
  let contents: StoreContents | null = null;
  try {
    const {
      format,
      identification,
      contents: stored,
      close,
    } = await openReadOnly(machine, directory, onDamage);
    try {
      contents = { format, identification, ...scan(stored, onDamage) };
      if (damages.length === 0) unlessDamaged(() => lookUpAll(stored), onDamage);
      // A failing disk may return different bytes each time.
      const { damage } = identification;
      if (damage !== undefined && !damages.some(({ message }) => message === damage))
        damages.unshift(new StoreError(damage));
    } finally {
      await close();
    }
  } catch (error) {
    const isDamage = error instanceof StoreError && !(error instanceof StoreInUseError);
    if (!isDamage || error instanceof NoStoreError) throw error;
    onDamage(error);
  }
  return {
    directory,
    lastWritten: await lastWritten(directory),
    contents,
    damages: damages.slice(0, MAX_REPORTED_ERRORS),
    moreDamages: Math.max(0, damages.length - MAX_REPORTED_ERRORS),
    lack: await assertFreeSpace(directory).then(
      () => null,
      (error: unknown) => (error instanceof FullDiskError ? error : null),
    ),
  };
}

function scan(contents: Contents, onDamage: OnDamage): Omit<StoreContents, 'format' | 'identification'> {
  const { registers, entries, allPending } = contents.database;
  let keys = 0;
  for (const [key, { content }] of entries.intact(contents.entryRecords, onDamage)) {
    // A node decodes the content only when the key is used again.
    try {
      contents.machine.checkEntry(content);
      keys += 1;
    } catch (error) {
      onDamage(damaged(entries, key, explain(error)));
    }
  }
  const pending = [...allPending.intact(pendingRecords, onDamage)].map(([, { sealed, open }]) =>
    [sealed, open].reduce((sum, batch) => sum + (batch?.amount ?? 0n), 0n),
  );
  let counters = 0;
  for (const _ of registers.intact(contents.registerRecords, onDamage)) counters += 1;
  return {
    counters,
    keys,
    pending: { counters: pending.length, sum: pending.reduce((sum, amount) => sum + amount, 0n) },
    membership: contents.node()?.membership ?? null,
  };
}

/** A scan doesn't pass through the branch pages. This also covers the tables that `scan` leaves out. */
function lookUpAll({ database }: Contents): void {
  for (const table of database.tables) for (const { key } of table.after(null)) table.get(key);
}

async function lastWritten(directory: string): Promise<Date | null> {
  const files = ['journal-0', 'journal-1', DATA_FILE];
  const found = await Promise.all(files.map((name) => stat(join(directory, name)).catch(() => null)));
  const times = found.flatMap((file) => file?.mtimeMs ?? []);
  return times.length === 0 ? null : new Date(Math.max(...times));
}

/**
 * Leaves out the entries of damaged counters. They would suppress the retries of writes that an older backup lacks.
 * Only a lookup distinguishes a damaged counter from a deleted one. It also fails for intact counters near the damage, so a scan confirms it.
 */
function* entriesOfIntactCounters(contents: Contents, whole: Snapshot): Generator<EntryRow> {
  const { registers, entries } = contents.database;
  const ignore = () => {};
  const lost = new Set<string>();
  for (const [key, record] of entries.intact(contents.entryRecords, ignore)) {
    const { counter } = rowOf(key, record);
    unlessDamaged(
      () => registers.read(counter, contents.registerRecords),
      () => lost.add(counter),
    );
  }
  for (const [name] of registers.intact(contents.registerRecords, ignore)) lost.delete(name);
  for (const row of whole.entries()) if (!lost.has(row.counter)) yield row;
}

/** Runs `read` on a snapshot of the intact records. It must read the counters before the entries. `self` is the ID of the store's node. */
export async function withStoredSnapshot<T>(
  machine: StateMachine,
  directory: string,
  onDamage: OnDamage,
  read: (snapshot: Snapshot, self: NodeId, membership: Membership | null) => Promise<T>,
): Promise<T> {
  const { identification, contents, close } = await openReadOnly(machine, directory, onDamage);
  try {
    let isDamaged = false;
    const whole = takeSnapshot(contents, (error) => {
      isDamaged = true;
      onDamage(error);
    });
    const snapshot = {
      ...whole,
      entries: () => (isDamaged ? entriesOfIntactCounters(contents, whole) : whole.entries()),
    };
    const membership = contents.node()?.membership ?? null;
    return await read(snapshot, membership?.self ?? identification.identity, membership).finally(() =>
      snapshot.close(),
    );
  } finally {
    await close();
  }
}
