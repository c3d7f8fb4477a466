/** Steps that the tests of terms, catch-up and purging share. */

import type { NodeId } from '../../../src/consensus/paxos/ballot.ts';
import { PURGE_PAUSE_TICKS } from '../../../src/consensus/sync/purge.ts';
import { DELETE } from '../../../src/counter/ops/delete.ts';
import type { TestCluster } from '../engine/test-cluster.ts';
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

/** The nodes that have a record of `counter` on disk, as one string. */
export function holders(cluster: TestCluster, counter: string): string {
  return [...cluster.nodes].flatMap(([node, { disk }]) => (disk.counters.has(counter) ? node : [])).join('');
}
