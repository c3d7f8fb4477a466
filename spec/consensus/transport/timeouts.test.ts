import { once } from 'node:events';
import { createServer } from 'node:net';
import test from 'ava';
import { DEFAULT_PEER_TIMEOUT_MS, HEARTBEAT_INTERVAL_MS, ticks } from '../../../src/base/limits.ts';
import { nodeEndpoint, normalizeNode } from '../../../src/consensus/cluster/addresses.ts';
import { NO_ACKS } from '../../../src/consensus/register/acks.ts';
import {
  HANDSHAKE_TIMEOUT_MS,
  linkTimings,
  SLOW_HANDSHAKE_TIMEOUT_MS,
} from '../../../src/consensus/transport/timings.ts';
import { until } from '../../until.ts';
import {
  downs,
  linked,
  numbered,
  portOf,
  received,
  startNode,
  type TestNode,
  tick,
  tickSlowly,
} from './nodes.ts';
import { call, helloOf, startProxy } from './raw.ts';
import { quiet } from './traffic.ts';

/** Two linked nodes. The second is reachable only through a proxy. */
async function proxied() {
  const proxy = await startProxy('127.0.0.2');
  const [a, b] = await Promise.all([startNode('127.0.0.1'), startNode('127.0.0.2')]);
  proxy.target = nodeEndpoint(b.node);
  const nodes = [a.node, proxy.node];
  const known = { ...b, node: proxy.node };
  a.configure(nodes);
  b.configure(nodes, { self: proxy.node });
  await linked(a, known);
  await exchange(a, known);
  return { a, b: known, proxy };
}

/** Sends a message in each direction, and waits for both to arrive. */
async function exchange(a: TestNode, b: TestNode): Promise<void> {
  const before = [received(a).length, received(b).length];
  a.links.send(b.node, [numbered(1)], NO_ACKS);
  b.links.send(a.node, [numbered(1)], NO_ACKS);
  await until(() => received(a).length !== before[0] && received(b).length !== before[1]);
}

test('both sides detect a network partition by heartbeat timeout, and destroy their sockets', async (t) => {
  const { a, b, proxy } = await proxied();
  proxy.cut('both');
  const closed = [...proxy.sockets].map((socket) => once(socket, 'close'));
  t.is(closed.length, 2);
  tick(ticks(DEFAULT_PEER_TIMEOUT_MS) - 1, a, b);
  t.deepEqual([downs(a), downs(b)], [[], []]);
  tick(1, a, b);
  t.deepEqual([downs(a), downs(b)], [['heartbeat timeout'], ['heartbeat timeout']]);
  await Promise.all(closed);
  proxy.close();
  await Promise.all([a.kill(), b.kill()]);
});

for (const direction of ['to target', 'to caller'] as const) {
  test(`a one-way partition (${direction}) takes the link down on both sides`, async (t) => {
    const { a, b, proxy } = await proxied();
    proxy.cut(direction);
    const [deaf, other] = direction === 'to target' ? [b, a] : [a, b];
    await tickSlowly(ticks(DEFAULT_PEER_TIMEOUT_MS) - 1, a, b);
    t.deepEqual([downs(a), downs(b)], [[], []]);
    tick(1, a, b);
    t.deepEqual([downs(deaf), downs(other)], [['heartbeat timeout'], []]);
    // The other side either sees the connection close or times out too.
    for (let time = 0; time < ticks(DEFAULT_PEER_TIMEOUT_MS) && downs(other).length === 0; time += 1) {
      tick(1, other);
      await quiet();
    }
    t.is(downs(other).length, 1);
    proxy.close();
    await Promise.all([a.kill(), b.kill()]);
  });
}

test('heartbeats keep an idle link up in both directions', async (t) => {
  const { a, b, proxy } = await proxied();
  await tickSlowly(3 * ticks(DEFAULT_PEER_TIMEOUT_MS), a, b);
  t.deepEqual([downs(a), downs(b)], [[], []]);
  proxy.close();
  await Promise.all([a.kill(), b.kill()]);
});

test('a heartbeat is sent only after HEARTBEAT_INTERVAL_MS without a message', async (t) => {
  const b = await startNode('127.0.0.2');
  const a = '127.0.0.1:9';
  b.configure([a, b.node]);
  const caller = await call(b.node, '127.0.0.1', helloOf(a, b.node, [a, b.node]));
  caller.socket.write(Buffer.alloc(4));
  await until(() => b.links.alive().size === 1);
  tick(ticks(HEARTBEAT_INTERVAL_MS) - 1, b);
  b.links.send(a, [numbered(1)], NO_ACKS);
  tick(2 * ticks(HEARTBEAT_INTERVAL_MS), b);
  b.links.send(a, [numbered(2)], NO_ACKS);
  await until(() => caller.payloads.length >= 4);
  t.deepEqual(
    caller.payloads.map(({ length }) => length > 0),
    [true, false, false, true],
    'message, heartbeat, heartbeat, message',
  );
  await b.kill();
});

test('time during which the process is suspended does not count toward the heartbeat timeout', async (t) => {
  const { a, b, proxy } = await proxied();
  // The clock advances, but no tick fires.
  for (const { clock } of [a, b]) clock.advance(DEFAULT_PEER_TIMEOUT_MS + 100);
  tick(1, a, b);
  await quiet();
  await exchange(a, b);
  t.deepEqual([downs(a), downs(b)], [[], []]);
  proxy.close();
  await Promise.all([a.kill(), b.kill()]);
});

test('a peer that accepts but never responds is redialed after HANDSHAKE_TIMEOUT_MS, with backoff', async (t) => {
  let calls = 0;
  let open = 0;
  const silent = createServer((socket) => {
    socket.on('error', () => {});
    socket.once('data', (head) => {
      // Ignore gossip requests.
      if (!head.toString().startsWith('GET /peer/link')) return;
      calls += 1;
      open += 1;
      socket.on('close', () => {
        open -= 1;
      });
    });
  });
  silent.listen(0, '127.0.0.2');
  await once(silent, 'listening');
  const a = await startNode('127.0.0.1');
  a.configure([a.node, normalizeNode({ host: '127.0.0.2', port: portOf(silent) })]);
  tick(1, a);
  // Each delay is three quarters of the current backoff, because the injected RNG returns 0.5.
  for (const [tries, pause] of [2, 3, 6, 12, 15, 15].entries()) {
    await until(() => calls === tries + 1);
    tick(ticks(HANDSHAKE_TIMEOUT_MS) - 1, a);
    await quiet();
    t.is(open, tries === 0 ? 1 : 2, 'still trying, and so is the first attempt');
    tick(1, a);
    await until(() => open === 1);
    tick(pause - 1, a);
    await quiet();
    t.is(calls, tries + 1, `pause of ${pause} ticks`);
    tick(1, a);
  }
  await until(() => calls === 7);
  t.deepEqual(a.events, []);
  t.is(a.logged.filter(({ event }) => event === 'peer unreachable').length, 1, 'logged once');
  await a.kill();
  silent.close();
});

test('a peer that never confirms the link is disconnected after the handshake timeout', async (t) => {
  const b = await startNode('127.0.0.2');
  const a = '127.0.0.1:9';
  b.configure([a, b.node]);
  const mute = await call(b.node, '127.0.0.1', helloOf(a, b.node, [a, b.node]));
  let isCut = false;
  void mute.closed.then(() => {
    isCut = true;
  });
  tick(ticks(SLOW_HANDSHAKE_TIMEOUT_MS) - 1, b);
  await quiet();
  t.false(isCut);
  tick(1, b);
  await mute.closed;
  t.deepEqual(b.events, []);
  await b.kill();
});

test('link timings scale with the size of large clusters', (t) => {
  t.deepEqual(
    { ...linkTimings(10), gossipIntervalAfterLink: 0 },
    { ...linkTimings(3), gossipIntervalAfterLink: 0 },
  );
  t.is(linkTimings(20).heartbeatTimeout, 2 * linkTimings(10).heartbeatTimeout);
  t.is(linkTimings(25).heartbeatInterval, ticks(2.5 * HEARTBEAT_INTERVAL_MS));
  t.is(linkTimings(20).handshakeTimeout, ticks(2 * HANDSHAKE_TIMEOUT_MS));
});
