import test from 'ava';
import { SLOW_DISK_TICKS } from '../../../src/base/limits.ts';
import {
  ELECTION_STAGGER_TICKS,
  IDLE_HEARTBEAT_FACTOR,
  MIN_TERM_TICKS,
  PROGRESS_HEARTBEAT_TICKS,
} from '../../../src/consensus/sync/election.ts';
import { STUCK_TERM_TICKS } from '../../../src/consensus/sync/term.ts';
import { TestCluster, typeOf } from '../engine/test-cluster.ts';
import { ballotWords } from '../paxos/words.ts';

const FIVE = ['a', 'b', 'c', 'd', 'e'];

const terms = (cluster: TestCluster) => [...cluster.nodes.values()].map(({ core }) => core.stats.term);

/** The ballot of each node's durable commit point. */
const committed = (cluster: TestCluster) =>
  [...cluster.nodes.values()].map(({ disk }) => ballotWords(disk.shared.commitPoint?.ballot ?? null));

/** Increments `hits` once per tick at each of `nodes`. Returns how many increments were committed within their tick. */
function load(cluster: TestCluster, nodes: readonly string[], ticks: number): number {
  let prompt = 0;
  for (let tick = 0; tick < ticks; tick += 1) {
    let counted = 0;
    for (const node of nodes) {
      cluster.testNode(node).core.increment('hits', 1n, ({ type }) => {
        if (type === 'counted') counted += 1;
      });
      cluster.quiet();
    }
    prompt += counted;
    cluster.tick(1);
  }
  return prompt;
}

test('a cluster has no leader and stores no ballot until its first write, even if it is read', (t) => {
  const cluster = new TestCluster(['a', 'b', 'c']);
  cluster.connectAll();
  cluster.testNode('b').read('hits');
  cluster.tick(3 * ELECTION_STAGGER_TICKS);
  t.deepEqual(cluster.leaders, []);
  for (const { disk } of cluster.nodes.values()) t.is(disk.shared.highest, null);
  cluster.testNode('b').increment('hits', 1);
  cluster.quiet();
  t.regex(cluster.testNode('b').answers.join(), /counted 1/);
  t.deepEqual(cluster.leaders, ['a']);
  t.deepEqual(committed(cluster), ['t1.a', 't1.a', 't1.a']);
});

test('a single node leads itself', (t) => {
  const cluster = TestCluster.led(['a']);
  cluster.testNode('a').increment('hits', 1);
  cluster.quiet();
  t.regex(cluster.testNode('a').answers.join(), /counted 1 in t1\.a/);
});

test('an idle cluster keeps its term, writes nothing and sends only occasional heartbeats', (t) => {
  const cluster = TestCluster.led();
  cluster.tick(MIN_TERM_TICKS);
  cluster.sent.length = 0;
  for (const { writes } of cluster.nodes.values()) writes.length = 0;
  cluster.tick(10 * IDLE_HEARTBEAT_FACTOR * PROGRESS_HEARTBEAT_TICKS);
  t.deepEqual(terms(cluster), [1, 1, 1]);
  t.is(cluster.sent.length, 10 * 6);
  t.is(cluster.routes('heartbeat').length, cluster.sent.length);
  for (const { writes } of cluster.nodes.values()) t.deepEqual(writes, []);
});

test('when the leader is cut off, it steps down and the first other node takes over without waiting', (t) => {
  const cluster = TestCluster.led();
  cluster.isolate('a');
  t.deepEqual(cluster.leaders, ['b']);
  t.deepEqual(committed(cluster), ['t1.a', 't2.b', 't2.b']);
});

test('the candidate with the highest commit point takes over', (t) => {
  const cluster = TestCluster.led(FIVE);
  cluster.isLost = (_from, to, { type }) => ['b', 'c'].includes(to) && /advance|catchUpPage/.test(type);
  cluster.testNode('a').increment('hits', 1);
  cluster.settle();
  cluster.isolate('a');
  t.deepEqual(cluster.leaders, ['d']);
});

test('the next candidate starts a term if the best one stays silent', (t) => {
  const cluster = TestCluster.led(FIVE);
  cluster.hungDisks.add('b');
  cluster.isLost = (from, _to, message) =>
    from === 'b' && message.type === 'heartbeat' && message.leader !== null;
  cluster.isolate('a');
  cluster.tick(ELECTION_STAGGER_TICKS - 1);
  t.false(cluster.leaders.includes('c'));
  cluster.tick(1);
  t.deepEqual(cluster.leaders, ['c']);
});

test('a node that returns does not disturb the leader, even if it was the previous one', (t) => {
  const cluster = TestCluster.led();
  cluster.isolate('a');
  cluster.tick(STUCK_TERM_TICKS);
  t.is(terms(cluster)[0], 1, 'without a majority, it starts no term');
  cluster.connect(['a', 'c']);
  cluster.tick(3 * ELECTION_STAGGER_TICKS);
  cluster.connectAll();
  cluster.tick(3 * ELECTION_STAGGER_TICKS);
  t.deepEqual(cluster.leaders, ['b']);
  t.deepEqual(committed(cluster), ['t2.b', 't2.b', 't2.b']);
});

test('a leader that restarts never uses its old term ballot, even if it had only just promised it', (t) => {
  const cluster = TestCluster.led();
  cluster.crash('a', 'b', 'c');
  cluster.isLost = () => cluster.testNode('a').disk.shared.standing?.term === 2;
  cluster.connectAll();
  t.deepEqual(cluster.leaders, ['a']);
  cluster.crash('a', 'b', 'c');
  cluster.isLost = () => false;
  cluster.connectAll();
  t.deepEqual(committed(cluster), ['t3.a', 't3.a', 't3.a']);
});

test('a new leader sends nothing in its term ballot until its own promise is durable', (t) => {
  const cluster = TestCluster.led();
  cluster.hungDisks.add('b');
  cluster.isolate('a');
  cluster.testNode('b').increment('hits', 1);
  cluster.tick(ELECTION_STAGGER_TICKS);
  t.deepEqual(cluster.leaders, ['b']);
  t.deepEqual([...cluster.routes('prepareAll'), ...cluster.routes('prepare')], []);
  cluster.hungDisks.clear();
  cluster.quiet();
  t.regex(cluster.testNode('b').answers.join(), /counted 1 in t2\.b/);
});

test('a node that loses only its link to the leader starts no term, and stays up to date through a peer', (t) => {
  const cluster = TestCluster.led();
  cluster.disconnect('a', 'c');
  t.is(load(cluster, ['a', 'b'], 2 * MIN_TERM_TICKS), 4 * MIN_TERM_TICKS);
  cluster.settle();
  t.deepEqual(terms(cluster), [1, 1, 1]);
  t.deepEqual(cluster.values('hits'), Array(3).fill(4 * MIN_TERM_TICKS));
});

test('a node that cannot reach the leader keeps writing, which causes at most one new term per second', (t) => {
  const cluster = TestCluster.led();
  cluster.disconnect('a', 'c');
  const ticks = 5 * MIN_TERM_TICKS;
  const prompt = load(cluster, ['c'], ticks);
  t.true(prompt > 0.9 * ticks, `${prompt} of ${ticks}`);
  t.deepEqual(cluster.leaders, ['a']);
  t.true([5, 6].includes(terms(cluster)[0] ?? 0), `${terms(cluster)}`);
  cluster.tick(2 * MIN_TERM_TICKS);
  const [last] = terms(cluster);
  cluster.tick(2 * MIN_TERM_TICKS);
  t.deepEqual(terms(cluster), [last, last, last], 'the terms stop with the writes');
  t.deepEqual(cluster.values('hits'), [ticks, ticks, ticks]);
});

test('in a ring, where each node reaches a different majority, the leader stays and every node can write', (t) => {
  const cluster = TestCluster.led(FIVE);
  for (const [at, node] of FIVE.entries()) cluster.disconnect(node, FIVE[(at + 2) % 5] as string);
  cluster.tick(5 * ELECTION_STAGGER_TICKS);
  t.deepEqual(terms(cluster), [1, 1, 1, 1, 1]);
  for (const node of FIVE) load(cluster, [node], 20);
  cluster.tick(3 * MIN_TERM_TICKS);
  t.is(cluster.leaders.length, 1);
  t.deepEqual(cluster.values('hits'), [100, 100, 100, 100, 100]);
});

test('when only one node still reaches a majority, it becomes the leader', (t) => {
  const cluster = TestCluster.led(FIVE);
  const others = FIVE.slice(0, 4);
  for (const node of others) for (const other of others) cluster.disconnect(node, other);
  cluster.tick(5 * ELECTION_STAGGER_TICKS);
  t.deepEqual(cluster.leaders, ['e']);
  t.is(load(cluster, ['e'], 3), 3);
});

test('a leader whose disk hangs hands over to another node, and does not take the lead back', (t) => {
  const cluster = TestCluster.led();
  cluster.hungDisks.add('a');
  load(cluster, ['b'], SLOW_DISK_TICKS - 1);
  t.deepEqual(cluster.leaders, ['a']);
  load(cluster, ['b'], 2);
  t.deepEqual(cluster.leaders, ['b']);
  cluster.hungDisks.clear();
  cluster.tick(2 * MIN_TERM_TICKS);
  t.deepEqual(cluster.leaders, ['b']);
  t.deepEqual(cluster.values('hits'), Array(3).fill(SLOW_DISK_TICKS + 1));
});

test('a leader whose clock has failed resigns only if another node could do better', (t) => {
  const cluster = TestCluster.led();
  for (const node of ['c', 'b', 'a']) {
    cluster.testNode(node).clock.hasFailed = true;
    cluster.tick(1);
  }
  t.deepEqual(terms(cluster), [1, 1, 1]);
  t.deepEqual(cluster.leaders, ['a']);
  cluster.testNode('c').clock.hasFailed = false;
  cluster.tick(1);
  t.deepEqual(cluster.leaders, ['c']);
});

test('a leader whose commit point is stuck starts the next term, and a busy one does not', (t) => {
  const cluster = TestCluster.led();
  load(cluster, ['a'], STUCK_TERM_TICKS + 1);
  t.deepEqual(terms(cluster), [1, 1, 1]);
  cluster.isLost = (_from, _to, message) => typeOf(message) === 'run';
  cluster.testNode('a').increment('stuck', 1);
  cluster.quiet();
  cluster.tick(STUCK_TERM_TICKS - 1);
  t.deepEqual(terms(cluster), [1, 1, 1]);
  t.true(cluster.testNode('a').core.stats.commitLag > 0);
  cluster.tick(1);
  t.deepEqual(terms(cluster), [2, 2, 2]);
  cluster.isLost = () => false;
  cluster.tick(2 * MIN_TERM_TICKS);
  t.deepEqual(cluster.values('stuck'), [1, 1, 1]);
  t.is(cluster.testNode('a').core.stats.commitLag, 0);
});

test('when two nodes start a term at once, the higher ballot wins without another term', (t) => {
  const cluster = TestCluster.led();
  cluster.isLost = (_from, _to, message) =>
    message.type === 'prepareAll' || (message.type === 'heartbeat' && message.leader?.term === 2);
  cluster.isolate('a');
  cluster.tick(ELECTION_STAGGER_TICKS);
  t.deepEqual(cluster.leaders, ['b', 'c']);
  cluster.isLost = () => false;
  cluster.settle();
  t.deepEqual(cluster.leaders, ['c']);
  t.deepEqual(committed(cluster).slice(1), ['t2.c', 't2.c']);
});
