import test from 'ava';
import { isFull } from '../extent.ts';
import { TIME } from './counter/time.ts';

const SEEDS = isFull ? 1_000 : 30;

test(`seeds 1 to ${SEEDS}: a minority of wrong clocks never ends a window early`, (t) => {
  const happened = new Map<string, number>();
  for (let seed = 1; seed <= SEEDS; seed += 1) {
    try {
      for (const [kind, count] of Object.entries(TIME.run(TIME.draw(seed)).counts))
        happened.set(kind, (happened.get(kind) ?? 0) + count);
    } catch (cause) {
      throw new Error(`seed ${seed} failed; replay it with: npm run sim -- --time --seed ${seed}`, { cause });
    }
  }
  t.log(Object.fromEntries(happened));
  for (const kind of [
    'wall clock',
    'drift',
    'suspend',
    'crash',
    'cut',
    'began',
    'renewed',
    'found',
    'missed',
  ])
    t.true((happened.get(kind) ?? 0) >= SEEDS / 10, kind);
});
