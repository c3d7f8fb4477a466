import test from 'ava';
import {
  CATCH_UP_AT_EASE,
  CATCH_UP_EVERY,
  CHANGES_A_PAGE,
  CHOSEN_FLUSH_AFTER,
  KNOWN_CHANGES_PAUSE,
  MIN_HEDGE,
  STATUS_EVERY,
  SWEEP_REPEATS_AFTER,
} from '../../src/limits.ts';
import { TestCluster } from './test-cluster.ts';

const COUNTERS = ['apples', 'pears', 'plums'];

/** Three nodes that have counted something, each from its own clients. */
function counted(): TestCluster {
  const cluster = new TestCluster(['a', 'b', 'c']);
  cluster.connectAll();
  for (const node of ['a', 'b', 'c']) ask(cluster, [node]);
  return cluster;
}

/** One increment of each counter at each of `nodes`. */
function ask(cluster: TestCluster, nodes: readonly string[]): void {
  for (const node of nodes) for (const counter of COUNTERS) cluster.testNode(node).increment(counter, 1);
  cluster.quiet();
}

const answered = (cluster: TestCluster, nodes: readonly string[]) =>
  nodes.map((node) => cluster.testNode(node).answers.length);

for (const nodes of [['a', 'b', 'd'], ['b', 'c', 'd'], ['a', 'b', 'c', 'd', 'e'], ['a'], ['d', 'e', 'f']]) {
  const stay = nodes.filter((node) => node < 'd');

  test(`a, b, c become ${nodes.join(', ')}: clients wait for no timeout`, (t) => {
    const cluster = counted();
    for (const node of ['a', 'b', 'c'])
      for (const counter of COUNTERS) cluster.testNode(node).increment(counter, 1);
    cluster.change('a', nodes);
    cluster.tick(1);
    t.deepEqual(
      answered(cluster, stay),
      stay.map(() => 6),
    );
    ask(cluster, nodes);
    cluster.connectAll();
    ask(cluster, nodes);
    t.deepEqual(
      answered(cluster, nodes),
      nodes.map((node) => (node < 'd' ? 12 : 6)),
    );
  });

  test(`a, b, c become ${nodes.join(', ')}: all know at once that the counters are carried over`, (t) => {
    const cluster = counted();
    cluster.change('a', nodes);
    cluster.tick(1);
    cluster.connectAll();
    cluster.tick(4);
    for (const node of nodes) {
      const { members } = cluster.testNode(node).loop;
      t.deepEqual(
        nodes.filter((one) => members.carriedOver(one) === 1),
        nodes,
        node,
      );
    }
  });
}

test('a node that misses all news of a change hears of it from the next status of another', (t) => {
  const cluster = counted();
  cluster.isLost = (_, to) => to === 'c';
  cluster.change('a', ['a', 'b', 'c', 'd']);
  cluster.isLost = () => false;
  cluster.tick(STATUS_EVERY + 1);
  t.is(cluster.testNode('c').loop.members.membership.configuration.epoch, 2);
});

test('a node has carried all over only when its disk says so: the former voters leave then', (t) => {
  const cluster = counted();
  const node = cluster.testNode('a');
  const finish = node.finish.bind(node);
  let writes = 0;
  node.finish = () => {
    writes += 1;
    if (node.loop.members.isWhole) t.is(node.disk.membership?.cursor ?? null, null);
    finish();
  };
  cluster.change('a', ['a', 'b', 'd']);
  cluster.connectAll();
  cluster.tick(4);
  t.true(writes > 1 && node.loop.members.isWhole);
  t.is(node.disk.membership?.configuration.epoch, 2);
});

test('the counters that a new node carries over are no news to the others', (t) => {
  const cluster = counted();
  cluster.tick(CHOSEN_FLUSH_AFTER + 1);
  cluster.change('a', ['a', 'b', 'c', 'd']);
  cluster.sent.length = 0;
  cluster.connectAll();
  cluster.tick(CATCH_UP_AT_EASE + 1);
  t.is(cluster.testNode('d').disk.counters.size, COUNTERS.length);
  const told = cluster.sent.flatMap(({ from, message }) =>
    from === 'd' && message.type === 'changed' ? message.changes : [],
  );
  t.deepEqual(told, []);
});

test('a node asks no more others for a page than it needs, and all of them if they do not answer', (t) => {
  const cluster = counted();
  cluster.sent.length = 0;
  cluster.isLost = (from, to, { type }) => from === 'a' && to === 'b' && type === 'sweep';
  cluster.change('a', ['a', 'b', 'c', 'd']);
  cluster.tick(1);
  const asked = () =>
    cluster.sent.flatMap(({ from, to, message }) => (from === 'a' && message.type === 'sweep' ? [to] : []));
  t.deepEqual(asked(), ['b']);
  t.false(cluster.testNode('a').loop.members.isWhole);
  cluster.tick(SWEEP_REPEATS_AFTER);
  t.true(asked().includes('c'));
  t.true(cluster.testNode('a').loop.members.isWhole);
});

for (const leader of ['a', 'b', 'c']) {
  test(`a new node gets the states in pages, also from a node that ${leader} did not ask to vote`, (t) => {
    const cluster = new TestCluster(['a', 'b', 'c'], { hotCounters: 0 });
    cluster.connectAll();
    cluster.testNode(leader).increment('apples', 1);
    cluster.tick(CHOSEN_FLUSH_AFTER + 2);
    // The old nodes stay behind, so each tells only what it has itself.
    cluster.isLost = (_, to, { type }) => type === 'swept' && to !== 'd';
    cluster.change('a', ['a', 'b', 'c', 'd']);
    cluster.connectAll();
    cluster.tick(4);
    t.true(cluster.testNode('d').loop.members.isWhole);
    t.is(cluster.testNode('d').disk.counters.get('apples')?.register.vote?.state.total, 1n);
    t.false(cluster.sent.some(({ from, message }) => from === 'd' && message.type === 'counter'));
  });
}

test('a node that stays pauses between pages only while clients count', (t) => {
  const ticksUntilWhole = (isInUse: boolean) => {
    const cluster = new TestCluster(['a', 'b', 'c'], { pageSize: 1 });
    cluster.connectAll();
    for (let at = 0; at < 50; at += 1) cluster.testNode('a').increment(`${at}`, 1);
    cluster.quiet();
    cluster.change('a', ['a', 'b']);
    let ticks = 0;
    for (; ticks < 1_000 && !cluster.testNode('a').loop.members.isWhole; ticks += 1) {
      if (isInUse) cluster.testNode('b').increment('0', 1);
      cluster.tick(1);
    }
    return ticks;
  };
  t.true(ticksUntilWhole(false) < 100);
  const underLoad = ticksUntilWhole(true);
  t.true(underLoad > 300 && underLoad < 1_000, `${underLoad}`);
});

test('while clients count, the nodes that stay leave the time to a new node', (t) => {
  const cluster = new TestCluster(['a', 'b', 'c'], { pageSize: 1 });
  cluster.connectAll();
  for (let at = 0; at < 100; at += 1) cluster.testNode('a').increment(`${at}`, 1);
  cluster.quiet();
  cluster.change('a', ['a', 'b', 'd']);
  cluster.connectAll();
  const carriedOver = (node: string) => cluster.testNode(node).loop.members.carriedOver(node);
  const countUntilWhole = (node: string) => {
    for (let ticks = 0; ticks < 2_000 && carriedOver(node) < 1; ticks += 1) {
      cluster.testNode('b').increment('0', 1);
      cluster.tick(1);
    }
  };
  countUntilWhole('d');
  t.is(carriedOver('d'), 1);
  t.true(carriedOver('a') < 0.1, `${carriedOver('a')}`);
  countUntilWhole('a');
  t.is(carriedOver('a'), 1);
});

test('a page has the vote that its sender gave itself while it closed the epoch', (t) => {
  const cluster = new TestCluster(['a', 'b', 'c']);
  cluster.connectAll();
  const node = cluster.testNode('a');
  node.increment('apples', 1);
  cluster.quiet();
  cluster.isLost = (_, to) => to === 'a';
  cluster.change('b', ['a', 'b']);
  cluster.tick(2 * MIN_HEDGE);
  const { configuration, stores, moves, drained } = cluster.testNode('b').loop.members.membership;
  node.loop.receive('b', [
    { type: 'configuration', configuration, stores, moves, drained },
    { type: 'sweep', epoch: 2, after: '', withStates: false },
  ]);
  node.turn();
  node.increment('apples', 1);
  node.turn();
  node.quiet();
  const sent = node.frames.flatMap(({ messages }) => messages);
  t.is(sent.find((message) => message.type === 'swept')?.counters[0]?.vote.slot, 2);
});

test('a new node takes its time over the changes that it has carried over, until a link breaks', (t) => {
  const cluster = new TestCluster(['a']);
  const changes = 20 * CHANGES_A_PAGE;
  for (let at = 0; at < changes; at += 1) cluster.testNode('a').increment(`${at}`, 1);
  cluster.quiet();
  cluster.change('a', ['a', 'b']);
  cluster.connectAll();
  cluster.tick(CATCH_UP_EVERY + 3 * KNOWN_CHANGES_PAUSE);
  const known = () => cluster.testNode('b').loop.instanceOf('a')?.since ?? 0;
  t.true(known() > 0 && known() < changes / 2, `${known()}`);
  cluster.disconnect('a', 'b');
  cluster.connectAll();
  t.is(known(), changes);
});
