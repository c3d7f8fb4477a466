/** How a turn's votes travel together, and stay ordinary votes of their registers (docs/internals/protocol.md, "Runs"). */
import test from 'ava';
import { MAX_DIGITS, MIN_ADAPTIVE_TIMEOUT_TICKS } from '../../../src/base/limits.ts';
import type { PeerMessage } from '../../../src/consensus/cluster/messages.ts';
import { ADVANCE_INTERVAL_TICKS } from '../../../src/consensus/sync/advances.ts';
import { MIN_TERM_TICKS } from '../../../src/consensus/sync/election.ts';
import { OpenRun } from '../../../src/consensus/sync/open-run.ts';
import { RUN_SIZE } from '../../../src/consensus/sync/sequencer.ts';
import { add } from '../../counter/operations.ts';
import { readSnapshot } from '../../simulation/snapshot.ts';
import { about, ask, ballot, learn, prepare, run, voteOf } from '../engine/messages.ts';
import { concerns, TestCluster, typeOf } from '../engine/test-cluster.ts';
import type { TestNode } from '../engine/test-node.ts';
import { idWords } from '../paxos/words.ts';
import {
  advancesTo,
  commitPoints,
  contended,
  holders,
  loadedCounts,
  names,
  purge,
  remove,
  runsIn,
  runsTo,
  statesIn,
  write,
} from './steps.ts';

const typesIn = (cluster: TestCluster) => new Set(cluster.sent.map(({ message }) => typeOf(message)));

/** From now on, the result lists the counters whose records `node` reads. */
function watchReads({ store }: TestNode): string[] {
  const read: string[] = [];
  const load = store.load.bind(store);
  store.load = (counter) => {
    read.push(counter);
    return load(counter);
  };
  return read;
}

/** An advance of `a` over one slot, which carries the state. */
function advance(id: string, counter: string, total: number): PeerMessage {
  const vote = voteOf(id, total);
  const slots = { ballot: vote.ballot, from: vote.slot - 1, to: vote.slot };
  return { type: 'advance', ...slots, asSent: [], runs: [], votes: [{ counter, vote }], entries: [] };
}

// The cheap case

test("a turn's writes are one run, one message and one flush, with one vote per counter", (t) => {
  const cluster = TestCluster.led();
  const [a, b] = [cluster.testNode('a'), cluster.testNode('b')];
  for (const { writes } of [a, b]) writes.length = 0;
  a.core.apply('y', add(5n, 100n), () => {});
  write(cluster, 'a', 'x', 'y', 'first', 'x');
  t.deepEqual(runsTo(cluster, 'b'), ['y t1.a/2 = 6, x t1.a/3 = 2, first t1.a/4 = 2']);
  t.deepEqual(
    cluster.sent.map(({ from, to, message }) => `${from}>${to} ${message.type}`),
    ['a>b run', 'b>a acceptedSlots'],
  );
  t.is(a.answers.length, 4);
  for (const { writes } of [a, b])
    t.deepEqual(
      writes.map(({ runs = [], counters }) => [runs.map(({ bytes }) => bytes), counters]),
      [[runsIn(cluster).map(({ bytes }) => bytes), []]],
    );
});

test('a run has a bounded number of votes', (t) => {
  const cluster = TestCluster.led();
  write(cluster, 'a', ...names(2 * RUN_SIZE.votes + 1));
  t.deepEqual(
    runsIn(cluster).map(({ votes }) => votes.length),
    [RUN_SIZE.votes, RUN_SIZE.votes, 1],
  );
  t.is(cluster.testNode('a').answers.length, 2 * RUN_SIZE.votes + 1);
});

test('a run ends with the vote that reaches its size in bytes', (t) => {
  const cluster = TestCluster.led();
  for (const counter of names(RUN_SIZE.votes))
    cluster.testNode('a').increment(counter, 10n ** BigInt(MAX_DIGITS - 1));
  cluster.quiet();
  const runs = runsIn(cluster);
  t.true(runs.length > 1);
  for (const { bytes, votes } of runs)
    t.true(bytes.length < RUN_SIZE.bytes + 2 * (bytes.length / votes.length));
  t.is(cluster.testNode('a').answers.length, RUN_SIZE.votes);
});

test('a node reads no record to accept a run, or to learn that it is chosen', (t) => {
  const cluster = TestCluster.led();
  const reads = ['b', 'c'].map((node) => watchReads(cluster.testNode(node)));
  for (const _ of [1, 2]) {
    write(cluster, 'a', 'first', 'new');
    cluster.settle();
  }
  t.deepEqual(reads, [[], []]);
  t.deepEqual(loadedCounts(cluster), [0, 0, 0]);
  t.deepEqual(cluster.values('first'), [3, 3, 3]);
});

test('a run is acknowledged only once it is durable, and so is its duplicate', (t) => {
  const node = TestCluster.led().testNode('b');
  for (const _ of [1, 2]) {
    node.core.receive('a', [run('t1.a/2', { x: 1, y: 2 })]);
    node.turn();
  }
  t.deepEqual(node.sent(), []);
  node.finish();
  t.deepEqual(node.sent(), ['a: acceptedSlots 1 to 3; acceptedSlots 1 to 3']);
});

test("the leader's own vote counts only once it is durable", (t) => {
  const cluster = TestCluster.led();
  cluster.hungDisks.add('a');
  write(cluster, 'a', 'x');
  t.deepEqual([cluster.routes('acceptedSlots'), cluster.testNode('a').answers], [['b>a'], []]);
  cluster.hungDisks.clear();
  cluster.quiet();
  t.deepEqual(cluster.testNode('a').answers, ['1: counted 1 in t1.a/2']);
});

test('a rejection needs no vote', (t) => {
  const cluster = TestCluster.led();
  const replies: string[] = [];
  for (const { core, writes } of cluster.nodes.values()) {
    writes.length = 0;
    for (const counter of ['first', 'missing'])
      core.apply(counter, add(2n, 1n), (reply) =>
        replies.push(reply.type === 'applied' ? reply.result.type : ''),
      );
  }
  cluster.quiet();
  t.is(new Set(replies).size, 1);
  t.deepEqual([replies.length, replies[0]], [6, 'out of bounds']);
  t.deepEqual(typesIn(cluster), new Set(['read', 'readReply']));
  for (const { writes } of cluster.nodes.values()) t.deepEqual(writes, []);
});

// An open run is ordinary votes

test('a read sees a vote that is only in a run, but not before it is durable', (t) => {
  const node = TestCluster.led().testNode('b');
  node.core.receive('a', [run('t1.a/2', { x: 7 })]);
  node.core.receive('c', [ask('x', 1)]);
  node.turn();
  t.regex(node.sent().join(), /^c: x readReply .* vote none, chosen none/);
  node.finish();
  node.sent();
  node.core.receive('c', [ask('x', 2)]);
  node.turn();
  t.regex(node.sent().join(), /^c: x readReply .* vote t1\.a\/2 = 7/);
});

test('a linearizable read returns a write that only the runs of a majority hold', (t) => {
  const cluster = TestCluster.led();
  write(cluster, 'a', 'x');
  cluster.isLost = (from, to) => from === 'a' || to === 'a';
  cluster.testNode('c').read('x');
  cluster.tick(5 * MIN_ADAPTIVE_TIMEOUT_TICKS);
  t.regex(cluster.testNode('c').answers.join(), /^1: read \S+ = 1 /);
});

test('phase 1 sees a vote that is only in a run, and answers once it is durable', (t) => {
  const node = TestCluster.led().testNode('b');
  node.core.receive('a', [run('t1.a/2', { x: 7, y: 8 })]);
  node.turn();
  node.core.receive('c', [
    prepare('x', 't1r1.c'),
    { type: 'prepareAll', ballot: ballot('t2.c'), after: '', above: null },
  ]);
  node.turn();
  t.deepEqual(node.sent(), []);
  node.quiet();
  const page = node.frames.flatMap(({ messages }) => messages).find(({ type }) => type === 'promiseAll');
  t.like(page, { votes: [{ counter: 'x' }, { counter: 'y' }] });
  t.regex(node.sent().join(), /x promise t1r1\.c, vote t1\.a\/2 = 7/);
});

test('a snapshot waits for a vote that is only in open runs', (t) => {
  const cluster = TestCluster.led();
  const release = cluster.delay((_from, _to, { type }) => type === 'acceptedSlots');
  write(cluster, 'a', 'x');
  const { core, disk } = cluster.testNode('c');
  const totals: unknown[] = [];
  readSnapshot(core, disk, (result) =>
    totals.push(result.type === 'snapshot' && result.values.get('x')?.total),
  );
  cluster.settle();
  t.deepEqual(totals, []);
  release();
  cluster.settle();
  t.deepEqual(totals, [1n]);
});

test('an open run survives a restart of all nodes, and the next term recovers it without its leader', (t) => {
  const cluster = TestCluster.led();
  write(cluster, 'a', 'x', 'y', 'first');
  t.is(cluster.testNode('a').answers.length, 3);
  cluster.crash('a', 'b', 'c');
  t.is(cluster.testNode('b').disk.counters.get('x')?.chosen, null);
  cluster.connect(['b', 'c']);
  cluster.settle();
  t.deepEqual(
    ['x', 'y', 'first'].map((counter) => cluster.values(counter)[2]),
    [1, 1, 2],
  );
});

test('a voter that has restarted with an open run acknowledges it again, and accepts the next one unread', (t) => {
  const cluster = TestCluster.led();
  cluster.isLost = (from, _to, { type }) => type === 'acceptedSlots' || from === 'c';
  write(cluster, 'a', 'x');
  cluster.crash('b');
  cluster.isLost = (from) => from === 'c';
  cluster.connectAll();
  t.deepEqual(cluster.testNode('a').answers, ['1: counted 1 in t1.a/2']);
  cluster.settle();
  const reads = watchReads(cluster.testNode('b'));
  write(cluster, 'a', 'x');
  t.deepEqual([cluster.testNode('a').answers.length, reads], [2, []]);
});

for (const id of ['t1.a/9', 't1r1.b/1']) {
  test(`neither a run nor an advance replaces the newer state ${id}, in memory or on disk`, (t) => {
    for (const isStored of [false, true]) {
      const node = TestCluster.led().testNode('c');
      node.core.receive('b', [learn('x', id, 50)]);
      node.run(isStored ? 2 * ADVANCE_INTERVAL_TICKS : 0);
      node.core.receive('a', [run('t1.a/2', { x: 1 }), advance('t1.a/2', 'x', 1)]);
      node.turn();
      t.is(node.core.local.counters.chosen('x')?.state.total, 50n);
      node.run(2 * ADVANCE_INTERVAL_TICKS);
      t.is(idWords(node.disk.counters.get('x')?.chosen ?? null), id);
      t.is(idWords(node.disk.shared.commitPoint), 't1.a/2');
    }
  });
}

test('a late run does not replace a later vote', (t) => {
  const node = TestCluster.led().testNode('b');
  node.core.receive('a', [run('t1.a/4', { x: 2 }), run('t1.a/2', { x: 1, y: 1 })]);
  node.quiet();
  t.deepEqual(node.sent(), [
    'a: x nack t1.a, promised t1.a',
    'a: acceptedSlots 3 to 4; acceptedSlots 2 to 3',
  ]);
  t.is(node.disk.counters.get('x')?.vote?.state.total, 2n);
});

// Contention

test('a contended counter delays no reply for the others of its run, or of later runs', (t) => {
  const cluster = contended();
  const nodes = [...cluster.nodes.values()];
  write(cluster, 'a', 'before', 'busy', 'after');
  t.deepEqual(runsTo(cluster, 'b'), ['before t1.a/2 = 1, busy t1.a/3 = 1, after t1.a/4 = 1']);
  for (const node of ['a', 'b', 'c']) write(cluster, node, 'after');
  t.deepEqual(
    nodes.map(({ answers }) => answers),
    [
      ['1: counted 1 in t1.a/2', '3: counted 1 in t1.a/4', '4: counted 2 in t1.a/5'],
      ['1: counted 3 in t1.a/6'],
      ['1: counted 4 in t1.a/7'],
    ],
  );
  cluster.settle();
  t.deepEqual(commitPoints(cluster), Array(3).fill('t1.a/1'));
  cluster.isLost = () => false;
  cluster.tick(MIN_TERM_TICKS);
  cluster.settle();
  t.deepEqual([cluster.values('busy'), cluster.values('after')], [Array(3).fill(1), Array(3).fill(4)]);
  t.deepEqual(loadedCounts(cluster), [0, 0, 0]);
});

test("a peer's write gets its result although a contended counter shares its run", (t) => {
  const cluster = contended();
  const { isLost } = cluster;
  const release = cluster.delay((_from, _to, message) => typeOf(message) === 'submit');
  for (const node of ['b', 'c']) write(cluster, node, `at ${node}`);
  const submits = cluster.sent.filter(({ message }) => typeOf(message) === 'submit');
  cluster.isLost = isLost;
  for (const { from, message } of submits) cluster.testNode('a').core.receive(from, [message]);
  write(cluster, 'a', 'busy');
  t.is(runsIn(cluster).length, 1);
  t.deepEqual(
    ['a', 'b', 'c'].map((node) => cluster.testNode(node).answers.length),
    [0, 1, 1],
  );
  release();
  t.deepEqual(runsIn(cluster).length, 1, 'duplicates take no vote');
});

test('a run that is acknowledged in many parts costs no more than its votes', (t) => {
  const cluster = TestCluster.led();
  cluster.isLost = (_from, _to, { type }) => type === 'heartbeat' || type === 'counter';
  const counters = names(RUN_SIZE.votes);
  const outbid = counters.filter((_, at) => at % 2 === 0).map((counter) => prepare(counter, 't1r1.c'));
  cluster.testNode('b').core.receive('c', outbid);
  const { counterAt } = OpenRun.prototype;
  t.teardown(() => Object.assign(OpenRun.prototype, { counterAt }));
  let visits = 0;
  OpenRun.prototype.counterAt = function (slot) {
    visits += 1;
    return counterAt.call(this, slot);
  };
  write(cluster, 'a', ...counters);
  t.is(cluster.testNode('a').answers.length, counters.length / 2);
  t.true(visits <= 2 * counters.length, `${visits} visits`);
});

test('two voters that each reject another counter still choose the whole run', (t) => {
  const cluster = TestCluster.led();
  cluster.isLost = (_from, _to, { type }) => type === 'heartbeat' || type === 'counter';
  cluster.testNode('b').core.receive('c', [prepare('x', 't1r1.c')]);
  cluster.testNode('c').core.receive('b', [prepare('y', 't1r1.b')]);
  write(cluster, 'a', 'x', 'y');
  t.deepEqual(cluster.testNode('a').answers, ['2: counted 1 in t1.a/3']);
  cluster.settle();
  t.is(cluster.testNode('a').answers.length, 2);
  t.deepEqual(commitPoints(cluster), Array(3).fill('t1.a/3'));
});

test('after contention, the cluster returns to accepting whole runs', (t) => {
  const cluster = TestCluster.led();
  cluster.disconnect('a', 'c');
  write(cluster, 'c', 'x');
  cluster.connectAll();
  const reads = watchReads(cluster.testNode('b'));
  write(cluster, 'a', 'y');
  t.true(reads.includes('y'), 'the voter decides per register');
  cluster.tick(MIN_TERM_TICKS);
  cluster.settle();
  reads.length = 0;
  cluster.sent.length = 0;
  write(cluster, 'a', 'x', 'y');
  cluster.settle();
  t.deepEqual([runsTo(cluster, 'b'), reads], [['x t2.a/2 = 2, y t2.a/3 = 2'], []]);
});

// Late voters

test('a late run goes to the other voters, and is then resent only to those that have not acknowledged it', (t) => {
  const cluster = TestCluster.led(['a', 'b', 'c', 'd', 'e']);
  cluster.isLost = (_from, to, { type }) => type === 'run' && to !== 'b';
  write(cluster, 'a', 'x', 'y');
  const routes = () => cluster.routes('run').join(' ');
  t.is(routes(), 'a>b a>c');
  for (let left = MIN_ADAPTIVE_TIMEOUT_TICKS; left > 0 && runsIn(cluster).length === 2; left -= 1)
    cluster.tick(1);
  t.is(routes(), 'a>b a>c a>d a>e');
  t.is(new Set(runsIn(cluster).map(({ bytes }) => bytes)).size, 1);
  cluster.sent.length = 0;
  cluster.isLost = (_from, to, { type }) => type === 'run' && to === 'c';
  cluster.tick(MIN_ADAPTIVE_TIMEOUT_TICKS - 1);
  t.is(routes(), '');
  cluster.tick(1);
  t.is(routes(), 'a>c a>d a>e');
  t.is(cluster.testNode('a').answers.length, 2);
  cluster.sent.length = 0;
  cluster.tick(3 * MIN_ADAPTIVE_TIMEOUT_TICKS);
  t.is(routes(), '', 'a chosen run is not resent');
});

test('once a run has had to be resent, later ones also go to the voter that was not late', (t) => {
  const cluster = TestCluster.led();
  cluster.isLost = (_from, to, { type }) => type === 'run' && to === 'b';
  cluster.hungDisks.add('a');
  write(cluster, 'a', 'x');
  cluster.tick(2 * MIN_ADAPTIVE_TIMEOUT_TICKS);
  cluster.hungDisks.clear();
  cluster.quiet();
  cluster.sent.length = 0;
  write(cluster, 'a', 'x');
  t.true(cluster.routes('run').includes('a>c'));
  t.is(cluster.testNode('a').answers.length, 2);
});

test("a run goes to the other voters as soon as its voter's link is down", (t) => {
  const cluster = TestCluster.led();
  cluster.hungDisks.add('b');
  write(cluster, 'a', 'x');
  cluster.disconnect('a', 'b');
  t.deepEqual(cluster.testNode('a').answers, ['1: counted 1 in t1.a/2']);
});

// Results and advances

test('an origin gets its result without waiting for a tick, whether it has voted or not', (t) => {
  const cluster = TestCluster.led();
  for (const node of ['b', 'c']) write(cluster, node, 'x');
  t.deepEqual(cluster.routes('run'), ['a>b', 'a>b']);
  t.deepEqual(
    ['b', 'c'].map((node) => cluster.testNode(node).answers),
    [['1: counted 1 in t1.a/2'], ['1: counted 2 in t1.a/3']],
  );
  t.deepEqual(typesIn(cluster), new Set(['submit', 'run', 'acceptedSlots', 'advance']));
});

test('a departing origin, which gets no advances, gets its result without waiting for a tick too', (t) => {
  const cluster = TestCluster.led();
  const release = cluster.delay((_from, _to, message) => typeOf(message) === 'submit');
  write(cluster, 'c', 'x');
  cluster.change('a', ['a', 'b']);
  cluster.tick(5);
  t.regex(commitPoints(cluster)[0] ?? '', /^e2t/);
  cluster.sent.length = 0;
  release();
  t.regex(cluster.testNode('c').answers.join(), /^1: counted 1 in e2t/);
  t.deepEqual(advancesTo(cluster, 'c'), []);
});

test('an origin that has missed the run fetches the state when it is told that its vote is chosen', (t) => {
  const cluster = TestCluster.led();
  cluster.isLost = (_from, to, message) =>
    message.type === 'run' && (to === 'b' || concerns(message, 'slow'));
  write(cluster, 'a', 'slow');
  write(cluster, 'b', 'x');
  for (let left = MIN_ADAPTIVE_TIMEOUT_TICKS; left > 0 && runsTo(cluster, 'c').length === 0; left -= 1)
    cluster.tick(1);
  t.deepEqual(
    [cluster.routes('fetch'), cluster.testNode('b').answers],
    [['b>a'], ['1: counted 1 in t1.a/3']],
  );
});

test('a node that does not vote gets only the latest state of a hot counter, even if runs mix it with others', (t) => {
  const cluster = TestCluster.led();
  for (const cold of ['x', 'y', 'z']) write(cluster, 'a', 'hot', cold);
  write(cluster, 'c', 'own');
  t.deepEqual(advancesTo(cluster, 'c').map(statesIn), [['x 1', 'y 1', 'hot 3', 'z 1', 'own 1']]);
});

test("a hot counter's state is sent if its next vote is still open", (t) => {
  const cluster = TestCluster.led();
  write(cluster, 'a', 'hot');
  cluster.isLost = (_from, _to, { type }) => type === 'run';
  write(cluster, 'a', 'hot');
  cluster.tick(ADVANCE_INTERVAL_TICKS);
  t.is(cluster.testNode('c').core.local.counters.chosen('hot')?.state.total, 1n);
});

// Purged counters

const RESYNC = { pageSize: 1, absentVoterTimeout: 1_000 };

/** The full resync of `c` has passed `apples`, which it never had, and which the others have purged. */
function resyncing() {
  const cluster = TestCluster.led(['a', 'b', 'c'], RESYNC);
  cluster.isolate('c');
  write(cluster, 'a', 'apples', 'y', 'z');
  const [old] = runsIn(cluster);
  const [stale] = old?.votes ?? [];
  if (old === undefined || stale === undefined) throw new Error('no run was sent');
  remove(cluster, 'a', 'apples');
  cluster.settle();
  cluster.setTime(RESYNC.absentVoterTimeout);
  purge(cluster);
  const release = cluster.delay((_from, _to, message) => message.type === 'catchUp' && message.after >= 'y');
  cluster.connectAll();
  const slots = { type: 'advance', ballot: old.ballot, from: 1, to: 2, entries: [] } as const;
  const late: Record<string, PeerMessage[]> = {
    learn: [about('apples', { type: 'learn', chosen: stale.vote })],
    advance: [{ ...slots, asSent: [], runs: [], votes: [stale] }],
    'run and its advance': [old, { ...slots, asSent: [{ from: 1, to: 2 }], runs: [], votes: [] }],
  };
  return { cluster, release, late };
}

for (const kind of ['learn', 'advance', 'run and its advance']) {
  test(`a late ${kind} does not bring back a purged counter that a resyncing follower has since voted for`, (t) => {
    for (const isStored of [false, true]) {
      const { cluster, release, late } = resyncing();
      const node = cluster.testNode('c');
      // No other node has this vote, so it is never chosen.
      node.core.receive('a', [run('t1.a/99', { apples: 7 })]);
      if (isStored) cluster.quiet();
      node.core.receive('a', late[kind] ?? []);
      cluster.quiet();
      release();
      cluster.settle();
      t.is(node.core.stats.fullResyncs, 1);
      t.deepEqual(cluster.values('apples'), [0, 0, 0]);
    }
  });

  test(`a late ${kind} does not bring back a purged counter that a resyncing leader has since proposed for`, (t) => {
    const { cluster, release, late } = resyncing();
    const node = cluster.testNode('c');
    const { isLost } = cluster;
    cluster.isLost = (from, to, message) => isLost(from, to, message) || message.type === 'run';
    node.core.leadership.move('c', () => {});
    cluster.testNode('a').core.leadership.move('c', () => {});
    cluster.tick(5);
    t.deepEqual(cluster.leaders, ['c']);
    write(cluster, 'c', 'apples');
    t.regex(runsTo(cluster, 'a').join(), /^apples t2\.c\/1 = 1$/);
    node.core.receive('a', late[kind] ?? []);
    cluster.quiet();
    t.deepEqual(
      [node.core.stats.fullResyncs, node.core.local.counters.chosen('apples')?.state.exists],
      [0, false],
    );
    release();
    cluster.tick(2 * MIN_ADAPTIVE_TIMEOUT_TICKS);
    cluster.settle();
    t.deepEqual(cluster.values('apples'), [1, 1, 1]);
  });
}

test('a run starts a counter over on a node that has purged it, and on one that has not', (t) => {
  const cluster = TestCluster.led();
  write(cluster, 'a', 'x', 'x');
  remove(cluster, 'a', 'x');
  cluster.testNode('b').store.due = () => [];
  purge(cluster);
  t.is(holders(cluster, 'x'), 'b');
  write(cluster, 'a', 'x');
  purge(cluster);
  t.deepEqual(cluster.values('x'), [1, 1, 1]);
});
