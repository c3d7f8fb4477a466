import test from 'ava';
import { run } from './counter/run.ts';
import { drawChangingPlan, drawPlan } from './plan.ts';

const SEEDS = 300;
/** Seeds are split across tests to show progress. */
const SEEDS_PER_TEST = 50;

/** Minimum totals across all runs. Below these, the runs would not be exercising much. */
const EXPECTED_EVENTS = {
  epoch: 500,
  'epoch without a node': 50,
  rivals: 100,
  'coordinator stopped': 50,
  left: 500,
  'disk lost': 10,
  'disk replaced': 5,
  forgotten: 20,
  'removed before first contact': 5,
  'increment counted': 5_000,
  'increment recorded': 500,
  'read read': 3_000,
  'value read': 1_000,
};

const happened = new Map<string, number>();

for (let first = 1; first <= SEEDS; first += SEEDS_PER_TEST) {
  const last = first + SEEDS_PER_TEST - 1;
  test(`seeds ${first} to ${last}: no increment is lost during membership changes`, (t) => {
    for (let seed = first; seed <= last; seed += 1) {
      try {
        const { counts } = run(drawChangingPlan(seed));
        for (const [kind, count] of Object.entries(counts))
          happened.set(kind, (happened.get(kind) ?? 0) + count);
      } catch (cause) {
        throw new Error(`seed ${seed} failed; replay it with: npm run sim -- --changes --seed ${seed}`, {
          cause,
        });
      }
    }
    t.pass();
  });
}

test('the runs cover nodes joining, leaving, losing their disks and being forgotten', (t) => {
  t.log(Object.fromEntries(happened));
  for (const [kind, least] of Object.entries(EXPECTED_EVENTS))
    t.true((happened.get(kind) ?? 0) >= least, kind);
});

test('the same seed produces the same run', (t) => {
  for (const seed of [4, 5]) t.deepEqual(run(drawChangingPlan(seed)), run(drawChangingPlan(seed)));
});

test('a leader that waits for the commit point of a lost node recovers in its next term', (t) => {
  t.notThrows(() => run(drawChangingPlan(71_000_956)));
});

test('a batch that is resent seconds after the faults stop is not mistaken for a cluster that never settles', (t) => {
  t.notThrows(() => run(drawChangingPlan(9_006_402)));
  t.notThrows(() => run(drawPlan(9_002_948)));
});
