import test from 'ava';
import { isFull } from '../extent.ts';
import { drawChanges } from './changes.ts';
import { drawPlan, type Plan } from './plan.ts';
import { run } from './run.ts';
import { die } from './world.ts';

const SEEDS = isFull ? 1_000 : 100;

function planOf(seed: number): Plan {
  const plan = { ...drawPlan(seed), readsPages: true };
  // In every third run the nodes are changed, too.
  return seed % 3 === 0 ? { ...plan, ...drawChanges(die(seed, 'changes')) } : plan;
}

test('an export under faults is linearizable for each counter, and includes every 202 of a node that it heard', (t) => {
  let reads = 0;
  for (let seed = 1; seed <= SEEDS; seed += 1) {
    try {
      reads += run(planOf(seed)).tally['read read'] ?? 0;
    } catch (cause) {
      throw new Error(`seed ${seed} fails`, { cause });
    }
  }
  t.true(reads > 10 * SEEDS);
});
