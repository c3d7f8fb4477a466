/** Which nodes a read blames if it needs all of them, and times out. */
import test from 'ava';
import { MIN_ADAPTIVE_TIMEOUT_TICKS } from '../../../src/base/limits.ts';
import type { NodeId } from '../../../src/consensus/paxos/ballot.ts';
import { TestCluster } from '../engine/test-cluster.ts';
import { READ_TIMEOUT } from '../engine/test-node.ts';

/** Starts a read at `a`. The result fills with the nodes that its failure names. */
function blamed(cluster: TestCluster): NodeId[] {
  const nodes: NodeId[] = [];
  cluster.testNode('a').core.read('x', true, (reply) => {
    if (reply.type === 'no majority') nodes.push(...reply.unresponsive);
  });
  cluster.quiet();
  return nodes;
}

/** Lets `ticks` pass. The replies of `b` in the last two are still on their way. */
function tickWithLatency(cluster: TestCluster, ticks: number): void {
  cluster.tick(ticks - 2);
  cluster.delay((from) => from === 'b');
  cluster.tick(2);
}

for (const [early, when] of ['at', 'just before'].entries())
  test(`a read whose round starts over ${when} its deadline names only the node that is down`, (t) => {
    const cluster = TestCluster.led();
    const { environment } = cluster.testNode('a').core.local;
    Object.defineProperty(environment, 'readTimeout', { value: MIN_ADAPTIVE_TIMEOUT_TICKS + early });
    cluster.isolate('c');
    const nodes = blamed(cluster);
    tickWithLatency(cluster, MIN_ADAPTIVE_TIMEOUT_TICKS + 1);
    t.deepEqual(nodes, ['c']);
  });

test('reads that wait behind another of their counter name only the node that is down', (t) => {
  const cluster = TestCluster.led();
  cluster.isolate('c');
  const reads = [blamed(cluster), blamed(cluster)];
  cluster.tick(1);
  reads.push(blamed(cluster));
  tickWithLatency(cluster, READ_TIMEOUT);
  t.deepEqual(reads, [['c'], ['c'], ['c']]);
});

test('a read names a silent node whose link is still up', (t) => {
  const cluster = TestCluster.led();
  cluster.isLost = (from) => from === 'c';
  const nodes = blamed(cluster);
  cluster.tick(READ_TIMEOUT);
  t.deepEqual(nodes, ['c']);
});
