import { setImmediate } from 'node:timers/promises';
import test from 'ava';
import { BUDGETS } from '../../src/counter/state/budgets.ts';
import { isFull, seeds } from '../extent.ts';
import { ENTRIES, LIFECYCLE, RESIZES, SCRIPTS } from './counter/lifecycle/run.ts';

const SEEDS = seeds(25, 2_000);
const LOST_DISK_SEEDS = seeds(4, 300);
/** AVA gives up if no test finishes for five minutes. */
const SEEDS_PER_TEST = 100;

const FAULTS = ['crash', 'leader fails', 'wall clock', 'epoch'];

const SCENARIOS = [
  {
    option: '--lifecycle',
    title: 'counters are deleted, expire, are purged and come back',
    simulation: LIFECYCLE,
    covered: [
      'deleted counter purged',
      'expired counter purged',
      'record with entries purged',
      're-created after a purge',
      'retry answered from its entry',
      'submit after a purge',
      'live record deleted by a resync',
      'recorded',
      'snapshot',
    ],
  },
  {
    option: '--entries',
    title: 'keys, holds, limits and all-or-nothing requests keep their guarantees',
    simulation: ENTRIES,
    covered: [
      'entry evicted',
      'row purged',
      'operation waited',
      'stale operation ignored',
      'retry answered from its entry',
      'key used after its expiry',
      'rejected by a read',
      'reused',
      'superseded',
      'too old',
      'too many keys',
      'commit within its hold',
      'commit above its hold',
      'commit late',
      'commit rejected',
      ...(isFull ? ['commit forced', 'key expired by the horizon'] : []),
      'hold extended',
      'hold voided',
      'hold ID stored',
      'coordinator: all',
      'coordinator: none',
      'coordinator: ended',
      'coordinator: unfinished',
      'recovery finds a part absent',
      'recovery finds a part committed',
      'request finished in a backup',
      'contention',
      'delete keeps an unfinished hold',
    ],
  },
  {
    option: '--scripts',
    title: 'scripts are atomic, linearizable and fair',
    simulation: SCRIPTS,
    covered: [
      'script retried',
      'stale read retried',
      'slow script',
      'script unknown',
      'script unavailable',
      'script runner stalls',
      'script runner postpones',
      'script runner rejects',
    ],
  },
];

/** Declares the tests that run the seeds. The last one fails if one of the `expected` events never happened. */
function testSeeds(
  { option, title, simulation }: (typeof SCENARIOS)[number],
  { seeds, losesDisks }: { readonly seeds: readonly number[]; readonly losesDisks: boolean },
  expected: readonly string[],
): void {
  const draw = losesDisks ? simulation.drawWithLostDisks : simulation.draw;
  const condition = losesDisks ? 'if disks are lost too' : 'under all faults';
  const happened = new Map<string, number>();
  const missing = () => expected.filter((kind) => !happened.has(kind));
  for (let at = 0; at < seeds.length; at += SEEDS_PER_TEST) {
    const batch = seeds.slice(at, at + SEEDS_PER_TEST);
    test(`${batch.length} seeds from ${batch[0]} to ${batch.at(-1)}: ${title} ${condition}`, async (t) => {
      for (const seed of batch) {
        // Lets AVA report the previous test.
        await setImmediate();
        try {
          for (const [kind, count] of Object.entries(simulation.run(draw(seed)).counts))
            happened.set(kind, (happened.get(kind) ?? 0) + count);
        } catch (cause) {
          const command = `npm run sim -- ${option}${losesDisks ? ' --lost-disks' : ''} --seed ${seed}`;
          throw new Error(`seed ${seed} failed; replay it with: ${command}`, { cause });
        }
      }
      if (at + SEEDS_PER_TEST < seeds.length) return t.pass();
      t.log(Object.fromEntries(happened));
      t.deepEqual(missing(), []);
    });
  }
}

for (const scenario of SCENARIOS) {
  testSeeds(scenario, { seeds: SEEDS, losesDisks: false }, [...FAULTS, ...scenario.covered]);
  const losses = ['disk lost', 'forgotten', ...(isFull ? ['disk replaced'] : [])];
  testSeeds(scenario, { seeds: LOST_DISK_SEEDS, losesDisks: true }, losses);
}

const covered = ['growth counted', 'growth out of bounds', 'shrink counted', 'resize superseded'];
testSeeds(
  { option: '--resizes', title: 'holds are resized in order', simulation: RESIZES, covered },
  { seeds: seeds(8, 2_000), losesDisks: false },
  covered,
);

test('seed 1663: operations count once if their own vote drops their verdicts', (t) => {
  const plan = RESIZES.draw(1_663);
  // With only bursts, the case depends less on the seed's exact schedule.
  const entries = plan.entries && { ...plan.entries, bursts: 1 };
  // This workload is too light to fill the real budgets.
  const real = { ...BUDGETS };
  t.teardown(() => void Object.assign(BUDGETS, real));
  Object.assign(BUDGETS, { batchVerdicts: 3_000, verdicts: 8_000, recentEntries: 11_600 });
  t.truthy(RESIZES.run({ ...plan, entries }).counts['verdicts dropped in their own vote']);
});

test("seed 9938862: an operation may wait for space if an open vote has the chosen vote's state", (t) => {
  t.notThrows(() => ENTRIES.run(ENTRIES.draw(9_938_862)));
});

test('more unanswered requests than one timeout can retry are no violation', (t) => {
  t.notThrows(() => ENTRIES.run(ENTRIES.draw(102_007)));
});
