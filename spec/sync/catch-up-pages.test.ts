import test from 'ava';
import type { PeerMessage } from '../../src/cluster/messages.ts';
import {
  CATCH_UP_BACKLOG_INTERVAL_TICKS,
  CATCH_UP_IDLE_INTERVAL_TICKS,
  CATCH_UP_INTERVAL_TICKS,
  CATCH_UP_TIMEOUT_TICKS,
  CHANGES_PER_PAGE,
  CHOSEN_FLUSH_DELAY_TICKS,
  KNOWN_CHANGES_INTERVAL_TICKS,
} from '../../src/limits.ts';
import { learn } from '../engine/messages.ts';
import { TestCluster } from '../engine/test-cluster.ts';
import { TestNode } from '../engine/test-node.ts';

/** Enough counters for three pages. */
const MANY = Array.from({ length: 2 * CHANGES_PER_PAGE + 10 }, (_, i) => `counter-${i}`);

/** `a` and `c` learn a chosen vote for each counter, and `b` misses them. */
function learnMany(testCluster: TestCluster): void {
  for (const counter of MANY) {
    testCluster.testNode('a').core.receive('c', [learn(counter, '1.c/1', 3)]);
    testCluster.testNode('c').core.receive('a', [learn(counter, '1.c/1', 3)]);
  }
  testCluster.tick(2 * CHOSEN_FLUSH_DELAY_TICKS);
  testCluster.sent.length = 0;
}

/** Runs for `ticks`, and returns the catch-up requests that `b` sends, each with its tick. */
function asks(testCluster: TestCluster, ticks: number): [number, string][] {
  const asked: [number, string][] = [];
  for (let tick = 1; tick <= ticks; tick += 1) {
    testCluster.tick(1);
    for (const { from, to, message } of testCluster.sent.splice(0)) {
      if (from === 'b' && message.type === 'changes') asked.push([tick, `${to} since ${message.since}`]);
    }
  }
  return asked;
}

test('after a partition, a node fetches pages without pausing even though all peers are reachable again', (t) => {
  const testCluster = new TestCluster(['a', 'b', 'c']);
  testCluster.connect(['a', 'c']);
  learnMany(testCluster);
  testCluster.connect(['a', 'b'], ['b', 'c']);
  // A page completes in the tick after its states arrive.
  testCluster.tick(CATCH_UP_BACKLOG_INTERVAL_TICKS / 2);
  const isRequest = ({ from, message }: TestCluster['sent'][number]) =>
    from === 'b' && message.type === 'changes';
  t.is(testCluster.sent.filter(isRequest).length, 6, 'three pages from each peer');
});

test('a periodic poll fetches pages without pausing while a peer is unreachable', (t) => {
  const testCluster = new TestCluster(['a', 'b', 'c']);
  testCluster.connect(['a', 'b']);
  learnMany(testCluster);
  // The first page has already been fetched.
  t.deepEqual(asks(testCluster, CATCH_UP_BACKLOG_INTERVAL_TICKS), [
    [1, `a since ${CHANGES_PER_PAGE}`],
    [2, `a since ${2 * CHANGES_PER_PAGE}`],
  ]);
});

test('no more pages are requested from a peer whose link is down', (t) => {
  const testCluster = new TestCluster(['a', 'b', 'c']);
  testCluster.connectAll();
  learnMany(testCluster);
  let request: string | undefined;
  while (request === undefined) request = asks(testCluster, 1)[0]?.[1];
  const lost = request.slice(0, 1);
  testCluster.tick(2);
  testCluster.disconnect('b', lost);
  const asked = asks(testCluster, CATCH_UP_INTERVAL_TICKS);
  t.true(asked.length > 0);
  t.deepEqual(
    asked.filter(([, to]) => to.startsWith(lost)),
    [],
  );
});

test('a periodic poll pauses between pages, and finishes one peer before it moves to the next', (t) => {
  const testCluster = new TestCluster(['a', 'b', 'c']);
  testCluster.connectAll();
  learnMany(testCluster);
  const asked = asks(testCluster, 2 * CATCH_UP_IDLE_INTERVAL_TICKS);
  const [[first, request] = [0, '']] = asked;
  const one = request.slice(0, 1);
  const other = one === 'a' ? 'c' : 'a';
  t.is(testCluster.testNode('b').disk.changes.size, MANY.length);
  // The second peer isn't polled until the first has reported everything.
  const [pages, rest] = [asked.slice(0, 3), asked.slice(3)];
  t.deepEqual(
    pages,
    [0, 1, 2].map((page) => [
      first + page * CATCH_UP_BACKLOG_INTERVAL_TICKS,
      `${one} since ${page * CHANGES_PER_PAGE}`,
    ]),
  );
  t.like(rest, [
    [first + 2 * CATCH_UP_BACKLOG_INTERVAL_TICKS + CATCH_UP_IDLE_INTERVAL_TICKS, `${other} since 0`],
  ]);
});

/**
 * `a` and `b` know the same 20 pages of changes, but neither has polled for them. Then `b` is partitioned and misses
 * one more.
 */
function behindKnownChanges(lostLinks = ['a', 'c']): TestCluster {
  const testCluster = new TestCluster(['a', 'b', 'c'], { hotCounters: Infinity });
  testCluster.connectAll();
  for (let at = 0; at < 20 * CHANGES_PER_PAGE; at += 1) testCluster.testNode('a').increment(`${at}`, 1);
  testCluster.tick(2 * CHOSEN_FLUSH_DELAY_TICKS);
  for (const node of lostLinks) testCluster.disconnect('b', node);
  testCluster.isLost = (_from, to) => to === 'b';
  testCluster.testNode('a').increment('7', 1);
  testCluster.tick(2 * CHOSEN_FLUSH_DELAY_TICKS);
  testCluster.isLost = () => false;
  return testCluster;
}

const totalAtB = (testCluster: TestCluster) => testCluster.testNode('b').core.cache.chosen('7')?.state.total;

test('under load, pages with nothing new are fetched slowly, and read repair refreshes stale values', (t) => {
  // It keeps its majority, and so stays in service.
  const testCluster = behindKnownChanges(['a']);
  const b = testCluster.testNode('b');
  const count = (ticks: number) => {
    for (let tick = 0; tick < ticks; tick += 1) {
      b.increment('busy', 1);
      testCluster.tick(1);
    }
  };
  count(1);
  testCluster.connectAll();
  count(3 * KNOWN_CHANGES_INTERVAL_TICKS);
  const pages = (b.core.instanceOf('a')?.since ?? 0) / CHANGES_PER_PAGE;
  t.true(pages >= 2 && pages <= 6, `${pages}`);
  t.is(totalAtB(testCluster), 1n);
  b.value('7');
  count(1);
  t.is(totalAtB(testCluster), 2n);
});

test('without load, pages with nothing new are fetched without pausing', (t) => {
  const testCluster = behindKnownChanges();
  testCluster.connectAll();
  t.is(totalAtB(testCluster), 2n);
});

const isState = (message: PeerMessage) =>
  message.type === 'counter' && message.message.type === 'learn' && message.counter === 'counter-7';

for (const [what, isIt, ticks] of [
  ['a state of the first page', isState, CATCH_UP_TIMEOUT_TICKS],
  ['the first page', (message: PeerMessage) => message.type === 'changed', CATCH_UP_INTERVAL_TICKS],
  ['the first request', (message: PeerMessage) => message.type === 'changes', CATCH_UP_INTERVAL_TICKS],
] as const) {
  test(`after a partition heals, a node retries if ${what} is lost`, (t) => {
    const testCluster = new TestCluster(['a', 'b', 'c', 'd', 'e']);
    testCluster.connect(['a', 'c']);
    learnMany(testCluster);
    let lost = 0;
    testCluster.isLost = (from, to, message) => {
      // Only messages from `a` reach `b`.
      if (from !== 'a' && to === 'b') return true;
      const isBetween = message.type === 'changes' ? from === 'b' && to === 'a' : from === 'a' && to === 'b';
      const isTheOne = lost === 0 && isBetween && isIt(message);
      if (isTheOne) lost += 1;
      return isTheOne;
    };
    testCluster.connectAll();
    testCluster.tick(ticks + CHOSEN_FLUSH_DELAY_TICKS + 10);
    t.is(lost, 1);
    t.is(testCluster.testNode('b').disk.changes.size, MANY.length);
  });
}

test('a duplicate page is followed by one request, not two', (t) => {
  const node = new TestNode().connect();
  const page = (since: number) =>
    ({ type: 'changed', identity: 'disk of b', since, until: since + 1, more: true, changes: [] }) as const;
  node.frames.length = 0;
  node.core.receive('b', [page(0), page(1), page(0), page(1)]);
  node.quiet();
  const sent = node.frames.flatMap(({ messages }) => messages);
  t.deepEqual(
    sent.flatMap((message) => (message.type === 'changes' ? [message.since] : [])),
    [1, 2],
  );
});
