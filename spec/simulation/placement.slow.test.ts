import test from 'ava';
import type { MoveResult } from '../../src/consensus/sync/placement.ts';
import { seeds } from '../extent.ts';
import { type Machine, MeshCluster } from './counter/partial/mesh-cluster.ts';
import { PLACEMENT, SCENARIOS } from './counter/partial/placement.ts';
import { loadSimulation } from './table.ts';

const SEEDS = {
  placement: seeds(Object.keys(SCENARIOS).length, Object.keys(SCENARIOS).length * 40),
  handovers: seeds(30, 2_000),
};

test('a pin outlasts an automatic handover that is in flight', (t) => {
  t.notThrows(() => PLACEMENT.run({ seed: 74, scenario: 'operator', steps: [] }));
});

test('two retransmissions on each of its links do not make a leader slow', (t) => {
  for (const seed of [9_822_281, 9_996_129])
    t.notThrows(() => PLACEMENT.run({ seed, scenario: 'jitter', steps: [] }), `seed ${seed}`);
});

test('a distant leader hands over in time even if two better nodes take turns at being the best', (t) => {
  for (const seed of [10_100_265, 10_112_937, 10_117_369])
    t.notThrows(() => PLACEMENT.run({ seed, scenario: 'jitter', steps: [] }), `seed ${seed}`);
});

/** Three nodes that have been written to, and the one of them that has a priority. */
function prioritized(): { cluster: MeshCluster; preferred: Machine } {
  const cluster = new MeshCluster(1, 3);
  const preferred = cluster.machines[2] as Machine;
  preferred.crash();
  preferred.priority = 1;
  preferred.start();
  preferred.execute({ type: 'sum', counter: 'first', amount: 1n }, () => {});
  cluster.runFor(8_000);
  return { cluster, preferred };
}

test('membership changes do not count against the node with the priority', (t) => {
  const { cluster, preferred } = prioritized();
  const voters = cluster.machines.map(({ node }) => ({ address: node, id: node }));
  for (let change = 1; change <= 3; change += 1) {
    preferred.core.propose({ voters, drained: [] });
    cluster.runFor(2_000);
    t.not(cluster.leader.node, preferred.node);
    cluster.runFor(3_000);
    t.is(cluster.leader.node, preferred.node, `after ${change} changes`);
  }
});

test('a repeated move shares the result of the one in progress, and another one is rejected', (t) => {
  const { cluster, preferred } = prioritized();
  const results: MoveResult[] = [];
  for (const index of [0, 0, 1])
    preferred.core.leadership.move((cluster.machines[index] as Machine).node, (result) =>
      results.push(result),
    );
  cluster.runFor(1_000);
  t.deepEqual(results, ['busy', 'moved', 'moved']);
});

for (const name of ['placement', 'handovers'] as const)
  test(`--${name}: ${SEEDS[name].length} seeds pass`, async (t) => {
    const { draw, run } = await loadSimulation(name);
    for (const seed of SEEDS[name])
      t.notThrows(() => run(draw(seed)), `replay it with: npm run sim -- --${name} --seed ${seed}`);
  });
