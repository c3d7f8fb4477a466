/**
 * Runs a store many times in a row, and interrupts each run at a random point: with a kill, which leaves unflushed data
 * in the page cache, or with a power failure, which keeps any part of it. Every later run must see each write that was
 * acknowledged or was visible after an open, and every write must be atomic.
 */

import { deepStrictEqual } from 'node:assert';
import fsPromises, { rm } from 'node:fs/promises';
import { syncBuiltinESMExports } from 'node:module';
import { join } from 'node:path';
import { mock } from 'node:test';
import test from 'ava';
import type { Store, StoreWrite } from '../../../src/consensus/store/store.ts';
import { COUNTER_MACHINE } from '../../../src/counter/machine.ts';
import { seeds } from '../../extent.ts';
import { membershipOf } from '../cluster/membership.ts';
import { MemoryDisk, MemoryStore } from './memory-store.ts';
import {
  allAbove,
  allDue,
  allDueEntries,
  allEntriesAbove,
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
import { type Draw, record, recordEverything, recorded, SimulatedDisk } from './simulated-disk.ts';
import { temporaryDirectory } from './temporary.ts';

recordEverything();
const { openTestStore } = await import('./test-store.ts');
const { DueIndex } = await import('../../../src/consensus/store/tables/due-index.ts');
const { GROWTH } = await import('../../../src/consensus/store/journal/journal.ts');

const SEEDS = seeds(2, 8);
const RUNS = 40;
const JOURNAL = 12_288;
/** A due time. */
const T = 1_800_000_000_000;
const DURABLE: ReadonlySet<string> = new Set(['flushed', 'directory flushed', 'LMDB committed']);
/** Enough counters to make a write span many pages. */
const MANY = 300;

const reopen = (directory: string) => openTestStore({ directory, durability: 'disk', journalBytes: JOURNAL });

function seededRandom(seed: number): Draw {
  let state = seed;
  return (bound) => {
    state = (state + 0x6d2b79f5) | 0;
    let mixed = Math.imul(state ^ (state >>> 15), 1 | state);
    mixed ^= mixed + Math.imul(mixed ^ (mixed >>> 7), 61 | mixed);
    return ((mixed ^ (mixed >>> 14)) >>> 0) % bound;
  };
}

/** Every write includes the counter `last`, whose slot identifies the latest write. */
function nextWrite(before: Store, slot: number, draw: Draw): StoreWrite {
  const names = [`c${draw(8)}`];
  if (draw(12) === 0) names.push(...Array.from({ length: MANY }, (_, at) => `many${at}`));
  const total = 10n ** BigInt(draw(3) === 0 ? draw(20_000) : 20);
  const others = names.map((name) =>
    draw(4) === 0 ? deletion(name) : counterWrite(name, expiring(slot, T + draw(4))),
  );
  return {
    counters: [counterWrite('last', chosen(slot, total)), ...others],
    allPending: [{ counter: 'last', pending: slot % 3 === 0 ? null : pending(slot) }],
    entries: names
      .slice(0, 20)
      .map((name) => entryWrite(before, row(name, 'k', slot, T + draw(4)), draw(4) === 0)),
    shared: sharedAt(slot),
    membership: draw(8) === 0 ? membershipOf(String(slot), [String(slot)]) : null,
  };
}

/**
 * Creates counters and entries, and deletes those of two writes earlier, which the previous generation often has. Some names
 * recur, so that LMDB has an older version of what is dropped.
 */
function shortLivedWrite(before: Store, slot: number, draw: Draw): StoreWrite {
  const recurring = Array.from({ length: 8 }, (_, at) => `recurring${at}`).filter(() => draw(2) === 0);
  const created = [...recurring, ...Array.from({ length: 8 }, (_, at) => `short${slot}-${at}`)];
  const dead = before
    .registers('last', Infinity)
    .filter(({ register }) => (register.chosen?.slot ?? 0) < slot - draw(2) - 1 && draw(8) > 0)
    .map(({ counter }) => counter)
    .filter((name) => !recurring.includes(name));
  const entry = (name: string, isDeleted: boolean) => entryWrite(before, row(name, 'k', slot, T), isDeleted);
  return {
    counters: [
      counterWrite('last', chosen(slot)),
      ...created.map((name) => counterWrite(name, expiring(slot, T + draw(4)))),
      ...dead.map(deletion),
    ],
    allPending: [],
    entries: [...created.map((name) => entry(name, false)), ...dead.map((name) => entry(name, true))],
    shared: sharedAt(slot),
    membership: null,
  };
}

const VOTED = ['a', 'b', 'c'];

/** Accepts a run, learns that earlier votes are chosen, or does both. So runs are open across generations and restarts. */
function voterWrite(before: Store, slot: number, draw: Draw): StoreWrite {
  const names = VOTED.filter(() => draw(2) === 0);
  const learned = VOTED.flatMap((counter) => {
    const { vote = null } = before.load(counter)?.register ?? {};
    return vote === null || draw(3) === 0 ? [] : { counter, vote };
  });
  const isUntouched = (name: string) =>
    !names.includes(name) && !learned.some(({ counter }) => counter === name);
  return {
    ...writeOf(counterWrite('last', chosen(slot)), ...VOTED.filter(isUntouched).map(deletion)),
    // These slots are far above the commit point.
    runs:
      names.length === 0 ? [] : [run(10_000 + VOTED.length * slot, names, (at) => vote(at, 1n << 1_000n))],
    chosenRuns: learned.map(runWith),
    shared: sharedAt(slot),
  };
}

const WORKLOADS = [
  { title: 'no vote of a run is lost', next: voterWrite, maxWrites: 24, seeds: SEEDS },
  { title: 'no acknowledged write is lost', next: nextWrite, maxWrites: 10, seeds: SEEDS },
  { title: 'no purged row returns', next: shortLivedWrite, maxWrites: 24, seeds: seeds(1, 4) },
].flatMap(({ seeds, ...rest }) => seeds.map((seed) => ({ ...rest, seed })));

function contentOf(store: Store, slot: number) {
  // `size` and `due` may leave out a counter that only has votes.
  const undecided = VOTED.filter((name) => store.load(name)?.register.chosen === null);
  return {
    totals: [undecided.length > 0 || store.size(), store.position(), store.shared()],
    registers: store.registers(null, Infinity),
    pending: store.load('last')?.pending,
    above: allAbove(store, idOf(slot - 3), 100).map(({ counter }) => counter),
    due: allDue(store, T + 1, 10 * MANY, 2).filter((name) => !undecided.includes(name)),
    entries: [store.entryCount(), store.highestStamp(), allEntriesAbove(store, null, 100)],
    entriesAbove: allEntriesAbove(store, idOf(slot - 3), 100),
    dueEntries: allDueEntries(store, T + 1, MANY, 2),
  };
}

/** A store that has made exactly these writes. */
async function modelOf(writes: readonly StoreWrite[]): Promise<Store> {
  const model = new MemoryStore(new MemoryDisk(COUNTER_MACHINE, 'a model'));
  for (const write of writes) await persist(model, write);
  return model;
}

for (const { title, next, maxWrites, seed } of WORKLOADS) {
  test(`${title} across kills and power failures, seed ${seed}`, async (t) => {
    const dropped = mock.method(DueIndex.prototype, 'dropped').mock;
    t.teardown(() => dropped.restore());
    const parent = await temporaryDirectory(t);
    const draw = seededRandom(seed);
    const first = join(parent, 'first');
    await (await reopen(first)).close();
    const disk = new SimulatedDisk(first);
    recorded();
    /** The histories that the next run may find, keyed by the slot of their last write. Slots are never reused. */
    const possible = new Map<number, readonly StoreWrite[]>([[0, []]]);
    let slot = 0;
    let incarnation = 1;
    for (let run = 0; run < RUNS; run += 1) {
      const directory = join(parent, String(run));
      await disk.show(directory);
      const store = await reopen(directory);
      t.true(store.incarnation > incarnation, `incarnation ${store.incarnation} after ${incarnation}`);
      const found = store.load('last')?.register.vote?.slot ?? 0;
      let history = possible.get(found);
      if (history === undefined)
        return t.fail(`run ${run}: found write ${found}, expected one of ${[...possible.keys()]}`);
      const model = await modelOf(history);
      deepStrictEqual(contentOf(store, found), contentOf(model, found));
      record({ type: 'opened', number: found });
      const histories = new Map([[found, history]]);
      for (let writes = draw(3) === 0 ? 0 : draw(maxWrites); writes > 0; writes -= 1) {
        slot += 1;
        const write = next(model, slot, draw);
        history = [...history, write];
        histories.set(slot, history);
        await persist(model, write);
        record({ type: 'begun', number: slot });
        await persist(store, write);
        record({ type: 'acknowledged', number: slot });
        // Reads must also be correct during a checkpoint.
        deepStrictEqual(contentOf(store, slot), contentOf(model, slot));
      }
      await store.close();
      const events = recorded();
      const cut = cutOf(events, draw);
      const past = events.slice(0, cut);
      const coming = events.slice(cut).find((event) => event.type === 'LMDB committed');
      disk.kill(past, coming?.content ?? null, draw);
      if (draw(2) === 0) disk.cutPower(draw);
      for (const event of past) {
        if (event.type === 'opened') incarnation = store.incarnation;
        if (event.type === 'opened' || event.type === 'acknowledged') possible.clear();
        if (event.type === 'opened' || event.type === 'begun' || event.type === 'acknowledged') {
          possible.set(event.number, histories.get(event.number) ?? []);
        }
      }
      await rm(directory, { recursive: true });
    }
    if (next === shortLivedWrite)
      t.true(dropped.callCount() > 0, 'rows were dropped before their checkpoint');
  });
}

test('startup makes the last checkpoint durable before it reuses a journal file', async (t) => {
  const directory = await temporaryDirectory(t);
  await (await reopen(directory)).close();
  recorded();
  // A killed process may have left its last checkpoint in the page cache only.
  await (await reopen(directory)).close();
  const order = recorded().map(({ type }) => type);
  t.true(order.indexOf('LMDB committed') >= 0);
  t.true(order.indexOf('LMDB committed') < order.indexOf('written'), order.join(', '));
});

test('a new generation is durable before the previous one is checkpointed', async (t) => {
  const directory = await temporaryDirectory(t);
  const store = await reopen(directory);
  recorded();
  const total = 10n ** 10_000n;
  // Enough writes for two generations in new files, and two more that reuse them.
  for (let slot = 1; slot <= 12; slot += 1)
    await persist(store, writeOf(counterWrite('a', chosen(slot, total + BigInt(slot)))));
  await store.close();
  // Each checkpoint has three transactions: the totals, the registers and the generation.
  let [begun, durable, transactions] = [0, 0, 0];
  let preamble: number | null = null;
  for (const event of recorded()) {
    if (event.type === 'written' && event.write.at === 0)
      [begun, preamble] = [event.write.bytes.readUInt32BE(8) - 1, event.descriptor];
    if (event.type === 'flushed' && event.descriptor === preamble) durable = begun;
    if (event.type !== 'LMDB begins') continue;
    transactions += 1;
    t.is(durable, Math.ceil(transactions / 3), `transaction ${transactions}`);
  }
  t.true(durable >= 4);
});

/** Picks how many events precede the crash. Half of the crashes hit startup, and most come just before an fsync. */
function cutOf(events: ReturnType<typeof recorded>, draw: Draw): number {
  const until = draw(2) === 0 ? events.findIndex(({ type }) => type === 'opened') : events.length;
  const risky = events.flatMap(({ type }, at) => (at < until && DURABLE.has(type) ? [at] : []));
  return draw(4) === 0 ? draw(until + 1) : (risky[draw(risky.length)] ?? until);
}

test('the journal writes only whole pages, so the kernel never has to read one first', async (t) => {
  const store = await openTestStore({ directory: await temporaryDirectory(t), durability: 'disk' });
  recorded();
  for (const bits of [1n, 40_000n, 1n])
    await persist(store, writeOf(counterWrite('a', chosen(1, 1n << bits))));
  await store.close();
  const pages = recorded().flatMap((event) =>
    event.type === 'written' ? `${event.write.bytes.length / 4_096} from ${event.write.at / 4_096}` : [],
  );
  t.deepEqual(pages, ['1 from 0', '3 from 0', '1 from 2']);
});

test('no acknowledged write is lost while a nearly full disk shrinks the journal', async (t) => {
  const MIB = 2 ** 20;
  const parent = await temporaryDirectory(t);
  const open = (name: string) =>
    openTestStore({ directory: join(parent, name), durability: 'disk', journalBytes: 3 * MIB * GROWTH });
  const names = Array.from({ length: 70 }, (_, at) => `c${at}`);
  const halfMebibyte = (slot: number) =>
    writeOf(...names.map((name) => counterWrite(name, chosen(slot, 1n << 64_000n))));
  const roomy = await open('roomy');
  await persist(roomy, halfMebibyte(1));
  await roomy.close();

  const { statfs } = fsPromises;
  const useStatfs = (replacement: unknown) => {
    Object.assign(fsPromises, { statfs: replacement });
    syncBuiltinESMExports();
  };
  useStatfs(async (path: string) => ({ ...(await statfs(path)), frsize: MIB, bavail: 20, bfree: 20 }));
  t.teardown(() => useStatfs(statfs));
  await new SimulatedDisk(join(parent, 'roomy')).show(join(parent, 'tight'));
  recorded();
  const tight = await open('tight');
  for (const slot of [2, 3]) {
    await persist(tight, halfMebibyte(slot));
    record({ type: 'acknowledged', number: slot });
  }
  await tight.close();
  const events = recorded();
  const truncations = events.flatMap((event, at) =>
    event.type === 'written' && event.write.isTruncation ? [at] : [],
  );
  t.is(truncations.length, 3, 'both files at startup, and one after its checkpoint');

  // The draws alternate, so either the new size or the page with the preamble reaches the disk without the other.
  for (const cut of truncations.flatMap((at) => [at - 1, at + 1])) {
    for (const parity of [false, true]) {
      const past = events.slice(0, cut);
      const disk = new SimulatedDisk(join(parent, 'roomy'));
      disk.kill(past, null, () => 0);
      let isKept = parity;
      disk.cutPower((bound) => {
        isKept = !isKept;
        return isKept ? bound - 1 : 0;
      });
      const name = `${cut}-${parity}`;
      await disk.show(join(parent, name));
      const store = await open(name);
      const slots = new Set(names.map((counter) => store.load(counter)?.register.vote?.slot ?? 0));
      await store.close();
      t.is(slots.size, 1, name);
      t.true(Math.min(...slots) >= 1 + past.filter(({ type }) => type === 'acknowledged').length, name);
    }
  }
});
