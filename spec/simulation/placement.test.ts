import test from 'ava';
import { isFull } from '../extent.ts';
import { PLACEMENT, SCENARIOS } from './partial/placement.ts';
import { SIMULATIONS } from './table.ts';

const SEEDS = {
  placement: Object.keys(SCENARIOS).length * (isFull ? 40 : 1),
  handovers: isFull ? 2_000 : 30,
};

test('a pin outlasts an automatic handover that is in flight', (t) => {
  t.notThrows(() => PLACEMENT.run({ seed: 74, scenario: 'operator', steps: [] }));
});

test('two retransmissions on each of its links do not make a leader slow', (t) => {
  for (const seed of [9_822_281, 9_996_129])
    t.notThrows(() => PLACEMENT.run({ seed, scenario: 'jitter', steps: [] }), `seed ${seed}`);
});

for (const name of ['placement', 'handovers'] as const)
  test(`--${name}: seeds 1 to ${SEEDS[name]} pass`, (t) => {
    const { draw, run } = SIMULATIONS[name];
    for (let seed = 1; seed <= SEEDS[name]; seed += 1)
      t.notThrows(() => run(draw(seed)), `replay it with: npm run sim -- --${name} --seed ${seed}`);
  });
