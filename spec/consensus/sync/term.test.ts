/** How a leader establishes its commit point and advances it, and how the other nodes follow. */
import test from 'ava';
import { MIN_ADAPTIVE_TIMEOUT_TICKS } from '../../../src/base/limits.ts';
import type { Advance } from '../../../src/consensus/cluster/messages.ts';
import { ADVANCE_INTERVAL_TICKS } from '../../../src/consensus/sync/advances.ts';
import { CATCH_UP_DELAY_TICKS } from '../../../src/consensus/sync/catch-up.ts';
import { MIN_TERM_TICKS } from '../../../src/consensus/sync/election.ts';
import { MAX_CONCURRENT_RECOVERIES } from '../../../src/consensus/sync/term.ts';
import { accept, ballot, idOf, prepare, run, voteOf } from '../engine/messages.ts';
import { concerns, TestCluster, typeOf } from '../engine/test-cluster.ts';
import { idWords } from '../paxos/words.ts';
import { advancesTo, commitPoints, names, statesIn, write } from './steps.ts';

test('cold counters need no phase 1, and a run gets one acknowledgment and one flush', (t) => {
  const cluster = TestCluster.led();
  const follower = cluster.testNode('b');
  follower.writes.length = 0;
  write(cluster, 'a', ...names(100), 'first');
  t.is(cluster.testNode('a').answers.length, 101);
  t.deepEqual(new Set(cluster.sent.map(({ message }) => typeOf(message))), new Set(['run', 'acceptedSlots']));
  t.deepEqual(cluster.routes('run'), ['a>b']);
  t.deepEqual(cluster.routes('acceptedSlots'), ['b>a']);
  t.is(follower.writes.length, 1);
});

test('the leader sends the latest states only to the nodes that did not vote on them', (t) => {
  const cluster = TestCluster.led();
  const from = cluster.testNode('a').disk.shared.commitPoint?.slot ?? 0;
  for (const counter of ['cold', 'hot', 'hot', 'hot']) write(cluster, 'a', counter);
  cluster.settle();
  t.deepEqual(advancesTo(cluster, 'b').flatMap(statesIn), []);
  t.deepEqual(advancesTo(cluster, 'c').map(statesIn), [['cold 1', 'hot 3']]);
  t.deepEqual(commitPoints(cluster), Array(3).fill(`t1.a/${from + 4}`));
  t.deepEqual(cluster.routes('catchUp'), []);
});

test('an open slot holds back the commit point, but no other write', (t) => {
  const cluster = TestCluster.led();
  const before = commitPoints(cluster);
  cluster.isLost = (_from, _to, message) => concerns(message, 'slow');
  write(cluster, 'a', 'slow');
  write(cluster, 'c', 'quick');
  t.regex(cluster.testNode('c').answers.join(), /counted 1/);
  cluster.settle();
  t.deepEqual(commitPoints(cluster), before);
  cluster.isLost = () => false;
  cluster.tick(MIN_ADAPTIVE_TIMEOUT_TICKS);
  cluster.settle();
  t.deepEqual(
    [cluster.values('slow'), cluster.values('quick')],
    [
      [1, 1, 1],
      [1, 1, 1],
    ],
  );
  t.deepEqual(cluster.routes('prepareAll'), []);
});

test('the leader keeps retransmitting an open slot after its client has timed out', (t) => {
  const cluster = TestCluster.led();
  cluster.isLost = (_from, _to, message) => typeOf(message) === 'run';
  const replies: string[] = [];
  cluster
    .testNode('a')
    .core.apply('x', { type: 'set', total: 7n, expiry: null, only: [] }, ({ type }) => replies.push(type));
  cluster.tick(110);
  t.deepEqual(replies, ['operation unknown']);
  cluster.isLost = () => false;
  cluster.tick(MIN_ADAPTIVE_TIMEOUT_TICKS);
  cluster.settle();
  t.deepEqual(cluster.values('x'), [7, 7, 7]);
  t.deepEqual(cluster.routes('prepareAll'), []);
});

test('if a slot loses to a per-register ballot, the advance carries the vote that won', (t) => {
  const cluster = TestCluster.led();
  // Only `c` has voted in the higher ballot, and `b` is about to.
  cluster.testNode('c').core.receive('b', [accept('x', 't1r1.c/1', 10)]);
  cluster.testNode('b').core.receive('c', [accept('x', 't1r1.c/1', 10)]);
  cluster.isLost = (_from, _to, { type }) => type === 'heartbeat';
  write(cluster, 'a', 'x');
  cluster.settle();
  t.regex(cluster.testNode('a').answers.join(), /counted 11/);
  t.deepEqual(cluster.routes('prepareAll'), []);
  t.true(advancesTo(cluster, 'b').some(({ votes }) => votes[0]?.vote.state.total === 11n));
  t.deepEqual(cluster.values('x'), [11, 11, 11]);
  t.is(new Set(commitPoints(cluster)).size, 1);
});

test('a node that missed a run does not follow the advance for it, and catches up instead', (t) => {
  const cluster = TestCluster.led();
  const [before] = commitPoints(cluster);
  cluster.isLost = (_from, to, message) => to === 'b' && /^(run|catchUpPage)$/.test(typeOf(message));
  write(cluster, 'a', 'x');
  cluster.settle();
  t.not(commitPoints(cluster)[0], before);
  t.is(commitPoints(cluster)[1], before);
  cluster.isLost = () => false;
  cluster.tick(2 * CATCH_UP_DELAY_TICKS);
  t.deepEqual(cluster.values('x'), [1, 1, 1]);
});

test('a node catches up by itself if the last advance is lost', (t) => {
  const cluster = TestCluster.led();
  cluster.isLost = (_from, to, { type }) => to === 'c' && type === 'advance';
  write(cluster, 'a', 'x');
  cluster.settle();
  t.deepEqual(cluster.values('x'), [1, 1, 0]);
  cluster.tick(CATCH_UP_DELAY_TICKS);
  t.deepEqual(cluster.values('x'), [1, 1, 1]);
});

test('a node retains the advances that arrive during a catch-up, so one catch-up is enough under load', (t) => {
  const cluster = TestCluster.led(['a', 'b', 'c'], { pageSize: 1 });
  cluster.isolate('c');
  write(cluster, 'a', ...names(5));
  cluster.settle();
  const release = cluster.delay(
    (_from, _to, message) => message.type === 'catchUpPage' && message.after !== '',
  );
  const { catchUps } = cluster.testNode('c').core.stats;
  cluster.connectAll();
  for (let round = 0; round < 3; round += 1) {
    write(cluster, 'a', 'k0');
    cluster.tick(ADVANCE_INTERVAL_TICKS);
  }
  release();
  cluster.settle();
  t.is(new Set(commitPoints(cluster)).size, 1);
  t.is(cluster.testNode('c').core.stats.catchUps, catchUps + 1);
  t.deepEqual(cluster.values('k0'), [4, 4, 4]);
});

test('duplicated and reordered advances move the commit point only over what has been learned', (t) => {
  const node = TestCluster.led().testNode('c');
  const base = node.disk.shared.commitPoint?.slot ?? 0;
  const slotAfter = (slot: number) => {
    const to = base + slot;
    const votes = [{ counter: `k${slot}`, vote: voteOf(`t1.a/${to}`, 1) }];
    node.core.receive('a', [
      { type: 'advance', ballot: ballot('t1.a'), from: to - 1, to, asSent: [], runs: [], votes, entries: [] },
    ]);
    node.core.settle(() => {});
    node.quiet();
    return (node.disk.shared.commitPoint?.slot ?? 0) - base;
  };
  t.deepEqual([3, 2, 2, 1, 1, 5, 4].map(slotAfter), [0, 0, 0, 3, 3, 3, 5]);
});

test('at or below its commit point, a node accepts no vote', (t) => {
  const cluster = TestCluster.led();
  write(cluster, 'a', 'x');
  cluster.settle();
  const node = cluster.testNode('c');
  node.core.receive('a', [run(idWords(node.disk.shared.commitPoint), { late: 3 })]);
  node.quiet();
  t.notRegex(node.sent().join(), /accepted/);
  t.false(node.disk.counters.has('late'));
});

test('a new leader recovers a vote that its predecessor left open, and clients do not wait for that', (t) => {
  const cluster = TestCluster.led();
  cluster.isLost = (_from, _to, { type }) => type === 'acceptedSlots';
  write(cluster, 'a', 'pears');
  const release = cluster.delay((_from, _to, message) => concerns(message, 'pears'));
  cluster.isolate('a');
  write(cluster, 'c', 'first');
  t.deepEqual(cluster.testNode('c').answers, ['1: counted 2 in t2.b/1']);
  t.regex(commitPoints(cluster)[1] ?? '', /^t1/);
  release();
  cluster.settle();
  t.deepEqual(commitPoints(cluster).slice(1), ['t2.b/2', 't2.b/2']);
  t.deepEqual(cluster.values('pears').slice(1), [1, 1]);
});

test('until it is established, a leader reads a register from a majority before it writes it', (t) => {
  const cluster = TestCluster.led();
  cluster.isLost = (_from, to, { type }) => to === 'b' || type === 'advance';
  write(cluster, 'a', 'x');
  cluster.tick(ADVANCE_INTERVAL_TICKS + 1);
  t.regex(cluster.testNode('a').answers.join(), /counted 1/);
  cluster.isLost = (_from, _to, { type }) => type === 'promiseAll';
  cluster.isolate('a');
  t.deepEqual(cluster.leaders, ['b']);
  t.false(cluster.testNode('b').disk.counters.has('x'));
  write(cluster, 'b', 'x');
  t.deepEqual(cluster.testNode('b').answers, ['1: counted 2 in t2.b/1']);
});

test('a vote that no majority saw is not reported as chosen once the commit point has passed it', (t) => {
  const cluster = TestCluster.led();
  cluster.isLost = (from) => from === 'a';
  write(cluster, 'a', 'x');
  cluster.crash('a');
  cluster.isLost = () => false;
  cluster.connectAll();
  cluster.settle();
  t.is(cluster.testNode('a').disk.counters.get('x')?.chosen ?? null, null);
  cluster.testNode('a').read('x');
  t.deepEqual(cluster.values('x'), [0, 0, 0]);
  t.regex(cluster.testNode('a').answers.join(), /read t2\.b\/0 = 0$/);
});

test('a promise lists the votes above the commit point in pages, even those in a higher ballot', (t) => {
  const node = TestCluster.led(['a', 'b', 'c'], { pageSize: 2 }).testNode('c');
  node.core.receive('a', [run('t1.a/9', { x: 1 }), accept('y', 't2r1.a/1', 1), prepare('z', 't1r1.a')]);
  node.quiet();
  const pages = ['', 'x'].map((after) => {
    node.frames.length = 0;
    node.core.receive('b', [{ type: 'prepareAll', ballot: ballot('t2.b'), after, above: null }]);
    node.quiet();
    return node.frames.flatMap(({ messages }) => messages).find(({ type }) => type === 'promiseAll');
  });
  t.like(pages, [
    { until: 'x', votes: [{ counter: 'x', vote: idOf('t1.a/9') }] },
    { until: null, votes: [{ counter: 'y', vote: idOf('t2r1.a/1') }] },
  ]);
});

test('a new leader catches up to the highest commit point on any page of a promise', (t) => {
  const cluster = TestCluster.led(['a', 'b', 'c'], { pageSize: 1 });
  // `a` and `c` choose a vote, and the advance for it is delayed.
  const advances: Advance[] = [];
  cluster.isLost = (_from, to, message) =>
    to === 'b' || (message.type === 'advance' && advances.push(message) > 0);
  write(cluster, 'a', 'x');
  cluster.tick(2 * ADVANCE_INTERVAL_TICKS + 1);
  const release = cluster.delay(
    (_from, to, message) => to === 'c' && message.type === 'prepareAll' && message.after !== '',
  );
  cluster.isolate('a');
  t.deepEqual(cluster.leaders, ['b']);
  // The commit point of `c` passes the vote between two pages, so neither page lists it.
  cluster.testNode('c').core.receive('a', advances);
  cluster.quiet();
  release();
  t.false(cluster.sent.some(({ message }) => message.type === 'promiseAll' && message.votes.length > 0));
  cluster.settle();
  t.deepEqual(commitPoints(cluster).slice(1), ['t2.b/0', 't2.b/0']);
  t.deepEqual(cluster.values('x'), [1, 1, 1]);
});

test('a new leader repeats a lost request for promises', (t) => {
  const cluster = TestCluster.led();
  cluster.isLost = (_from, _to, { type }) => type === 'prepareAll';
  cluster.isolate('a');
  cluster.isLost = () => false;
  cluster.tick(MIN_ADAPTIVE_TIMEOUT_TICKS);
  t.deepEqual(commitPoints(cluster).slice(1), ['t2.b/0', 't2.b/0']);
});

test('a new leader recovers any number of open votes, a bounded number at a time', (t) => {
  const cluster = TestCluster.led();
  const counters = names(MAX_CONCURRENT_RECOVERIES + 10);
  cluster.isLost = (_from, _to, { type }) => type === 'acceptedSlots';
  write(cluster, 'a', ...counters);
  const release = cluster.delay((_from, _to, message) => typeOf(message) === 'promise');
  cluster.isolate('a');
  t.is(cluster.testNode('b').core.stats.inFlight, MAX_CONCURRENT_RECOVERIES);
  release();
  cluster.settle();
  t.is(commitPoints(cluster)[2], `t2.b/${counters.length}`);
  t.true(
    counters.every(
      (counter) => cluster.testNode('c').core.local.counters.chosen(counter)?.state.total === 1n,
    ),
  );
});

test('a register that had its own ballot needs no phase 1 again once the leader has reclaimed it', (t) => {
  const cluster = TestCluster.led();
  cluster.disconnect('a', 'c');
  write(cluster, 'c', 'x');
  t.deepEqual(cluster.testNode('c').answers, ['1: counted 1 in t1r1.c/1']);
  cluster.connectAll();
  cluster.tick(MIN_TERM_TICKS);
  cluster.sent.length = 0;
  write(cluster, 'c', 'x');
  t.regex(cluster.testNode('c').answers.join(), /counted 2 in t2\.a/);
  t.deepEqual(cluster.routes('prepare'), []);
});
