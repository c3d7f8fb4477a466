import test from 'ava';
import type { PeerMessage } from '../../src/cluster/messages.ts';
import {
  CHOSEN_FLUSH_DELAY_TICKS,
  MAX_ADAPTIVE_TIMEOUT_TICKS,
  MAX_CONCURRENT_RESUBMISSIONS,
} from '../../src/limits.ts';
import type { MemoryDisk } from '../store/memory-store.ts';
import { TestCluster } from './test-cluster.ts';
import { instanceOn, TestNode } from './test-node.ts';

const MANY = Array.from({ length: MAX_CONCURRENT_RESUBMISSIONS + 20 }, (_, i) => `counter-${i}`);

/** The disk of a node that was alone, and has answered 202 once for each counter. */
function diskWithRecords(counters: readonly string[]): MemoryDisk {
  const testNode = new TestNode();
  for (const counter of counters) testNode.increment(counter, 5);
  testNode.quiet();
  testNode.store.kill();
  return testNode.disk;
}

const submitted = (testNode: TestNode) =>
  testNode.frames.flatMap(({ messages }) =>
    messages.filter((each) => each.type === 'counter' && each.message.type === 'prepare'),
  );

test('at the start of a life, what is on record is sent again as soon as a majority is alive', (t) => {
  const testNode = new TestNode({ disk: diskWithRecords(['x', 'y']) });
  testNode.tick(CHOSEN_FLUSH_DELAY_TICKS);
  testNode.quiet();
  t.deepEqual(submitted(testNode), []);
  t.is(testNode.core.cache.size, 0);
  testNode.core.linkUp('b', instanceOn('disk of b'), 'b');
  testNode.tick(1);
  testNode.quiet();
  t.is(submitted(testNode).length, 4, 'to b and to c, for each counter');
});

test('a counter with records that a client comes for is sent again at once', (t) => {
  const testNode = new TestNode({ disk: diskWithRecords(['x', 'y']) });
  testNode.core.linkUp('b', instanceOn('disk of b'), 'b');
  testNode.read('y');
  testNode.turn();
  testNode.finish();
  t.deepEqual(
    submitted(testNode).map((message) => message.type === 'counter' && message.counter),
    ['y', 'y'],
  );
});

test('a node that is a majority by itself needs no link for it', (t) => {
  const testNode = new TestNode({ disk: diskWithRecords(['x']), nodes: ['a'] });
  t.is(testNode.disk.allPending.size, 1);
  testNode.tick(1);
  testNode.quiet();
  t.is(testNode.disk.counters.get('x')?.register.vote?.state.total, 5n);
  testNode.tick(CHOSEN_FLUSH_DELAY_TICKS);
  testNode.quiet();
  t.is(testNode.disk.allPending.size, 0);
});

test('only so many counters are brought back at once; the next when those are counted', (t) => {
  const testNode = new TestNode({ disk: diskWithRecords(MANY) });
  testNode.core.linkUp('b', instanceOn('disk of b'), 'b');
  testNode.tick(5);
  testNode.quiet();
  t.is(testNode.core.cache.size, MAX_CONCURRENT_RESUBMISSIONS);
});

test('all of them are counted, once, under their own numbers, and then nothing is on record', (t) => {
  const testCluster = new TestCluster(['a', 'b', 'c'], { hotCounters: 10 }, { a: diskWithRecords(MANY) });
  testCluster.connectAll();
  testCluster.tick(2 * CHOSEN_FLUSH_DELAY_TICKS);
  t.is(testCluster.testNode('a').disk.allPending.size, 0);
  for (const counter of MANY) testCluster.testNode('c').read(counter);
  testCluster.quiet();
  t.is(testCluster.testNode('c').answers.length, MANY.length);
  t.true(testCluster.testNode('c').answers.every((line) => /= 5 \{a#1\.\d+\}$/.test(line)));
});

test('what came to be on record while this life had no majority is sent again when it has one', (t) => {
  const testCluster = new TestCluster(['a', 'b', 'c'], { hotCounters: 10 });
  for (const counter of MANY) testCluster.testNode('a').increment(counter, 5);
  testCluster.quiet();
  t.is(testCluster.testNode('a').disk.allPending.size, MANY.length);
  testCluster.connectAll();
  testCluster.tick(2 * CHOSEN_FLUSH_DELAY_TICKS);
  t.is(testCluster.testNode('a').disk.allPending.size, 0);
});

test('records of a life before are counted under the numbers of that life', (t) => {
  const disk = diskWithRecords(['x']);
  const testNode = new TestNode({ disk });
  t.deepEqual(testNode.disk.allPending.get('x')?.sealed?.number, { incarnation: 1, sequence: 1 });
  testNode.increment('x', 7);
  testNode.quiet();
  t.deepEqual(testNode.disk.allPending.get('x'), {
    sealed: { number: { incarnation: 1, sequence: 1 }, amount: 5n },
    open: { number: { incarnation: 2, sequence: 1 }, amount: 7n },
  });
});

const tells = (message: PeerMessage, ...types: string[]) =>
  types.includes(message.type === 'counter' ? message.message.type : message.type);

test('a batch on record that was counted, of which its origin did not hear, keeps no other waiting', (t) => {
  const testCluster = new TestCluster(['a', 'b', 'c']);
  testCluster.connectAll();
  testCluster.testNode('b').increment('x', 1);
  testCluster.quiet();
  testCluster.disconnect('a', 'b');
  testCluster.disconnect('a', 'c');
  testCluster.testNode('a').increment('x', 5);
  testCluster.quiet();
  testCluster.isLost = (_, to, message) =>
    to === 'a' && tells(message, 'counted', 'chosen', 'learn', 'changed');
  testCluster.connect(['a', 'b'], ['a', 'c']);
  t.is(testCluster.testNode('b').disk.counters.get('x')?.register.vote?.state.total, 6n);
  t.is(testCluster.testNode('a').disk.allPending.size, 1);
  testCluster.isLost = (_, to, message) => to === 'a' && tells(message, 'changed');
  testCluster.tick(2 * MAX_ADAPTIVE_TIMEOUT_TICKS);
  testCluster.testNode('a').increment('x', 10);
  testCluster.quiet();
  t.regex(testCluster.testNode('a').answers.join(), /recorded.*counted 16/);
  testCluster.tick(CHOSEN_FLUSH_DELAY_TICKS);
  t.is(testCluster.testNode('a').disk.allPending.size, 0);
  t.is(
    testCluster.testNode('b').disk.counters.get('x')?.register.promise?.node,
    'b',
    'who holds it was not replaced',
  );
});
