import test from 'ava';
import { isFull } from '../extent.ts';
import { FAULTS } from './partial/faults.ts';
import { PARTIAL } from './partial/run.ts';

const SEEDS = Object.keys(FAULTS).length * (isFull ? 60 : 4);

test(`seeds 1 to ${SEEDS}: healthy nodes serve every request while a partial failure lasts`, (t) => {
  const checked = new Set<string>();
  for (let seed = 1; seed <= SEEDS; seed += 1) {
    try {
      for (const [fault, healthy] of Object.entries(PARTIAL.run(PARTIAL.draw(seed)).counts))
        if (healthy > 0) checked.add(fault);
    } catch (cause) {
      throw new Error(`seed ${seed} failed; replay it with: npm run sim -- --partial --seed ${seed}`, {
        cause,
      });
    }
  }
  t.deepEqual([...checked].sort(), Object.keys(FAULTS).sort());
});
