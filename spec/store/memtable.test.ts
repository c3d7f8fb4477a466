import test from 'ava';
import fc from 'fast-check';
import { Memtable } from '../../src/store/memtable.ts';

const keysOf = (memtable: Memtable<number>, after: number | null) =>
  [...memtable.from(after)].map(({ key }) => key);

test('a memtable yields its keys in order after any mix of inserts, deletes and range reads', (t) => {
  const keys = fc.uniqueArray(fc.nat(5_000), { maxLength: 1_500, size: 'max' });
  fc.assert(
    fc.property(
      keys,
      fc.integer({ min: 1, max: 600 }),
      fc.integer({ min: 2, max: 9 }),
      (all, every, deleted) => {
        const memtable = new Memtable<number>((a, b) => a - b);
        const present = new Set<number>();
        for (const [at, key] of all.entries()) {
          memtable.set(key, '');
          present.add(key);
          const earlier = all[at >> 1] ?? 0;
          if (at % deleted === 0 && present.delete(earlier)) memtable.delete(earlier);
          if (at % every === 0) memtable.from(key).next();
        }
        t.deepEqual(
          keysOf(memtable, null),
          [...present].sort((a, b) => a - b),
        );
      },
    ),
    { numRuns: 50 },
  );
});

test('ascending inserts need few comparisons, even below an existing key', (t) => {
  let comparisons = 0;
  const memtable = new Memtable<number>((a, b) => {
    comparisons += 1;
    return a - b;
  });
  memtable.set(Infinity, '');
  const [pages, size] = [50, 500];
  for (let key = 0; key < pages * size; key += 1) {
    memtable.set(key, '');
    if (key % size === size - 1) t.deepEqual(keysOf(memtable, key), [Infinity]);
  }
  t.true(comparisons < 5 * pages * size, `${comparisons}`);
});
