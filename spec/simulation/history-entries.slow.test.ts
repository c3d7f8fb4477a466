import test from 'ava';
import { seeds } from '../extent.ts';
import { HISTORY_ENTRIES } from './counter/history/run.ts';

const SEEDS = seeds(40, 2_000);

test(`${SEEDS.length} seeds: every reader gets the usage history that belongs to the state`, (t) => {
  const happened = new Map<string, number>();
  for (const seed of SEEDS) {
    try {
      for (const [kind, count] of Object.entries(HISTORY_ENTRIES.run(HISTORY_ENTRIES.draw(seed)).counts))
        happened.set(kind, (happened.get(kind) ?? 0) + count);
    } catch (cause) {
      throw new Error(`seed ${seed} failed; replay it with: npm run sim -- --usage --seed ${seed}`, {
        cause,
      });
    }
  }
  t.log(Object.fromEntries(happened));
  for (const kind of [
    ...['add', 'sum', 'erase', 'import'].map((type) => `${type} counted`),
    ...['read repeated', 'local read repeated', 'report snapshot', 'export snapshot'],
    ...['local export complete', 'local export incomplete', 'skipped', 'rows purged', 'rows kept'],
  ])
    t.true((happened.get(kind) ?? 0) >= SEEDS.baseline / 20, kind);
});
