import test from 'ava';
import { type Named, NameTable } from '../../../../src/consensus/store/tables/name-table.ts';

interface Entry extends Named<Entry> {}

for (const [title, mask] of [
  ['are spread out', -1],
  ['collide', 3],
] as const) {
  test(`a table finds exactly the entries that were added and not deleted, when their hashes ${title}`, (t) => {
    const table = new NameTable<Entry>(1);
    const entries = Array.from({ length: 200 }, (_, at): Entry => {
      const name = `counter-${at}`;
      return { name, hash: table.hashOf(name) & mask, next: null };
    });
    for (const entry of entries) table.add(entry);
    const kept = entries.filter((_, at) => at % 3 === 1);
    for (const entry of entries) if (!kept.includes(entry)) table.delete(entry);
    const namesOf = (some: readonly Entry[]) => some.map(({ name }) => name).sort();
    t.is(table.size, kept.length);
    t.deepEqual(namesOf(table.values()), namesOf(kept));
    t.deepEqual(
      namesOf(entries.filter((entry) => table.get(entry.name, entry.hash) === entry)),
      namesOf(kept),
    );
  });
}
