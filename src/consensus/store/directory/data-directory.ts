/**
 * Opens or creates a store. Creation has three steps, each durable before the next begins: the manifest is marked
 * `creating`, the data file and the journal are written with the new identity, and the manifest is marked `ready`.
 * After a crash in between, creation starts over, which is safe because no peer has seen the store yet.
 */

import { randomUUID } from 'node:crypto';
import { existsSync } from 'node:fs';
import { mkdtemp, open, rm } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import type { Clock } from '../../../base/clock.ts';
import type { StateMachine } from '../../register/machine.ts';
import { DamageError, StoreError, withoutManifest } from '../errors.ts';
import { checkpoint, confirmCheckpoint, firstCheckpoint } from '../generations/checkpoint.ts';
import { FIRST_GENERATION, type JournalLocation } from '../journal/entry-format.ts';
import { GROWTH, JOURNAL_BYTES, Journal, trim } from '../journal/journal.ts';
import { type Recovered, recover, replay } from '../journal/recovery.ts';
import { openDatabase, openWithSpaceCheck } from '../lmdb/database.ts';
import type { OnDamage } from '../lmdb/lmdb-format.ts';
import { STORE_FORMAT } from '../migrations/format.ts';
import { migrate } from '../migrations/migrations.ts';
import { MIN_ROWS_PER_TRANSACTION } from '../space/space.ts';
import type { Durability } from '../store.ts';
import type { NodeRecord } from '../tables/codec.ts';
import { Contents } from '../tables/contents.ts';
import { MAX_FILTER_BYTES } from '../tables/key-filter.ts';
import { LEAVES_AT_STARTUP, LEAVES_AT_STARTUP_MS, verifyDataFile } from '../verification/data-file.ts';
import { freeListDamage } from '../verification/free-list.ts';
import { assertFreeSpace, freeBytes } from './directory.ts';
import { type Identification, MANIFEST_FILE, Manifest } from './manifest.ts';

export interface OpenedStore {
  readonly contents: Contents;
  readonly journal: Journal;
  readonly identification: Identification;
  readonly node: NodeRecord;
  /** False if the previous journal generation still has to be checkpointed. */
  readonly isCheckpointed: boolean;
}

interface OpeningOptions {
  readonly machine: StateMachine;
  readonly durability: Durability;
  readonly journalBytes: number;
  readonly endPhase?: (phase: string) => void;
  readonly onDamage: OnDamage;
  readonly clock: Clock;
}

/** Never mends damaged data, because that could lose Paxos promises. repair.ts replaces the whole store instead. */
export async function openDataDirectory(
  file: string,
  manifest: Manifest,
  { durability, journalBytes, endPhase = () => {}, onDamage, machine, clock }: OpeningOptions,
): Promise<OpenedStore> {
  endPhase('lock');
  const directory = dirname(file);
  const existing = manifest.read();
  if (existing === null && existsSync(file)) throw withoutManifest(file);
  if (existing?.damage !== undefined)
    throw existing.isDoubtful ? new StoreError(existing.damage) : new DamageError(existing.damage);
  const before = existing?.state === 'ready' ? existing : await create(file, manifest, journalBytes, machine);
  const { identity } = before;
  const deadline = clock.monotonic() + LEAVES_AT_STARTUP_MS;
  const isLate = () => clock.monotonic() > deadline;
  const damage = freeListDamage(file, verifyDataFile(file, { maxLeaves: LEAVES_AT_STARTUP, isLate }));
  if (damage !== null) throw damage;
  endPhase('verify');
  await migrate(file, manifest, onDamage, endPhase);
  // The journal's size follows the node's memory.
  const filterBytes = MAX_FILTER_BYTES * Math.min(1, journalBytes / JOURNAL_BYTES);
  const database = await openWithSpaceCheck(file, durability, { onDamage, filterBytes, clock });
  let journal: Journal | null = null;
  try {
    database.commits.begin();
    const location = { directory, identity, durability, bytes: journalBytes };
    const contents = new Contents(database, machine);
    const generation = firstGeneration(file, contents, identity);
    const recovered = await recover(location, generation);
    endPhase('read');
    restore(contents, location, recovered);
    endPhase('replay');
    contents.findUnfinished((error) => {
      throw error;
    });
    const isTight = ((await freeBytes(directory)) ?? Infinity) < 2 * JOURNAL_BYTES;
    if (isTight) await trim(location, recovered.current);
    journal = new Journal(location, recovered.current);
    if (isTight) await releasePrevious(file, contents, journal, generation);
    // A killed process may have left its last checkpoint in the page cache only, so it is repeated before the journal
    // reuses a file. An unfinished checkpoint can take seconds, so that one is left to the background.
    const isCheckpointed = isTight || journal.generation === generation;
    if (isCheckpointed) confirmCheckpoint(contents, journal.generation);
    const last = contents.node() as NodeRecord;
    // After a power failure, the journal may lack the latest incarnation, so the one in the manifest is considered too.
    const node = { ...last, incarnation: Math.max(last.incarnation, before.incarnation) + 1 };
    const identification = { ...before, incarnation: node.incarnation };
    await manifest.write(identification);
    const transaction = contents.prepare({ counters: [], allPending: [], shared: null }, node);
    await journal.append(transaction.bytes);
    transaction.apply();
    endPhase('flush');
    return { contents, journal, identification, node, isCheckpointed };
  } catch (error) {
    journal?.close();
    await database.writer.close();
    await database.root.close();
    throw error;
  }
}

/** Gives a store on a nearly full disk the space to run: checkpoints the previous generation, and shrinks its file. */
async function releasePrevious(
  file: string,
  contents: Contents,
  journal: Journal,
  firstUnstored: number,
): Promise<void> {
  contents.database.writer.rowsPerTransaction = MIN_ROWS_PER_TRANSACTION;
  if (firstUnstored < journal.generation) await checkpoint(contents, journal.generation, (step) => step);
  // A killed process may have left its checkpoint in the page cache only, and there may be no space to repeat it.
  const data = await open(file, 'r+');
  await data.datasync().finally(() => data.close());
  journal.limit(JOURNAL_BYTES / GROWTH);
  await journal.shrinkOther();
}

/** Verifies the store's identity, and returns the first journal generation that is not checkpointed. */
export function firstGeneration(file: string, contents: Contents, identity: string): number {
  const generation = contents.generation();
  const found = contents.node()?.identity ?? 'none';
  if (found === identity && generation !== null) return generation;
  throw otherStore(file, identity, found);
}

export function otherStore(file: string, expected: string, found: string): StoreError {
  return new StoreError(`${file}: expected store ${expected} (from ${MANIFEST_FILE}), found ${found}`);
}

/** Replays the journal into the memtables, which restores the state that the previous process left. Writes nothing. */
export function restore(
  contents: Contents,
  location: JournalLocation,
  { previous, current }: Recovered,
  onDamage?: OnDamage,
): void {
  if (previous !== null) {
    const isTail = previous.transactions.length < previous.entries - 1;
    replay(location, previous, (transaction) => contents.replay(transaction, isTail));
  }
  contents.rotate();
  replay(location, current, (transaction) => contents.replay(transaction, false));
  contents.restore(onDamage);
}

async function create(
  file: string,
  manifest: Manifest,
  bytes: number,
  machine: StateMachine,
): Promise<Identification> {
  const directory = dirname(file);
  const identity = randomUUID();
  const predecessor = manifest.read()?.predecessor;
  const identification = { identity, incarnation: 0, rejection: null, ...(predecessor && { predecessor }) };
  // An earlier release may have begun this store.
  await manifest.write({ ...identification, state: 'creating' }, STORE_FORMAT);
  await rm(file, { force: true });
  await rm(`${file}-lock`, { force: true });
  const database = await openWithSpaceCheck(file, 'disk');
  const location = { directory, identity, durability: 'disk', bytes } as const;
  try {
    firstCheckpoint(
      new Contents(database, machine),
      { identity, incarnation: 0, membership: null },
      FIRST_GENERATION,
    );
    await Journal.create(location);
  } catch (cause) {
    throw new StoreError(`${directory}: cannot be written`, { cause });
  } finally {
    await database.root.close();
  }
  const ready = { ...identification, state: 'ready' } as const;
  await manifest.write(ready);
  return ready;
}

/** Rejects if the file system of `directory` cannot hold a store. Leaves no files behind. */
export async function checkFileSystem(directory: string): Promise<void> {
  const trial = await mkdtemp(join(directory, 'trial-'));
  try {
    new Manifest(trial).release();
    await assertFreeSpace(trial);
    await openDatabase(join(trial, 'trial.mdb'), 'process').root.close();
  } finally {
    await rm(trial, { recursive: true, force: true });
  }
}
