import test from 'ava';
import {
  CHOSEN_FLUSH_DELAY_TICKS,
  COUNTERS_PER_JOIN_PAGE,
  COUNTERS_PER_PAGE,
  JOIN_MAX_BURST_MS,
  JOIN_PAGE_INTERVAL_MS,
  PAGE_SIZE_INCREMENT,
  TICK_MS,
  TRANSFER_RETRY_TICKS,
} from '../../src/limits.ts';
import { TransferPace } from '../../src/sync/state-transfer.ts';
import { TestCluster } from '../engine/test-cluster.ts';

/** Three nodes with the given number of counters. */
function holding(counters: number, pageSize = 1): TestCluster {
  const cluster = new TestCluster(['a', 'b', 'c'], { pageSize });
  cluster.connectAll();
  for (let at = 0; at < counters; at += 1) cluster.testNode('a').increment(`${at}`, 1);
  cluster.quiet();
  return cluster;
}

test('a node requests a page from only as many peers as it needs, and from all of them after a timeout', (t) => {
  const cluster = holding(3, 10);
  cluster.sent.length = 0;
  cluster.isLost = (from, to, { type }) => from === 'a' && to === 'c' && type === 'transferRequest';
  cluster.change('a', ['a', 'b', 'c', 'd']);
  cluster.tick(1);
  const asked = () =>
    cluster.sent.flatMap(({ from, to, message }) =>
      from === 'a' && message.type === 'transferRequest' ? [to] : [],
    );
  t.deepEqual(asked(), ['c']);
  t.false(cluster.testNode('a').core.members.isCaughtUp);
  cluster.tick(TRANSFER_RETRY_TICKS);
  t.true(asked().includes('b'));
  t.true(cluster.testNode('a').core.members.isCaughtUp);
});

for (const leader of ['a', 'b', 'c']) {
  test(`a joining node gets all states in pages, even from a node outside the quorum of leader ${leader}`, (t) => {
    const cluster = new TestCluster(['a', 'b', 'c'], { hotCounters: 0 });
    cluster.connectAll();
    cluster.testNode(leader).increment('apples', 1);
    cluster.tick(CHOSEN_FLUSH_DELAY_TICKS + 2);
    // The existing nodes make no progress, so each reports only its own votes.
    cluster.isLost = (_, to, { type }) => type === 'transferPage' && to !== 'd';
    cluster.change('a', ['a', 'b', 'c', 'd']);
    cluster.connectAll();
    cluster.tick(4);
    t.true(cluster.testNode('d').core.members.isCaughtUp);
    t.is(cluster.testNode('d').disk.counters.get('apples')?.register.vote?.state.total, 1n);
    t.false(cluster.sent.some(({ from, message }) => from === 'd' && message.type === 'counter'));
  });
}

test('an existing node pauses between pages only under load', (t) => {
  const ticksUntilCaughtUp = (isInUse: boolean) => {
    const cluster = new TestCluster(['a', 'b', 'c'], { pageSize: 1 });
    cluster.connectAll();
    for (let at = 0; at < 50; at += 1) cluster.testNode('a').increment(`${at}`, 1);
    cluster.quiet();
    cluster.change('a', ['a', 'b']);
    let ticks = 0;
    for (; ticks < 1_000 && !cluster.testNode('a').core.members.isCaughtUp; ticks += 1) {
      if (isInUse) cluster.testNode('b').increment('0', 1);
      cluster.tick(1);
    }
    return ticks;
  };
  t.true(ticksUntilCaughtUp(false) < 100);
  const underLoad = ticksUntilCaughtUp(true);
  t.true(underLoad > 300 && underLoad < 1_000, `${underLoad}`);
});

test('under load, existing nodes yield to a joining node', (t) => {
  const cluster = new TestCluster(['a', 'b', 'c'], { pageSize: 1 });
  cluster.connectAll();
  for (let at = 0; at < 100; at += 1) cluster.testNode('a').increment(`${at}`, 1);
  cluster.quiet();
  cluster.change('a', ['a', 'b', 'd']);
  cluster.connectAll();
  const carriedOver = (node: string) => cluster.testNode(node).core.members.carriedOver(node);
  const loadUntilCaughtUp = (node: string) => {
    for (let ticks = 0; ticks < 2_000 && carriedOver(node) < 1; ticks += 1) {
      cluster.testNode('b').increment('0', 1);
      cluster.tick(1);
    }
  };
  loadUntilCaughtUp('d');
  t.is(carriedOver('d'), 1);
  t.true(carriedOver('a') < 0.1, `${carriedOver('a')}`);
  loadUntilCaughtUp('a');
  t.is(carriedOver('a'), 1);
});

for (const [nodes, expected] of [
  [
    ['a', 'b', 'c', 'd'],
    ['c with states', 'b'],
  ],
  [
    ['a', 'c', 'd'],
    ['b with states', 'c'],
  ],
] as const) {
  test(`when a, b, c change to ${nodes.join(', ')}, the joining node asks the nodes that clients depend on least`, (t) => {
    const cluster = holding(3);
    cluster.isLost = (_, to, { type }) => type === 'transferPage' && to !== 'd';
    cluster.change('a', nodes);
    cluster.connectAll();
    cluster.tick(1);
    const asked = cluster.sent.flatMap(({ from, to, message }) =>
      from === 'd' && message.type === 'transferRequest' && message.after === ''
        ? [message.withStates ? `${to} with states` : to]
        : [],
    );
    t.deepEqual(asked.toSorted(), expected.toSorted());
  });
}

test('a joining node stops requesting states from a node that lacks them', (t) => {
  const cluster = new TestCluster(['a', 'b', 'c'], { pageSize: 10 });
  cluster.connect(['a', 'b']);
  for (let at = 0; at < 100; at += 1) cluster.testNode('a').increment(`${at}`, 1);
  cluster.tick(2 * CHOSEN_FLUSH_DELAY_TICKS);
  // `c` stays behind.
  cluster.isLost = (_, to, { type }) => type === 'changed' || (type === 'transferPage' && to !== 'd');
  cluster.change('a', ['a', 'b', 'c', 'd']);
  cluster.connectAll();
  cluster.tick(TRANSFER_RETRY_TICKS / 2);
  t.true(cluster.testNode('d').core.members.isCaughtUp);
  const alone = cluster.sent.flatMap(({ from, message }) =>
    from === 'd' && message.type === 'counter' ? [message.counter] : [],
  );
  t.is(new Set(alone).size, 10);
});

test('under load, a joining node keeps a steady rate and makes up for short delays', (t) => {
  let time = 0;
  const pace = new TransferPace(time);
  /** Each page takes 25 ms. */
  const expectPages = (end: number, ofMilliseconds: number) => {
    let pages = 0;
    for (; time < end; pages += 1) time += pace.ofNewNode(time, true) * TICK_MS + 25;
    t.true(Math.abs(pages - ofMilliseconds / JOIN_PAGE_INTERVAL_MS) <= 2, `${pages} pages`);
  };
  expectPages(10_000, 10_000);
  time = 50_000;
  expectPages(60_000, 10_000 + JOIN_MAX_BURST_MS);
  // The clock is set back.
  time = 0;
  expectPages(10_000, 10_000);
  t.is(pace.ofNewNode(time, false), 0);
});

test('the first pages after a change are small, and grow up to their limits', (t) => {
  const cluster = new TestCluster(['a']);
  for (let at = 0; at < 9 * PAGE_SIZE_INCREMENT; at += 1) cluster.testNode('a').increment(`${at}`, 1);
  cluster.quiet();
  cluster.change('a', ['b']);
  cluster.connectAll();
  cluster.tick(TRANSFER_RETRY_TICKS);
  t.true(cluster.testNode('b').core.members.isCaughtUp);
  const sizes = cluster.sent.flatMap(({ message }) =>
    message.type === 'transferPage' ? [message.counters.length / PAGE_SIZE_INCREMENT] : [],
  );
  t.deepEqual(sizes, [1, 2, 3, 3]);

  const pace = new TransferPace(0);
  for (let page = 0; page < COUNTERS_PER_JOIN_PAGE / PAGE_SIZE_INCREMENT; page += 1) pace.nextPageSize(true);
  t.deepEqual(
    [pace.nextPageSize(true), pace.nextPageSize(false)],
    [COUNTERS_PER_JOIN_PAGE, COUNTERS_PER_PAGE],
  );
});

test('without load, a joining node fetches all pages within one tick, each with a bulk write', (t) => {
  const cluster = holding(20);
  cluster.change('a', ['a', 'b', 'd']);
  cluster.tick(CHOSEN_FLUSH_DELAY_TICKS);
  const { core, store } = cluster.testNode('d');
  const [write, bulk]: [typeof store.write, string[]] = [store.write.bind(store), []];
  store.write = (records, done) => {
    if (records.isBulk) bulk.push(...records.counters.map(({ counter }) => counter));
    write(records, done);
  };
  cluster.connectAll();
  cluster.tick(1);
  t.true(core.members.isCaughtUp);
  t.is(bulk.length, 20);
});
