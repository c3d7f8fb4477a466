import test from 'ava';
import { CHOSEN_FLUSH_DELAY_TICKS, EVICTIONS_PER_TURN } from '../../src/limits.ts';
import { accept, chosen, prepare } from './messages.ts';
import { TestCluster } from './test-cluster.ts';
import { instanceOn, TestNode } from './test-node.ts';

const COUNTERS = Array.from({ length: 40 }, (_, i) => `counter-${i}`);

test('with a cache size of one, all counters stay correct and memory stays bounded', (t) => {
  const testCluster = new TestCluster(['a', 'b', 'c'], { hotCounters: 1 });
  testCluster.connectAll();
  for (const round of [1, 2, 3]) {
    for (const counter of COUNTERS) {
      for (const node of ['a', 'b', 'c']) testCluster.testNode(node).increment(counter, 1);
      testCluster.quiet();
    }
    testCluster.tick(CHOSEN_FLUSH_DELAY_TICKS);
    for (const { core } of testCluster.nodes.values()) t.is(core.cache.size, 1, `round ${round}`);
  }
  const testNode = testCluster.testNode('b');
  for (const counter of COUNTERS) {
    testNode.value(counter);
    testNode.read(counter);
    testCluster.quiet();
  }
  const values = testNode.answers.slice(3 * COUNTERS.length);
  t.is(values.length, 2 * COUNTERS.length);
  t.true(values.every((line) => /: (read \S+ = )?9 \{/.test(line)));
});

test('the least recently used counter is evicted first', (t) => {
  const testNode = new TestNode({ hotCounters: 2 });
  const use = (counter: string, ballot: string) => {
    testNode.core.receive('b', [prepare(counter, ballot)]);
    testNode.quiet();
  };
  use('x', '1.b');
  use('y', '1.b');
  use('x', '2.b');
  use('z', '1.b');
  t.is(testNode.core.cache.size, 2);
  const loads: string[] = [];
  const load = testNode.store.load.bind(testNode.store);
  testNode.store.load = (counter) => {
    loads.push(counter);
    return load(counter);
  };
  use('x', '3.b');
  use('z', '3.b');
  t.deepEqual(loads, []);
  use('y', '3.b');
  t.deepEqual(loads, ['y']);
});

test('promises, votes and chosen votes survive eviction', (t) => {
  const testNode = new TestNode({ hotCounters: 0 });
  testNode.core.receive('b', [accept('hits', '2.b/1', 3)]);
  testNode.quiet();
  testNode.core.receive('b', [chosen('hits', '2.b/1')]);
  testNode.turn();
  t.is(testNode.core.cache.size, 1, 'its chosen vote is not written yet');
  testNode.quiet();
  t.is(testNode.core.cache.size, 0);
  testNode.sent();
  testNode.core.receive('c', [prepare('hits', '1.c')]);
  testNode.quiet();
  t.deepEqual(testNode.sent(), ['c: hits nack 1.c, promised 2.b']);
  testNode.core.receive('c', [prepare('hits', '3.c')]);
  testNode.quiet();
  t.deepEqual(testNode.sent(), ['c: hits promise 3.c, vote 2.b/1 = 3 {z#1.1}, chosen 2.b/1 = 3 {z#1.1}']);
});

test('a counter with work in flight is not evicted while a majority is reachable', (t) => {
  const testNode = new TestNode({ hotCounters: 0 }).connect();
  testNode.increment('hits', 5);
  testNode.quiet();
  testNode.tick(CHOSEN_FLUSH_DELAY_TICKS);
  t.is(testNode.core.cache.size, 1);
});

test('without a majority, a counter with durable pending increments can be evicted and reloaded intact', (t) => {
  const testNode = new TestNode({ hotCounters: 0 });
  for (const counter of COUNTERS) testNode.increment(counter, 5);
  testNode.turn();
  t.is(testNode.core.cache.size, COUNTERS.length, 'the pending increments are not durable yet');
  testNode.finish();
  t.is(testNode.core.cache.size, 0);
  t.is(testNode.answers.length, COUNTERS.length);
  testNode.increment('counter-7', 6);
  testNode.increment('counter-7', 1);
  testNode.quiet();
  const pending = testNode.disk.allPending.get('counter-7');
  t.is(pending?.sealed?.amount, 5n);
  t.is(pending?.open?.amount, 7n);
});

test('each turn examines a bounded number of counters for eviction', (t) => {
  const testNode = new TestNode({ hotCounters: 0 });
  const many = Array.from({ length: 3 * EVICTIONS_PER_TURN }, (_, i) => `counter-${i}`);
  testNode.core.receive(
    'b',
    many.map((counter) => prepare(counter, '1.b')),
  );
  testNode.turn();
  testNode.finish();
  const left: number[] = [];
  for (let i = 0; i < 4; i += 1) {
    left.push(testNode.core.cache.size);
    testNode.tick(1);
  }
  t.deepEqual(left, [2 * EVICTIONS_PER_TURN, EVICTIONS_PER_TURN, 0, 0]);
});

test("an evicted counter's alarm is canceled, so that it cannot run alongside its reloaded copy", (t) => {
  const former = new TestNode();
  former.increment('hits', 5);
  former.quiet();
  const testNode = new TestNode({ disk: former.disk, hotCounters: 0 });
  testNode.core.linkUp('b', instanceOn('disk of b'), 'b');
  testNode.tick(1);
  testNode.quiet();
  t.true(testNode.sent().some((frame) => /^b: .*hits prepare 1\.a/.test(frame)));
  testNode.core.linkDown('b');
  testNode.quiet();
  t.is(testNode.core.cache.size, 0);
  testNode.sent();
  testNode.core.linkUp('b', instanceOn('disk of b'), 'b');
  for (let i = 0; i < 100; i += 1) {
    testNode.tick(1);
    testNode.quiet();
  }
  const frames = testNode.sent();
  t.true(frames.some((line) => line.includes('hits prepare 2.a')));
  t.false(frames.some((line) => line.includes('hits prepare 1.a')));
});
