import { open } from 'node:fs/promises';
import { join } from 'node:path';

const AT_ONCE = 32;
/** Long, so that the journal is soon full. */
export const LONG_AMOUNT = '9'.repeat(1_000);
const LONG_NAME = 'c'.repeat(400);

/** Adds LONG_AMOUNT to one counter after the other, until the journal in `home` goes on in its other file. */
export async function turnJournal(
  home: string,
  increment: (counter: string) => Promise<unknown>,
): Promise<void> {
  const first = await generation(home);
  for (let round = 0; (await generation(home)) === first; round += 1) {
    const counters = Array.from({ length: AT_ONCE }, (_, at) => `${LONG_NAME}${round}-${at}`);
    await Promise.all(counters.map(increment));
  }
}

/** The latest generation that has begun in one of the two files. */
async function generation(home: string): Promise<number> {
  const generations = ['journal-0', 'journal-1'].map(async (name) => {
    const file = await open(join(home, name));
    const { buffer } = await file.read(Buffer.alloc(12)).finally(() => file.close());
    return buffer.readUInt32BE(8);
  });
  return Math.max(...(await Promise.all(generations)));
}
