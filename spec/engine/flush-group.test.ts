import test from 'ava';
import { prepare } from './messages.ts';
import { TestNode } from './test-node.ts';

/** Who asks the test node for so many promises, each of a counter of its own. */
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

/** A test node whose last flush had so many counters. */
function after(...counters: string[]): TestNode {
  const testNode = new TestNode({ flushGroup: 3 }).connect();
  ask(testNode, ...counters);
  testNode.finish();
  testNode.writes.length = 0;
  return testNode;
}

test('after a flush of a group the next one waits for as many, and none of them leaves before it', (t) => {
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

test('… but no longer than its time; and then the one after it does not wait', (t) => {
  const testNode = after('a', 'b', 'c');
  ask(testNode, 'd');
  t.false(testNode.isWriting);
  testNode.delay();
  t.deepEqual(written(testNode), [['d']]);
  testNode.finish();
  ask(testNode, 'e');
  t.deepEqual(written(testNode), [['d'], ['e']]);
});

test('a counter counts once, however often it has something to write', (t) => {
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
  t.deepEqual(written(testNode), [['d'], ['e']], 'that was no group');
});

test('after a smaller flush nothing waits', (t) => {
  const testNode = after('a', 'b');
  ask(testNode, 'd');
  t.deepEqual(written(testNode), [['d']]);
});

test('what came while a group was flushed is flushed at once if it is a group, else it gathers', (t) => {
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

test('the time of a flush that did not need it does not shorten the next one', (t) => {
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

test('a stop waits for what gathers', (t) => {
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
