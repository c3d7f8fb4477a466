import { deepStrictEqual, ok } from 'node:assert';
import { EventEmitter, once } from 'node:events';
import { existsSync } from 'node:fs';
import { readFile, rm, stat } from 'node:fs/promises';
import { mock } from 'node:test';
import test from 'ava';
import * as fc from 'fast-check';
import type { Vote } from '../../../src/consensus/paxos/ballot.ts';
import { EMPTY_REGISTER } from '../../../src/consensus/paxos/message.ts';
import type { Run } from '../../../src/consensus/register/run.ts';
import type { State } from '../../../src/consensus/register/state.ts';
import { NAMES_PER_GENERATION } from '../../../src/consensus/store/generations/rows.ts';
import { GROWTH, JOURNAL_BYTES } from '../../../src/consensus/store/journal/journal.ts';
import { Writer } from '../../../src/consensus/store/lmdb/writer.ts';
import {
  type CounterRegister,
  entryKey,
  type NodeStore,
  recordsAfter,
  type Store,
} from '../../../src/consensus/store/store.ts';
import { MAX_OPEN_VOTES } from '../../../src/consensus/store/transactions/open-runs.ts';
import { COUNTER_MACHINE } from '../../../src/counter/machine.ts';
import { fullTest, sized } from '../../extent.ts';
import { needing } from '../../needs.ts';
import { storeContract } from './contract.ts';
import { MemoryDisk, MemoryStore } from './memory-store.ts';
import {
  accepting,
  allAbove,
  allDue,
  allDueEntries,
  allEntriesAbove,
  BALLOT,
  choosing,
  chosen,
  counterWrite,
  deletion,
  entryWrite,
  expiring,
  idOf,
  pending,
  persist,
  row,
  run,
  runWith,
  sharedAt,
  vote,
  writeOf,
} from './samples.ts';
import { storeClock } from './store-clock.ts';
import { createDirectory, temporaryDirectory } from './temporary.ts';
import { openTestStore } from './test-store.ts';

/** With a one-byte journal, every write starts a new generation. */
const journals = [
  { durability: 'disk', journalBytes: JOURNAL_BYTES },
  { durability: 'process', journalBytes: JOURNAL_BYTES },
  { durability: 'process', journalBytes: 1 },
] as const;

for (const { durability, journalBytes } of journals) {
  storeContract(`lmdb, durability ${durability}, ${journalBytes}-byte journal`, async () => {
    const directory = await createDirectory();
    return {
      open: () => openTestStore({ directory, durability, journalBytes }),
      remove: () => rm(directory, { recursive: true, force: true }),
    };
  });
}

const NAMES = ['\u{ff5e}', '\u{1f600}', ...Array.from({ length: 22 }, (_, at) => `c${at}`)];
const T = 1_800_000_000_000;

const name = fc.constantFrom(...NAMES);
const change = fc.record({
  counter: name,
  kind: fc.constantFrom('promise', 'vote', 'chosen', 'expiring', 'expiring', 'deletion'),
  /** How far the slot is behind the latest one, or the due time after T. */
  offset: fc.nat(9),
  node: fc.constantFrom('10.0.0.1', '10.0.0.2', '10.0.0.2:7778'),
});
const step = fc.record({
  loads: fc.array(name),
  changes: fc.uniqueArray(change, { selector: (each) => each.counter, maxLength: 6 }),
  allPending: fc.uniqueArray(
    fc.record({ counter: name, pending: fc.option(fc.nat().map(pending)) }, { noNullPrototype: true }),
    {
      selector: (each) => each.counter,
      maxLength: 2,
    },
  ),
  entries: fc.uniqueArray(change, { selector: (each) => each.counter, maxLength: 6 }),
  /** A run is sent again if `isRepeated`. */
  runs: fc.array(
    fc.record({
      names: fc.uniqueArray(name, { minLength: 1, maxLength: 8 }),
      isRepeated: fc.nat(9).map((one) => one === 1),
      isLost: fc.nat(9).map((one) => one === 1),
    }),
    { maxLength: 2 },
  ),
  /** How many of the oldest runs become chosen. One of them may be left for later, and one may be split into single votes. */
  chooses: fc.nat(4),
  skips: fc.nat(8),
  splits: fc.nat(8),
  hasShared: fc.boolean(),
  reopens: fc.nat(7).map((one) => one === 1),
  /** The arguments of the reads that follow the write. */
  reads: fc.record({
    after: name,
    limit: fc.constantFrom(1, 2, 5, 100),
    behind: fc.nat(40),
    time: fc.nat(9),
  }),
});
type Step = typeof step extends fc.Arbitrary<infer S> ? S : never;

function registerOf(
  { kind, offset, node }: Step['changes'][number],
  before: CounterRegister,
  slot: number,
): CounterRegister {
  if (kind === 'promise') return { ...before, promise: { ...BALLOT, round: 1, node } };
  // An ID determines the state, so these votes take the odd slots.
  if (kind === 'vote') return { ...before, vote: vote(slot - 2 * offset - 1) };
  if (kind === 'chosen') return { ...before, chosen: vote(slot - 2 * offset - 1) };
  return kind === 'expiring' ? expiring(slot, T + offset) : EMPTY_REGISTER;
}

function readsOf(
  store: Store & Pick<NodeStore, 'snapshot'>,
  { after, limit, behind, time }: Step['reads'],
  slot: number,
) {
  const snapshot = store.snapshot();
  const frozen = [[...snapshot.counters(after)], NAMES.map((counter) => snapshot.register(counter))];
  snapshot.close();
  return {
    frozen,
    prefixed: store.registers(after, limit, 'c1'),
    totals: [store.highestVote(), store.position(), store.hasCounters(), store.shared()],
    registers: store.registers(null, 100),
    names: store.names(after, limit),
    allPending: store.allPending(after, limit).map((counter) => store.load(counter)),
    above: allAbove(store, idOf(slot - behind), limit),
    // Enough calls for a whole cycle, with its stale entries. A counter that only has votes may be left out.
    due: allDue(store, T + time, limit, 2 + Math.ceil((6 * NAMES.length) / limit)).filter(
      (counter) => store.load(counter)?.register.chosen !== null,
    ),
    entries: [store.entryCount(), store.highestStamp(), allEntriesAbove(store, idOf(slot - behind), limit)],
    dueEntries: allDueEntries(store, T + time, limit, 2 + Math.ceil((6 * NAMES.length) / limit)),
  };
}

test('LmdbStore matches MemoryStore after any sequence of writes, checkpoints and restarts', async (t) => {
  const allSteps = fc.array(step, { minLength: 10, maxLength: 40, size: 'max' });
  await fc.assert(
    fc.property(allSteps, fc.constantFrom(1, 1_000, 4_000, JOURNAL_BYTES), async (steps, journalBytes) => {
      const directory = await createDirectory();
      const memory = new MemoryStore(new MemoryDisk(COUNTER_MACHINE, 'a store'));
      const open = () => openTestStore({ directory, durability: 'process', journalBytes });
      let lmdb = await open();
      try {
        const sent: Run[] = [];
        const unchosen: Run[] = [];
        for (const [at, step] of steps.entries()) {
          const { loads, changes, allPending, entries, hasShared, reopens, reads } = step;
          const slot = 50 + 40 * at;
          const runs = step.runs.flatMap(({ names, isRepeated, isLost }, index) => {
            const fresh = run(slot + 1 + 8 * index, names, (one) =>
              one % 3 === 0 ? (expiring(one, T + (one % 10)).vote as Vote<State>) : vote(one),
            );
            if (isRepeated && sent.length > 0) return sent.at(-1) as Run;
            sent.push(fresh);
            unchosen.push(fresh);
            return isLost ? [] : fresh;
          });
          const oldest = unchosen.splice(0, step.chooses);
          unchosen.unshift(...oldest.splice(step.skips, 1));
          const chosenRuns = oldest.flatMap((one, index) =>
            index === step.splits ? one.votes.map(runWith) : one,
          );
          // A record includes the votes of its own write, so such a counter isn't deleted.
          const counters = changes.map((one) => {
            const changed = registerOf(one, memory.load(one.counter)?.register ?? EMPTY_REGISTER, slot);
            const merged = recordsAfter({ counters: [], runs, chosenRuns }, () => changed);
            return (
              merged.find(({ counter }) => counter === one.counter) ?? counterWrite(one.counter, changed)
            );
          });
          for (const counter of loads) deepStrictEqual(lmdb.load(counter), memory.load(counter));
          const write = {
            counters,
            runs,
            chosenRuns,
            allPending,
            entries: entries.map(({ counter, kind, offset }) =>
              entryWrite(memory, row(counter, 'k', slot - offset, T + offset), kind === 'deletion'),
            ),
            shared: hasShared ? sharedAt(unchosen[0]?.from ?? slot - 1) : null,
            membership: null,
          };
          await Promise.all([persist(memory, write), persist(lmdb, write)]);
          if (reopens) {
            await lmdb.close();
            lmdb = await open();
          }
          deepStrictEqual(readsOf(lmdb, reads, slot), readsOf(memory, reads, slot));
          const decided = memory.registers(null, 100).filter(({ register }) => register.chosen !== null);
          ok(decided.length <= lmdb.size() && lmdb.size() <= memory.size());
        }
        // Once the commit point has passed all runs, each vote is in a record. The second write waits for that.
        for (const _ of [1, 2]) await persist(lmdb, { ...writeOf(), shared: sharedAt(10_000) });
        deepStrictEqual(lmdb.size(), memory.size());
        deepStrictEqual(allDue(lmdb, T + 9, 100, 4), allDue(memory, T + 9, 100, 4));
      } finally {
        await lmdb.close();
        await rm(directory, { recursive: true, force: true });
      }
    }),
    // Shrinking would take minutes.
    {
      numRuns: sized(12, 300),
      endOnFailure: true,
      noDefaultPlugins: true,
      plugins: [fc.defaultReporter({ includeErrorInReport: true })],
    },
  );
  t.pass();
});

test('above needs no scan for a recent ID, even right after a checkpoint or a restart', async (t) => {
  const directory = await temporaryDirectory(t);
  const open = () => openTestStore({ directory, durability: 'process', journalBytes: 1 });
  const store = await open();
  await persist(store, writeOf(...NAMES.map((counter) => counterWrite(counter, chosen(1)))));
  const recent = [counterWrite('z', chosen(3))];
  await persist(store, writeOf(counterWrite('y', chosen(2))));
  await persist(store, writeOf(...recent));
  // A scan would end its first page after two of the old names.
  t.deepEqual(store.above(idOf(2), null, 2), { registers: recent, until: null });
  t.deepEqual(store.changedAmong(['c1', 'z', 'y'], idOf(2)), [1]);
  await store.close();
  const again = await open();
  t.deepEqual(again.changedAmong(['c1', 'z', 'y'], idOf(1)), [0, 1, 2], 'only the disk could tell');
  t.deepEqual(again.above(idOf(2), null, 2), { registers: recent, until: null });
  t.deepEqual(again.above(idOf(1), null, 2), { registers: [], until: 'c1' });
  await again.close();
});

test('purging counters that never reached LMDB starts no checkpoint', async (t) => {
  const directory = await temporaryDirectory(t);
  const store = await openTestStore({ directory, durability: 'process' });
  const names = Array.from({ length: 2_000 }, (_, at) => `c${at}`);
  await persist(store, writeOf(...names.map((counter) => counterWrite(counter, chosen(1)))));
  await persist(store, writeOf(...names.map(deletion)));
  await store.close();
  t.is((await readFile(`${directory}/journal-1`)).readUInt32BE(8), 0, 'generation 2 has not started');
});

test('a checkpoint that falls behind delays many writes a little, and none for most of its length', async (t) => {
  const { commit } = Writer.prototype;
  let [transactions, longestWait, length] = [0, 0, 0];
  const counted = mock.method(
    Writer.prototype,
    'commit',
    function (this: Writer, ...args: Parameters<typeof commit>) {
      transactions += 1;
      return commit.apply(this, args);
    },
  );
  const slowed = mock.getter(Writer.prototype, 'rowsPerCopy', () => 1);
  for (const each of [counted, slowed]) t.teardown(() => each.mock.restore());
  const store = await openTestStore({
    directory: await temporaryDirectory(t),
    durability: 'process',
    journalBytes: 131_072,
    checkpointed: () => {
      length ||= transactions;
    },
  });
  for (let write = 0; length === 0; write += 1) {
    const before = transactions;
    await persist(
      store,
      writeOf(...Array.from({ length: 10 }, (_, at) => counterWrite(`c${write}-${at}`, chosen(1)))),
    );
    longestWait = Math.max(longestWait, transactions - before);
  }
  await store.close();
  t.true(longestWait < length / 2, `a write waited for ${longestWait} of ${length} transactions`);
});

fullTest('a generation ends after a number of names, although the journal is not full', async (t) => {
  const directory = await temporaryDirectory(t);
  const store = await openTestStore({ directory, durability: 'process', journalBytes: 4 * JOURNAL_BYTES });
  // These take less than half of a journal file, and don't count as tombstones of registers.
  const allPending = Array.from({ length: NAMES_PER_GENERATION }, (_, at) => ({
    counter: `c${at}`,
    pending: null,
  }));
  await persist(store, { ...writeOf(), allPending });
  await store.close();
  t.is((await readFile(`${directory}/journal-1`)).readUInt32BE(8), 2, 'generation 2 has started');
});

for (const [load, elapsedMs, generation] of [
  ['a light load ends a generation early', 60_000, 2],
  ['a heavy load keeps a generation going', 1_000, 0],
] as const)
  test(`once its rows take several megabytes, ${load}`, async (t) => {
    const directory = await temporaryDirectory(t);
    const clock = storeClock();
    const store = await openTestStore({
      clock,
      directory,
      durability: 'process',
      journalBytes: 8 * JOURNAL_BYTES,
    });
    const allPending = Array.from({ length: 13_000 }, (_, at) => ({
      counter: `${at}`.padEnd(500, '.'),
      pending: null,
    }));
    clock.skip(elapsedMs);
    await persist(store, { ...writeOf(), allPending });
    await store.close();
    t.is((await readFile(`${directory}/journal-1`)).readUInt32BE(8), generation);
  });

const MAPS = '/proc/self/maps';

needing({ [MAPS]: existsSync(MAPS) }, test)(
  'the data file is mapped only once, even as it grows',
  async (t) => {
    const directory = await temporaryDirectory(t);
    const store = await openTestStore({ directory, durability: 'process', journalBytes: 1 });
    t.teardown(() => store.close());
    const maps = async () => {
      const lines = (await readFile(MAPS, 'utf8')).split('\n');
      return lines.filter((line) => line.includes(directory) && line.endsWith('.mdb')).length;
    };
    t.is(await maps(), 1);
    for (const slot of [1, 2, 3, 4])
      await persist(store, writeOf(counterWrite('large', chosen(slot, 10n ** 800_000n))));
    t.true((await stat(`${directory}/quorate.mdb`)).size > 600_000);
    t.is(await maps(), 1);
  },
);

test('a restart replays only the end of a checkpointed generation, and still finds every vote', async (t) => {
  const small = {
    directory: await temporaryDirectory(t),
    durability: 'process',
    journalBytes: 6_000_000,
  } as const;
  const large = (slot: number) => writeOf(counterWrite(`c${slot}`, chosen(slot, 1n << 4_000_000n)));
  const store = await openTestStore(small);
  for (let slot = 1; slot <= 20; slot += 1) await persist(store, large(slot));
  await store.close();
  const reopened = await openTestStore(small);
  t.teardown(() => reopened.close());
  for (let slot = 1; slot <= 20; slot += 3) {
    const { registers } = reopened.above(chosen(slot, 0n).chosen, null, 100);
    t.is(registers.length, 20 - slot, `above slot ${slot}`);
  }
});

test('the journal has each state of a voter once', async (t) => {
  let bytes = 0;
  const wrote = (_: number, more: number) => {
    bytes += more;
  };
  const options = { directory: await temporaryDirectory(t), durability: 'process', wrote } as const;
  const store = await openTestStore(options);
  const STATE_BYTES = 10_000;
  const long = (slot: number) => vote(slot, 1n << BigInt(4 * STATE_BYTES));
  for (let from = 0; from < 10; from += 1) {
    const one = run(from, ['a'], long);
    // A node that isn't asked to vote gets a run only once it is chosen.
    if (from % 2 === 0) await persist(store, accepting(one));
    await persist(store, choosing(one));
  }
  await store.close();
  t.is(Math.round(bytes / STATE_BYTES), 10);
  const reopened = await openTestStore(options);
  t.teardown(() => reopened.close());
  t.deepEqual(reopened.load('a')?.register, chosen(10, 1n << BigInt(4 * STATE_BYTES)));
});

test('votes that are not chosen become records before they take much memory', async (t) => {
  const directory = await temporaryDirectory(t);
  const store = await openTestStore({ directory, durability: 'process', journalBytes: 8 * JOURNAL_BYTES });
  t.teardown(() => store.close());
  const names = Array.from({ length: 512 }, (_, at) => `c${at}`);
  const { state } = vote(1);
  let from = 0;
  for (; store.size() === 0; from += names.length)
    await persist(store, accepting(run(from, names, (slot) => ({ ...idOf(slot), state }))));
  t.deepEqual([from, store.size()], [MAX_OPEN_VOTES + 2 * names.length, names.length]);
});

test('a cold store reads the records that a write replaces on another thread first', async (t) => {
  const directory = await temporaryDirectory(t);
  const store = await openTestStore({ directory, durability: 'process', journalBytes: 1 });
  t.teardown(() => store.close());
  for (const [at, name] of ['old', 'b', 'c', 'recent'].entries())
    await persist(store, choosing(run(at, [name])));
  const { mock: prefetch } = mock.method(store, 'prefetch');
  store.isCold = () => true;
  await persist(store, choosing(run(4, ['old', 'recent'])));
  t.deepEqual(
    prefetch.calls.map((call) => call.arguments[0].counters),
    [['old']],
  );
});

test('a restart finds a register whose run is before the replayed end of a checkpointed generation', async (t) => {
  const checkpoint = Promise.withResolvers<void>();
  const options = {
    directory: await temporaryDirectory(t),
    durability: 'process',
    journalBytes: 6_000_000 * GROWTH,
    checkpointed: () => checkpoint.resolve(),
  } as const;
  const store = await openTestStore(options);
  const large = (slot: number) => writeOf(counterWrite(`c${slot}`, chosen(slot, 1n << 2_000_000n)));
  const early = run(10, ['a']);
  await persist(store, accepting(early));
  for (let slot = 2; slot <= 13; slot += 1) await persist(store, slot === 11 ? choosing(early) : large(slot));
  await persist(store, large(14));
  await checkpoint.promise;
  await store.close();
  const reopened = await openTestStore(options);
  t.teardown(() => reopened.close());
  t.deepEqual(reopened.load('a')?.register, chosen(11));
  t.deepEqual(
    reopened.above(idOf(10), null, 100).registers.map(({ counter }) => counter),
    ['a', 'c12', 'c13', 'c14'],
  );
});

test('both generations end once a burst has been purged and the store is quiet', async (t) => {
  const [clock, events] = [storeClock(), new EventEmitter()];
  const store = await openTestStore({
    clock,
    directory: await temporaryDirectory(t),
    durability: 'process',
    journalBytes: JOURNAL_BYTES / 4,
    checkpointed: () => events.emit('checkpoint'),
  });
  const names = Array.from({ length: 17_000 }, (_, at) => `c${at}`);
  await persist(store, writeOf(counterWrite('kept', chosen(1)), ...names.map(deletion)));
  clock.advance(10_000);
  for (const _ of [1, 2]) await once(events, 'checkpoint');
  t.deepEqual(store.names(null, 9), ['kept']);
  await store.close();
});

test('a prefetch ends whether or not its keys exist, and even if the store is closed', async (t) => {
  const checkpoint = Promise.withResolvers<void>();
  const store = await openTestStore({
    directory: await temporaryDirectory(t),
    durability: 'process',
    journalBytes: 4_096,
    checkpointed: () => checkpoint.resolve(),
  });
  for (let slot = 1; slot <= 300; slot += 1)
    await persist(store, {
      ...writeOf(counterWrite(`c${slot}`, chosen(slot))),
      entries: [entryWrite(store, row(`c${slot}`, 'key', slot, 1))],
    });
  await checkpoint.promise;
  t.deepEqual([store.isRecent('c1'), store.isRecent('c300')], [false, true]);
  const hasRecentKey = (counter: string) => store.isRecentEntry(entryKey(row(counter, 'key', 1, 1)));
  t.deepEqual([hasRecentKey('c1'), hasRecentKey('c300')], [false, true]);
  const counters = ['c1', ...Array.from({ length: 100 }, (_, at) => `${'é'.repeat(250)}${at}`)];
  const prefetch = () => new Promise<void>((done) => store.prefetch({ counters, entries: ['none'] }, done));
  await prefetch();
  t.is(store.load('c1')?.register.chosen?.state.total, 1n);
  await Promise.all([prefetch(), store.close()]);
  await prefetch();
});
