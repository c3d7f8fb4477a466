/** No single token or address can monopolize a node's connections or list requests. */
import type { Socket } from 'node:net';
import test from 'ava';
import { MAX_CONCURRENT_LISTS, MIN_IDLE_MS, RANKS } from '../../../src/base/limits.ts';
import { ConnectionLimits, SPARE_CONNECTIONS } from '../../../src/base/overload/connection-limits.ts';
import { OPEN } from '../../../src/base/security/security.ts';
import { Authenticator } from '../../../src/service/auth/authenticator.ts';
import { plain } from '../../app/node/test-service.ts';
import { FakeClock } from '../../fake-clock.ts';
import { ask, post, serve, TO_NODE_HTTP } from '../../protocols/http/harness.ts';
import { serveResp } from '../../protocols/resp/harness.ts';
import { ALL, tokensOf } from '../../service/auth/access.ts';
import { connectRaw } from '../net/raw-client.ts';

const limitOf = (limit: number) => ({ limit, full: () => {} });

function arrive(clients: ConnectionLimits, remoteAddress: string) {
  const socket: Socket = {
    remoteAddress,
    destroyed: false,
    destroy: () => Object.assign(socket, { destroyed: true }),
  } as Socket;
  return { socket, isServed: clients.enter(socket) };
}

test('an address that keeps all connections busy must give up half of them to others', (t) => {
  const clock = new FakeClock();
  const clients = new ConnectionLimits(limitOf(100), clock);
  const greedy = Array.from({ length: 200 }, () => arrive(clients, 'greedy').socket);
  for (const socket of greedy) clients.busy(socket);
  const others = Array.from({ length: 50 }, () => arrive(clients, 'other'));
  t.true(others.every(({ isServed }) => isServed));
  t.is(greedy.filter(({ destroyed }) => !destroyed).length, 50 + SPARE_CONNECTIONS);
  clock.advance(MIN_IDLE_MS);
  t.false(arrive(clients, 'greedy').isServed);
  t.false(others.some(({ socket }) => socket.destroyed));
});

test('a health check does not abort requests from a proxy that holds all connections', (t) => {
  const clients = new ConnectionLimits(limitOf(4), new FakeClock());
  const proxied = Array.from({ length: 4 }, () => arrive(clients, 'proxy').socket);
  for (const socket of proxied) clients.busy(socket);
  t.true(arrive(clients, 'probe').isServed);
  t.false(proxied.some(({ destroyed }) => destroyed));
});

test('a connection that is closed or rejected at a limit is reported with its token', (t) => {
  const clock = new FakeClock();
  const dropped: unknown[] = [];
  const clients = new ConnectionLimits({ ...limitOf(2), dropped: (token) => dropped.push(token) }, clock);
  const leaky = { name: 'leaky', rank: RANKS.service };
  const [first, second] = [arrive(clients, 'a').socket, arrive(clients, 'a').socket];
  t.true(clients.claim(first, leaky));
  t.deepEqual(dropped, []);
  t.false(clients.claim(second, leaky));
  clock.advance(MIN_IDLE_MS);
  t.true(clients.claim(second, leaky));
  t.deepEqual(dropped, ['leaky', 'leaky']);
  t.true(arrive(clients, 'b').isServed);
  clients.busy(second);
  t.false(arrive(clients, 'b').isServed);
  t.deepEqual(dropped, ['leaky', 'leaky', undefined]);
});

for (const [path, field] of [
  ['the fast path', 'X: y'],
  ['Koa', TO_NODE_HTTP],
] as const) {
  test(`a token is limited to half of the connections: ${path}`, async (t) => {
    const clock = new FakeClock();
    const dropped: unknown[] = [];
    const { port } = await serve(t, {
      authenticator: new Authenticator(tokensOf(ALL)),
      clients: new ConnectionLimits({ ...limitOf(4), dropped: (token) => dropped.push(token) }, clock),
    });
    const add = async (token: string, expected: RegExp) => {
      const client = await connectRaw(t, port);
      client.write(post('a', '1', field, `Authorization: Bearer ${token}`));
      t.regex(await client.received(/\r\n\r\n./), expected);
      return client;
    };
    const oldest = await add('adder', /^HTTP\/1.1 200/);
    await add('adder', /^HTTP\/1.1 200/);
    await (
      await add('adder', /^HTTP\/1.1 503.*not-counted.*this token reached its connection limit/s)
    ).closed();
    t.deepEqual(dropped, ['adder']);
    await add('ops', /^HTTP\/1.1 200.*\n3$/s);
    clock.advance(MIN_IDLE_MS);
    await add('adder', /^HTTP\/1.1 200/);
    await oldest.closed();
  });
}

test('a token is limited to half of the connections: Redis', async (t) => {
  const { client, connect } = await serveResp(t, {}, limitOf(2), OPEN, tokensOf(ALL));
  client.write('AUTH adder\r\nAUTH adder\r\n');
  await client.received('+OK\r\n+OK');
  const second = await connect();
  second.write('AUTH adder\r\nINCR a\r\nAUTH ops\r\nPING\r\n');
  t.regex(await second.received('PONG'), /^-ERR max number of clients reached.*-NOAUTH.*\+OK/s);
});

test('a token is limited to half of the concurrent lists and sums', async (t) => {
  let isLast = false;
  const { port } = await serve(t, {
    authenticator: new Authenticator(tokensOf(ALL)),
    list: () => ({ type: 'page', values: [['a', plain(1n)]], records: ['a'], next: isLast ? null : 'a' }),
  });
  const as = (token: string, query: string) =>
    ask(port, 'GET', `/counters?${query}`, { headers: { authorization: `Bearer ${token}` } });
  const sums = Array.from({ length: MAX_CONCURRENT_LISTS + 1 }, () => as('reader', 'sum'));
  await Promise.race(sums);
  const other = await as('ops', 'limit=1');
  isLast = true;
  await Promise.all(sums);
  t.is(other.status, 200);
  t.is((await as('reader', 'sum')).status, 200);
});
