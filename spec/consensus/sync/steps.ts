/** Steps that the tests of terms, catch-up and purging share. */

import type { Advance } from '../../../src/consensus/cluster/messages.ts';
import type { NodeId } from '../../../src/consensus/paxos/ballot.ts';
import { PURGE_PAUSE_TICKS } from '../../../src/consensus/sync/purge.ts';
import { DELETE } from '../../../src/counter/ops/delete.ts';
import { prepare } from '../engine/messages.ts';
import { TestCluster } from '../engine/test-cluster.ts';
import { idWords } from '../paxos/words.ts';

export const names = (count: number, prefix = 'k') =>
  Array.from({ length: count }, (_, at) => `${prefix}${at}`);

/** Increments each of `counters` by 1, all in one turn. */
export function write(cluster: TestCluster, node: NodeId, ...counters: string[]): void {
  for (const counter of counters) cluster.testNode(node).increment(counter, 1);
  cluster.quiet();
}

export function remove(cluster: TestCluster, node: NodeId, ...counters: string[]): void {
  for (const counter of counters) cluster.testNode(node).core.apply(counter, DELETE, () => {});
  cluster.quiet();
}

/** Runs for long enough that each node purges what it may, and writes that to its disk. */
export function purge(cluster: TestCluster): void {
  cluster.settle();
  cluster.tick(PURGE_PAUSE_TICKS);
  cluster.settle();
}

/** The durable commit point of each node. */
export function commitPoints(cluster: TestCluster): string[] {
  return [...cluster.nodes.values()].map(({ disk }) => idWords(disk.shared.commitPoint));
}

/** The runs that `node` has been sent, each as its votes. `x t1.a/2 = 5` gives `x` the total 5. */
export function runsTo(cluster: TestCluster, node: NodeId): string[] {
  return cluster.sent.flatMap(({ to, message }) =>
    to === node && message.type === 'run'
      ? message.votes
          .map(({ counter, vote }) => `${counter} ${idWords(vote)} = ${vote.state.total}`)
          .join(', ')
      : [],
  );
}

export function advancesTo(cluster: TestCluster, node: NodeId): Advance[] {
  return cluster.sent.flatMap(({ to, message }) =>
    to === node && message.type === 'advance' ? message : [],
  );
}

/** The states that an advance carries, in whole runs or one by one, in the order of their slots. `x 5` gives `x` the total 5. */
export function statesIn({ runs, votes }: Advance): string[] {
  return [...runs.flatMap((run) => run.votes), ...votes]
    .sort((a, b) => a.vote.slot - b.vote.slot)
    .map(({ counter, vote }) => `${counter} ${vote.state.total}`);
}

/** The number of counters that each node has in memory. */
export function loadedCounts(cluster: TestCluster): number[] {
  return [...cluster.nodes.values()].map(({ core }) => core.local.counters.size);
}

/** The nodes that have a record of `counter` on disk, as one string. */
export function holders(cluster: TestCluster, counter: string): string {
  return [...cluster.nodes].flatMap(([node, { disk }]) => (disk.counters.has(counter) ? node : [])).join('');
}

export const runsIn = (cluster: TestCluster) =>
  cluster.sent.flatMap(({ message }) => (message.type === 'run' ? message : []));

/** `b` has promised `c` a higher ballot for `busy`. Nothing else about that counter, and no heartbeat, gets through. */
export function contended(): TestCluster {
  const cluster = TestCluster.led();
  cluster.isLost = (_from, _to, message) =>
    message.type === 'heartbeat' || (message.type === 'counter' && message.counter === 'busy');
  for (const node of ['b', 'c']) cluster.testNode(node).core.receive('a', [prepare('busy', 't1r1.c')]);
  cluster.quiet();
  return cluster;
}
