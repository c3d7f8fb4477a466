/**
 * Writes increasing numbers to three counters at once, replaces a fourth with a new one, and prints each number once it is acknowledged.
 * The third is a vote in a run, which the next write calls chosen.
 */

import { writeSync } from 'node:fs';
import type { Durability } from '../../../../src/consensus/store/store.ts';
import { chosen, counterWrite, deletion, pending, persist, run, sharedAt } from '../samples.ts';
import { openTestStore } from '../test-store.ts';

const [directory = '', durability = 'disk', journalBytes = '', last = 'Infinity'] = process.argv.slice(2);
const store = await openTestStore({
  directory,
  durability: durability as Durability,
  journalBytes: Number(journalBytes),
});

for (let number = (store.load('a')?.register.vote?.slot ?? 0) + 1; number <= Number(last); number += 1) {
  const counters = ['a', 'b', `n${number}`].map((name) => counterWrite(name, chosen(number)));
  counters.push(deletion(`n${number - 1}`));
  await persist(store, {
    counters,
    runs: [run(number - 1, ['c'])],
    chosenRuns: number > 1 ? [run(number - 2, ['c'])] : [],
    allPending: [{ counter: 'a', pending: pending(number) }],
    shared: sharedAt(number - 1),
    membership: null,
  });
  writeSync(1, `${number}\n`);
}
await store.close();
