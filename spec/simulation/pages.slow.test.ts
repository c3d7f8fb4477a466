import test from 'ava';
import { seeds } from '../extent.ts';
import { run } from './counter/run.ts';
import { drawExportingPlan } from './plan.ts';

const SEEDS = seeds(100, 1_000);

test('under faults, an export is a linearizable snapshot and includes every 202 from the nodes that replied', (t) => {
  let reads = 0;
  for (const seed of SEEDS) {
    try {
      reads += run(drawExportingPlan(seed)).counts['read read'] ?? 0;
    } catch (cause) {
      throw new Error(`seed ${seed} failed; replay it with: npm run sim -- --exports --seed ${seed}`, {
        cause,
      });
    }
  }
  t.true(reads > 10 * SEEDS.baseline);
});
