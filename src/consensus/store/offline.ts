/** Read-only access to the data directory of a stopped node, for `quorate check` and `quorate export --data`. */

import { constants, existsSync } from 'node:fs';
import { access, mkdtemp, readdir, rm, stat, symlink } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { explain } from '../../base/observe/explain.ts';
import type { Membership } from '../cluster/membership.ts';
import type { NodeId } from '../paxos/ballot.ts';
import type { StateMachine } from '../register/machine.ts';
import { ID_LENGTH } from '../register/recent-entries.ts';
import { pendingRecords } from './codec.ts';
import { Contents } from './contents.ts';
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
import { WITNESSED_FORMAT } from './format.ts';
import { freeListDamage } from './free-list.ts';
import { JOURNAL_BYTES, type JournalLocation, LOST_ENTRY, recover, tornEntry } from './journal.ts';
import { damaged } from './lmdb-format.ts';
import { DATA_FILE } from './lmdb-store.ts';
import { type Identification, MANIFEST_FILE, Manifest } from './manifest.ts';
import { type Losses, salvage } from './salvage.ts';
import { takeSnapshot } from './snapshot.ts';
import { StaleCounters } from './stale-counters.ts';
import type { Snapshot } from './store.ts';

/** LMDB's lock file goes here if possible, so that a store on a full disk can still be read. */
const TMPFS = '/dev/shm';

type OnDamage = (error: StoreError) => void;

interface Replayed {
  /** Null if the whole journal was replayed. */
  readonly losses: Losses | null;
  /** Set if only its last entry is invalid, which doesn't keep a node from starting. */
  readonly torn: StoreError | null;
}

/** No node can start on the store until it is closed. */
interface ReadOnlyStore extends Replayed {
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
    const isWitnessed = format >= WITNESSED_FORMAT;
    const database = openDatabase(file, 'process', {
      readOnlyLink: join(lockDirectory, DATA_FILE),
      witnesses: isWitnessed ? 'optional' : 'ignored',
      salvagesMeta: true,
    });
    opened.defer(() => database.root.close());
    for (const { name, witnesses } of database.tables)
      if (isWitnessed && witnesses === null)
        onDamage(corruption(file, `the witnesses of ${name} are missing`));
    const contents = new Contents(database, machine);
    const generation = firstGeneration(file, contents, identity);
    const journal = { directory, identity, durability: 'process', bytes: JOURNAL_BYTES } as const;
    const replayed = await replayJournal(contents, journal, generation, onDamage);
    contents.findUnfinished(onDamage);
    return { format, identification, contents, ...replayed, close: () => opened.disposeAsync() };
  } catch (error) {
    await opened.disposeAsync();
    throw error;
  }
}

async function replayJournal(
  contents: Contents,
  journal: JournalLocation,
  generation: number,
  onDamage: OnDamage,
): Promise<Replayed> {
  const recovered = await recover(journal, generation).catch((error: unknown) => {
    if (!(error instanceof StoreError)) throw error;
    onDamage(error);
    return null;
  });
  const torn = recovered && tornEntry(journal, recovered.current);
  if (recovered === null || torn !== null) return { losses: salvage(contents, journal, generation), torn };
  restore(contents, journal, recovered);
  return { losses: null, torn };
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
    `${directory}: no node data found. Check the path. If this is the directory that a member runs on, and it had data, ` +
      'treat its disk as lost: start the node, then run `quorate members replace ADDRESS ADDRESS --forget` with its address in both places',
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
  /** The same increments, as the sum for each counter. */
  readonly pendingByCounter: readonly (readonly [counter: string, sum: bigint])[];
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
  /** Whether every record is intact now, and the only damage is what the node has marked in its manifest. */
  readonly isOnlyMarked: boolean;
  /** How many more errors were found beyond MAX_REPORTED_ERRORS. */
  readonly moreDamages: number;
  /** Set if the journal's last entry is invalid. That is normal after a power failure, so it doesn't count as damage. */
  readonly torn: StoreError | null;
  /** The counters that are known to be affected by the damage or by that entry. */
  readonly stale: readonly string[];
  /** Set if the disk has too little free space for the node to start. */
  readonly lack: FullDiskError | null;
}

/** Reads and verifies every record. Rejects if a node is using the directory, or if it holds no store. */
export async function checkStore(machine: StateMachine, path: string): Promise<Checked> {
  const directory = resolve(path);
  const damages: StoreError[] = [];
  const onDamage = (error: StoreError) => void damages.push(error);
  let contents: StoreContents | null = null;
  let doubts: Pick<Checked, 'torn' | 'stale'> = { torn: null, stale: [] };
  let isOnlyMarked = false;
  try {
    const {
      format,
      identification,
      contents: stored,
      losses,
      torn,
      close,
    } = await openReadOnly(machine, directory, onDamage);
    try {
      contents = { format, identification, ...scan(stored, onDamage) };
      doubts = { torn, stale: new StaleCounters(stored, damages, losses).names };
      if (damages.length === 0) unlessDamaged(() => lookUpAll(stored), onDamage);
      // A failing disk may return different bytes each time.
      const { damage } = identification;
      isOnlyMarked = damage !== undefined && !damage.endsWith(LOST_ENTRY) && damages.length === 0;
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
    ...doubts,
    damages: damages.slice(0, MAX_REPORTED_ERRORS),
    isOnlyMarked,
    moreDamages: Math.max(0, damages.length - MAX_REPORTED_ERRORS),
    lack: await assertFreeSpace(directory).then(
      () => null,
      (error: unknown) => (error instanceof FullDiskError ? error : null),
    ),
  };
}

function scan(contents: Contents, onDamage: OnDamage): Omit<StoreContents, 'format' | 'identification'> {
  const { registers, entries, allPending, meta } = contents.database;
  for (const _ of meta.stored.readable(null, undefined, onDamage));
  let keys = 0;
  for (const [key, { content }] of entries.intact(contents.entryRecords, onDamage)) {
    // A node decodes the content only when the key is used again.
    try {
      const id = key.slice(-ID_LENGTH);
      contents.machine.checkEntry(id, content);
      if (contents.machine.countsAsKey(id)) keys += 1;
    } catch (error) {
      onDamage(damaged(entries, key, explain(error)));
    }
  }
  const pending = [...allPending.intact(pendingRecords, onDamage)].map(
    ([counter, { sealed, open }]) => [counter, (sealed?.amount ?? 0n) + (open?.amount ?? 0n)] as const,
  );
  let counters = 0;
  for (const _ of registers.intact(contents.registerRecords, onDamage)) counters += 1;
  return {
    counters,
    keys,
    pending: { counters: pending.length, sum: pending.reduce((sum, [, amount]) => sum + amount, 0n) },
    pendingByCounter: pending,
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
 * Runs `read` on a snapshot of the intact records. `self` is the ID of the store's node. `onDamage` gets each error once. If it
 * gets none, the snapshot is complete.
 */
export async function withStoredSnapshot<T>(
  machine: StateMachine,
  directory: string,
  onDamage: OnDamage,
  read: (snapshot: Snapshot, self: NodeId, membership: Membership | null, stale: StaleCounters) => Promise<T>,
): Promise<T> {
  const damages = new Map<string, StoreError>();
  const report = (error: StoreError) => {
    if (!damages.has(error.message)) onDamage(error);
    damages.set(error.message, error);
  };
  const { identification, contents, losses, torn, close } = await openReadOnly(machine, directory, report);
  try {
    if (torn !== null) report(torn);
    // What is exported of a counter depends on damage in other tables, so all of them are scanned first.
    const { membership } = scan(contents, report);
    // The node may have found damage that leaves no trace, such as zeros in place of the journal's last entries.
    if (damages.size === 0 && identification.damage !== undefined)
      report(new StoreError(identification.damage));
    const stale = new StaleCounters(contents, [...damages.values()], losses);
    const whole = takeSnapshot(contents, report);
    const entries = () => Iterator.from(whole.entries()).filter((row) => !stale.isAhead(row));
    const self = membership?.self ?? identification.identity;
    return await read({ ...whole, entries }, self, membership, stale).finally(() => whole.close());
  } finally {
    await close();
  }
}
