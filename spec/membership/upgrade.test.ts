import test from 'ava';
import { V1_1, V1_2 } from '../../src/counter/version.ts';
import { TestCluster } from '../engine/test-cluster.ts';

const OLD = { supportedVersion: V1_1 };

function versionsOf({ nodes }: TestCluster): number[] {
  return [...nodes.values()].map(({ core }) => core.version);
}

test('the cluster version rises when the last member is upgraded, and survives a restart', (t) => {
  const cluster = TestCluster.led(['a', 'b', 'c'], OLD);
  for (const node of ['a', 'b', 'c']) {
    t.deepEqual(versionsOf(cluster), [V1_1, V1_1, V1_1]);
    cluster.upgrade(node);
    cluster.connectAll();
    cluster.settle();
  }
  cluster.crash('a', 'b', 'c');
  t.deepEqual(versionsOf(cluster), [V1_2, V1_2, V1_2]);
});

test('a member that is unreachable holds back the version, but one node that reaches all others is enough', (t) => {
  const cluster = TestCluster.led(['a', 'b', 'c'], OLD);
  cluster.upgrade('a', 'b', 'c');
  cluster.connect(['a', 'b']);
  cluster.settle();
  t.deepEqual(versionsOf(cluster), [V1_1, V1_1, V1_1]);
  cluster.connect(['a', 'c']);
  cluster.tick(200);
  t.deepEqual(versionsOf(cluster), [V1_2, V1_2, V1_2]);
});

test('a removed node holds back the version while it may have pending increments', (t) => {
  const cluster = TestCluster.led(['a', 'b', 'c'], OLD);
  cluster.upgrade('a', 'b');
  cluster.connect(['a', 'b']);
  cluster.tick(200);
  cluster.change('a', ['a', 'b']);
  cluster.tick(200);
  t.deepEqual(versionsOf(cluster), [V1_1, V1_1, V1_1]);
  cluster.connectAll();
  cluster.tick(300);
  cluster.isolate('c');
  cluster.settle();
  t.deepEqual(versionsOf(cluster), [V1_2, V1_2, V1_1]);
});

test('a new cluster whose members all support the latest version has it with its first majority', (t) => {
  const cluster = new TestCluster(['a', 'b', 'c', 'd', 'e'], { startsAtLatest: true });
  cluster.connect(['a', 'b']);
  cluster.tick(10);
  t.deepEqual(
    versionsOf(cluster),
    [V1_1, V1_1, V1_1, V1_1, V1_1],
    'these nodes can still join an older cluster',
  );
  cluster.connect(['a', 'c']);
  t.is(cluster.testNode('a').core.version, V1_2);
});
