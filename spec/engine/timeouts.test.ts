/** docs/internals/protocol.md, "Timeouts". spec/simulation/far-nodes.test.ts checks that they are long enough. */
import test from 'ava';
import { NodeEnvironment, UNMEASURED } from '../../src/cluster/environment.ts';
import { NO_ACKS } from '../../src/counter/batching/acks.ts';
import { ISOLATION_GRACE_TICKS } from '../../src/limits.ts';
import { atDistance, linkTimings } from '../../src/transport/timings.ts';
import { synchronizedClock } from '../clock.ts';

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

test('a node waits for new voters only if they are all that it lacks, and longer across regions', (t) => {
  const ticksOf = (linked: string, nodes: string, farthest = 0) => {
    const { environment } = nodeAt(farthest);
    for (const node of linked) environment.linkUp(node);
    environment.enter({ epoch: 2, self: 'a', nodes: [...nodes], leavers: [], before: [...'abc'], gone: [] });
    const since = environment.now;
    while (environment.awaitsNewVoters) environment.tick();
    return environment.now - since;
  };
  t.is(ticksOf('b', 'abcd'), ISOLATION_GRACE_TICKS);
  t.true(ticksOf('b', 'abcd', 1_000) > ISOLATION_GRACE_TICKS);
  t.is(ticksOf('b', 'abd'), 0, 'it has a majority');
  t.is(ticksOf('', 'ade'), 0, 'it was already isolated');
  t.is(ticksOf('b', 'def'), 0, 'it was removed');
  t.is(ticksOf('b', 'ac'), 0, 'it needs a voter that is down');
});
