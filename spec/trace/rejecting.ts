import test from 'ava';
import { check, describe } from './check.ts';
import { type Case, corrupted } from './forgery.ts';
import { type Recorded, recordSeed, tracesOf } from './simulated.ts';

/** Seeds to try in order, until a trace contains the event to corrupt. */
const SEEDS = [11, 12, 13, 14, 15, 16, 17, 18, 19, 20, 21, 22, 23, 24, 25, 26];
/** Defines one test per case, asserting that the expected rule rejects the corrupted trace. */
export function testRejections(cases: readonly Case[], record = (seed: number) => recordSeed(seed)): void {
  const recordings = new Map<number, Recorded>();
  function recording(seed: number): Recorded {
    const known = recordings.get(seed) ?? record(seed);
    recordings.set(seed, known);
    return known;
  }
  for (const [title, corrupt, guard] of cases) {
    test(`rejected: ${title}`, (t) => {
      for (const seed of SEEDS) {
        const forged = corrupted(recording(seed), corrupt);
        if (forged === null) continue;
        const { violation } = check(tracesOf(forged), { killed: true });
        t.regex(
          violation?.guard ?? 'it passed',
          guard,
          violation === null ? `seed ${seed}` : describe(violation),
        );
        return;
      }
      t.fail('no trace has anything to corrupt');
    });
  }
}
