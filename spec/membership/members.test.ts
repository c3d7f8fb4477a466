import test from 'ava';
import {
  CATCH_UP_IDLE_INTERVAL_TICKS,
  CHOSEN_FLUSH_DELAY_TICKS,
  MIN_HEDGE_TICKS,
  STATUS_INTERVAL_TICKS,
} from '../../src/limits.ts';
import { TestCluster } from '../engine/test-cluster.ts';

const COUNTERS = ['apples', 'pears', 'plums'];

/** Three nodes, each of which has committed an increment of every counter. */
function counted(): TestCluster {
  const cluster = new TestCluster(['a', 'b', 'c']);
  cluster.connectAll();
  for (const node of ['a', 'b', 'c']) ask(cluster, [node]);
  return cluster;
}

/** Increments each counter once at each of `nodes`. */
function ask(cluster: TestCluster, nodes: readonly string[]): void {
  for (const node of nodes) for (const counter of COUNTERS) cluster.testNode(node).increment(counter, 1);
  cluster.quiet();
}

const answered = (cluster: TestCluster, nodes: readonly string[]) =>
  nodes.map((node) => cluster.testNode(node).answers.length);

for (const nodes of [['a', 'b', 'd'], ['b', 'c', 'd'], ['a', 'b', 'c', 'd', 'e'], ['a'], ['d', 'e', 'f']]) {
  const stay = nodes.filter((node) => node < 'd');

  test(`changing a, b, c to ${nodes.join(', ')} never makes a client wait for a timeout`, (t) => {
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

  test(`after changing a, b, c to ${nodes.join(', ')}, all nodes promptly learn that the transfer is complete`, (t) => {
    const cluster = counted();
    cluster.change('a', nodes);
    cluster.tick(1);
    cluster.connectAll();
    cluster.tick(4);
    for (const node of nodes) {
      const { members } = cluster.testNode(node).core;
      t.deepEqual(
        nodes.filter((one) => members.carriedOver(one) === 1),
        nodes,
        node,
      );
    }
  });
}

test('a node that misses a membership change learns of it from the next status message', (t) => {
  const cluster = counted();
  cluster.isLost = (_, to) => to === 'c';
  cluster.change('a', ['a', 'b', 'c', 'd']);
  cluster.isLost = () => false;
  cluster.tick(STATUS_INTERVAL_TICKS + 1);
  t.is(cluster.testNode('c').core.members.membership.configuration.epoch, 2);
});

test('a node reports that it has caught up only once that is durable', (t) => {
  const cluster = counted();
  const node = cluster.testNode('a');
  const finish = node.finish.bind(node);
  let writes = 0;
  node.finish = () => {
    writes += 1;
    if (node.core.members.isCaughtUp) t.is(node.disk.membership?.cursor ?? null, null);
    finish();
  };
  cluster.change('a', ['a', 'b', 'd']);
  cluster.connectAll();
  cluster.tick(4);
  t.true(writes > 1 && node.core.members.isCaughtUp);
  t.is(node.disk.membership?.configuration.epoch, 2);
});

test('counters that a joining node receives do not enter its change log', (t) => {
  const cluster = counted();
  cluster.tick(CHOSEN_FLUSH_DELAY_TICKS + 1);
  cluster.change('a', ['a', 'b', 'c', 'd']);
  cluster.sent.length = 0;
  cluster.connectAll();
  cluster.tick(CATCH_UP_IDLE_INTERVAL_TICKS + 1);
  t.is(cluster.testNode('d').disk.counters.size, COUNTERS.length);
  const received = cluster.sent.flatMap(({ from, message }) =>
    from === 'd' && message.type === 'changed' ? message.changes : [],
  );
  t.deepEqual(received, []);
});

test('a transfer page includes a vote that its sender cast while it was closing the epoch', (t) => {
  const cluster = new TestCluster(['a', 'b', 'c']);
  cluster.connectAll();
  const node = cluster.testNode('a');
  node.increment('apples', 1);
  cluster.quiet();
  cluster.isLost = (_, to) => to === 'a';
  cluster.change('b', ['a', 'b']);
  cluster.tick(2 * MIN_HEDGE_TICKS);
  const { configuration, stores, moves, drained } = cluster.testNode('b').core.members.membership;
  node.core.receive('b', [
    { type: 'configuration', configuration, stores, moves, drained },
    { type: 'transferRequest', epoch: 2, after: '', withStates: false },
  ]);
  node.turn();
  node.increment('apples', 1);
  node.turn();
  node.quiet();
  const sent = node.frames.flatMap(({ messages }) => messages);
  t.is(sent.find((message) => message.type === 'transferPage')?.counters[0]?.vote.slot, 2);
});

test('a node that learns of a later epoch while it persists the next configuration does not go back', (t) => {
  const cluster = counted();
  cluster.isLost = (_, to) => to === 'c';
  const configurationOf = (nodes: readonly string[]) => {
    cluster.change('a', nodes);
    cluster.connectAll();
    cluster.tick(STATUS_INTERVAL_TICKS);
    return cluster.testNode('a').core.members.membership;
  };
  const second = configurationOf(['a', 'b', 'c', 'd']).configuration;
  const { configuration, stores, moves, drained } = configurationOf(['a', 'b', 'c']);
  const chosen = { ballot: { round: 1, node: 'a' }, slot: 1, state: second };
  const node = cluster.testNode('c');
  node.core.receive('a', [
    { type: 'nextConfiguration', epoch: 1, message: { type: 'learn', chosen } },
    { type: 'configuration', configuration, stores, moves, drained },
  ]);
  node.quiet();
  t.is(node.core.members.membership.configuration.epoch, 3);
});

test('a voter acknowledges that a removed node has drained only once that is durable', (t) => {
  const cluster = counted();
  cluster.isLost = (from, _, { type }) => from === 'c' && type === 'configuration';
  const first = cluster.testNode('c').core.members.membership.configuration;
  cluster.change('a', ['a', 'b']);
  cluster.tick(STATUS_INTERVAL_TICKS);
  const node = cluster.testNode('a');
  const { stores, moves } = node.core.members.membership;
  const isAcknowledged = () =>
    node.frames.some(({ messages }) =>
      messages.some((message) => message.type === 'configuration' && message.drained.includes('c')),
    );
  node.core.receive('c', [{ type: 'configuration', configuration: first, stores, moves, drained: ['c'] }]);
  node.turn();
  t.false(isAcknowledged());
  node.quiet();
  t.true(isAcknowledged());
});
