/** docs/internals/protocol.md, "Timeouts". spec/simulation/far-nodes.slow.test.ts checks that they are long enough. */
import test from 'ava';
import { COMMIT_TIMEOUT_TICKS } from '../../../src/base/limits.ts';
import { NEW_VOTERS_TICKS, NodeEnvironment } from '../../../src/consensus/cluster/environment.ts';
import { UNMEASURED } from '../../../src/consensus/cluster/network-health.ts';
import { NO_ACKS } from '../../../src/consensus/register/acks.ts';
import { atDistance, linkTimings } from '../../../src/consensus/transport/timings.ts';
import { int64Add } from '../../../src/counter/ops/add.ts';
import { GET } from '../../../src/counter/ops/get.ts';
import { keyed } from '../../counter/batches.ts';
import { synchronizedClock } from '../cluster/clock.ts';
import { TestCluster } from './test-cluster.ts';

/** Node a, whose peer b is next to it, and whose peer c is `farthest` milliseconds away. */
function nodeAt(farthest: number, timeouts: { commitTimeout?: number; readTimeout?: number } = {}) {
  const network = { ...UNMEASURED, farthest, distance: (node: string) => (node === 'c' ? farthest : 0) };
  const environment = new NodeEnvironment({
    view: { epoch: 1, self: 'a', nodes: ['a', 'b', 'c'], leavers: [], before: [], gone: [] },
    incarnation: 1,
    isTraced: false,
    clock: synchronizedClock(),
    random: () => 0,
    minority: 'accept',
    acks: NO_ACKS,
    hasPending: false,
    network,
    ...timeouts,
  });
  environment.tick();
  return { environment, network };
}

test('the default timeouts follow the distance, and given ones do not', (t) => {
  const ticksOf = ({ environment }: ReturnType<typeof nodeAt>) => [
    environment.commitTimeout,
    environment.readTimeout,
  ];
  t.deepEqual(ticksOf(nodeAt(0)), [100, 500]);
  t.deepEqual(ticksOf(nodeAt(60)), [100, 500]);
  t.deepEqual(ticksOf(nodeAt(200)), [320, 500]);
  t.deepEqual(ticksOf(nodeAt(400)), [640, 640]);
  t.deepEqual(ticksOf(nodeAt(400, { commitTimeout: 100, readTimeout: 20 })), [100, 20]);
});

test('deadlines stay in order when the distance falls', (t) => {
  const { environment, network } = nodeAt(200);
  const deadline = environment.now + environment.commitTimeout;
  network.farthest = 0;
  environment.tick();
  t.is(environment.now + environment.commitTimeout, deadline);
  for (let tick = 0; tick < 320; tick += 1) environment.tick();
  t.is(environment.commitTimeout, 100);
});

test('only a distant origin gets a longer reservation', (t) => {
  const { environment } = nodeAt(200);
  t.deepEqual([environment.reservation('b'), environment.reservation('c')], [10, 70]);
});

test('a distant link gets longer to open, and a near one does not', (t) => {
  const timings = linkTimings(3);
  t.deepEqual(atDistance(timings, 9), timings);
  t.like(atDistance(timings, 200), { connectTimeout: 95, handshakeTimeout: 110, heartbeatInterval: 15 });
});

test('a node waits for new voters only if they are all that it lacks', (t) => {
  const ticksOf = (linked: string, nodes: string) => {
    const { environment } = nodeAt(0);
    for (const node of linked) environment.linkUp(node);
    environment.enter({ epoch: 2, self: 'a', nodes: [...nodes], leavers: [], before: [...'abc'], gone: [] });
    const since = environment.now;
    while (environment.awaitsNewVoters) environment.tick();
    return environment.now - since;
  };
  t.is(ticksOf('b', 'abcd'), NEW_VOTERS_TICKS);
  t.is(ticksOf('b', 'abd'), 0, 'it has a majority');
  t.is(ticksOf('', 'ade'), 0, 'it was already isolated');
  t.is(ticksOf('b', 'def'), 0, 'it was removed');
  t.is(ticksOf('b', 'ac'), 0, 'it needs a voter that is down');
});

/** Node a needs a new voter. It has writes of each kind from before the change, both sent and queued, and from after it. */
function movingAway(commitTimeout: number | null) {
  const cluster = TestCluster.led(['a', 'b', 'c'], { commitTimeout });
  const { core } = cluster.testNode('a');
  const replies: string[] = [];
  const done = ({ type }: { type: string }) => void replies.push(type);
  const write = (key: string) => {
    core.increment('plain', 1n, done);
    core.apply('bounded', int64Add(1n), done);
    core.apply('keyed', keyed(int64Add(1n), key), done);
    core.apply(`unchanged, ${key}`, GET, done);
    cluster.quiet();
  };
  const deliver = cluster.delay((_, __, { type }) => type === 'counter' || type === 'run');
  write('sent');
  write('queued');
  cluster.change('a', ['a', 'd', 'e']);
  write('later');
  return { cluster, replies, deliver, count: 12 };
}

test('writes outlast the time that distant new voters need to connect, and then to vote', (t) => {
  const { cluster, replies, deliver, count } = movingAway(null);
  t.like(cluster.testNode('a').core.status, { minTimeout: 6_400, farthest: 0 });
  cluster.tick(3 * COMMIT_TIMEOUT_TICKS);
  cluster.connectAll();
  cluster.tick(2 * COMMIT_TIMEOUT_TICKS);
  t.deepEqual(replies, []);
  const sent = cluster.sent.filter(
    ({ message }) => message.type === 'counter' && message.counter === 'unchanged, sent',
  );
  t.true(sent.length < 2 * COMMIT_TIMEOUT_TICKS, 'a read that has timed out is not repeated in every tick');
  deliver();
  cluster.settle();
  t.deepEqual([replies.length, ...new Set(replies.sort())], [count, 'applied', 'counted']);
  for (const counter of ['plain', 'bounded', 'keyed']) t.is(cluster.values(counter)[0], 3);
});

for (const [title, commitTimeout] of [
  ['eventually', null],
  ['after the given timeout', 50],
] as const)
  test(`if new voters connect but never vote, writes time out ${title}`, (t) => {
    const { cluster, replies, count } = movingAway(commitTimeout);
    cluster.connectAll();
    cluster.tick(commitTimeout ?? NEW_VOTERS_TICKS);
    t.is(replies.length, count);
  });
