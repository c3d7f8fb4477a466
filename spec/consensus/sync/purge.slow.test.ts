import test from 'ava';
import { LAZY_FLUSH_TICKS, MIN_ADAPTIVE_TIMEOUT_TICKS, PURGE_DELAY_MS } from '../../../src/base/limits.ts';
import {
  ABSENT_VOTER_TIMEOUT_MS,
  MIN_PURGES_PER_BUSY_TICK,
  MIN_PURGES_PER_TICK,
  PURGE_PAUSE_TICKS,
  PURGES_PER_STEP,
} from '../../../src/consensus/sync/purge.ts';
import type { BatchedOperation } from '../../../src/counter/operation.ts';
import { int64Add } from '../../../src/counter/ops/add.ts';
import { DELETE } from '../../../src/counter/ops/delete.ts';
import { accept, prepare } from '../engine/messages.ts';
import { concerns, TestCluster, typeOf } from '../engine/test-cluster.ts';
import { READ_TIMEOUT } from '../engine/test-node.ts';
import { holders, names, purge, remove, write } from './steps.ts';

const expiring = (time: number): BatchedOperation => ({
  type: 'set',
  total: 7n,
  expiry: { type: 'in', time, keepsFirst: false },
  only: [],
});

function apply(cluster: TestCluster, node: string, counter: string, operation: BatchedOperation): string {
  let result = 'no reply';
  cluster.testNode(node).core.apply(counter, operation, (reply) => {
    result = reply.type === 'key error' ? reply.error : reply.type;
  });
  cluster.quiet();
  return result;
}

test('each node purges a deleted counter by itself, and the name starts over from zero', (t) => {
  const cluster = TestCluster.led();
  for (const node of ['a', 'b', 'c']) write(cluster, node, 'x');
  remove(cluster, 'b', 'x');
  cluster.sent.length = 0;
  const { purged } = cluster.testNode('c').core.stats;
  purge(cluster);
  t.is(holders(cluster, 'x'), '');
  t.deepEqual(
    cluster.sent.filter(({ message }) => !['advance', 'heartbeat'].includes(message.type)),
    [],
  );
  t.is(cluster.testNode('c').core.stats.purged, purged + 1);
  for (const { disk } of cluster.nodes.values()) t.deepEqual(disk.shared.purgePoint, disk.shared.commitPoint);
  write(cluster, 'c', 'x');
  t.regex(cluster.testNode('c').answers.at(-1) ?? '', /counted 1 /);
});

test('a counter whose increments add up to zero still exists', (t) => {
  const cluster = TestCluster.led();
  for (const amount of [5, -5]) cluster.testNode('a').increment('x', amount);
  cluster.setTime(10 * ABSENT_VOTER_TIMEOUT_MS);
  purge(cluster);
  t.is(holders(cluster, 'x'), 'abc');
});

test('a counter is purged two seconds after it expires, and only on the nodes that know the time', (t) => {
  const cluster = TestCluster.led();
  apply(cluster, 'a', 'x', expiring(1_000));
  purgeAt(cluster, 2_999);
  t.is(holders(cluster, 'x'), 'abc');
  cluster.testNode('c').clock.isSynchronized = false;
  purgeAt(cluster, 3_000);
  t.is(holders(cluster, 'x'), 'c');
});

function purgeAt(cluster: TestCluster, time: number): void {
  cluster.setTime(time);
  purge(cluster);
}

test('a renewal in flight keeps its counter from being purged', (t) => {
  const cluster = TestCluster.led();
  apply(cluster, 'a', 'x', expiring(1_000));
  cluster.settle();
  const deliver = cluster.delay((_from, _to, message) => concerns(message, 'x'));
  apply(cluster, 'a', 'x', { type: 'expire', expiry: { type: 'never' }, only: [] });
  purgeAt(cluster, 10 * PURGE_DELAY_MS);
  // Otherwise a read of b and c would find the counter missing, and a later one would find it again.
  t.is(holders(cluster, 'x'), 'abc');
  deliver();
  cluster.settle();
  t.deepEqual(cluster.values('x'), [7, 7, 7]);
});

test('a ballot above the term keeps counters from being purged', (t) => {
  const cluster = TestCluster.led();
  apply(cluster, 'a', 'x', expiring(1_000));
  cluster.settle();
  // The leader must not hear of the ballot, or it would reclaim the register.
  cluster.isLost = (_from, to, message) => to === 'a' && ['heartbeat', 'promise'].includes(typeOf(message));
  for (const node of ['b', 'c']) cluster.testNode(node).core.receive('a', [prepare('x', 't1r1.a')]);
  purgeAt(cluster, 10_000);
  cluster.tick(READ_TIMEOUT);
  purge(cluster);
  t.is(holders(cluster, 'x'), 'abc');
});

test('a record that holds only an abandoned promise or vote is purged once the commit point has passed it', (t) => {
  const cluster = TestCluster.led();
  cluster.isLost = (from) => from === 'c';
  cluster.testNode('c').core.receive('b', [prepare('promised', 't1r1.b'), accept('voted', 't1r1.b/1', 5)]);
  purge(cluster);
  t.deepEqual([holders(cluster, 'promised'), holders(cluster, 'voted')], ['c', 'c']);
  cluster.crash('a', 'b');
  cluster.isLost = () => false;
  cluster.connect(['a', 'b']);
  cluster.connectAll();
  purge(cluster);
  t.deepEqual([holders(cluster, 'promised'), holders(cluster, 'voted')], ['', '']);
});

test('a dead record is kept while it has a vote above the commit point', (t) => {
  const cluster = TestCluster.led();
  write(cluster, 'a', 'x');
  remove(cluster, 'a', 'x');
  cluster.isLost = (_from, _to, { type }) => type === 'acceptedSlots';
  write(cluster, 'a', 'x');
  cluster.crash('a');
  cluster.isolate('b');
  purge(cluster);
  t.true(holders(cluster, 'x').includes('b'));
  cluster.isLost = () => false;
  cluster.connectAll();
  purge(cluster);
  t.deepEqual(cluster.values('x'), [1, 1, 1]);
});

test('purging keeps the pending increments of a counter', (t) => {
  const cluster = TestCluster.led();
  write(cluster, 'a', 'x');
  remove(cluster, 'a', 'x');
  cluster.tick(12);
  cluster.isolate('c');
  cluster.testNode('c').increment('x', 5);
  cluster.settle();
  cluster.setTime(ABSENT_VOTER_TIMEOUT_MS);
  purge(cluster);
  t.is(holders(cluster, 'x'), '');
  t.is(cluster.testNode('c').disk.allPending.size, 1);
  cluster.connectAll();
  cluster.settle();
  t.deepEqual(cluster.values('x'), [5, 5, 5]);
});

for (const restarts of [false, true]) {
  test(`purging waits ten minutes for an absent voter${restarts ? ', counted from a restart' : ''}`, (t) => {
    const cluster = TestCluster.led();
    write(cluster, 'a', 'x');
    cluster.settle();
    cluster.isolate('c');
    remove(cluster, 'a', 'x');
    cluster.settle();
    const since = restarts ? 60_000 : 0;
    if (restarts) {
      cluster.setTime(since);
      cluster.crash('a', 'b');
      cluster.connect(['a', 'b']);
      cluster.settle();
    }
    cluster.setTime(since + ABSENT_VOTER_TIMEOUT_MS - 1);
    purge(cluster);
    t.is(holders(cluster, 'x'), 'abc');
    cluster.setTime(since + ABSENT_VOTER_TIMEOUT_MS);
    purge(cluster);
    t.is(holders(cluster, 'x'), 'c');
  });
}

test('a voter that returns in time needs no full resync', (t) => {
  const cluster = TestCluster.led();
  write(cluster, 'a', 'x');
  cluster.isolate('c');
  remove(cluster, 'a', 'x');
  purge(cluster);
  cluster.connectAll();
  purge(cluster);
  t.is(holders(cluster, 'x'), '');
  t.is(cluster.testNode('c').core.stats.fullResyncs, 0);
});

test('no delayed message brings a purged counter back, even after a crash and in a new term', (t) => {
  const cluster = TestCluster.led();
  for (const node of ['a', 'b', 'c']) {
    write(cluster, node, 'x');
    apply(cluster, node, 'x', int64Add(1n));
    cluster.tick(12);
  }
  // A duplicate is answered with the chosen vote.
  cluster.isLost = (_from, _to, { type }) => type === 'advance';
  write(cluster, 'c', 'x');
  cluster.tick(2 * MIN_ADAPTIVE_TIMEOUT_TICKS);
  cluster.isLost = () => false;
  const delayed = cluster.sent.splice(0).filter(({ message }) => message.type !== 'heartbeat');
  t.true(
    ['submit', 'run', 'learn', 'advance'].every((type) =>
      delayed.some(({ message }) => typeOf(message) === type),
    ),
  );
  apply(cluster, 'a', 'x', DELETE);
  purge(cluster);
  for (const crashes of [false, true]) {
    if (crashes) cluster.crash('a', 'b', 'c');
    cluster.connectAll();
    for (const { from, to, message } of delayed) cluster.testNode(to).core.receive(from, [message]);
    cluster.settle();
    t.deepEqual(cluster.values('x'), [0, 0, 0]);
    purge(cluster);
    t.is(holders(cluster, 'x'), '');
  }
});

test('a purge is written together with the purge point and the ack numbers that allowed it', (t) => {
  const cluster = TestCluster.led();
  write(cluster, 'c', 'x');
  remove(cluster, 'c', 'x');
  purge(cluster);
  const written = cluster.testNode('b').writes.findLast(({ counters }) => counters.length > 0);
  t.like(written, { counters: [{ counter: 'x', register: { promise: null, vote: null, chosen: null } }] });
  t.deepEqual(written?.shared?.purgePoint, cluster.testNode('a').disk.shared.commitPoint);
  t.deepEqual(written?.shared?.acks.origins.find(({ origin }) => origin === 'c')?.number, {
    incarnation: 1,
    sequence: 3,
  });
});

for (const when of ['before', 'during']) {
  test(`a counter that is written ${when} the flush of its purge starts over and is stored once`, (t) => {
    const cluster = TestCluster.led(['a']);
    const node = cluster.testNode('a');
    apply(cluster, 'a', 'x', expiring(1));
    cluster.settle();
    cluster.setTime(PURGE_DELAY_MS);
    const { purged } = node.core.stats;
    while (node.core.stats.purged === purged) cluster.tick(1);
    node.writes.length = 0;
    if (when === 'during') node.tick(LAZY_FLUSH_TICKS);
    t.deepEqual([holders(cluster, 'x'), node.isWriting], ['a', when === 'during']);
    node.increment('x', 1);
    node.turn();
    t.notThrows(() => cluster.settle(), 'the store accepts the writes');
    // A vote from a run is merged into the record, so the old state must be deleted or replaced.
    const records = node.writes.flatMap(({ counters }) => counters.map(({ register }) => register));
    t.deepEqual(
      records.map(({ vote, chosen }) => [vote?.state.total ?? null, chosen]),
      [[when === 'during' ? null : 1n, null]],
    );
    cluster.crash('a');
    cluster.settle();
    t.deepEqual(cluster.values('x'), [1]);
  });
}

test('many counters that expire together are purged a bounded number at a time', (t) => {
  const cluster = TestCluster.led(['a']);
  const { core } = cluster.testNode('a');
  for (const counter of names(8 * MIN_PURGES_PER_TICK)) core.apply(counter, expiring(1), () => {});
  purge(cluster);
  cluster.setTime(1 + PURGE_DELAY_MS);
  const steps: number[] = [];
  for (let tick = 0; tick < 2 * PURGE_PAUSE_TICKS; tick += 1) {
    const before = core.stats.purged;
    cluster.tick(1);
    steps.push(core.stats.purged - before);
  }
  // Purges are flushed lazily. A store that hasn't shrunk yet must not be mistaken for one that is growing.
  t.is(Math.max(...steps), MIN_PURGES_PER_TICK, `${steps}`);
  t.is(core.stats.purged, 8 * MIN_PURGES_PER_TICK);
});

test('a backlog of expired counters is purged slowly while clients are writing', (t) => {
  const cluster = TestCluster.led(['a']);
  const { core } = cluster.testNode('a');
  write(cluster, 'a', 'busy');
  for (const counter of names(4 * MIN_PURGES_PER_TICK)) core.apply(counter, expiring(1), () => {});
  purge(cluster);
  cluster.setTime(1 + PURGE_DELAY_MS);
  const steps: number[] = [];
  for (let tick = 0; tick < 2 * PURGE_PAUSE_TICKS; tick += 1) {
    const before = core.stats.purged;
    core.increment('busy', 1n, () => {});
    cluster.tick(1);
    steps.push(core.stats.purged - before);
  }
  t.is(Math.max(...steps), MIN_PURGES_PER_BUSY_TICK);
});

test('purging speeds up to keep pace with the creation of counters', (t) => {
  const cluster = TestCluster.led(['a']);
  const { core, disk } = cluster.testNode('a');
  const perTick = 2 * MIN_PURGES_PER_TICK;
  const sizes: number[] = [];
  for (let tick = 1; tick <= PURGE_PAUSE_TICKS; tick += 1) {
    cluster.setTime(tick * PURGE_DELAY_MS);
    for (const counter of names(perTick, `${tick}/`)) core.apply(counter, expiring(1), () => {});
    cluster.tick(1);
    sizes.push(disk.counters.size);
  }
  t.true((sizes.at(-1) ?? 0) < Math.max(...sizes) - perTick, `${sizes}`);
});

test('a tick stops purging when its time is up', (t) => {
  const cluster = TestCluster.led(['a']);
  const node = cluster.testNode('a');
  for (const counter of names(MIN_PURGES_PER_TICK)) node.core.apply(counter, expiring(1), () => {});
  purge(cluster);
  cluster.setTime(1 + PURGE_DELAY_MS);
  const due = node.store.due.bind(node.store);
  node.store.due = (time, limit) => {
    const found = due(time, limit);
    node.time += found.length;
    return found;
  };
  for (let tick = 0; tick <= 2 * PURGE_PAUSE_TICKS && node.core.stats.purged === 0; tick += 1)
    cluster.tick(1);
  t.is(node.core.stats.purged, PURGES_PER_STEP);
});

test('purging keeps pace if new records arrive in bursts, as on a node that flushes lazily', (t) => {
  const cluster = TestCluster.led(['a']);
  const node = cluster.testNode('a');
  const perBurst = 2 * MIN_PURGES_PER_BUSY_TICK * LAZY_FLUSH_TICKS;
  for (const counter of names(6 * perBurst)) node.core.apply(counter, expiring(1), () => {});
  purge(cluster);
  cluster.setTime(1 + PURGE_DELAY_MS);
  // A tick then has time for three steps, which is enough on average, but not for a whole burst.
  const due = node.store.due.bind(node.store);
  node.store.due = (time, limit) => {
    node.time += 1;
    return due(time, limit);
  };
  let before = 0;
  for (let burst = 0; burst < 4; burst += 1) {
    before = node.core.stats.purged;
    write(cluster, 'a', ...names(perBurst, `${burst}/`));
    cluster.tick(LAZY_FLUSH_TICKS);
  }
  const purged = node.core.stats.purged - before;
  t.true(purged >= perBurst, `${purged} purged for ${perBurst} created`);
});
