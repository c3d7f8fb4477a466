import test, { type ExecutionContext } from 'ava';
import { entryKey, type Snapshot, type Store } from '../../../../src/consensus/store/store.ts';
import { encodeContent } from '../../../../src/counter/entries/entry.ts';
import { rejectedHold } from '../../../../src/counter/holds/holds.ts';
import { COUNTER_MACHINE } from '../../../../src/counter/machine.ts';
import { MemoryDisk, MemoryStore } from '../memory-store.ts';
import {
  chosen,
  counterWrite,
  deletion,
  idOf,
  pending,
  persist,
  persistRows,
  row,
  sharedAt,
} from '../samples.ts';
import { temporaryDirectory } from '../temporary.ts';
import { openTestStore } from '../test-store.ts';

/** The journal is so small that every few writes start a checkpoint. */
async function open(t: ExecutionContext, directory?: string) {
  const store = await openTestStore({
    directory: directory ?? (await temporaryDirectory(t)),
    durability: 'process',
    journalBytes: 2_048,
  });
  t.teardown(() => store.close());
  return store;
}

const request = { others: [], digest: 'd'.repeat(11), retention: 0 };
const UNFINISHED = encodeContent({ ...rejectedHold(null), status: 'held', placedAt: 0, request });

/** Each slot overwrites and deletes some of what the earlier ones wrote. */
function write(store: Store, slot: number): Promise<void> {
  const row = {
    counter: `c${slot % 11}`,
    id: 'k'.repeat(23),
    expiresAt: slot,
    content: slot % 4 === 0 ? UNFINISHED : `${slot}`,
    stamp: idOf(slot),
  };
  const key = entryKey(row);
  return persist(store, {
    counters: [counterWrite(`c${slot % 37}`, chosen(slot)), deletion(`c${(slot + 5) % 37}`)],
    allPending: [{ counter: `c${slot % 41}`, pending: slot % 3 === 0 ? null : pending(slot) }],
    entries: [{ key, row, replaces: store.entry(key)?.expiresAt ?? null }],
    shared: sharedAt(slot),
    membership: null,
  });
}

const contentsOf = ({ shared, size, counters, entries, register, entry, unfinished }: Snapshot) => [
  shared,
  size,
  [...counters()],
  [...entries()],
  Array.from({ length: 37 }, (_, at) => [register(`c${at}`), entry(`c${at}${'k'.repeat(23)}`)]),
  unfinished.map(entryKey).sort(),
];

test('a snapshot is unaffected by later writes and checkpoints, even while it is being read', async (t) => {
  const [store, model] = [await open(t), new MemoryStore(new MemoryDisk(COUNTER_MACHINE, 'model'))];
  const taken = [];
  for (let slot = 1; slot <= 150; slot += 1) {
    await Promise.all([write(store, slot), write(model, slot)]);
    if (slot % 7 === 0) {
      const snapshot = store.snapshot();
      taken.push({
        snapshot,
        wanted: model.snapshot(),
        cursor: Iterator.from(snapshot.counters()),
        read: [] as unknown[],
      });
    }
    for (const { cursor, read } of taken) read.push(cursor.next().value);
    t.is(store.highestVote()?.slot, model.highestVote()?.slot);
  }
  for (const { snapshot, wanted, cursor, read } of taken) {
    t.deepEqual([...read.filter(Boolean), ...cursor], [...wanted.counters()]);
    t.deepEqual(contentsOf(snapshot), contentsOf(wanted));
    const all = [...wanted.counters()];
    t.deepEqual([...snapshot.counters(all[1]?.[0])], all.slice(2));
    snapshot.close();
  }
});

test('a restart finds the unfinished holds, both in the journal and in checkpoints', async (t) => {
  const [directory, model] = [
    await temporaryDirectory(t),
    new MemoryStore(new MemoryDisk(COUNTER_MACHINE, 'model')),
  ];
  let store = await open(t, directory);
  for (const one of [store, model])
    await persistRows(one, [{ ...row('old', 'k', 1, 1), content: UNFINISHED }]);
  for (let slot = 1; slot <= 150; slot += 1) {
    await Promise.all([write(store, slot), write(model, slot)]);
    if (slot % 25 > 0) continue;
    await store.close();
    store = await open(t, directory);
    t.deepEqual(Object.fromEntries(store.unfinished()), Object.fromEntries(model.unfinished()));
  }
});

test('reading a snapshot fails once its store is closed, instead of ending early', async (t) => {
  const store = await open(t);
  for (let slot = 1; slot <= 40; slot += 1) await write(store, slot);
  const snapshot = store.snapshot();
  const cursor = Iterator.from(snapshot.counters());
  t.false(cursor.next().done);
  await store.close();
  t.throws(() => cursor.next(), { message: /closed/ });
  t.throws(() => [...snapshot.entries()], { message: /closed/ });
  snapshot.close();
});
