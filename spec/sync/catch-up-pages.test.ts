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

/** More counters than two pages tell of. */
const MANY = Array.from({ length: 2 * CHANGES_PER_PAGE + 10 }, (_, i) => `counter-${i}`);

/** `a` and `c` learn a chosen vote of each of them, which nobody tells `b`. */
function learnMany(testCluster: TestCluster): void {
  for (const counter of MANY) {
    testCluster.testNode('a').core.receive('c', [learn(counter, '1.c/1', 3)]);
    testCluster.testNode('c').core.receive('a', [learn(counter, '1.c/1', 3)]);
  }
  testCluster.tick(2 * CHOSEN_FLUSH_DELAY_TICKS);
  testCluster.sent.length = 0;
}

/** What `b` asks in so many ticks, and in which of them. */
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

test('who was cut off turns page after page, though now all can be reached', (t) => {
  const testCluster = new TestCluster(['a', 'b', 'c']);
  testCluster.connect(['a', 'c']);
  learnMany(testCluster);
  testCluster.connect(['a', 'b'], ['b', 'c']);
  // A page is done in the tick after its states have come.
  testCluster.tick(CATCH_UP_BACKLOG_INTERVAL_TICKS / 2);
  const isQuestion = ({ from, message }: TestCluster['sent'][number]) =>
    from === 'b' && message.type === 'changes';
  t.is(testCluster.sent.filter(isQuestion).length, 6, 'three pages of each');
});

test('so does who asks now and then while somebody cannot be reached', (t) => {
  const testCluster = new TestCluster(['a', 'b', 'c']);
  testCluster.connect(['a', 'b']);
  learnMany(testCluster);
  // The first page was turned meanwhile.
  t.deepEqual(asks(testCluster, CATCH_UP_BACKLOG_INTERVAL_TICKS), [
    [1, `a since ${CHANGES_PER_PAGE}`],
    [2, `a since ${2 * CHANGES_PER_PAGE}`],
  ]);
});

test('whose link is down is asked for no more pages', (t) => {
  const testCluster = new TestCluster(['a', 'b', 'c']);
  testCluster.connectAll();
  learnMany(testCluster);
  let question: string | undefined;
  while (question === undefined) question = asks(testCluster, 1)[0]?.[1];
  const lost = question.slice(0, 1);
  testCluster.tick(2);
  testCluster.disconnect('b', lost);
  const asked = asks(testCluster, CATCH_UP_INTERVAL_TICKS);
  t.true(asked.length > 0);
  t.deepEqual(
    asked.filter(([, to]) => to.startsWith(lost)),
    [],
  );
});

test('who asks now and then turns the pages with pauses, each time those of another node that has more', (t) => {
  const testCluster = new TestCluster(['a', 'b', 'c']);
  testCluster.connectAll();
  learnMany(testCluster);
  const asked = asks(testCluster, 2 * CATCH_UP_IDLE_INTERVAL_TICKS);
  const [[first, question] = [0, '']] = asked;
  const one = question.slice(0, 1);
  const other = one === 'a' ? 'c' : 'a';
  t.is(testCluster.testNode('b').disk.changes.size, MANY.length);
  // The other one is asked for the first time when the first one has told all.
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

/** `a` and `b` know the same 20 pages of changes, which neither has asked for. Then `b` is cut off, and misses one more. */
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

test('while clients count, pages without news are turned with pauses, and a value is refreshed when it is read', (t) => {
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

test('without clients, pages without news are turned at once', (t) => {
  const testCluster = behindKnownChanges();
  testCluster.connectAll();
  t.is(totalAtB(testCluster), 2n);
});

const isState = (message: PeerMessage) =>
  message.type === 'counter' && message.message.type === 'learn' && message.counter === 'counter-7';

for (const [what, isIt, ticks] of [
  ['a state of the first page', isState, CATCH_UP_TIMEOUT_TICKS],
  ['the first page', (message: PeerMessage) => message.type === 'changed', CATCH_UP_INTERVAL_TICKS],
  ['the first question', (message: PeerMessage) => message.type === 'changes', CATCH_UP_INTERVAL_TICKS],
] as const) {
  test(`who was cut off asks again if ${what} is lost, though now all can be reached`, (t) => {
    const testCluster = new TestCluster(['a', 'b', 'c', 'd', 'e']);
    testCluster.connect(['a', 'c']);
    learnMany(testCluster);
    let lost = 0;
    testCluster.isLost = (from, to, message) => {
      // Only `a` tells it.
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

test('a page that was asked for twice is followed by one question, not two', (t) => {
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
