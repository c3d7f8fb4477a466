/** A flipped bit in a record never causes a wrong answer: each read is right, or reports the damage. */

import { cpSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { isDeepStrictEqual } from 'node:util';
import test, { type ExecutionContext } from 'ava';
import { StoreError } from '../../../../src/consensus/store/errors.ts';
import { recover } from '../../../../src/consensus/store/journal/recovery.ts';
import { checkStore, withStoredSnapshot } from '../../../../src/consensus/store/repair/offline.ts';
import { entryKey, type NodeStore, type Snapshot } from '../../../../src/consensus/store/store.ts';
import { encodeContent } from '../../../../src/counter/entries/entry.ts';
import { COUNTER_MACHINE } from '../../../../src/counter/machine.ts';
import { restoredContent } from '../../../../src/service/backup/records.ts';
import { SeededRandom } from '../../../../testbed/random.ts';
import { RESPONSE } from '../../../app/cli/backups.ts';
import { seeds, sized } from '../../../extent.ts';
import * as samples from '../samples.ts';
import { createDirectory, temporaryDirectory } from '../temporary.ts';
import { openTestStore } from '../test-store.ts';

const { allAbove, allEntriesAbove, chosen, counterWrite, persist, row, writeOf } = samples;

const FLIPS = seeds(60, 2_000).map((seed) => seed - 1);
const PAGE = 4_096;
const LATER = 2 ** 45;
/** Many of them differ in one bit. */
const NAMES = Array.from({ length: 400 }, (_, at) => `api:${String(at).padStart(3, '0')}`);
/** A third of the names have no record, so that new ones go between the old ones. */
const STORED = NAMES.filter((_, at) => at % 3 !== 0);
const content = encodeContent(restoredContent(RESPONSE));
const rowOf = (name: string, slot = 1) => ({ ...row(name, 'key', slot, LATER), content });

const open = (directory: string, journalBytes = 2 ** 20) =>
  openTestStore({ directory, durability: 'process', journalBytes });

/** Everything that a node reads for a client, a catch-up, a state transfer or an export. */
const READS: ((store: NodeStore) => unknown)[] = [
  ({ identity, membership }) => ({ identity, membership }),
  (store) => [store.shared(), store.size(), store.entryCount(), store.highestVote()],
  ...NAMES.map((name) => (store: NodeStore) => store.load(name)),
  ...NAMES.map((name) => (store: NodeStore) => store.entry(entryKey(rowOf(name)))),
  ...NAMES.map((name) => (store: NodeStore) => [store.names(name, 2), store.allPending(name, 1)]),
  ...NAMES.map((name) => (store: NodeStore) => store.registers(name.slice(0, -1), 20, name.slice(0, -1))),
  ...NAMES.map((name) => inSnapshot((one) => [one.register(name), one.entry(entryKey(rowOf(name)))])),
  (store) => allAbove(store, null, 7),
  (store) => allEntriesAbove(store, null, 7),
  inSnapshot((one) => [[...one.counters()], [...one.entries()]]),
];

function inSnapshot(read: (snapshot: Snapshot) => unknown) {
  return (store: NodeStore) => {
    const snapshot = store.snapshot();
    try {
      return read(snapshot);
    } finally {
      snapshot.close();
    }
  };
}

const template = await createDirectory();

/** With a journal of one byte, each write starts a generation. This leaves none of the earlier ones in memory. */
async function checkpointAll(directory: string): Promise<void> {
  const store = await open(directory, 1);
  try {
    for (const _ of [1, 2, 3]) await persist(store, { ...writeOf(), shared: samples.sharedAt(9) });
  } finally {
    await store.close();
  }
}

async function createTemplate() {
  const first = await open(template);
  await persist(first, {
    ...writeOf(...STORED.map((name, at) => counterWrite(name, chosen(1, BigInt(at))))),
    allPending: STORED.slice(100, 200).map((counter) => ({ counter, pending: samples.pending(1) })),
    entries: STORED.map((name) => samples.entryWrite(first, rowOf(name))),
  });
  await first.close();
  await checkpointAll(template);
  // The journal updates, creates and deletes records, which the next checkpoint writes without a read before it.
  const store = await open(template);
  for (const [at, name] of NAMES.entries()) {
    if (at % 5 > 1) continue;
    const isDeleted = at % 20 === 0;
    const register = isDeleted ? samples.deletion(name) : counterWrite(name, chosen(2, 1_000n));
    const entries = [samples.entryWrite(store, rowOf(name, 2), isDeleted)];
    await persist(store, { ...writeOf(register), entries });
  }
  // It has runs and markers too, and the last run stays open. Its counters have records, so closing it doesn't change the size.
  const voted = NAMES.filter((name, at) => at % 5 === 2 && STORED.includes(name));
  const runs = [0, 14, 28, 42].map((at) => samples.run(10 + at, voted.slice(at, at + 14)));
  for (const [at, run] of runs.entries())
    await persist(store, { ...samples.accepting(run), chosenRuns: runs.slice(0, at).slice(-1) });
  await persist(store, { ...writeOf(), shared: samples.sharedAt(9) });
  const expected = READS.map((read) => read(store));
  await store.close();
  return { expected, identity: store.identity };
}

const { expected, identity } = await createTemplate();

interface Span {
  readonly file: string;
  readonly start: number;
  readonly end: number;
}

/** The keys and the records in LMDB's pages (MDB_node in mdb.c). A branch has only keys, which repeat names. */
function spansInDataFile(): Record<'names' | 'branches' | 'contents', Span[]> {
  const file = 'quorate.mdb';
  const found: ReturnType<typeof spansInDataFile> = { names: [], branches: [], contents: [] };
  const bytes = readFileSync(join(template, file));
  for (let page = 2 * PAGE; page < bytes.length; page += PAGE) {
    const kind = bytes.readUInt16LE(page + 18) & 3;
    for (let at = 0; kind !== 0 && at < bytes.readUInt16LE(page + 20); at += 2) {
      const node = page + 24 + bytes.readUInt16LE(page + 24 + at);
      const [start, end] = [node + 8, node + 8 + bytes.readUInt16LE(node + 6)];
      // This leaves out the list of free pages.
      if (!/[a-z]{3}/.test(bytes.toString('latin1', start, end))) continue;
      found[kind === 1 ? 'branches' : 'names'].push({ file, start, end });
      const length = kind === 2 && bytes.readUInt16LE(node + 4) === 0 ? bytes.readUInt32LE(node) : 0;
      if (length > 0) found.contents.push({ file, start: end, end: end + length });
    }
  }
  return found;
}

/** Both journal files, up to the last entry. */
async function spansInJournal(): Promise<Span[]> {
  const generations = [0, 1].map((at) => readFileSync(join(template, `journal-${at}`)).readUInt32BE(8));
  const location = { directory: template, identity, durability: 'process', bytes: 2 ** 20 } as const;
  const { previous, current } = await recover(location, Math.min(...generations));
  const fileOf = ({ generation }: typeof current) => `journal-${generations.indexOf(generation)}`;
  const spans = [{ file: fileOf(current), start: 0, end: current.transactions.at(-1) as number }];
  return previous === null ? spans : [...spans, { file: fileOf(previous), start: 0, end: previous.end }];
}

const SPANS = { ...spansInDataFile(), journal: await spansInJournal() };

test.after.always(() => rmSync(template, { recursive: true }));

async function flipped(t: ExecutionContext, file: string, at: number, bit: number): Promise<string> {
  const directory = await temporaryDirectory(t);
  cpSync(template, directory, { recursive: true });
  const bytes = readFileSync(join(directory, file));
  bytes[at] = (bytes[at] as number) ^ (1 << bit);
  writeFileSync(join(directory, file), bytes);
  return directory;
}

/** A copy of the store in which each record `name` in a leaf reads `to`. */
async function renamed(t: ExecutionContext, name: string, to: string): Promise<string> {
  const directory = await temporaryDirectory(t);
  cpSync(template, directory, { recursive: true });
  const bytes = readFileSync(join(directory, 'quorate.mdb'));
  // A witness has four bytes, and stays intact.
  for (const { start, end } of SPANS.names.filter(({ start }) => bytes.readUInt32LE(start - 8) !== 4))
    if (bytes.toString('latin1', start, end).replace(/\0$/, '') === name) bytes.write(to, start, 'latin1');
  writeFileSync(join(directory, 'quorate.mdb'), bytes);
  return directory;
}

function asDamage(error: unknown): 'damage' {
  if (error instanceof StoreError) return 'damage';
  throw error;
}

async function outcomeOf(directory: string): Promise<'right' | 'damage' | `read ${number} is wrong`> {
  const store = await open(directory).catch(asDamage);
  if (store === 'damage') return store;
  let outcome: 'right' | 'damage' = 'right';
  try {
    for (const [at, read] of READS.entries()) {
      try {
        if (!isDeepStrictEqual(read(store), expected[at])) return `read ${at} is wrong`;
      } catch (error) {
        outcome = asDamage(error);
      }
    }
    return outcome;
  } finally {
    await store.close();
  }
}

for (const [offset, [where, spans]] of Object.entries(SPANS).entries())
  test(`a flipped bit in the ${where} ends in right answers or in a report of damage`, async (t) => {
    const outcomes = { right: 0, damage: 0 };
    for (const seed of FLIPS.filter((one) => one % 4 === offset)) {
      const random = new SeededRandom(seed);
      const { file, start, end } = random.pick(spans);
      const directory = await flipped(t, file, start + random.below(end - start), random.below(8));
      const early = random.chance(0.5) ? await checkpointAll(directory).catch(asDamage) : undefined;
      const outcome = early ?? (await outcomeOf(directory));
      if (outcome === 'right' || outcome === 'damage') outcomes[outcome] += 1;
      else t.fail(`seed ${seed}: ${outcome}`);
      rmSync(directory, { recursive: true });
    }
    t.log(outcomes);
    t.not(outcomes.damage, 0);
  });

test('a key in a branch page may turn into any name next to it', async (t) => {
  const bytes = readFileSync(join(template, 'quorate.mdb'));
  const outcomes = new Set<string>();
  // The latest copies of the pages are at the end. In a name, the last digit decides its neighbors.
  const ofNames = SPANS.branches.filter(({ start }) => bytes.toString('latin1', start, start + 4) === 'api:');
  for (const { file, start } of sized(ofNames.slice(-8), ofNames))
    for (const bit of [0, 1]) {
      const directory = await flipped(t, file, start + 'api:00'.length, bit);
      const isChecked = (await checkStore(COUNTER_MACHINE, directory)).damages.length > 0;
      const outcome = await outcomeOf(directory);
      if (outcome !== 'right') outcomes.add(`${outcome}, which a check ${isChecked ? 'finds' : 'misses'}`);
    }
  t.deepEqual([...outcomes], ['damage, which a check finds']);
});

test('a checkpoint does not overwrite a record whose name has turned into another', async (t) => {
  const directory = await renamed(t, 'api:004', 'api:005');
  await checkpointAll(directory).catch(asDamage);
  t.is(await outcomeOf(directory), 'damage');
});

test('a table whose name is damaged is not replaced by an empty one', async (t) => {
  t.is(await outcomeOf(await renamed(t, 'entries', 'entrier')), 'damage');
});

test('damage is remembered, and the other records can still be exported', async (t) => {
  const directory = await renamed(t, 'api:053', 'qpi:053');
  const reported = Promise.withResolvers<Error>();
  const store = await openTestStore({ directory, durability: 'process', damaged: reported.resolve });
  t.throws(() => inSnapshot((one) => [...one.counters()])(store), { instanceOf: StoreError });
  t.regex((await reported.promise).message, /registers\/qpi:053 is damaged/);
  await store.close();
  await t.throwsAsync(open(directory), { message: /registers\/qpi:053 is damaged/ });
  const [names, owners] = await withStoredSnapshot(
    COUNTER_MACHINE,
    directory,
    () => {},
    async (snapshot) => [
      Array.from(snapshot.counters(), ([name]) => name),
      Array.from(snapshot.entries(), ({ counter }) => counter),
    ],
  );
  const [all] = expected.at(-1) as [[string][]];
  t.deepEqual(
    names,
    all.map(([name]) => name).filter((name) => name !== 'api:053'),
  );
  // Its keys would claim that writes are counted, which the counter from an older backup lacks.
  t.deepEqual(
    owners,
    (expected.at(-1) as [unknown, { counter: string }[]])[1]
      .map(({ counter }) => counter)
      .filter((name) => name !== 'api:053'),
  );
  // The disk may return the right bytes the next time.
  cpSync(join(template, 'quorate.mdb'), join(directory, 'quorate.mdb'));
  t.regex((await checkStore(COUNTER_MACHINE, directory)).damages.join(), /registers\/qpi:053 is damaged/);
});

for (const [what, damage] of [
  ['a register', (t) => renamed(t, 'api:398', 'api:388')],
  ['an entry', (t) => renamed(t, entryKey(rowOf('api:398')), entryKey(rowOf('api:388')))],
  ['pending increments', (t) => renamed(t, 'api:298', 'api:288')],
] as const satisfies [string, (t: ExecutionContext) => unknown][])
  test(`a scrub finds the damage of ${what} that nothing reads`, async (t) => {
    const store = await open(await damage(t));
    t.teardown(() => store.close());
    t.throws(
      () => {
        for (let step = 0; step < 1_000; step += 1) store.scrubber.step();
      },
      { message: /is damaged/ },
    );
  });
