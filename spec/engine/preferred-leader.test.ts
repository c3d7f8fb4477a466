import test from 'ava';
import { PREFERRED_LEADER_COOLDOWN_TICKS, ticks } from '../../src/limits.ts';
import type { NodeId } from '../../src/paxos/ballot.ts';
import { accept } from './messages.ts';
import { TestCluster } from './test-cluster.ts';
import { instanceOn, TestNode } from './test-node.ts';

/** An idle node of the cluster a, b, c, with links to `alive`. */
function testNodeOf(self: NodeId, ...alive: NodeId[]): TestNode {
  const testNode = new TestNode({ self });
  for (const node of alive) testNode.core.linkUp(node, instanceOn(`disk of ${node}`), node);
  testNode.quiet();
  testNode.sent();
  return testNode;
}

test('a single request for a leaderless counter is proposed by the node that received it', (t) => {
  const testNode = testNodeOf('b', 'a', 'c');
  testNode.increment('x', 5);
  testNode.quiet();
  t.deepEqual(testNode.sent(), ['a: x prepare 1.b', 'c: x prepare 1.b']);
});

test('concurrent requests for leaderless counters are forwarded to the first node', (t) => {
  const testNode = testNodeOf('b', 'a', 'c');
  testNode.increment('x', 5);
  testNode.increment('y', 7);
  testNode.quiet();
  t.deepEqual(testNode.sent(), ['a: x submit b#1.1 +5, leader none; y submit b#1.2 +7, leader none']);
});

test('requests for the same counter also count as concurrent', (t) => {
  const testNode = testNodeOf('b', 'a', 'c');
  testNode.increment('x', 5);
  testNode.increment('x', 7);
  testNode.quiet();
  t.deepEqual(testNode.sent(), ['a: x submit b#1.1 +12, leader none']);
});

test('the preferred leader is the first reachable node, which may be this one', (t) => {
  const testNode = testNodeOf('b', 'c');
  testNode.increment('x', 5);
  testNode.increment('y', 7);
  testNode.quiet();
  t.deepEqual(testNode.sent().sort(), ['a: x prepare 1.b; y prepare 1.b', 'c: x prepare 1.b; y prepare 1.b']);
});

test('a reachable leader stays the leader', (t) => {
  const testNode = testNodeOf('b', 'a', 'c');
  testNode.core.receive('c', [accept('x', '3.c/1', 5)]);
  testNode.quiet();
  testNode.sent();
  testNode.increment('x', 5);
  testNode.increment('y', 7);
  testNode.turn();
  t.deepEqual(testNode.sent(), ['a: y submit b#1.2 +7, leader none', 'c: x submit b#1.1 +5, leader 3.c']);
});

test('a counter moves to the preferred leader once requests are concurrent, and stays there', (t) => {
  const testCluster = new TestCluster(['a', 'b', 'c']);
  testCluster.connectAll();
  const b = testCluster.testNode('b');
  const proposersOfX = (...counters: string[]) => {
    for (const counter of counters) b.increment(counter, 5);
    testCluster.quiet();
    const accepts = testCluster.sent
      .splice(0)
      .filter(({ message }) => message.type === 'counter' && message.message.type === 'accept')
      .filter(({ message }) => message.type === 'counter' && message.counter === 'x');
    return [...new Set(accepts.map(({ from }) => from))];
  };
  t.deepEqual(proposersOfX('x'), ['b']);
  t.deepEqual(proposersOfX('x', 'y'), ['a']);
  t.deepEqual(proposersOfX('x'), ['a']);
  t.deepEqual(b.answers, [
    '1: counted 5, slot 1',
    '2: counted 10, slot 2',
    '3: counted 5, slot 1',
    '4: counted 15, slot 3',
  ]);
});

test('a counter whose leader is unreachable goes to the preferred leader', (t) => {
  const testNode = testNodeOf('b', 'a', 'c');
  testNode.core.receive('c', [accept('x', '3.c/1', 5)]);
  testNode.quiet();
  testNode.increment('x', 5);
  testNode.increment('x', 7);
  testNode.turn();
  testNode.sent();
  testNode.core.linkDown('c');
  testNode.quiet();
  t.deepEqual(testNode.sent(), ['a: x submit b#1.1 +12, leader 3.c']);
});

/** Collects the frames sent until one matches `isThere`, for at most one second. */
function sentUntil(testNode: TestNode, isThere: (line: string) => boolean): string[] {
  const sent: string[] = [];
  for (let i = 0; i < ticks(1_000) && !sent.some(isThere); i += 1) {
    testNode.tick(1);
    testNode.quiet();
    sent.push(...testNode.sent());
  }
  return sent;
}

test('if the preferred leader does not respond, the node proposes locally and avoids it for a while', (t) => {
  const testNode = testNodeOf('c', 'a', 'b');
  const ask = (...counters: string[]) => {
    for (const counter of counters) testNode.increment(counter, 5);
    testNode.quiet();
    return testNode.sent().filter((line) => line.includes('submit'));
  };
  t.deepEqual(ask('x', 'y'), ['a: x submit c#1.1 +5, leader none; y submit c#1.2 +5, leader none']);
  const isPrepare = (line: string) => line.includes('prepare');
  t.deepEqual(sentUntil(testNode, isPrepare), [
    'a: x prepare 1.c; y prepare 1.c',
    'b: x prepare 1.c; y prepare 1.c',
  ]);
  t.deepEqual(ask('s', 't'), ['b: s submit c#1.3 +5, leader none; t submit c#1.4 +5, leader none']);
  // Now b stops responding too.
  testNode.tick(PREFERRED_LEADER_COOLDOWN_TICKS - 1);
  testNode.quiet();
  testNode.sent();
  t.deepEqual(ask('u', 'v'), []);
  testNode.tick(PREFERRED_LEADER_COOLDOWN_TICKS);
  testNode.quiet();
  testNode.sent();
  t.deepEqual(ask('w', 'z'), ['a: w submit c#1.7 +5, leader none; z submit c#1.8 +5, leader none']);
});

test('the preferred leader takes over even if it does not suspect the old leader yet', (t) => {
  const testCluster = new TestCluster(['a', 'b', 'c']);
  testCluster.connectAll();
  testCluster.testNode('c').increment('x', 1);
  testCluster.quiet();
  testCluster.isLost = (from, to) => from === 'c' || to === 'c';
  const b = testCluster.testNode('b');
  b.core.linkDown('c');
  for (const amount of [2, 3]) b.increment('x', amount);
  testCluster.quiet();
  t.deepEqual(b.answers, ['1: counted 3, slot 2', '2: counted 6, slot 2']);
});
