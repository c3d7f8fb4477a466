import test from 'ava';
import { seeds } from '../extent.ts';
import { POLICIES } from './counter/policies/run.ts';

const SEEDS = seeds(60, 2_000);

test(`${SEEDS.length} seeds: every write uses the current plan, and is on one line`, (t) => {
  const happened = new Map<string, number>();
  for (const seed of SEEDS) {
    try {
      for (const [kind, count] of Object.entries(POLICIES.run(POLICIES.draw(seed)).counts))
        happened.set(kind, (happened.get(kind) ?? 0) + count);
    } catch (cause) {
      throw new Error(`seed ${seed} failed; replay it with: npm run sim -- --policies --seed ${seed}`, {
        cause,
      });
    }
  }
  t.log(Object.fromEntries(happened));
  const writes = [
    'assign',
    'add',
    'hold',
    'commit-hold',
    'resize-hold',
    'set',
    'delete',
    'erase',
    'grant',
    'revoke',
  ].map((type) => `${type} counted`);
  const failures = ['out of bounds', 'no plan', 'plan unknown', 'blocked', 'operation unknown'].map(
    (type) => `add ${type}`,
  );
  for (const kind of [
    ...writes,
    ...failures,
    'delete plan unknown',
    'coordinator: all',
    'coordinator: none',
    'credited',
    'over',
    'skipped',
    'billed',
    'purged',
    'erase forgotten',
    'crash',
    'cut',
    'wall clock',
  ])
    t.true((happened.get(kind) ?? 0) >= SEEDS.baseline / 20, kind);
});

test('the replay check allows for an abandoned batch whose record was dropped before its vote was chosen', (t) => {
  t.notThrows(() => POLICIES.run(POLICIES.draw(17_300_219)));
});
