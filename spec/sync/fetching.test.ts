/** Fetching states that several peers have reported during catch-up. */
import test, { type ExecutionContext } from 'ava';
import { CATCH_UP_TIMEOUT_TICKS } from '../../src/limits.ts';
import { learn } from '../engine/messages.ts';
import { TestNode } from '../engine/test-node.ts';

/** `from` reports these chosen votes, given as a slot per counter. */
function reports(testNode: TestNode, from: string, chosen: Readonly<Record<string, number>>): void {
  const changes = Object.entries(chosen).map(([counter, slot]) => ({
    counter,
    chosen: { ballot: { round: 1, node: 'c' }, slot },
  }));
  const page = { since: 0, until: changes.length, more: false, changes };
  testNode.core.receive(from, [{ type: 'changed', identity: `disk of ${from}`, ...page }]);
  testNode.turn();
}

/** `from` sends the requested states. */
function sendsStates(testNode: TestNode, from: string, chosen: Readonly<Record<string, number>>): void {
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

test('a state that several peers have is fetched only from the first one to report it', (t) => {
  const testNode = new TestNode().connect();
  reports(testNode, 'b', { x: 1, y: 1 });
  t.deepEqual(testNode.sent(), ['b: x fetch 1.c/1; y fetch 1.c/1']);
  reports(testNode, 'c', { y: 1, z: 1, x: 1 });
  t.deepEqual(testNode.sent(), ['c: z fetch 1.c/1']);
  sendsStates(testNode, 'b', { x: 1, y: 1 });
  sendsStates(testNode, 'c', { z: 1 });
  isCaughtUp(t, testNode, ['b', 'c']);
});

test('a newer state is fetched from the peer that has it', (t) => {
  const testNode = new TestNode().connect();
  reports(testNode, 'b', { x: 1 });
  testNode.sent();
  reports(testNode, 'c', { x: 2 });
  t.deepEqual(testNode.sent(), ['c: x fetch 1.c/2']);
  sendsStates(testNode, 'c', { x: 2 });
  isCaughtUp(t, testNode, ['b', 'c']);
});

test('if the link to the source of a state goes down, another peer is asked immediately', (t) => {
  const testNode = new TestNode().connect();
  reports(testNode, 'b', { x: 2, y: 1 });
  reports(testNode, 'c', { x: 1, y: 1, z: 1 });
  sendsStates(testNode, 'b', { y: 1 });
  testNode.sent();
  testNode.core.linkDown('b');
  testNode.turn();
  t.deepEqual(testNode.sent(), ['c: x fetch 1.c/1']);
  sendsStates(testNode, 'c', { x: 1, z: 1 });
  isCaughtUp(t, testNode, ['c']);
});

test('if the source of a state does not respond in time, another peer is asked', (t) => {
  const testNode = new TestNode().connect();
  reports(testNode, 'b', { x: 1 });
  testNode.tick(CATCH_UP_TIMEOUT_TICKS - 10);
  reports(testNode, 'c', { x: 1 });
  testNode.sent();
  testNode.tick(10);
  testNode.turn();
  t.true(testNode.sent().includes('c: x fetch 1.c/1'));
});
