import test from 'ava';
import { seeds } from '../extent.ts';
import { RUNS } from './counter/lifecycle/run.ts';

const SEEDS = seeds(25, 1_000);

/** Each must happen at least once per five seeds. A packed run has votes for counters that its node doesn't have in memory. */
const COVERED = [
  'run of many votes',
  'packed run',
  'packed run during a catch-up',
  'packed run after a restart',
  'packed run while a register is contended',
  'packed run while a purge is in flight',
  'run accepted in part',
];

test('runs of many votes are safe under faults, whether their counters are in memory or not', (t) => {
  const happened: Record<string, number> = {};
  for (const seed of SEEDS) {
    try {
      for (const [event, count] of Object.entries(RUNS.run(RUNS.draw(seed)).counts))
        happened[event] = (happened[event] ?? 0) + count;
    } catch (cause) {
      throw new Error(`seed ${seed} failed; replay it with: npm run sim -- --runs --seed ${seed}`, { cause });
    }
  }
  t.log(Object.fromEntries(COVERED.map((event) => [event, happened[event]])));
  t.deepEqual(
    COVERED.filter((event) => (happened[event] ?? 0) < SEEDS.baseline / 5),
    [],
  );
});

test('a node that takes one input per turn works off its inbox once its turns are no longer delayed', (t) => {
  t.notThrows(() => RUNS.run(RUNS.draw(449)));
});
