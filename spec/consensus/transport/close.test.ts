import { once } from 'node:events';
import { createServer, type Socket } from 'node:net';
import test from 'ava';
import { ticks } from '../../../src/base/limits.ts';
import { normalizeNode } from '../../../src/consensus/cluster/addresses.ts';
import { NO_ACKS } from '../../../src/consensus/register/acks.ts';
import { GOSSIP_DELAY_MS } from '../../../src/consensus/transport/timings.ts';
import { until } from '../../until.ts';
import { downs, link, numbered, portOf, startNode, tick, tickSlowly, turn } from './nodes.ts';
import { call, helloOf } from './raw.ts';
import { quiet } from './traffic.ts';

/** What keeps this process alive: sockets, servers, timers. */
function handles(): string[] {
  return process.getActiveResourcesInfo().filter((kind) => /TCP|Timeout|DNS|GetAddr/.test(kind));
}

/** The handles that are still open beyond `before`. Those of earlier tests may close in the meantime. */
async function leakedSince(before: readonly string[]): Promise<string[]> {
  const leaked = () => {
    const earlier = [...before];
    return handles().filter((kind) => !earlier.includes(kind) || !earlier.splice(earlier.indexOf(kind), 1));
  };
  for (let turns = 0; turns < 1_000 && leaked().length > 0; turns += 1) await turn();
  return leaked();
}

test('close() reports open links as down and leaks no handles', async (t) => {
  const before = handles();
  const nodes = await Promise.all(['127.0.0.1', '127.0.0.2', '127.0.0.3'].map((host) => startNode(host)));
  await link(...nodes);
  await Promise.all(nodes.map(({ links }) => links.close()));
  for (const each of nodes) t.deepEqual(downs(each).length, 2);
  for (const { server } of nodes) server.close();
  t.deepEqual(await leakedSince(before), []);
});

test('close() aborts dials and gossip requests in flight, and leaks no handles', async (t) => {
  const before = handles();
  const silent = createServer();
  silent.listen(0, '127.0.0.2');
  await once(silent, 'listening');
  const sockets: Socket[] = [];
  let closed = 0;
  silent.on('connection', (socket) => {
    socket.on('error', () => {});
    socket.on('close', () => {
      closed += 1;
    });
    socket.resume();
    sockets.push(socket);
  });
  const a = await startNode('127.0.0.1');
  const b = normalizeNode({ host: '127.0.0.2', port: portOf(silent) });
  a.configure([a.node, b]);
  tick(1, a);
  await until(() => sockets.length === 1);
  await quiet();
  // Long enough for one gossip request and the next dial.
  tick(ticks(GOSSIP_DELAY_MS) + 1, a);
  const found = a.links.whoAmI([b]);
  await until(() => sockets.length === 4);
  await a.links.close();
  t.deepEqual(await found, []);
  t.deepEqual(a.clock.pending, []);
  await until(() => closed === 4);
  a.server.close();
  silent.close();
  t.deepEqual(await leakedSince(before), []);
});

test('close() leaks no handles if a dial has not connected yet', async (t) => {
  const before = handles();
  const a = await startNode('127.0.0.1');
  a.configure([a.node, '127.0.0.2:9']);
  tick(1, a);
  await a.kill();
  t.deepEqual(await leakedSince(before), []);
});

test('close() drops peers that have not finished the handshake', async (t) => {
  const before = handles();
  const b = await startNode('127.0.0.2');
  const a = '127.0.0.1:9';
  b.configure([a, b.node]);
  const pending = await call(b.node, '127.0.0.1', helloOf(a, b.node, [a, b.node]));
  await b.links.close();
  await pending.closed;
  await t.throwsAsync(call(b.node, '127.0.0.1', helloOf(a, b.node, [a, b.node])), { code: 'ECONNRESET' });
  b.server.close();
  t.deepEqual(await leakedSince(before), []);
});

test('after close(), no link opens and no event is reported', async (t) => {
  const [a, b] = await Promise.all([startNode('127.0.0.1'), startNode('127.0.0.2')]);
  await link(a, b);
  await a.links.close();
  await a.links.close();
  await until(() => downs(b).length === 1);
  const { length } = a.events;
  a.configure([a.node, b.node]);
  a.links.send(b.node, [numbered(1)], NO_ACKS);
  await tickSlowly(50, a);
  t.is(a.events.length, length);
  t.is(b.links.alive().size, 0);
  t.deepEqual(await a.links.whoAmI([a.node]), []);
  await Promise.all([a.kill(), b.kill()]);
});
