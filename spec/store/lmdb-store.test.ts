import { existsSync } from 'node:fs';
import { readFile, rm, stat } from 'node:fs/promises';
import test from 'ava';
import fc from 'fast-check';
import { JOURNAL_BYTES } from '../../src/store/journal.ts';
import { openLmdbStore } from '../../src/store/lmdb-store.ts';
import type { StoreWrite } from '../../src/store/store.ts';
import { isFull } from '../extent.ts';
import { storeContract } from './contract.ts';
import { MemoryDisk, MemoryStore } from './memory-store.ts';
import { chosen, counterWrite, pending, persist, vote, writeOf } from './samples.ts';
import { createDirectory, temporaryDirectory } from './temporary.ts';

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
      open: () => openLmdbStore({ directory, durability, journalBytes }),
      remove: () => rm(directory, { recursive: true, force: true }),
    };
  });
}

const name = fc.constantFrom('a', 'b', 'c', '\u{ff5e}', '\u{1f600}');
const node = fc.constantFrom('10.0.0.1', '10.0.0.2', '10.0.0.2:7778');
const step = fc.record({
  counters: fc.uniqueArray(fc.record({ counter: name, chosen: fc.boolean(), node }), {
    selector: (each) => each.counter,
  }),
  allPending: fc.array(fc.record({ counter: name, sequence: fc.option(fc.nat()) })),
  reopens: fc.boolean(),
});
const bytes = fc.constantFrom(1, 1_000, JOURNAL_BYTES);

test('LmdbStore matches MemoryStore after any sequence of writes and restarts', async (t) => {
  await fc.assert(
    fc.asyncProperty(fc.array(step, { minLength: 1, maxLength: 12 }), bytes, async (steps, journalBytes) => {
      const directory = await createDirectory();
      const disk = new MemoryDisk('a store');
      let memory = new MemoryStore(disk);
      const open = () => openLmdbStore({ directory, durability: 'process', journalBytes });
      let lmdb = await open();
      try {
        let change = 0;
        for (const [at, { counters, allPending, reopens }] of steps.entries()) {
          const write: StoreWrite = {
            counters: counters.map(({ counter, chosen, node }) => {
              const ballot = { round: at + 1, node };
              const before = memory.load(counter);
              const previousChange = before?.change ?? 0;
              if (!chosen) {
                const register = {
                  promise: null,
                  vote: { ...vote(at + 1), ballot },
                  chosen: before?.register.chosen ?? null,
                };
                return { counter, register, change: previousChange, previousChange };
              }
              change += 1;
              const last = { ...vote(at + 1), ballot };
              return {
                counter,
                register: { promise: ballot, vote: last, chosen: last },
                change,
                previousChange,
              };
            }),
            allPending: allPending.map(({ counter, sequence }) => ({
              counter,
              pending: sequence === null ? null : pending(sequence),
            })),
            membership: null,
          };
          await Promise.all([persist(memory, write), persist(lmdb, write)]);
          if (reopens) {
            await lmdb.close();
            lmdb = await open();
            memory = new MemoryStore(disk);
          }
          for (const store of [memory, lmdb]) t.is(store.lastChange(), change);
          t.is(lmdb.holdsCounters(), memory.holdsCounters());
          t.deepEqual(lmdb.changes(change - 3, 2), memory.changes(change - 3, 2));
          t.deepEqual(lmdb.changes(0, 100), memory.changes(0, 100));
          t.deepEqual(lmdb.allPending('b', 2), memory.allPending('b', 2));
          for (const counter of ['a', 'b', 'c', '\u{ff5e}', '\u{1f600}']) {
            t.deepEqual(lmdb.load(counter), memory.load(counter));
          }
        }
      } finally {
        await lmdb.close();
        await rm(directory, { recursive: true, force: true });
      }
    }),
    { numRuns: isFull ? 60 : 12 },
  );
});

const MAPS = '/proc/self/maps';

(existsSync(MAPS) ? test : test.skip)('the data file is mapped only once, even as it grows', async (t) => {
  const directory = await temporaryDirectory(t);
  const store = await openLmdbStore({ directory, durability: 'process', journalBytes: 1 });
  t.teardown(() => store.close());
  const maps = async () => {
    const lines = (await readFile(MAPS, 'utf8')).split('\n');
    return lines.filter((line) => line.includes(directory) && line.endsWith('.mdb')).length;
  };
  t.is(await maps(), 1);
  for (const slot of [1, 2, 3])
    await persist(store, writeOf(counterWrite('large', chosen(slot, 10n ** 800_000n))));
  t.true((await stat(`${directory}/quorate.mdb`)).size > 600_000);
  t.is(await maps(), 1);
});
