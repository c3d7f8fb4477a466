/** The order of pipelined requests, and the memory and CPU that one connection can take. */
import { once } from 'node:events';
import { connect, type Socket } from 'node:net';
import { setImmediate } from 'node:timers/promises';
import type Router from '@koa/router';
import test, { type ExecutionContext } from 'ava';
import * as fc from 'fast-check';
import { MAX_HTTP_BUFFERED_BYTES, MAX_PIPELINED, MIN_IDLE_MS, TICK_MS } from '../../../src/base/limits.ts';
import { Exchange } from '../../../src/protocols/http/wire/exchange.ts';
import { ALL_HTTP_BYTES_PER_TURN, HTTP_BYTES_PER_TURN } from '../../../src/protocols/http/wire/fast-path.ts';
import { Authenticator } from '../../../src/service/auth/authenticator.ts';
import { type Call, delayedWrites, type TestServiceOptions } from '../../app/node/test-service.ts';
import { runs } from '../../extent.ts';
import { tokensOf } from '../../service/auth/access.ts';
import { until } from '../../until.ts';
import { connectRaw, get, post, serve, TO_NODE_HTTP, withoutSlots } from './harness.ts';

const KEY = 'Idempotency-Key: order-';
const CLOSE = get('/livez', 'Connection: close');
const CHUNKED = `${post('c', '').replace('Content-Length: 0', 'Transfer-Encoding: chunked')}3\r\n6\n\n\r\n0\r\n\r\n`;

const REQUESTS = [
  post('c', '5'),
  post('c', '3', TO_NODE_HTTP),
  post('c?max=20', '4'),
  post('c', '{"amount": 9, "max": 20}'),
  post('c', '2', `${KEY}1`),
  post('%63', '1', `${KEY}2`),
  post('c/holds/a?max=20', '6').replace('POST', 'PUT'),
  post('c/holds/a/commit', ''),
  post('c/holds/a', '').replace('POST', 'DELETE'),
  get('/counter/c/holds/a'),
  get('/counter/c/quota?max=20'),
  post('c', '7').replace('POST', 'PUT'),
  post('c', '').replace('POST', 'DELETE'),
  post('c', 'c 1\nc 2\n').replace('/counter/c', '/counters'),
  `${post('c', '8')}\r\n`,
  CHUNKED,
  get('/counter/c'),
  get('/counter/c', TO_NODE_HTTP),
  get('/counter/c/consistent_value'),
  get('/counter/c/consistent_value?nodes=all'),
  get('/counters?sum'),
];

async function waitTurns(count: number): Promise<void> {
  for (let turn = 0; turn < count; turn += 1) await setImmediate();
}

/** Delays requests by some turns. Like a cluster, it keeps the order within each kind of request but not across kinds. */
function slowService([increments, steps, keyed, reads]: readonly number[]): TestServiceOptions {
  const turnsFor = ({ request }: Call) => {
    if (request.type !== 'operations') return request.type === 'sum' ? increments : reads;
    const [step] = request.operations;
    if (step?.key === undefined) return steps;
    return 'amount' in step && step.amount !== 1n ? keyed : 0;
  };
  return {
    intercept(call) {
      if (call.request.type === 'local read') call.proceed();
      else void waitTurns(turnsFor(call) ?? 0).then(() => call.proceed());
    },
  };
}

/** The status and body of each response. */
function responsesIn(text: string): string[] {
  return withoutSlots(text)
    .split(/(?=HTTP\/1\.1 )/)
    .map((response) => response.replace(/\r\n.*\r\n\r\n/s, ': '));
}

test('pipelined requests of any kind get the same responses as requests sent one at a time', async (t) => {
  const pipelines = fc.array(fc.constantFrom(...REQUESTS), { minLength: 2, maxLength: 8 });
  const delays = fc.array(fc.nat(4), { minLength: 4, maxLength: 4 });
  await fc.assert(
    fc.property(pipelines, delays, async (requests, delay) => {
      const [one, other] = [await serve(t), await serve(t, slowService(delay))];
      const [sequential, pipelined] = [await connectRaw(t, one.port), await connectRaw(t, other.port)];
      for (const [index, request] of [...requests, CLOSE].entries()) {
        sequential.write(request);
        await sequential.received((text) => text.split('HTTP/1.1 ').length > index + 1);
      }
      pipelined.write(requests.join('') + CLOSE);
      const [actual, expected] = [await pipelined.closed(), await sequential.closed()];
      t.deepEqual(responsesIn(actual), responsesIn(expected), JSON.stringify({ requests, delay }));
    }),
    { numRuns: runs(40) },
  );
});

test('a consistent read does not join the reads of an earlier turn, which could return a newer value', async (t) => {
  const { service, send } = await serve(t, { intercept() {} });
  const read = get('/counter/c/consistent_value');
  const { client, socket } = await send(read.repeat(2));
  client.write(read);
  await until(() => socket.bytesRead === 3 * read.length);
  await waitTurns(2);
  t.is(service.calls.length, 2);
});

test('plain increments are in flight together, even after a request that node:http served', async (t) => {
  const { intercept, arrived } = delayedWrites();
  const { port } = await serve(t, { intercept });
  const client = await connectRaw(t, port);
  client.write(get('/livez') + post('c', '1').repeat(MAX_PIPELINED));
  await t.notThrowsAsync(arrived(MAX_PIPELINED));
});

test('half-closing after a mixed pipeline still gets every response', async (t) => {
  const { port } = await serve(t, slowService([2, 1, 1, 1]));
  const client = await connectRaw(t, port);
  client.write(get('/livez') + post('c', '5') + CHUNKED + post('c', '1'));
  client.endWriting();
  const bodies = responsesIn(await client.closed()).map((response) => response.split(': ')[1]);
  t.deepEqual(bodies, ['ok', '5', '11', '12']);
});

test('a graceful shutdown waits for an increment that follows a request to node:http', async (t) => {
  const { intercept, arrived, release } = delayedWrites();
  const { service, send, stop } = await serve(t, { intercept });
  const { client: idle } = await send('');
  const { client } = await send(get('/livez') + post('c', '1'));
  await arrived(1);
  const stopped = stop(60_000);
  service.clock.advance(MIN_IDLE_MS);
  await idle.closed();
  release();
  t.regex(await client.closed(), /Connection: close\r\n\r\n1$/);
  await service.clock.elapse(TICK_MS);
  t.deepEqual(await stopped, { cut: 0 });
});

test('node:http gets exactly one request head, wherever the input is split', (t) => {
  const [first, second] = [get('/livez'), get('/readyz')];
  for (let at = 1; at < first.length; at += 1) {
    const exchange = new Exchange();
    t.is(exchange.take(first.slice(0, at)) + exchange.take(first.slice(at) + second), first);
  }
});

test('a request that arrives one byte at a time is served', async (t) => {
  const { port } = await serve(t);
  const socket = connect({ port, host: '127.0.0.1', noDelay: true });
  const response = socket.toArray();
  for (const byte of post('c', '5') + CHUNKED + CLOSE) {
    socket.write(byte);
    await waitTurns(2);
  }
  t.regex((await response).join(''), /\r\n\r\n5HTTP.*\r\n\r\n11HTTP.*ok$/s);
});

test('a body in many one-byte chunks arrives intact', async (t) => {
  const { port } = await serve(t);
  const client = await connectRaw(t, port);
  const digits = '1234567890'.repeat(90);
  const chunks = digits.replace(/./g, '1\r\n$&\r\n');
  client.write(`${CHUNKED.slice(0, CHUNKED.indexOf('\r\n\r\n'))}\r\n\r\n${chunks}0\r\n\r\n${CLOSE}`);
  t.is(responsesIn(await client.closed())[0], `HTTP/1.1 200 OK: ${digits}`);
});

test('a watch ends if its client half-closed the connection before the watch began', async (t) => {
  const { intercept, arrived, release } = delayedWrites();
  const { send } = await serve(t, { intercept });
  const { client, socket } = await send(post('c', '1') + get('/counter/c', 'Accept: text/event-stream'));
  client.endWriting();
  await arrived(1);
  await until(() => socket.readableEnded);
  release();
  t.is(responsesIn(await client.closed()).length, 2);
});

/** A client that never reads. */
async function connectDeaf(t: ExecutionContext, port: number): Promise<Socket> {
  const socket = connect({ port, host: '127.0.0.1' }).pause();
  t.teardown(() => socket.destroy());
  await once(
    socket.on('error', () => {}),
    'connect',
  );
  return socket;
}

/** `GET /large` returns `bytes` bytes. `sockets` has the server's socket for each request so far. */
function largeResponses(bytes: number) {
  const body = Buffer.alloc(bytes);
  const sockets: Socket[] = [];
  const peerRoutes = (router: Router) =>
    router.get('/large', (ctx) => {
      sockets.push(ctx.req.socket);
      ctx.body = body;
    });
  const requested = async (count: number) => {
    while (sockets.length < count) await setImmediate();
    await waitTurns(50);
  };
  return { peerRoutes, sockets, requested };
}

test('a client that never reads holds one response, and its further input stays in the kernel', async (t) => {
  // Larger than the kernel's socket buffers.
  const { peerRoutes, sockets, requested } = largeResponses(30_000_000);
  const { port } = await serve(t, { peerRoutes });
  (await connectDeaf(t, port)).write(get('/large').repeat(50_000));
  await requested(1);
  t.is(sockets.length, 1);
  t.true((sockets[0]?.bytesRead ?? Infinity) <= HTTP_BYTES_PER_TURN + 65_536);
});

test('serving pipelined requests does not read further ahead', async (t) => {
  const { peerRoutes, sockets, requested } = largeResponses(1);
  const { port } = await serve(t, { peerRoutes });
  (await connectDeaf(t, port)).write(get('/large').repeat(50_000));
  await requested(50);
  const served = sockets.length * get('/large').length;
  t.true((sockets[0]?.bytesRead ?? Infinity) <= served + HTTP_BYTES_PER_TURN + 65_536);
});

test('when all connections together buffer too much, the least privileged that has been stuck longest is closed', async (t) => {
  const { peerRoutes, sockets, requested } = largeResponses(0.3 * MAX_HTTP_BUFFERED_BYTES);
  const authenticator = new Authenticator(tokensOf({ billing: { read: ['a'] }, customer: { read: ['ab'] } }));
  const { port } = await serve(t, { peerRoutes, authenticator });
  for (const [at, token] of ['billing', 'customer', 'customer', 'customer'].entries()) {
    (await connectDeaf(t, port)).write(get('/large', `Authorization: Bearer ${token}`));
    await requested(at + 1);
  }
  t.deepEqual(
    sockets.map(({ destroyed }) => destroyed),
    [false, true, false, false],
  );
});

/** Counts calls of `note`, and keeps the highest count within one turn of the event loop. */
function perTurn() {
  const counts = { now: 0, max: 0 };
  const note = () => {
    if (counts.now === 0) void setImmediate().then(() => (counts.now = 0));
    counts.now += 1;
    counts.max = Math.max(counts.max, counts.now);
  };
  return { counts, note };
}

test('a long pipeline on the fast path yields to the event loop', async (t) => {
  const { counts, note } = perTurn();
  const { port } = await serve(t, {
    intercept({ proceed }) {
      note();
      proceed();
    },
  });
  const client = await connectRaw(t, port);
  client.write(get('/counter/c').repeat(3_000) + CLOSE);
  t.is(responsesIn(await client.closed()).length, 3_001);
  // Our turns may not line up with the connection's, so one of ours can include two of its budgets.
  t.true(counts.max <= 2 * MAX_PIPELINED, `${counts.max} requests in one turn`);
});

test('many connections that pipeline at the same moment share one budget per turn', async (t) => {
  const { counts, note } = perTurn();
  const { port, sockets } = await serve(t, {
    intercept({ proceed }) {
      note();
      proceed();
    },
  });
  const clients = await Promise.all(Array.from({ length: 32 }, () => connectRaw(t, port)));
  await until(() => sockets.length === clients.length);
  for (const client of clients) client.write(get('/counter/c').repeat(200) + CLOSE);
  await Promise.all(clients.map((client) => client.closed()));
  const budget = (MAX_PIPELINED * ALL_HTTP_BYTES_PER_TURN) / HTTP_BYTES_PER_TURN;
  t.true(counts.max <= 2 * budget, `${counts.max} requests in one turn`);
});

test('a pipeline of requests for node:http yields after each one', async (t) => {
  const { counts, note } = perTurn();
  const { port } = await serve(t, {
    readiness() {
      note();
      return { ready: true, reason: '' };
    },
  });
  const client = await connectRaw(t, port);
  client.write(get('/readyz').repeat(100) + CLOSE);
  t.is(responsesIn(await client.closed()).length, 101);
  t.true(counts.max <= 2, `${counts.max} requests in one turn`);
});
