import test from 'ava';
import { seeds } from '../extent.ts';
import { FAULTS } from './counter/partial/faults.ts';
import { MeshCluster } from './counter/partial/mesh-cluster.ts';
import { PARTIAL } from './counter/partial/run.ts';

const SEEDS = seeds(Object.keys(FAULTS).length * 4, Object.keys(FAULTS).length * 60);

test(`${SEEDS.length} seeds: healthy nodes serve every request while a partial failure lasts`, (t) => {
  const checked = new Set<string>();
  for (const seed of SEEDS) {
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

const REGRESSIONS = {
  "a read doesn't depose a leader that is merely far away": [59_100_303, 59_200_447, 59_203_311],
  "a catch-up doesn't wait for a request that is queued on an abandoned link": [59_102_936, 59_104_168],
  'a flapping link is bypassed even if it is never down for long': [60_100_695],
  'a starved leader is replaced even if it runs in step with the probes': [60_201_149],
};

for (const [title, seeds] of Object.entries(REGRESSIONS))
  test(title, (t) => {
    for (const seed of seeds) t.notThrows(() => PARTIAL.run(PARTIAL.draw(seed)), `seed ${seed}`);
  });

test('no link is bypassed when all of them slow down at once', (t) => {
  for (const seed of [59_100_303, 59_203_311]) {
    const lines: string[] = [];
    PARTIAL.run(PARTIAL.draw(seed), { log: { lines, withMessages: false } });
    t.notRegex(lines.join('\n'), /link relayed/, `seed ${seed}`);
  }
});

test('an idle node in a cluster of 21 receives little traffic', (t) => {
  const cluster = new MeshCluster(1, 21);
  cluster.machines[0]?.execute({ type: 'sum', counter: 'first', amount: 1n }, () => {});
  // Probes are padded for eight more seconds.
  cluster.runFor(10_000);
  for (const machine of cluster.machines) machine.receivedBytes = 0;
  cluster.runFor(6_000);
  const perSecond = cluster.machines.reduce((sum, { receivedBytes }) => sum + receivedBytes, 0) / 21 / 6;
  t.log(`${Math.round(perSecond)} bytes per node and second`);
  t.true(perSecond <= 3 * 750);
});
