import test from 'ava';
import { seeds } from '../extent.ts';
import { BASIC } from './counter/run.ts';

const SEEDS = seeds(200, 2_000);
/** Seeds are split across tests to show progress. */
const SEEDS_PER_TEST = 100;

/** Events that must occur across all runs. Without them, the runs would not be exercising much. */
const EXPECTED_EVENTS = [
  'increment counted',
  'increment recorded',
  'increment unknown',
  'increment rejected',
  'increment lost',
  'increment out of bounds',
  'retried with a key',
  'read read',
  'read rejected',
  'read lost',
  'value read',
  'crash',
  'pause',
  'slow process',
  'clock',
  'jump',
  'disk',
  'store failed',
  'slow disk',
  'disk lost',
  'link rejected',
  'cut',
  'slow link',
  'fault rates',
  'failpoint hit',
  'configure',
  'leader fails',
];

const runSeed = (seed: number) => BASIC.run(BASIC.draw(seed));

const happened = new Map<string, number>();
const sizes = new Set<number>();

for (let at = 0; at < SEEDS.length; at += SEEDS_PER_TEST) {
  const batch = SEEDS.slice(at, at + SEEDS_PER_TEST);
  test(`${batch.length} seeds from ${batch[0]} to ${batch.at(-1)}: the cluster is safe under faults and converges when they stop`, (t) => {
    for (const seed of batch) {
      try {
        const report = runSeed(seed);
        sizes.add(report.nodes);
        for (const [kind, count] of Object.entries(report.counts))
          happened.set(kind, (happened.get(kind) ?? 0) + count);
      } catch (cause) {
        throw new Error(`seed ${seed} failed; replay it with: npm run sim -- --seed ${seed}`, { cause });
      }
    }
    t.pass();
  });
}

test('the runs cover every outcome, fault and cluster size', (t) => {
  t.log(Object.fromEntries(happened));
  for (const kind of EXPECTED_EVENTS) t.true((happened.get(kind) ?? 0) >= SEEDS.baseline / 10, kind);
  t.deepEqual([...sizes].sort(), [3, 4, 5, 6, 7]);
});

test('the same seed produces the same run', (t) => {
  for (const seed of [4, 5, 6, 7]) t.deepEqual(runSeed(seed), runSeed(seed));
});
