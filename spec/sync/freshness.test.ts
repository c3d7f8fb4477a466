import test from 'ava';
import { CATCH_UP_TIMEOUT_TICKS, CHANGES_PER_PAGE, CHOSEN_FLUSH_DELAY_TICKS } from '../../src/limits.ts';
import { readinessOf, stalenessOf } from '../../src/membership/report.ts';
import { TestCluster } from '../engine/test-cluster.ts';

const MANY = 3 * CHANGES_PER_PAGE;

function write(cluster: TestCluster, prefix: string, count = MANY): void {
  for (let at = 0; at < count; at += 1) cluster.testNode('a').increment(`${prefix}${at}`, 1);
}

/** `b` is partitioned while the others write. */
function afterCut(): TestCluster {
  const cluster = new TestCluster(['a', 'b', 'c']);
  cluster.connectAll();
  for (const node of ['a', 'c']) cluster.disconnect('b', node);
  write(cluster, 'missed-');
  cluster.tick(2 * CHOSEN_FLUSH_DELAY_TICKS);
  return cluster;
}

function restarted(cluster: TestCluster): TestCluster {
  const disks = Object.fromEntries([...cluster.nodes].map(([name, { disk }]) => [name, disk]));
  return new TestCluster([...cluster.nodes.keys()], {}, disks);
}

function stateOf(cluster: TestCluster, node: string) {
  const { core } = cluster.testNode(node);
  return { ready: readinessOf(core, '').ready, lists: stalenessOf(core) === null };
}

/** Lets only the first page of changes through on each link. */
function stallPages(cluster: TestCluster): void {
  cluster.isLost = (_from, _to, message) => message.type === 'changed' && message.since > 0;
}

test('after a partition heals, a node is ready only once it has every counter that it missed', (t) => {
  const cluster = afterCut();
  t.deepEqual(stateOf(cluster, 'b'), { ready: false, lists: false });
  stallPages(cluster);
  cluster.connectAll();
  cluster.tick(10);
  t.deepEqual(stateOf(cluster, 'b'), { ready: false, lists: false });
  t.deepEqual(stateOf(cluster, 'a'), { ready: true, lists: true }, 'the majority stays in service');
  cluster.isLost = () => false;
  for (let tick = 0; tick < CATCH_UP_TIMEOUT_TICKS && !stateOf(cluster, 'b').ready; tick += 1)
    cluster.tick(1);
  t.deepEqual(stateOf(cluster, 'b'), { ready: true, lists: true });
  t.is(cluster.testNode('b').core.cache.page(null, 2 * MANY).length, MANY);
});

test('changes made after a node reconnects do not delay its readiness', (t) => {
  const cluster = afterCut();
  stallPages(cluster);
  cluster.connectAll();
  write(cluster, 'later-');
  cluster.tick(2 * CHOSEN_FLUSH_DELAY_TICKS);
  t.false(stateOf(cluster, 'b').ready);
  // Pages of the later changes never arrive, as if there were always more of them.
  cluster.isLost = (_from, _to, message) => message.type === 'changed' && message.since >= MANY;
  cluster.tick(2 * CATCH_UP_TIMEOUT_TICKS);
  t.true(stateOf(cluster, 'b').ready);
});

test('a node that keeps its majority stays ready while its links come and go', (t) => {
  const cluster = afterCut();
  cluster.isLost = (_from, to, message) => to === 'a' && message.type === 'changed';
  cluster.connectAll();
  cluster.disconnect('a', 'c');
  t.deepEqual(stateOf(cluster, 'a'), { ready: true, lists: true });
});

test('after all nodes restart, only the one that missed counters is not ready, and none serves lists yet', (t) => {
  const cluster = restarted(afterCut());
  // Every page claims that more follow, and no later page arrives.
  const asked = new Set<string>();
  cluster.isLost = (from, to, message) => {
    if (message.type !== 'changed') return false;
    Object.assign(message, { more: true });
    return asked.size === asked.add(from + to).size;
  };
  cluster.connectAll();
  cluster.tick(10);
  for (const node of ['a', 'c']) t.deepEqual(stateOf(cluster, node), { ready: true, lists: false });
  t.deepEqual(stateOf(cluster, 'b'), { ready: false, lists: false });
});
