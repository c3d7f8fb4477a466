import test from 'ava';
import { run } from './counter/run.ts';
import { drawRepairingPlan } from './plan.ts';

const SEEDS = 200;
/** Seeds are split across tests to show progress. */
const SEEDS_PER_TEST = 50;

/** Minimum totals across all runs. Below these, the runs would not be exercising much. */
const EXPECTED_EVENTS = {
  damaged: 200,
  'damaged before a replacement': 20,
  'damaged during a copy': 15,
  'coordinator damaged': 5,
  'coordinator stopped': 25,
  'failpoint hit': 150,
  rivals: 30,
  'predecessor forgotten': 50,
  'predecessor departing': 40,
  'pending increments set aside': 25,
  'needs a restore': 25,
  'increment counted': 5_000,
  'increment recorded': 800,
  'read read': 2_500,
};

const happened = new Map<string, number>();

for (let first = 1; first <= SEEDS; first += SEEDS_PER_TEST) {
  const last = first + SEEDS_PER_TEST - 1;
  test(`seeds ${first} to ${last}: damaged nodes are replaced, and no increment is lost`, (t) => {
    for (let seed = first; seed <= last; seed += 1) {
      try {
        const { counts } = run(drawRepairingPlan(seed));
        for (const [kind, count] of Object.entries(counts))
          happened.set(kind, (happened.get(kind) ?? 0) + count);
      } catch (cause) {
        throw new Error(`seed ${seed} failed; replay it with: npm run sim -- --repair --seed ${seed}`, {
          cause,
        });
      }
    }
    t.pass();
  });
}

test('the runs cover crashes and further damage during a repair, and both fates of the old ID', (t) => {
  t.log(Object.fromEntries(happened));
  for (const [kind, least] of Object.entries(EXPECTED_EVENTS))
    t.true((happened.get(kind) ?? 0) >= least, kind);
});

test('the same seed produces the same run', (t) => {
  for (const seed of [4, 5]) t.deepEqual(run(drawRepairingPlan(seed)), run(drawRepairingPlan(seed)));
});
