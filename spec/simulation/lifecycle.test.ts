import test, { type ExecutionContext } from 'ava';
import { isFull } from '../extent.ts';
import { runEntriesSeed, runLifecycleSeed, runScriptsSeed } from './lifecycle/run.ts';

const SEEDS = isFull ? 2_000 : 25;
const LOST_DISK_SEEDS = isFull ? 300 : 4;

const FAULTS = ['crash', 'leader fails', 'wall clock', 'epoch'];

const SCENARIOS = [
  {
    option: '--lifecycle',
    title: 'counters are deleted, expire, are purged and come back',
    run: runLifecycleSeed,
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
    run: runEntriesSeed,
    covered: [
      'entry evicted',
      'row purged',
      'operation waited',
      'stale operation ignored',
      'retry answered from its entry',
      'key used after its expiry',
      'key expired by the horizon',
      'reused',
      'superseded',
      'too old',
      'too many keys',
      'commit within its hold',
      'commit above its hold',
      'commit late',
      'commit rejected',
      ...(isFull ? ['commit forced'] : []),
      'hold extended',
      'hold voided',
      'coordinator: all',
      'coordinator: none',
      'coordinator: ended',
      'coordinator: unfinished',
      'partial request completed',
    ],
  },
  {
    option: '--scripts',
    title: 'scripts are atomic, linearizable and fair',
    run: runScriptsSeed,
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

/** Runs the seeds from 1 on, and returns those of the `expected` events that never happened. */
function missingFrom(
  t: ExecutionContext,
  { option, run }: (typeof SCENARIOS)[number],
  { seeds, losesDisks }: { readonly seeds: number; readonly losesDisks: boolean },
  expected: readonly string[],
): string[] {
  const happened = new Map<string, number>();
  for (let seed = 1; seed <= seeds; seed += 1) {
    try {
      for (const [kind, count] of Object.entries(run(seed, { losesDisks }).counts))
        happened.set(kind, (happened.get(kind) ?? 0) + count);
    } catch (cause) {
      const command = `npm run sim -- ${option}${losesDisks ? ' --lost-disks' : ''} --seed ${seed}`;
      throw new Error(`seed ${seed} failed; replay it with: ${command}`, { cause });
    }
  }
  t.log(Object.fromEntries(happened));
  return expected.filter((kind) => !happened.has(kind));
}

for (const scenario of SCENARIOS) {
  const { title, covered } = scenario;

  test(`seeds 1 to ${SEEDS}: ${title} under all faults`, (t) => {
    t.deepEqual(missingFrom(t, scenario, { seeds: SEEDS, losesDisks: false }, [...FAULTS, ...covered]), []);
  });

  test(`seeds 1 to ${LOST_DISK_SEEDS}: ${title} if disks are lost too`, (t) => {
    const expected = ['disk lost', 'forgotten', ...(isFull ? ['disk replaced'] : [])];
    t.deepEqual(missingFrom(t, scenario, { seeds: LOST_DISK_SEEDS, losesDisks: true }, expected), []);
  });
}
