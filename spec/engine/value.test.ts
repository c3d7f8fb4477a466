import test from 'ava';
import type { PeerMessage } from '../../src/cluster/messages.ts';
import {
  CHOSEN_FLUSH_DELAY_TICKS,
  CHOSEN_FLUSHES_PER_TICK,
  DISK_BUSY_TICKS,
  IN_DOUBT_TIMEOUT_TICKS,
  MAX_CHOSEN_FLUSH_DELAY_TICKS,
  MAX_CONCURRENT_REPAIRS,
  MAX_WAITING,
  NOTIFY_INTERVAL_TICKS,
} from '../../src/limits.ts';
import { accept, answer, chosen, learn, prepare } from './messages.ts';
import { TestCluster } from './test-cluster.ts';
import { peerWords, READ_TIMEOUT, TestNode } from './test-node.ts';

/** A node that has voted for 1.b/1, with the total 3, and knows that it is chosen but hasn't persisted that yet. */
function learned(): TestNode {
  const testNode = new TestNode().connect();
  testNode.core.receive('b', [accept('hits', '1.b/1', 3)]);
  testNode.quiet();
  testNode.core.receive('b', [chosen('hits', '1.b/1')]);
  testNode.turn();
  return testNode;
}

test('a counter that was never incremented has no value', (t) => {
  const testNode = new TestNode();
  testNode.value('hits');
  t.deepEqual(testNode.answers, ['1: nothing']);
});

test("a chosen vote is written lazily, with its counter's next vote or after a timeout", (t) => {
  const testNode = learned();
  t.false(testNode.isWriting);
  t.is(testNode.disk.counters.get('hits')?.register.chosen, null);
  testNode.tick(CHOSEN_FLUSH_DELAY_TICKS);
  testNode.finish();
  t.is(testNode.disk.counters.get('hits')?.register.chosen?.slot, 1);

  const sharing = learned();
  sharing.core.receive('b', [prepare('other', '1.b')]);
  sharing.turn();
  sharing.finish();
  t.is(sharing.disk.counters.get('hits')?.register.chosen, null, 'not with another counter');
  sharing.core.receive('b', [accept('hits', '1.b/2', 4)]);
  sharing.turn();
  sharing.finish();
  t.is(sharing.disk.counters.get('hits')?.register.chosen?.slot, 1);
});

test('a local read waits until the latest chosen vote is durable', (t) => {
  const testNode = learned();
  testNode.value('hits');
  testNode.turn();
  t.deepEqual(testNode.answers, []);
  testNode.finish();
  t.deepEqual(testNode.answers, ['1: 3 {z#1.1}']);
  testNode.value('hits');
  t.deepEqual(testNode.answers.slice(1), ['2: 3 {z#1.1}'], 'immediately this time');
});

test("on a busy disk, a chosen vote waits longer for its counter's next vote, but not forever", (t) => {
  const testNode = learned();
  let slot = 0;
  const busyTick = () => {
    slot += 1;
    testNode.core.receive('b', [accept('other', `1.b/${slot}`, slot)]);
    testNode.quiet();
    testNode.tick(1);
  };
  const durable = () => testNode.disk.counters.get('hits')?.register.chosen?.slot ?? null;
  for (let tick = 1; tick < MAX_CHOSEN_FLUSH_DELAY_TICKS; tick += 1) busyTick();
  testNode.quiet();
  t.is(durable(), null);
  busyTick();
  testNode.quiet();
  t.is(durable(), 1);
  t.true(MAX_CHOSEN_FLUSH_DELAY_TICKS > 2 * CHOSEN_FLUSH_DELAY_TICKS);
});

test('the disk still counts as busy during a gap of a few ticks between urgent writes', (t) => {
  const testNode = learned();
  for (let tick = 0; tick < 2 * CHOSEN_FLUSH_DELAY_TICKS; tick += DISK_BUSY_TICKS) {
    testNode.core.receive('b', [prepare(`other-${tick}`, '1.b')]);
    testNode.quiet();
    testNode.tick(DISK_BUSY_TICKS);
  }
  t.false(testNode.isWriting);
  t.is(testNode.disk.counters.get('hits')?.register.chosen ?? null, null);
  testNode.tick(1);
  t.true(testNode.isWriting, 'the disk is idle now');
});

test('on an idle disk, all lazy chosen votes are flushed along with the first one that is due', (t) => {
  const testNode = new TestNode();
  testNode.core.receive('c', [learn('early', '1.c/1', 3)]);
  testNode.quiet();
  testNode.tick(CHOSEN_FLUSH_DELAY_TICKS - 1);
  testNode.core.receive('c', [learn('late', '1.c/1', 3)]);
  testNode.quiet();
  t.false(testNode.isWriting);
  testNode.tick(1);
  testNode.quiet();
  t.deepEqual(
    testNode.writes.map(({ counters }) => counters.map(({ counter }) => counter)),
    [['early', 'late']],
  );
});

test('the chosen votes of many counters are not written all at once', (t) => {
  const testNode = new TestNode({ hotCounters: 2 * CHOSEN_FLUSHES_PER_TICK });
  const counters = Array.from({ length: CHOSEN_FLUSHES_PER_TICK + 1 }, (_, i) => `counter-${i}`);
  testNode.core.receive(
    'c',
    counters.map((counter) => learn(counter, '1.c/1', 3)),
  );
  testNode.quiet();
  testNode.tick(CHOSEN_FLUSH_DELAY_TICKS);
  testNode.quiet();
  t.is(testNode.disk.changes.size, CHOSEN_FLUSHES_PER_TICK);
  testNode.tick(1);
  testNode.quiet();
  t.is(testNode.disk.changes.size, counters.length);
});

test('a local read waits for a chosen vote that is being written', (t) => {
  const testNode = learned();
  testNode.tick(CHOSEN_FLUSH_DELAY_TICKS);
  t.true(testNode.isWriting);
  testNode.value('hits');
  t.deepEqual(testNode.answers, []);
  testNode.finish();
  t.deepEqual(testNode.answers, ['1: 3 {z#1.1}']);
});

test('a local read also waits for a chosen vote that was learned during the current write', (t) => {
  const testNode = learned();
  testNode.tick(CHOSEN_FLUSH_DELAY_TICKS);
  testNode.core.receive('b', [learn('hits', '1.b/2', 4)]);
  testNode.turn();
  testNode.value('hits');
  testNode.turn();
  testNode.finish();
  t.deepEqual(testNode.answers, []);
  testNode.finish();
  t.deepEqual(testNode.answers, ['1: 4 {z#1.2}']);
});

test('a local read never goes back in time, even across a restart', (t) => {
  const testNode = learned();
  testNode.value('hits');
  testNode.turn();
  testNode.finish();
  testNode.core.receive('b', [learn('hits', '1.b/2', 4)]);
  testNode.turn();
  testNode.store.kill();
  const next = new TestNode({ disk: testNode.disk });
  next.value('hits');
  t.deepEqual(next.answers, ['1: 3 {z#1.1}'], 'the second vote was never returned to a client');
  next.core.receive('b', [chosen('hits', '1.b/1'), learn('hits', '1.a/9', 1)]);
  next.quiet();
  next.value('hits');
  t.deepEqual(next.answers.slice(1), ['2: 3 {z#1.1}']);
});

/** A cluster that acknowledged an increment of 5 and lost power before any node had persisted that it was chosen. */
function afterPowerCut(): TestCluster {
  const before = new TestCluster(['a', 'b', 'c']);
  before.connectAll();
  before.testNode('a').increment('hits', 5);
  before.quiet();
  const disks = Object.fromEntries([...before.nodes].map(([node, { disk }]) => [node, disk]));
  for (const { store } of before.nodes.values()) store.kill();
  return new TestCluster(['a', 'b', 'c'], {}, disks);
}

test('read repair recovers a vote that no node remembers as chosen', (t) => {
  const testCluster = afterPowerCut();
  const testNode = testCluster.testNode('b');
  testNode.value('hits');
  t.deepEqual(testNode.answers, ['1: nothing'], 'immediately, without the network');
  testCluster.connectAll();
  testNode.value('hits');
  testCluster.quiet();
  t.deepEqual(testNode.answers.slice(1), ['2: 5 {a#1.1}']);
});

test("read repair also runs on a node that has answered another node's repair", (t) => {
  const testCluster = afterPowerCut();
  testCluster.connectAll();
  const [first, second] = [testCluster.testNode('b'), testCluster.testNode('c')];
  first.value('hits');
  testCluster.quiet();
  second.value('hits');
  testCluster.quiet();
  second.value('hits');
  testCluster.quiet();
  t.deepEqual(second.answers, ['1: nothing', '2: 5 {a#1.1}']);
});

test('read repair is retried if no majority was reachable', (t) => {
  const testCluster = afterPowerCut();
  const testNode = testCluster.testNode('b');
  testNode.value('hits');
  testCluster.tick(READ_TIMEOUT + 1);
  testCluster.connectAll();
  testNode.value('hits');
  testCluster.quiet();
  testNode.value('hits');
  testCluster.quiet();
  t.deepEqual(testNode.answers, ['1: nothing', '2: nothing', '3: 5 {a#1.1}']);
});

test('repeated local reads without a majority do not exhaust the request limit', (t) => {
  const testNode = afterPowerCut().testNode('b');
  testNode.value('hits');
  testNode.turn();
  for (let time = 0; time < MAX_WAITING; time += 1) testNode.value('hits');
  testNode.quiet();
  testNode.answers.length = 0;
  testNode.increment('hits', 1);
  testNode.quiet();
  t.notRegex(testNode.answers.join(), /overloaded/);
});

test('a recent vote triggers no read repair, because its chosen notice may still arrive', (t) => {
  const testNode = new TestNode().connect();
  testNode.core.receive('b', [accept('hits', '1.b/1', 3)]);
  testNode.quiet();
  testNode.sent();
  const asked = () => {
    testNode.value('hits');
    testNode.turn();
    return testNode.sent().length > 0;
  };
  t.false(asked());
  testNode.tick(IN_DOUBT_TIMEOUT_TICKS - 1);
  t.false(asked());
  testNode.tick(1);
  t.true(asked());
  t.false(asked(), 'the repair is in flight');
});

test('a local read skips read repair for a counter confirmed since startup', (t) => {
  const testNode = learned().connect();
  testNode.tick(CHOSEN_FLUSH_DELAY_TICKS);
  testNode.finish();
  testNode.value('hits');
  testNode.turn();
  t.deepEqual(testNode.answers, ['1: 3 {z#1.1}']);
  t.deepEqual(testNode.sent(), []);
});

test('after a restart, a local read returns the stored value and triggers one read repair', (t) => {
  const testNode = learned();
  testNode.tick(CHOSEN_FLUSH_DELAY_TICKS);
  testNode.finish();
  const next = new TestNode({ disk: testNode.disk }).connect();
  next.value('hits');
  next.turn();
  t.deepEqual(next.answers, ['1: 3 {z#1.1}']);
  t.deepEqual(next.sent(), ['b: hits read round 2.1', 'c: hits read round 2.1']);
  for (const from of ['b', 'c']) next.core.receive(from, [answer('hits', 1, 2, '1.b/1', 3)]);
  next.quiet();
  next.value('hits');
  next.quiet();
  t.deepEqual(next.sent(), []);
});

test('the number of concurrent read repairs is limited', (t) => {
  const testNode = new TestNode().connect();
  for (let i = 0; i <= MAX_CONCURRENT_REPAIRS; i += 1) testNode.value(`counter-${i}`);
  testNode.quiet();
  const asked = testNode.frames.filter(({ to }) => to === 'b').flatMap(({ messages }) => messages);
  t.is(asked.length, MAX_CONCURRENT_REPAIRS);
});

for (const others of [0, 20]) {
  test(`a node outside the quorum soon learns the last value of an idle counter, with ${others} other counters written since`, (t) => {
    const testCluster = new TestCluster(['a', 'b', 'c'], { hotCounters: 2 });
    testCluster.connectAll();
    const [first, third] = [testCluster.testNode('a'), testCluster.testNode('c')];
    for (const amount of [5, 1, 1]) {
      first.increment('hits', amount);
      testCluster.quiet();
    }
    for (let i = 0; i < others; i += 1) {
      first.increment(`other-${i}`, 1);
      testCluster.quiet();
    }
    const isAsked = ({ to, message }: { to: string; message: PeerMessage }) =>
      to === 'c' && peerWords(message).includes('accept ');
    t.false(testCluster.sent.some(isAsked));
    testCluster.tick(NOTIFY_INTERVAL_TICKS + 1);
    third.value('hits');
    testCluster.quiet();
    t.deepEqual(third.answers, ['1: 7 {a#1.3}']);
  });
}
