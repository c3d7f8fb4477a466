/** How each protocol uses the shedder. spec/net/shedder.test.ts tests when it sheds. */

import { constants } from 'node:http2';
import { mock } from 'node:test';
import test from 'ava';
import { SHOULD_RATE_LIMIT } from '../../src/grpc/methods.ts';
import { MAX_CONCURRENT_LISTS } from '../../src/limits.ts';
import type { Holder } from '../../src/net/pool.ts';
import { hasGivenUp, type SheddableCaller, Shedder } from '../../src/net/shedder.ts';
import { Metrics } from '../../src/statistics/metrics.ts';
import { eventually } from '../cluster/processes.ts';
import { framed, hit } from '../grpc/client.ts';
import { serveGrpc } from '../grpc/serve.ts';
import { ask, connectRaw, post, serve } from '../http/harness.ts';
import { command, replies, serveResp } from '../resp/harness.ts';
import { delayedWrites, type Intercept } from './test-service.ts';

class Switch extends Shedder {
  isOn = true;
  admitted = 0;
  released = 0;
  abandoned = 0;

  override admit(holder: Holder, caller: SheddableCaller): boolean {
    if (this.isOn) return false;
    this.admitted += 1;
    return super.admit(holder, caller);
  }

  override release(holder: Holder, caller: SheddableCaller): void {
    this.released += 1;
    if (hasGivenUp(caller)) this.abandoned += 1;
    super.release(holder, caller);
  }
}

const KEY = { 'Idempotency-Key': 'k' };
const PARTS = JSON.stringify({ counters: ['c', 'd'].map((name) => ({ name, amount: 1 })) });
const SHEDDABLE = [
  ['POST', '/counter/a', '1', {}, 'not-counted'],
  ['POST', '/counter/a?max=5', '1', {}, 'not-counted'],
  ['POST', '/counters', 'a 1\nb 1\n', {}, 'not-counted'],
  ['POST', '/counters?all', PARTS, {}, 'not-counted'],
  ['GET', '/gateway/g', '', { 'Quorate-Limit': 'limit=5/1m' }, 'not-counted'],
  ['GET', '/counter/a/consistent_value', '', {}, undefined],
  // An earlier attempt may have counted.
  ['POST', '/counter/a', '1', KEY, 'unknown'],
  ['POST', '/counters?all', PARTS, KEY, 'unknown'],
  ['PUT', '/counter/a/holds/h', '1', {}, 'unknown'],
] as const;

for (const [name, extra] of Object.entries({ 'fast path': {}, Koa: { 'Content-Encoding': 'identity' } }))
  test(`${name}: a shed request gets 503 and a true outcome, and never reaches the node`, async (t) => {
    const [shedder, metrics] = [new Switch(), new Metrics()];
    const { port, service } = await serve(t, { shedder, metrics });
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
    shedder.isOn = false;
    for (const [method, path, body, own] of SHEDDABLE)
      t.true((await ask(port, method, path, { body, headers: { ...own, ...extra } })).status < 300, path);
    for (const path of ['/counter/a', '/counters'])
      t.is((await ask(port, 'POST', path, { body: 'x', headers: extra })).status, 400);
    t.like(shedder, { admitted: SHEDDABLE.length + 2, released: SHEDDABLE.length + 2 });
  });

test('probes, operators, local reads, and commits, voids and extensions of holds are never shed', async (t) => {
  const shedder = Object.assign(new Switch(), { isOn: false });
  const { port } = await serve(t, { shedder });
  for (const id of ['x', 'y', 'z']) await ask(port, 'PUT', `/counter/a/holds/${id}`, { body: '1' });
  shedder.isOn = true;
  for (const path of ['/livez', '/readyz', '/status', '/metrics', '/config', '/counter/a'])
    t.is((await ask(port, 'GET', path)).status, 200, path);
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

test('the limit on concurrent sums also covers those that arrive during an overload', async (t) => {
  const shedder = Object.assign(new Switch(), { isOn: false });
  let isEndless = true;
  t.teardown(() => {
    isEndless = false;
  });
  const { port } = await serve(t, {
    shedder,
    list(_, __, prefix) {
      return { type: 'page', values: [], records: [], next: isEndless && prefix === 'a' ? 'a' : null };
    },
  });
  const sum = (prefix: string) => ask(port, 'GET', `/counters/sum?prefix=${prefix}`);
  const sums = Array.from({ length: MAX_CONCURRENT_LISTS + 1 }, () => sum('a'));
  t.like(await Promise.race(sums), { status: 503 });
  shedder.isOn = true;
  t.like(await sum('b'), { status: 503 });
  isEndless = false;
  await Promise.all(sums);
});

/** Gives each caller room for two requests. */
class Narrow extends Shedder {
  isBusy = false;
  inFlight = 0;
  peak = 0;

  override get isSaturated(): boolean {
    return this.isBusy;
  }

  override hasRoom(): boolean {
    return this.inFlight < 2;
  }

  override admit(): boolean {
    this.peak = Math.max(this.peak, ++this.inFlight);
    return true;
  }

  override release(): void {
    this.inFlight -= 1;
  }
}

const NAMES = ['a', 'b', 'c', 'd', 'e'];
const ADDS = NAMES.map((name) => ({ method: 'POST', path: `/counter/${name}`, body: '1' }));
const nextTurn: Intercept = (call) => void setImmediate(call.proceed);

async function statusesOf(port: number, requests: readonly object[]): Promise<number[]> {
  const { text } = await ask(port, 'POST', '/counters/batch', { body: JSON.stringify({ requests }) });
  const lines = text
    .trim()
    .split('\n')
    .map((line) => JSON.parse(line));
  return lines.sort((a, b) => a.index - b.index).map(({ status }) => status);
}

test('Redis: a pipeline starts its commands as there is room', async (t) => {
  const shedder = new Narrow();
  const client = await (await serveResp(t, { shedder, intercept: nextTurn })).connect();
  client.write([...NAMES.map((name) => `INCR ${name}`), 'PING'].map(command).join(''));
  t.is(replies(await client.received('PONG')), ':1 :1 :1 :1 :1 +PONG');
  t.is(shedder.peak, 2);
});

test('HTTP: a pipeline starts its requests as there is room', async (t) => {
  const shedder = new Narrow();
  const { port } = await serve(t, { shedder, intercept: nextTurn });
  const client = await connectRaw(t, port);
  client.write([...NAMES.map((name) => post(name, '1')), post('last', '4242')].join(''));
  await client.received('\r\n\r\n4242');
  t.is(shedder.peak, 2);
});

test.serial('a batch starts its requests as there is room', async (t) => {
  const shedder = Object.assign(new Narrow(), { isBusy: true });
  const { port } = await serve(t, { shedder, intercept: nextTurn });
  mock.timers.enable({ apis: ['setTimeout'] });
  t.teardown(() => mock.timers.reset());
  t.deepEqual(await statusesOf(port, ADDS), [200, 200, 200, 200, 200]);
  t.is(shedder.peak, 2);
});

for (const [isBusy, status] of [
  [true, 503],
  [false, 200],
] as const)
  test(`batched adds that find no room get ${status} at ${isBusy ? 'a busy' : 'an idle'} node, and commits are served`, async (t) => {
    const shedder = Object.assign(new Narrow(), { isBusy });
    const { port } = await serve(t, { shedder });
    await ask(port, 'PUT', '/counter/held/holds/h', { body: '1' });
    shedder.inFlight = 2;
    const commit = { method: 'POST', path: '/counter/held/holds/h/commit' };
    t.deepEqual(await statusesOf(port, [...ADDS, commit]), [...ADDS.map(() => status), 200]);
    t.is((await ask(port, 'GET', '/counter/a/value')).text.trim(), isBusy ? '0' : '1');
  });

test('Redis: each shed command gets NOREPLICAS, and those without a counter still work', async (t) => {
  const shedder = new Switch();
  const { service, connect } = await serveResp(t, { shedder });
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
  shedder.isOn = false;
  t.is(await send(...lines), ':1 :2 :3 $1 3 +OK :1 +PONG');
  t.true(shedder.admitted > 0);
  t.is(shedder.released, shedder.admitted);
});

test('gRPC: a shed call is UNAVAILABLE, and health checks still pass', async (t) => {
  const shedder = new Switch();
  const { service, connect } = await serveGrpc(t, {}, { shedder });
  const client = connect();
  t.like(await client.shouldRateLimit(hit()), {
    code: 'UNAVAILABLE',
    details: 'this node is overloaded; retry later',
  });
  t.deepEqual(service.calls, []);
  t.like(await client.send(Buffer.alloc(5), { ':path': '/grpc.health.v1.Health/Check' }), { code: 'OK' });
  shedder.isOn = false;
  t.like(await client.shouldRateLimit(hit()), { code: 'OK' });
  await eventually('the call is released', async () => shedder.released === 1 || null);
  t.is(shedder.abandoned, 0);
});

test('gRPC: a call that outlasts its deadline counts as abandoned, even if no cancellation has arrived', async (t) => {
  const shedder = Object.assign(new Switch(), { isOn: false });
  const { intercept, release } = delayedWrites();
  const { connect } = await serveGrpc(t, { intercept }, { shedder });
  t.like(await connect().shouldRateLimit(hit(), { 'grpc-timeout': '20m' }), { code: 'DEADLINE_EXCEEDED' });
  release();
  await eventually('the call is released', async () => shedder.released === 1 || null);
  t.is(shedder.abandoned, 1);
});

test('gRPC: a canceled call is part of the backlog until its write ends', async (t) => {
  const shedder = Object.assign(new Switch(), { isOn: false });
  const { intercept, arrived, release } = delayedWrites();
  const client = (await serveGrpc(t, { intercept }, { shedder })).connect();
  const [unsent, sent] = [client.open(), client.open()];
  sent.stream.end(framed(SHOULD_RATE_LIMIT.requestSerialize(hit())));
  await arrived(1);
  for (const { stream } of [sent, unsent]) stream.close(constants.NGHTTP2_CANCEL);
  await eventually('the call without a message is released', async () => shedder.released > 0 || null);
  await client.check();
  t.like(shedder, { admitted: 2, released: 1 });
  release();
  await eventually('the other call is released', async () => shedder.released === 2 || null);
});
