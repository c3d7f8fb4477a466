import test from 'ava';
import type { PeerMessage } from '../../src/cluster/messages.ts';
import {
  CATCH_UP_IDLE_INTERVAL_TICKS,
  CATCH_UP_INTERVAL_TICKS,
  CATCH_UP_TIMEOUT_TICKS,
  CHANGES_PER_PAGE,
  CHOSEN_FLUSH_DELAY_TICKS,
  MAX_CHOSEN_FLUSH_DELAY_TICKS,
} from '../../src/limits.ts';
import { learn, prepare } from '../engine/messages.ts';
import { TestCluster } from '../engine/test-cluster.ts';
import { instanceOn, peerWords, TestNode } from '../engine/test-node.ts';

const MANY = Array.from({ length: 2 * CHANGES_PER_PAGE + 10 }, (_, i) => `counter-${i}`);

/** A disconnected cluster in which only `a` knows a chosen vote for each of `counters`. */
function behind(counters: readonly string[]): TestCluster {
  const testCluster = new TestCluster(['a', 'b', 'c']);
  const testNode = testCluster.testNode('a');
  for (const counter of counters) testNode.core.receive('c', [learn(counter, '1.c/1', 3)]);
  testNode.quiet();
  testNode.tick(CHOSEN_FLUSH_DELAY_TICKS);
  testNode.quiet();
  return testCluster;
}

const catchUps = (testCluster: TestCluster) =>
  testCluster.sent
    .filter(({ message }) => message.type !== 'counter')
    .map(({ from, message }) => `${from} ${peerWords(message)}`);

/** Whether the message is about the change log of `a`. */
const isOfA = (line: string) => /^a changed|^b changes/.test(line);

/** `b` requests the node's whole change log. */
function ask(testNode: TestNode): void {
  testNode.core.receive('b', [{ type: 'changes', identity: 'disk of a', since: 0 }]);
  testNode.turn();
}

/** The number of counters for which the node has a durable chosen vote. */
const known = ({ disk }: TestNode) => disk.changes.size;

test("when a link comes up, a node pages through its peer's change log and learns every chosen vote", (t) => {
  const testCluster = behind(MANY);
  testCluster.connect(['a', 'b']);
  // The last page is fetched a few ticks after the first.
  testCluster.tick(CHOSEN_FLUSH_DELAY_TICKS + 5);
  t.is(known(testCluster.testNode('b')), MANY.length);
  t.deepEqual(catchUps(testCluster).filter(isOfA), [
    'b changes since 0',
    `a changed until ${CHANGES_PER_PAGE}: ${CHANGES_PER_PAGE} and more`,
    `b changes since ${CHANGES_PER_PAGE}`,
    `a changed until ${2 * CHANGES_PER_PAGE}: ${CHANGES_PER_PAGE} and more`,
    `b changes since ${2 * CHANGES_PER_PAGE}`,
    `a changed until ${MANY.length}: 10`,
  ]);
});

test('catch-up transfers only what has changed since the last time', (t) => {
  const testCluster = behind(MANY);
  testCluster.connect(['a', 'b']);
  testCluster.tick(CHOSEN_FLUSH_DELAY_TICKS);
  testCluster.disconnect('a', 'b');
  testCluster.testNode('a').core.receive('c', [learn('counter-7', '1.c/2', 4), learn('new', '1.c/1', 3)]);
  testCluster.tick(CHOSEN_FLUSH_DELAY_TICKS);
  testCluster.sent.length = 0;
  testCluster.connect(['a', 'b']);
  t.deepEqual(catchUps(testCluster).filter(isOfA), [
    `b changes since ${MANY.length}`,
    `a changed until ${MANY.length + 2}: 2`,
  ]);
  testCluster.testNode('b').value('counter-7');
  testCluster.quiet();
  t.deepEqual(testCluster.testNode('b').answers, ['1: 4 {z#1.2}']);
});

test('the catch-up position survives a restart, and is never persisted before the chosen votes', (t) => {
  const testCluster = behind(MANY.slice(0, 3));
  testCluster.connect(['a', 'b']);
  const { disk, writes } = testCluster.testNode('b');
  const withMemory = writes.findIndex(({ membership }) => membership?.peers.a?.since === 3);
  t.is(withMemory, -1, 'it is written lazily');
  testCluster.tick(CHOSEN_FLUSH_DELAY_TICKS);
  const written = testCluster.testNode('b').writes;
  const atLast = written.findIndex(({ membership }) => membership?.peers.a?.since === 3);
  const chosen = written.findLastIndex(({ counters }) =>
    counters.some(({ register }) => register.chosen !== null),
  );
  t.true(atLast >= chosen && chosen >= 0);
  const next = new TestNode({ self: 'b', disk });
  next.core.linkUp('a', instanceOn('disk of a'), 'a');
  next.turn();
  t.deepEqual(next.sent(), ['a: configuration; changes since 3']);
});

test('the catch-up position is not persisted early if it advances while an older one waits for a flush', (t) => {
  const testNode = new TestNode();
  testNode.core.linkUp('b', instanceOn('disk of b'), 'b');
  testNode.turn();
  testNode.core.linkUp('c', instanceOn('disk of c'), 'c');
  testNode.turn();
  t.true(testNode.isWriting);
  const chosen = { ballot: { round: 1, node: 'b' }, slot: 1 };
  const changes = [{ counter: 'hits', chosen }];
  testNode.core.receive('b', [learn('hits', '1.b/1', 3)]);
  testNode.turn();
  const page = { since: 0, until: 1, more: false, changes };
  testNode.core.receive('b', [{ type: 'changed', identity: 'disk of b', ...page }]);
  testNode.turn();
  testNode.quiet();
  t.is(testNode.disk.membership?.peers.b?.since, 0);
  testNode.tick(2 * CHOSEN_FLUSH_DELAY_TICKS);
  testNode.quiet();
  t.is(testNode.disk.membership?.peers.b?.since, 1);
  t.is(testNode.disk.counters.get('hits')?.register.chosen?.slot, 1);
});

test('on a busy disk, the catch-up position waits for lazily written chosen votes without forcing a flush', (t) => {
  const testNode = new TestNode().connect();
  const identity = 'disk of b';
  // Keep the disk busy with urgent writes.
  let ticks = 0;
  const busyTick = () => {
    testNode.core.receive('b', [prepare(`other-${ticks}`, '1.b')]);
    testNode.tick(1);
    testNode.quiet();
    ticks += 1;
  };
  // The position becomes dirty now, but advances again later.
  testNode.core.receive('b', [{ type: 'changed', identity, since: 0, until: 1, more: false, changes: [] }]);
  testNode.turn();
  while (ticks < MAX_CHOSEN_FLUSH_DELAY_TICKS / 2) busyTick();
  testNode.core.receive('b', [learn('hits', '1.b/1', 3)]);
  testNode.turn();
  const chosen = { ballot: { round: 1, node: 'b' }, slot: 1 };
  const page = { since: 1, until: 2, more: false, changes: [{ counter: 'hits', chosen }] };
  testNode.core.receive('b', [{ type: 'changed', identity, ...page }]);
  testNode.turn();
  const isRemembered = () => testNode.disk.membership?.peers.b?.since === 2;
  const isLearned = () => (testNode.disk.counters.get('hits')?.register.chosen ?? null) !== null;
  while (!isLearned()) {
    busyTick();
    t.true(!isRemembered() || isLearned());
  }
  t.true(ticks >= 1.5 * MAX_CHOSEN_FLUSH_DELAY_TICKS, 'no early flush');
  testNode.tick(2 * CHOSEN_FLUSH_DELAY_TICKS);
  testNode.quiet();
  t.true(isRemembered());
});

test('a response to a request from before a restart does not advance the catch-up position', (t) => {
  const testNode = new TestNode().connect();
  const page = { since: 3, until: 5, more: false, changes: [] };
  testNode.core.receive('b', [{ type: 'changed', identity: 'disk of b', ...page }]);
  testNode.tick(CHOSEN_FLUSH_DELAY_TICKS + 1);
  testNode.quiet();
  t.is(testNode.disk.membership?.peers.b?.since, 0);
});

test('a peer with a new store identity is persisted immediately and polled from the start', (t) => {
  const testNode = new TestNode();
  testNode.core.linkUp('b', instanceOn('first disk of b'), 'b');
  testNode.turn();
  t.is(testNode.core.instanceOf('b')?.identity, 'first disk of b');
  testNode.finish();
  t.deepEqual(testNode.disk.membership?.peers.b, { ...instanceOn('first disk of b'), since: 0 });
  const changed: PeerMessage = {
    type: 'changed',
    identity: 'first disk of b',
    since: 0,
    until: 9,
    more: false,
    changes: [],
  };
  testNode.core.receive('b', [changed]);
  testNode.tick(CHOSEN_FLUSH_DELAY_TICKS);
  testNode.quiet();
  t.is(testNode.disk.membership?.peers.b?.since, 9);
  testNode.sent();
  testNode.core.linkUp('b', instanceOn('second disk of b'), 'b');
  testNode.turn();
  t.deepEqual(testNode.sent(), ['b: configuration; changes since 0']);
  t.true(testNode.isWriting, 'immediately');
});

test('a request for another store identity gets the change log from the start', (t) => {
  const testCluster = behind(['x', 'y']);
  const testNode = testCluster.testNode('a');
  testNode.sent();
  testNode.core.receive('b', [{ type: 'changes', identity: 'a former disk of a', since: 2 }]);
  testNode.turn();
  t.deepEqual(testNode.sent(), ['b: changed until 2: 2']);
  testNode.core.receive('b', [{ type: 'changes', identity: 'disk of a', since: 2 }]);
  testNode.turn();
  t.deepEqual(testNode.sent(), ['b: changed until 2: 0']);
});

test('a page whose states do not arrive stays incomplete, and is requested again after a timeout', (t) => {
  const testCluster = behind(['x', 'y']);
  let lost = 0;
  testCluster.isLost = (_from, _to, message) => {
    const isLearn = message.type === 'counter' && message.message.type === 'learn' && message.counter === 'y';
    if (isLearn) lost += 1;
    return isLearn && lost === 1;
  };
  testCluster.connect(['a', 'b']);
  testCluster.tick(CHOSEN_FLUSH_DELAY_TICKS);
  t.is(known(testCluster.testNode('b')), 1);
  t.is(testCluster.testNode('b').disk.membership?.peers.a?.since, 0);
  testCluster.tick(CATCH_UP_TIMEOUT_TICKS + CATCH_UP_INTERVAL_TICKS);
  t.is(known(testCluster.testNode('b')), 2);
  testCluster.tick(CHOSEN_FLUSH_DELAY_TICKS);
  t.is(testCluster.testNode('b').disk.membership?.peers.a?.since, 2);
});

test('a write that leaves the chosen vote unchanged adds nothing to the change log', (t) => {
  const testNode = new TestNode();
  testNode.core.receive('b', [prepare('x', '1.b')]);
  testNode.quiet();
  t.is(testNode.store.lastChange(), 0);
  testNode.core.receive('c', [learn('x', '1.c/1', 3), prepare('x', '2.b')]);
  testNode.quiet();
  t.is(testNode.store.lastChange(), 1);
  testNode.core.receive('b', [prepare('x', '3.b')]);
  testNode.quiet();
  t.is(testNode.store.lastChange(), 1);
});

test('the first request on a link flushes all chosen votes, so that the response includes them', (t) => {
  const testNode = new TestNode();
  testNode.connect();
  testNode.core.receive('c', [learn('x', '1.c/1', 3)]);
  testNode.turn();
  t.false(testNode.isWriting, 'it is written lazily');
  ask(testNode);
  t.true(testNode.isWriting);
  t.deepEqual(testNode.sent(), []);
  testNode.finish();
  t.deepEqual(testNode.sent(), ['b: changed until 1: 1']);
  ask(testNode);
  t.deepEqual(testNode.sent(), ['b: changed until 1: 1'], 'immediately, since nothing is unwritten');
});

test('when a link goes down, chosen votes are flushed soon, so that other nodes can catch up on them', (t) => {
  const testNode = new TestNode().connect();
  const busyTick = (tick: number) => {
    testNode.core.receive('b', [prepare(`other-${tick}`, '1.b')]);
    testNode.quiet();
    testNode.tick(1);
  };
  ask(testNode);
  testNode.core.receive('c', [learn('x', '1.c/1', 3)]);
  busyTick(0);
  testNode.core.linkDown('c');
  for (let tick = 1; tick < CHOSEN_FLUSH_DELAY_TICKS; tick += 1) busyTick(tick);
  t.is(known(testNode), 0);
  busyTick(CHOSEN_FLUSH_DELAY_TICKS);
  testNode.quiet();
  t.is(known(testNode), 1);
});

test('a periodic poll gets only durable changes, and causes no flush', (t) => {
  const testNode = new TestNode().connect();
  ask(testNode);
  t.deepEqual(testNode.sent(), ['b: changed until 0: 0']);
  testNode.core.receive('c', [learn('x', '1.c/1', 3)]);
  testNode.turn();
  ask(testNode);
  t.false(testNode.isWriting);
  t.deepEqual(testNode.sent(), ['b: changed until 0: 0']);
  testNode.core.linkUp('b', instanceOn('disk of b'), 'b');
  ask(testNode);
  t.true(testNode.isWriting, 'the link is new');
});

/** Ticks until `b` learns a chosen vote that it missed although its links stayed up. */
function ticksUntilLearned(testCluster: TestCluster): number {
  testCluster.testNode('a').core.receive('c', [learn('hits', '1.c/1', 3)]);
  for (let tick = 1; ; tick += 1) {
    testCluster.tick(1);
    if (known(testCluster.testNode('b')) > 0) return tick;
  }
}

test('a page of changes reports the current chosen votes, durable or not', (t) => {
  const testNode = new TestNode().connect();
  ask(testNode);
  testNode.core.receive('c', [learn('x', '1.c/1', 3)]);
  testNode.tick(CHOSEN_FLUSH_DELAY_TICKS + 1);
  testNode.quiet();
  testNode.sent();
  testNode.core.receive('c', [learn('x', '1.c/2', 4)]);
  testNode.tick(CHOSEN_FLUSH_DELAY_TICKS + 1);
  t.true(testNode.isWriting);
  ask(testNode);
  const received = testNode.frames.flatMap(({ messages }) => messages);
  t.deepEqual(
    received.flatMap((message) =>
      message.type === 'changed' ? [[message.until, message.changes[0]?.chosen.slot]] : [],
    ),
    [[1, 2]],
  );
  testNode.finish();
  t.deepEqual(numbers(testNode), [[2, 'x', 2]]);
});

test('peers are polled periodically even if their links stay up, and less often if all are reachable', (t) => {
  const [cut, connected] = [new TestCluster(['a', 'b', 'c']), new TestCluster(['a', 'b', 'c'])];
  cut.connect(['a', 'b']);
  const ticks = ticksUntilLearned(cut);
  t.true(
    ticks > CHOSEN_FLUSH_DELAY_TICKS && ticks <= CATCH_UP_INTERVAL_TICKS + 2 * CHOSEN_FLUSH_DELAY_TICKS,
    `${ticks}`,
  );
  connected.connectAll();
  const whenAllUp = ticksUntilLearned(connected);
  t.true(
    whenAllUp > CATCH_UP_IDLE_INTERVAL_TICKS - 1 &&
      whenAllUp <= 2 * CATCH_UP_IDLE_INTERVAL_TICKS + CHOSEN_FLUSH_DELAY_TICKS,
    `${whenAllUp}`,
  );
});

test('a counter that changes again is reported once, under its new change number', (t) => {
  const testCluster = behind(['x', 'y']);
  const testNode = testCluster.testNode('a');
  const poll = (since: number) => {
    testNode.turn();
    testNode.tick(CHOSEN_FLUSH_DELAY_TICKS + 1);
    testNode.quiet();
    testNode.core.receive('b', [{ type: 'changes', identity: 'disk of a', since }]);
    testNode.quiet();
    return testNode.sent();
  };
  testNode.core.receive('c', [learn('x', '1.c/2', 4)]);
  t.deepEqual(poll(0), ['b: changed until 3: 2']);
  t.deepEqual(numbers(testNode), [
    [2, 'y', 1],
    [3, 'x', 2],
  ]);
  testNode.core.receive('c', [learn('x', '1.c/3', 5)]);
  t.deepEqual(poll(3), ['b: changed until 4: 1']);
});

function numbers({ store }: TestNode): [number, string, number][] {
  return store.changes(0, 10).map(({ number, counter }) => {
    const slot = store.load(counter)?.register.chosen?.slot ?? 0;
    return [number, counter, slot];
  });
}
