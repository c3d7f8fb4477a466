/** How each protocol responds to a request that is shed. model.slow.test.ts tests when that happens. */

import { constants, type ServerHttp2Stream } from 'node:http2';
import test from 'ava';
import { GrpcCall } from '../../../src/protocols/grpc/call.ts';
import { SHOULD_RATE_LIMIT } from '../../../src/protocols/grpc/methods.ts';
import { Metrics } from '../../../src/service/statistics/metrics.ts';
import { framed, hit } from '../../../testbed/grpc-client.ts';
import { delayedWrites } from '../../app/node/test-service.ts';
import { FakeClock } from '../../fake-clock.ts';
import { serveGrpc } from '../../protocols/grpc/serve.ts';
import { ask, serve } from '../../protocols/http/harness.ts';
import { command, replies, serveResp } from '../../protocols/resp/harness.ts';
import { until } from '../../until.ts';
import { TestGate } from './test-gate.ts';

const shedding = () => Object.assign(new TestGate(), { isShedding: true });

const KEY = { 'Idempotency-Key': 'k' };
const PARTS = JSON.stringify({ counters: ['c', 'd'].map((name) => ({ name, amount: 1 })) });
const SHEDDABLE = [
  ['POST', '/counter/a', '1', {}, 'not-counted'],
  ['POST', '/counter/a?max=5', '1', {}, 'not-counted'],
  ['POST', '/counters', 'a 1\nb 1\n', {}, 'not-counted'],
  ['POST', '/counters?all', PARTS, {}, 'not-counted'],
  ['POST', '/counters', `{"all": true, ${PARTS.slice(1)}`, {}, 'not-counted'],
  ['POST', '/counters', 'a 1\n'.repeat(1_000), {}, 'not-counted'],
  ['GET', '/gateway/g', '', { 'Quorate-Limit': 'limit=5/1m' }, 'not-counted'],
  ['GET', '/counter/a/consistent_value', '', {}, undefined],
  // An earlier attempt may have counted.
  ['POST', '/counter/a', '1', KEY, 'unknown'],
  ['POST', '/counters?all', PARTS, KEY, 'unknown'],
  ['POST', '/counters', `{"all": true, "hold": "i", ${PARTS.slice(1)}`, {}, 'unknown'],
  ['PUT', '/counter/a/holds/h', '1', {}, 'unknown'],
] as const;

for (const [name, extra] of Object.entries({ 'fast path': {}, Koa: { 'Content-Encoding': 'identity' } }))
  test(`${name}: a shed request gets 503 and a true outcome, and never reaches the node`, async (t) => {
    const [gate, metrics] = [shedding(), new Metrics(new FakeClock())];
    const { port, service } = await serve(t, { gate, metrics });
    for (const [method, path, body, own, outcome] of SHEDDABLE) {
      const { status, headers } = await ask(port, method, path, { body, headers: { ...own, ...extra } });
      const found = [
        status,
        headers['counter-outcome'],
        'retry-after' in headers,
        headers['quorate-overloaded'],
      ];
      t.deepEqual(found, [503, outcome, true, 'true'], `${method} ${path}`);
    }
    t.deepEqual(service.calls, []);
    t.true(metrics.http.shed >= SHEDDABLE.length);
    gate.isShedding = false;
    for (const [method, path, body, own] of SHEDDABLE)
      t.true((await ask(port, method, path, { body, headers: { ...own, ...extra } })).status < 300, path);
    for (const path of ['/counter/a', '/counters'])
      t.is((await ask(port, 'POST', path, { body: 'x', headers: extra })).status, 400);
    t.true(gate.isEmpty);
  });

test('probes, operators, local reads, scans, and commits, voids and extensions of holds are never shed', async (t) => {
  const gate = new TestGate();
  const { port } = await serve(t, { gate });
  for (const id of ['x', 'y', 'z']) await ask(port, 'PUT', `/counter/a/holds/${id}`, { body: '1' });
  gate.isShedding = true;
  for (const path of [
    '/livez',
    '/readyz',
    '/status',
    '/metrics',
    '/config',
    '/counter/a',
    '/counters',
    '/counters/sum',
    '/counter/a/holds',
  ])
    t.is((await ask(port, 'GET', path)).status, 200, path);
  t.is(gate.tickets.length, 3);
  t.is((await ask(port, 'POST', '/counter/a/holds/x/extend')).status, 200);
  t.is((await ask(port, 'POST', '/counter/a/holds/x/commit')).status, 200);
  t.is((await ask(port, 'DELETE', '/counter/a/holds/y')).status, 200);
  const requests = [
    { method: 'POST', path: '/counter/a', body: '1' },
    { method: 'POST', path: '/counter/a/holds/z/commit' },
  ];
  const { text } = await ask(port, 'POST', '/counters/batch', { body: JSON.stringify({ requests }) });
  const lines = text.trim().split('\n');
  t.like(
    lines.map((line) => JSON.parse(line)),
    [
      { index: 0, status: 503, outcome: 'not-counted' },
      { index: 1, status: 200, outcome: 'counted' },
    ],
  );
});

test('Redis: each shed command gets NOREPLICAS, and those without a counter still work', async (t) => {
  const gate = shedding();
  const { service, connect } = await serveResp(t, { gate });
  const send = async (...lines: string[]) => {
    const client = await connect();
    client.write([...lines, 'PING'].map(command).join(''));
    return replies(await client.received('PONG'));
  };
  const shed = '-NOREPLICAS this node is overloaded; retry later';
  const lines = ['INCR a', 'INCR a', 'INCR a', 'GET a', 'SET a 5', 'DEL a b'];
  t.is(await send(...lines), `${lines.map(() => shed).join(' ')} +PONG`);
  t.is(await send('MULTI', 'INCR a', 'INCR b', 'EXEC'), `+OK +QUEUED +QUEUED ${shed} +PONG`);
  t.deepEqual(service.calls, []);
  t.is(await send('READONLY', 'GET a'), '+OK $-1 +PONG');
  gate.isShedding = false;
  t.is(await send(...lines), ':1 :2 :3 $1 3 +OK :1 +PONG');
  t.true(gate.isEmpty);
});

test('gRPC: a shed call is UNAVAILABLE, and health checks still pass', async (t) => {
  const gate = shedding();
  const { service, connect } = await serveGrpc(t, {}, { gate });
  const client = connect();
  t.like(await client.shouldRateLimit(hit()), {
    code: 'UNAVAILABLE',
    details: 'this node is overloaded; retry later',
  });
  t.deepEqual(service.calls, []);
  t.like(await client.send(Buffer.alloc(5), { ':path': '/grpc.health.v1.Health/Check' }), { code: 'OK' });
  gate.isShedding = false;
  t.like(await client.shouldRateLimit(hit()), { code: 'OK' });
  t.true(gate.isEmpty);
});

test('gRPC: a call that outlasts its deadline counts as abandoned, even if no cancellation has arrived', (t) => {
  const stream = { closed: false, destroyed: false } as ServerHttp2Stream;
  const isAbandoned = (timeout: string) =>
    new GrpcCall(stream, { 'grpc-timeout': timeout }, new FakeClock()).isAbandoned;
  t.deepEqual(['0m', '1H'].map(isAbandoned), [true, false]);
});

test('gRPC: a canceled call keeps its place until its write ends', async (t) => {
  const gate = new TestGate();
  const { intercept, arrived, release } = delayedWrites();
  const client = (await serveGrpc(t, { intercept }, { gate })).connect();
  const { stream } = client.open();
  stream.end(framed(SHOULD_RATE_LIMIT.requestSerialize(hit())));
  await arrived(1);
  await new Promise<void>((resolve) => stream.close(constants.NGHTTP2_CANCEL, resolve));
  await client.check();
  t.like(gate.tickets, [{ state: 'granted', caller: { isAbandoned: true } }]);
  release();
  await until(() => gate.isEmpty);
});
