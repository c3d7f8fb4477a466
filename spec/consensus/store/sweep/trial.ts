/** One trial of damage: a copy of a store gets a bad page, and is then read, written, checkpointed, read again and exported. */
import { cpSync, readFileSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { isDeepStrictEqual } from 'node:util';
import { EMPTY_REGISTER } from '../../../../src/consensus/paxos/message.ts';
import { StoreError } from '../../../../src/consensus/store/errors.ts';
import { DATA_FILE } from '../../../../src/consensus/store/lmdb-store.ts';
import { checkStore, withStoredSnapshot } from '../../../../src/consensus/store/repair/offline.ts';
import {
  entryKey,
  type NodeStore,
  type Snapshot,
  type StoreWrite,
} from '../../../../src/consensus/store/store.ts';
import { encodeContent } from '../../../../src/counter/entries/entry.ts';
import { COUNTER_MACHINE } from '../../../../src/counter/machine.ts';
import { restoredContent } from '../../../../src/service/backup/records.ts';
import { RESPONSE } from '../../../app/cli/backups.ts';
import * as samples from '../samples.ts';
import { createDirectory } from '../temporary.ts';
import { openTestStore } from '../test-store.ts';
import { overwrite, type Page, pagesOf } from './pages.ts';

const DUE = 2 ** 45;
const NAMES = Array.from({ length: 400 }, (_, at) => `customer:${String(at).padStart(3, '0')}`);
const VOTED = NAMES.filter((_, at) => at % 20 === 0).map((name) => `${name}:voted`);
/** Enough misses for the scans that build the key filters. */
const ABSENT = NAMES.filter((_, at) => at % 4 === 0).map((name) => `${name}:absent`);
const ROUNDS = 3;
const content = encodeContent(restoredContent(RESPONSE));

/** Each round creates, updates and deletes records all over each table, and makes their due times earlier. */
function stateIn(round: number, at: number) {
  if (round < 1 || (at + round) % 7 === 0) return null;
  const version = round - ((at + round) % 2);
  const [slot, due] = [version + 1, DUE + 10 * at - version];
  return {
    // A few records need overflow pages.
    register:
      at % 150 === 5 ? samples.chosen(slot, 10n ** 12_000n + BigInt(slot)) : samples.expiring(slot, due),
    row: { ...samples.row(NAMES[at] as string, 'key', slot, due), content },
    pending: samples.pending(slot),
  };
}

/** Half of the votes of its run stay open. */
function writeOfRound(round: number): StoreWrite {
  const changes = NAMES.map((counter, at) => ({
    counter,
    before: stateIn(round - 1, at),
    after: stateIn(round, at),
  })).filter(({ before, after }) => before?.row.expiresAt !== after?.row.expiresAt);
  const half = VOTED.length / 2;
  const marked = samples.run(100 * round, VOTED.slice(0, half));
  return {
    ...samples.nothing,
    shared: samples.sharedAt(round),
    runs: [marked, samples.run(marked.to, VOTED.slice(half))],
    chosenRuns: [marked],
    counters: changes.map(({ counter, after }) => ({
      counter,
      register: after?.register ?? EMPTY_REGISTER,
    })),
    allPending: changes.map(({ counter, after }) => ({ counter, pending: after?.pending ?? null })),
    entries: changes.map(({ counter, before, after }) => ({
      key: keyOf(counter),
      row: after?.row ?? null,
      replaces: before?.row.expiresAt ?? null,
    })),
  };
}

const keyOf = (name: string) => entryKey(samples.row(name, 'key', 1, DUE));
const everything = (snapshot: Snapshot) => [[...snapshot.counters()], [...snapshot.entries()]];
const SOME = NAMES.filter((_, at) => at % 9 === 0);

const inSnapshot = (read: (snapshot: Snapshot) => unknown) => (store: NodeStore) => {
  const snapshot = store.snapshot();
  try {
    return read(snapshot);
  } finally {
    snapshot.close();
  }
};

/** Everything that a node reads for a client, a catch-up, an export or a purge. */
const READS: ((store: NodeStore) => unknown)[] = [
  (store) => [store.identity, store.shared(), store.size(), store.entryCount(), store.highestVote()],
  ...[...ABSENT, ...NAMES, ...VOTED].map((name) => (store: NodeStore) => store.load(name)),
  ...[...ABSENT, ...NAMES].map((name) => (store: NodeStore) => store.entry(keyOf(name))),
  ...SOME.map((name) => (store: NodeStore) => store.names(name, 10)),
  ...SOME.map((name) => (store: NodeStore) => store.allPending(name, 10)),
  ...SOME.map((name) => (store: NodeStore) => store.registers(name.slice(0, -1), 20, name.slice(0, -1))),
  ...SOME.map((name) => inSnapshot((one) => [one.register(name), one.entry(keyOf(name))])),
  (store) => samples.allAbove(store, null, 50),
  (store) => samples.allEntriesAbove(store, null, 50),
  (store) => samples.allDue(store, 2 * DUE, 2_000, 2),
  (store) => samples.allDueEntries(store, 2 * DUE, 2_000, 2),
  inSnapshot(everything),
];

/** With a journal of one byte, each write starts a generation. */
const open = (directory: string, journalBytes: number, damaged = () => {}) =>
  openTestStore({ directory, durability: 'process', journalBytes, damaged });

/** Afterward, the memtables have none of the earlier writes. */
export async function checkpointAll(store: NodeStore): Promise<void> {
  for (const _ of [1, 2, 3]) await samples.persist(store, { ...samples.nothing, shared: store.shared() });
}

/** Creates a store in `directory`, and returns the earlier copies of its data file, from the oldest on. */
export async function createTemplate(directory: string): Promise<Buffer[]> {
  const history: Buffer[] = [];
  for (let round = 1; round <= ROUNDS; round += 1) {
    const store = await open(directory, 1);
    history.push(readFileSync(join(directory, DATA_FILE)));
    await samples.persist(store, writeOfRound(round));
    await checkpointAll(store);
    await store.close();
  }
  return history;
}

export interface Trial {
  /** Picks one of the pages, which opening the store may have moved, and returns its damaged bytes. */
  readonly damage: (pages: readonly Page[]) => readonly [Page, Buffer] | null;
  /** Damage to an open store gets past the checks at startup, as most damage to a large file does. */
  readonly isOpen: boolean;
  readonly writes: boolean;
}

const FAILED = Symbol('failed');

function failed(error: unknown): typeof FAILED {
  if (error instanceof StoreError) return FAILED;
  throw error;
}

/** The results of READS before and after the write, and the offline export. Each is FAILED if it reported damage. */
async function observe(template: string, trial: Trial | null, writes: boolean) {
  const directory = await createDirectory();
  cpSync(template, directory, { recursive: true });
  const damage = () => {
    const file = join(directory, DATA_FILE);
    const [page, bytes] = trial?.damage(pagesOf(readFileSync(file))) ?? [];
    if (page !== undefined && bytes !== undefined) overwrite(file, page.number, bytes);
  };
  const seen = { before: [] as unknown[], after: [] as unknown[], isWritten: false, isStopped: false };
  const stop = () => {
    seen.isStopped = true;
  };
  const readAll = (store: NodeStore) =>
    Promise.all(READS.map((read) => Promise.try(read, store).catch(failed)));
  try {
    if (trial?.isOpen === false) damage();
    const store = await open(directory, writes ? 1 : 2 ** 20, stop).catch(failed);
    if (store === FAILED) stop();
    else {
      if (trial?.isOpen === true) damage();
      seen.before = await readAll(store);
      if (writes) {
        seen.isWritten = (await samples.persist(store, writeOfRound(ROUNDS + 1)).catch(failed)) !== FAILED;
        if ((await checkpointAll(store).catch(failed)) === FAILED) stop();
        seen.after = await readAll(store);
      }
      await store.close();
    }
    let isSkipped = false;
    const onDamage = () => {
      isSkipped = true;
    };
    const exported = await withStoredSnapshot(COUNTER_MACHINE, directory, onDamage, async (one) =>
      everything(one),
    ).catch(failed);
    const isIntact = (await checkStore(COUNTER_MACHINE, directory)).damages.length === 0;
    return { ...seen, exported: isSkipped ? FAILED : exported, isIntact };
  } finally {
    rmSync(directory, { recursive: true });
  }
}

/** `unnoticed` means that every answer was right. `unreported` means that a read failed, but the node would have kept running. */
export type Outcome = 'unnoticed' | 'found' | 'unreported' | `wrong: ${string}`;

/** Returns a function that runs a trial on a copy of `template`. */
export async function trialsOn(template: string): Promise<(trial: Trial) => Promise<Outcome>> {
  const [unwritten, written] = [await observe(template, null, false), await observe(template, null, true)];
  if (!written.isIntact || [...written.before, ...written.after].includes(FAILED))
    throw new Error('a false alarm');
  return async (trial) => {
    const seen = await observe(template, trial, trial.writes);
    const isWrong = (found: unknown, expected: unknown) =>
      found !== FAILED && !isDeepStrictEqual(found, expected);
    for (const [phase, expected] of [
      ['before', written.before],
      ['after', seen.isWritten ? written.after : written.before],
    ] as const) {
      const at = seen[phase].findIndex((found, index) => isWrong(found, expected[index]));
      if (at >= 0) return `wrong: read ${at}, ${phase} the write`;
    }
    if (isWrong(seen.exported, (seen.isWritten ? written : unwritten).exported)) return 'wrong: the export';
    if (seen.exported === FAILED && seen.isIntact) return 'wrong: the check';
    if (!seen.isStopped && [...seen.before, ...seen.after].includes(FAILED)) return 'unreported';
    return seen.isStopped || !seen.isIntact ? 'found' : 'unnoticed';
  };
}
