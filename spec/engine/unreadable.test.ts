import test from 'ava';
import { zero } from '../../src/counter/state.ts';
import { CHOSEN_FLUSH_DELAY_TICKS } from '../../src/limits.ts';
import { accept, chosen, learn } from './messages.ts';
import { TestCluster } from './test-cluster.ts';
import { TestNode } from './test-node.ts';

function damaged(): never {
  throw new Error('a damaged record');
}

test('a read error on another counter still completes a waiting local read, and does not block settle', (t) => {
  const testNode = new TestNode().connect();
  testNode.core.receive('b', [accept('hits', '2.b/1', 3)]);
  testNode.quiet();
  testNode.core.receive('b', [chosen('hits', '2.b/1')]);
  testNode.turn();
  testNode.store.load = damaged;
  testNode.value('hits');
  t.deepEqual(testNode.answers, []);
  testNode.increment('other', 1);
  t.is(testNode.answers.length, 2);
  let isSettled = false;
  testNode.core.settle(() => {
    isSettled = true;
  });
  t.true(isSettled);
});

test('a read error in the change log after a flush fails the store without crashing the process', (t) => {
  const testNode = new TestNode().connect();
  testNode.core.receive('b', [accept('hits', '2.b/1', 3)]);
  testNode.turn();
  testNode.store.changes = damaged;
  testNode.core.receive('c', [{ type: 'changes', identity: testNode.disk.identity, since: 0 }]);
  testNode.turn();
  t.is(testNode.failures.length, 0);
  t.notThrows(() => testNode.quiet());
  t.is(testNode.failures.length, 1);
});

test('failing to read a chosen vote during catch-up fails the store, on either side of the exchange', (t) => {
  const before = new TestNode().connect();
  before.core.receive('b', [learn('hits', '2.b/1', 3)]);
  before.tick(CHOSEN_FLUSH_DELAY_TICKS + 1);
  before.quiet();
  const { disk } = before;
  const chosen = { ballot: { round: 2, node: 'b' }, slot: 1 };
  const received = { type: 'changed', identity: 'disk of c', since: 0, until: 1, more: false } as const;
  for (const message of [
    { type: 'changes', identity: disk.identity, since: 0 } as const,
    { ...received, changes: [{ counter: 'hits', chosen }] },
  ]) {
    const testNode = new TestNode({ disk }).connect();
    testNode.store.chosen = damaged;
    testNode.core.receive('c', [message]);
    testNode.turn();
    testNode.quiet();
    t.is(testNode.failures.length, 1, message.type);
  }
});

test("a read error while refetching a lost peer's states from another peer fails the store", (t) => {
  const testNode = new TestNode({ hotCounters: 0 }).connect();
  const chosen = { ballot: { round: 1, node: 'b' }, slot: 1 };
  const page = { since: 0, until: 1, more: false, changes: [{ counter: 'hits', chosen }] };
  for (const peer of ['b', 'c'])
    testNode.core.receive(peer, [{ type: 'changed', identity: `disk of ${peer}`, ...page }]);
  testNode.quiet();
  testNode.store.load = damaged;
  t.notThrows(() => testNode.core.linkDown('b'));
  t.is(testNode.failures.length, 1);
});

/**
 * A joining node that is writing a page with `apples`. `pears` came without its state, and is transferred
 * individually.
 */
function storingPage(): TestNode {
  const cluster = new TestCluster(['a', 'b', 'c']);
  cluster.connectAll();
  cluster.isLost = (_, to, { type }) => to === 'd' && type === 'transferPage';
  cluster.change('a', ['a', 'b', 'd']);
  const { membership } = cluster.testNode('d').core.members;
  const testNode = new TestNode({ self: 'd', membership, hotCounters: 0 });
  cluster.nodes.set('d', testNode);
  cluster.connectAll();
  cluster.tick(2);
  const received = { vote: { ballot: { round: 1, node: 'a' }, slot: 1 }, isChosen: true };
  const page = {
    type: 'transferPage',
    epoch: 2,
    after: '',
    until: null,
    isTransferred: true,
    size: 2,
  } as const;
  const apples = { ...received, counter: 'apples', state: zero };
  testNode.core.receive('b', [{ ...page, isTransferred: false, counters: [apples] }]);
  testNode.core.receive('c', [
    { ...page, counters: [apples, { ...received, counter: 'pears', state: null }] },
  ]);
  testNode.turn();
  return testNode;
}

test('a disk error in a local read during a state transfer fails the store without crashing the process', (t) => {
  const testNode = storingPage();
  t.true(testNode.isWriting);
  testNode.store.load = damaged;
  t.notThrows(() => testNode.value('apples'));
  t.is(testNode.failures.length, 1);
  t.is(testNode.answers.length, 1);
  t.regex(JSON.stringify(testNode.answers), /failed/);
});

test('a read error on a counter of a page that has just been written fails the store without crashing the process', (t) => {
  const testNode = storingPage();
  // Without a majority, the counter does not stay in memory.
  for (const peer of ['a', 'b']) testNode.core.linkDown(peer);
  for (let turn = 0; turn < 3; turn += 1) testNode.core.tick();
  testNode.store.load = damaged;
  t.notThrows(() => testNode.quiet());
  t.is(testNode.failures.length, 1);
});
