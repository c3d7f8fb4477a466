import test from 'ava';
import { seeds } from '../extent.ts';
import { TIME } from './counter/time.ts';

const SEEDS = seeds(30, 1_000);

test(`${SEEDS.length} seeds: a minority of wrong clocks never ends a window early`, (t) => {
  const happened = new Map<string, number>();
  for (const seed of SEEDS) {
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
    t.true((happened.get(kind) ?? 0) >= SEEDS.baseline / 10, kind);
});
