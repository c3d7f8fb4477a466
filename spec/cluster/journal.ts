import { open } from 'node:fs/promises';
import { join } from 'node:path';

const AT_ONCE = 32;
/** A long amount fills the journal quickly. */
export const LONG_AMOUNT = '9'.repeat(1_000);
const LONG_NAME = 'c'.repeat(400);

/** Adds LONG_AMOUNT to new counters until the journal in `home` rotates to its other file. */
export async function rotateJournal(
  home: string,
  increment: (counter: string) => Promise<unknown>,
): Promise<void> {
  const first = await generation(home);
  for (let round = 0; (await generation(home)) === first; round += 1) {
    const counters = Array.from({ length: AT_ONCE }, (_, at) => `${LONG_NAME}${round}-${at}`);
    await Promise.all(counters.map(increment));
  }
}

/** The latest generation in either of the two journal files. */
async function generation(home: string): Promise<number> {
  const generations = ['journal-0', 'journal-1'].map(async (name) => {
    const file = await open(join(home, name));
    const { buffer } = await file.read(Buffer.alloc(12)).finally(() => file.close());
    return buffer.readUInt32BE(8);
  });
  return Math.max(...(await Promise.all(generations)));
}
