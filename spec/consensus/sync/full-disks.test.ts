import test from 'ava';
import { OLDEST_VERSION } from '../../../src/consensus/register/version.ts';
import { TestCluster } from '../engine/test-cluster.ts';

function fill(cluster: TestCluster, nodes: string): void {
  for (const [name, node] of cluster.nodes) node.isDiskFull = nodes.includes(name);
  cluster.settle();
}

for (const [nodes, full, down, isRejecting] of [
  ['a', 'a', '', true],
  ['ab', 'b', '', true],
  ['abc', 'a', '', false],
  ['abc', 'c', '', false],
  ['abc', '', 'bc', false],
  ['abc', 'ab', '', true],
  ['abc', 'b', 'c', true],
  ['abcde', 'ab', '', false],
  ['abcde', 'a', 'e', false],
  ['abcde', 'abc', '', true],
  ['abcde', 'ab', 'e', true],
  ['abcde', 'a', 'de', true],
] as const)
  test(`of ${nodes}, with [${full}] full and [${down}] down, new rows are ${isRejecting ? 'rejected' : 'admitted'}`, (t) => {
    const cluster = TestCluster.led([...nodes]);
    cluster.isolate(...down);
    fill(cluster, full);
    for (const node of [...nodes].filter((one) => !down.includes(one))) {
      const { fullNode, isInFullMinority } = cluster.testNode(node).core;
      t.is(fullNode !== null && full.includes(fullNode), isRejecting, node);
      t.is(isInFullMinority, !isRejecting && full.includes(node), node);
    }
  });

test('a full leader resigns if a majority has space, and otherwise keeps leading', (t) => {
  const cluster = TestCluster.led();
  fill(cluster, 'b');
  fill(cluster, 'ab');
  t.deepEqual(cluster.leaders, ['a']);
  fill(cluster, 'a');
  t.regex(cluster.leaders.join(), /^[bc]$/);
});

test('a node of 2.0 hears of a full disk only while the nodes with space are no majority', (t) => {
  const cluster = new TestCluster(['a', 'b', 'c']);
  cluster.install(OLDEST_VERSION, 'c');
  cluster.connectAll();
  const told = () =>
    ['b', 'c'].filter((node) => {
      const last = cluster.sent.findLast(
        ({ from, to, message }) => from === 'a' && to === node && message.type === 'heartbeat',
      )?.message;
      return last?.type === 'heartbeat' && last.isDiskFull;
    });
  fill(cluster, 'a');
  t.deepEqual(told(), ['b']);
  fill(cluster, 'ab');
  t.deepEqual(told(), ['b', 'c']);
  fill(cluster, 'a');
  t.deepEqual(told(), ['b']);
});
