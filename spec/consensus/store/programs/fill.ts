/**
 * Writes until the disk is full, then prints JSON with the last acknowledged number, the error, the result of one more
 * write, and the data that is still readable. The second argument is the size of the journal.
 */

import { chosen, counterWrite, deletion, persist, writeOf } from '../samples.ts';
import { openTestStore } from '../test-store.ts';

const [directory = '', journalBytes] = process.argv.slice(2);
const store = await openTestStore({ directory, durability: 'disk', journalBytes: Number(journalBytes) });

async function fill(number: number): Promise<void> {
  const large = Array.from({ length: 20 }, (_, at) =>
    counterWrite(`${number}/${at}`, chosen(1, 10n ** 2_000n)),
  );
  const numbered = counterWrite('number', chosen(number));
  await persist(store, writeOf(numbered, ...large, deletion(`${number - 1}/0`)));
}

async function failure(number: number): Promise<unknown> {
  return fill(number).then(
    () => null,
    (error: unknown) => error,
  );
}

let number = 0;
let error: unknown = null;
while (error === null) {
  number += 1;
  error = await failure(number);
}
const next = await failure(number);
if (!(error instanceof Error)) throw error;
const report = {
  acknowledged: number - 1,
  message: error.message,
  cause: String(error.cause),
  sameErrorNext: next === error,
  readSlot: store.load('number')?.register.vote?.slot,
  position: store.position(),
};
await store.close();
process.stdout.write(`${JSON.stringify(report)}\n`);
