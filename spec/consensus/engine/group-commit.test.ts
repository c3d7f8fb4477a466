import test from 'ava';
import { prepare } from './messages.ts';
import { TestNode } from './test-node.ts';

/** Sends the node a prepare for each counter. */
function ask(testNode: TestNode, ...counters: string[]): void {
  testNode.core.receive(
    'b',
    counters.map((counter) => prepare(counter, '1.b')),
  );
  testNode.turn();
}

function written(testNode: TestNode): string[][] {
  return testNode.writes.map(({ counters }) => counters.map(({ counter }) => counter));
}

/** A node whose last flush contained `counters`. */
function after(...counters: string[]): TestNode {
  const testNode = new TestNode({ flushGroup: 3 }).connect();
  ask(testNode, ...counters);
  testNode.finish();
  testNode.writes.length = 0;
  return testNode;
}

test('after a full group commit, the next one waits to fill up too, and delays its messages', (t) => {
  const testNode = after('a', 'b', 'c');
  ask(testNode, 'd');
  ask(testNode, 'e');
  t.false(testNode.isWriting);
  testNode.sent();
  ask(testNode, 'f');
  t.deepEqual(written(testNode), [['d', 'e', 'f']]);
  t.deepEqual(testNode.sent(), []);
  testNode.finish();
  t.is(testNode.sent().length, 1);
});

test('a flush waits no longer than the group commit delay, and the next one does not wait at all', (t) => {
  const testNode = after('a', 'b', 'c');
  ask(testNode, 'd');
  t.false(testNode.isWriting);
  testNode.delay();
  t.deepEqual(written(testNode), [['d']]);
  testNode.finish();
  ask(testNode, 'e');
  t.deepEqual(written(testNode), [['d'], ['e']]);
});

test('repeated changes to one counter count once toward the group commit size', (t) => {
  const testNode = after('a', 'b', 'c');
  for (const round of ['2', '3', '4']) {
    testNode.core.receive('b', [prepare('d', `${round}.b`)]);
    testNode.turn();
  }
  t.false(testNode.isWriting);
  testNode.delay();
  t.deepEqual(written(testNode), [['d']]);
  testNode.finish();
  ask(testNode, 'e');
  t.deepEqual(written(testNode), [['d'], ['e']], 'the previous flush was not full');
});

test('after a group commit that was not full, the next one starts immediately', (t) => {
  const testNode = after('a', 'b');
  ask(testNode, 'd');
  t.deepEqual(written(testNode), [['d']]);
});

test('changes that arrive during a full group commit are flushed right after it only if they fill another one', (t) => {
  const testNode = new TestNode({ flushGroup: 3 }).connect();
  ask(testNode, 'a', 'b', 'c');
  ask(testNode, 'd', 'e', 'f');
  testNode.finish();
  t.deepEqual(written(testNode).at(-1), ['d', 'e', 'f']);
  ask(testNode, 'g');
  testNode.finish();
  t.false(testNode.isWriting);
  testNode.delay();
  t.deepEqual(written(testNode).at(-1), ['g']);
});

test('a leftover timer from an earlier flush does not shorten the delay of the next one', (t) => {
  const testNode = after('a', 'b', 'c');
  ask(testNode, 'd');
  ask(testNode, 'e', 'f');
  testNode.finish();
  ask(testNode, 'g');
  testNode.delay(1);
  t.false(testNode.isWriting);
  testNode.delay();
  t.deepEqual(written(testNode).at(-1), ['g']);
});

test('shutdown waits for a delayed flush', (t) => {
  const testNode = after('a', 'b', 'c');
  ask(testNode, 'd');
  let isSettled = false;
  testNode.core.settle(() => {
    isSettled = true;
  });
  t.false(isSettled);
  testNode.delay();
  t.false(isSettled);
  testNode.finish();
  t.true(isSettled);
});
