/** Of the states that several peers tell of. */
import test, { type ExecutionContext } from 'ava';
import { CATCH_UP_TIMEOUT_TICKS } from '../../src/limits.ts';
import { learn } from './messages.ts';
import { TestNode } from './test-node.ts';

/** `from` tells that it knows these chosen votes: by counter, the slot. */
function tells(testNode: TestNode, from: string, chosen: Readonly<Record<string, number>>): void {
  const changes = Object.entries(chosen).map(([counter, slot]) => ({
    counter,
    chosen: { ballot: { round: 1, node: 'c' }, slot },
  }));
  const page = { since: 0, until: changes.length, more: false, changes };
  testNode.core.receive(from, [{ type: 'changed', identity: `disk of ${from}`, ...page }]);
  testNode.turn();
}

/** `from` sends the states that it was asked for. */
function teaches(testNode: TestNode, from: string, chosen: Readonly<Record<string, number>>): void {
  for (const [counter, slot] of Object.entries(chosen))
    testNode.core.receive(from, [learn(counter, `1.c/${slot}`, slot)]);
  testNode.tick(1);
  testNode.quiet();
}

function isCaughtUp(t: ExecutionContext, testNode: TestNode, peers: readonly string[]): void {
  testNode.tick(CATCH_UP_TIMEOUT_TICKS);
  testNode.quiet();
  for (const peer of peers) t.true((testNode.disk.membership?.peers[peer]?.since ?? 0) > 0, peer);
}

test('a state that several peers have is fetched from the one that told of it first', (t) => {
  const testNode = new TestNode().connect();
  tells(testNode, 'b', { x: 1, y: 1 });
  t.deepEqual(testNode.sent(), ['b: x fetch 1.c/1; y fetch 1.c/1']);
  tells(testNode, 'c', { y: 1, z: 1, x: 1 });
  t.deepEqual(testNode.sent(), ['c: z fetch 1.c/1']);
  teaches(testNode, 'b', { x: 1, y: 1 });
  teaches(testNode, 'c', { z: 1 });
  isCaughtUp(t, testNode, ['b', 'c']);
});

test('a later one is fetched from who has it', (t) => {
  const testNode = new TestNode().connect();
  tells(testNode, 'b', { x: 1 });
  testNode.sent();
  tells(testNode, 'c', { x: 2 });
  t.deepEqual(testNode.sent(), ['c: x fetch 1.c/2']);
  teaches(testNode, 'c', { x: 2 });
  isCaughtUp(t, testNode, ['b', 'c']);
});

test('if the one that it is fetched from is lost, another is asked at once', (t) => {
  const testNode = new TestNode().connect();
  tells(testNode, 'b', { x: 2, y: 1 });
  tells(testNode, 'c', { x: 1, y: 1, z: 1 });
  teaches(testNode, 'b', { y: 1 });
  testNode.sent();
  testNode.core.linkDown('b');
  testNode.turn();
  t.deepEqual(testNode.sent(), ['c: x fetch 1.c/1']);
  teaches(testNode, 'c', { x: 1, z: 1 });
  isCaughtUp(t, testNode, ['c']);
});

test('and if it does not send it in time', (t) => {
  const testNode = new TestNode().connect();
  tells(testNode, 'b', { x: 1 });
  testNode.tick(CATCH_UP_TIMEOUT_TICKS - 10);
  tells(testNode, 'c', { x: 1 });
  testNode.sent();
  testNode.tick(10);
  testNode.turn();
  t.true(testNode.sent().includes('c: x fetch 1.c/1'));
});
