import test from 'ava';
import { drawChangingPlan } from './plan.ts';
import { run } from './run.ts';

const SEEDS = 300;
/** So many in one test, so that it shows how far it is. */
const A_TEST = 50;

/** What has to have happened in sum: else the runs are hollow. */
const HAPPENED = {
  epoch: 500,
  'epoch without a node': 50,
  rivals: 100,
  'driver stopped': 50,
  left: 500,
  'disk lost': 10,
  'disk replaced': 5,
  'given up': 20,
  'removed unmet': 5,
  'increment counted': 5_000,
  'increment recorded': 500,
  'read read': 3_000,
  'value read': 1_000,
};

const happened = new Map<string, number>();

for (let first = 1; first <= SEEDS; first += A_TEST) {
  const last = first + A_TEST - 1;
  test.serial(
    `seeds ${first} to ${last}: nodes are changed while clients count, and nothing is lost`,
    (t) => {
      for (let seed = first; seed <= last; seed += 1) {
        try {
          const { tally } = run(drawChangingPlan(seed));
          for (const [kind, count] of Object.entries(tally))
            happened.set(kind, (happened.get(kind) ?? 0) + count);
        } catch (cause) {
          throw new Error(`seed ${seed} fails; npm run sim -- --changes --seed ${seed}    replays it`, {
            cause,
          });
        }
      }
      t.pass();
    },
  );
}

test.serial('the runs are not hollow: nodes come, leave, lose their disks and are given up', (t) => {
  t.log(Object.fromEntries(happened));
  for (const [kind, least] of Object.entries(HAPPENED)) t.true((happened.get(kind) ?? 0) >= least, kind);
});

/** Runs that failed before. */
const FOUND = [
  [
    'a node asks again for a page that its sender has carried over since',
    { seed: 502_403, areBounded: false },
  ],
  [
    'a chosen vote that is stored with a page is a change that peers hear of',
    { seed: 201_791, areBounded: false },
  ],
  ['a store that fails while it is given a page does not show 0', { seed: 934, areBounded: false }],
  [
    'a store that fails before it has the first chosen vote does not show 0',
    { seed: 2_018_660, areBounded: true },
  ],
  ['a value that had to be read is durable before it is shown', { seed: 200_003, areBounded: false }],
] as const;

for (const [title, { seed, areBounded }] of FOUND) {
  test.serial(title, (t) => {
    t.notThrows(() => run({ ...drawChangingPlan(seed), areBounded, pageSize: 1_000 }));
  });
}

test.serial('an increment with an unknown outcome may be counted while the last reads are made', (t) => {
  t.notThrows(() => run(drawChangingPlan(9_036_902)));
});

test.serial('an abandoned change may be decided right before the last increments', (t) => {
  t.notThrows(() => run(drawChangingPlan(9_062_142)));
});

test.serial('an abandoned change may be decided right before the last reads', (t) => {
  t.notThrows(() => run(drawChangingPlan(9_348_597)));
});

test.serial('a voter may crash right after it has heard that a leaver has drained', (t) => {
  t.notThrows(() => run(drawChangingPlan(9_512_809)));
});

test.serial('the disk of a new node may fail while it stores a page', (t) => {
  t.notThrows(() => run(drawChangingPlan(9_609_751)));
});

test.serial('a seed replays: the same run, event by event', (t) => {
  for (const seed of [4, 5]) t.deepEqual(run(drawChangingPlan(seed)), run(drawChangingPlan(seed)));
});
