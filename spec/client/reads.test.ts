import { once } from 'node:events';
import { createServer, type IncomingMessage, type ServerResponse } from 'node:http';
import type { AddressInfo } from 'node:net';
import test, { type ExecutionContext } from 'ava';
import { Quorate, QuorateError } from '../../clients/js/src/quorate.ts';
import { fullTest } from '../extent.ts';
import { FakeClock } from '../fake-clock.ts';
import { FakeCluster, NO_TIMEOUTS } from './fake-cluster.ts';
import { clientOf } from './idle-clock.ts';

type Handler = (request: IncomingMessage, response: ServerResponse) => void;

/** A client for fake nodes, one per handler. */
async function clientFor(t: ExecutionContext, ...handlers: Handler[]): Promise<Quorate> {
  const servers = handlers.map((handler) => createServer(NO_TIMEOUTS, handler).listen(0, '127.0.0.1'));
  await Promise.all(servers.map((server) => once(server, 'listening')));
  t.teardown(() => {
    for (const server of servers) server.close().closeAllConnections();
  });
  const nodes = servers.map((server) => `http://127.0.0.1:${(server.address() as AddressInfo).port}`);
  return clientOf(t, nodes);
}

test('value and consistentValue return a bigint, and 0 for a missing counter', async (t) => {
  const { urls } = await FakeCluster.start(t);
  const quorate = clientOf(t, urls);
  t.is(await quorate.value('seats'), 0n);
  await quorate.add('seats', 10n ** 20n);
  t.is(await quorate.value('seats'), 10n ** 20n);
  t.is(await quorate.consistentValue('seats'), 10n ** 20n);
});

test('a read fails over to another node, but fails immediately on a permanent error', async (t) => {
  let asked = 0;
  const once: Handler = (request, response) => {
    asked += 1;
    if (asked === 1) request.socket.destroy();
    else response.end('{"value":"5"}');
  };
  t.is(await (await clientFor(t, once, once)).value('seats'), 5n);
  const missing: Handler = (_, response) => response.writeHead(404).end('no such path');
  const quorate = await clientFor(t, missing);
  await t.throwsAsync(quorate.value('seats'), {
    instanceOf: QuorateError,
    message: /returned 404: no such path$/,
  });
  const odd = await clientFor(t, (_, response) => response.end('hello'));
  await t.throwsAsync(odd.value('seats'), {
    instanceOf: QuorateError,
    message: /^expected a value, but .*: hello$/,
  });
});

fullTest('the numbers of reads in flight and of pending reads are limited', async (t) => {
  let [inFlight, peak] = [0, 0];
  const quorate = await clientFor(t, ({ method }, response) => {
    if (method === 'POST') return response.writeHead(404).end();
    inFlight += 1;
    peak = Math.max(peak, inFlight);
    setImmediate(() => {
      inFlight -= 1;
      response.end('{"value":"5"}');
    });
  });
  const reads = Array.from({ length: 10_000 }, () => quorate.value('seats'));
  await t.throwsAsync(quorate.value('seats'), { instanceOf: QuorateError, code: 'too-many-calls' });
  t.is(new Set(await Promise.all(reads)).size, 1);
  t.true(peak > 1 && peak <= 128, `${peak}`);
});

/** Serves 2,500 counters in byte order, like GET /counters. */
const listing: Handler = (request, response) => {
  const names = Array.from({ length: 2_500 }, (_, index) => `shop/ä ${10_000 + index}`);
  const { pathname, searchParams } = new URL(request.url ?? '', 'http://any');
  const after = searchParams.get('after') ?? '';
  const limit = Number(searchParams.get('limit'));
  if (pathname !== '/counters' || searchParams.get('prefix') !== 'shop/')
    return response.writeHead(400).end();
  const rest = names.filter((name) => name > after);
  const page = rest.slice(0, limit);
  const counters = page.map((name) => ({ name, value: name.slice(-5) }));
  response.end(JSON.stringify({ counters, next: rest.length > limit ? page.at(-1) : null }));
};

test('list reads every page', async (t) => {
  const quorate = await clientFor(t, listing, listing);
  const counters = await Array.fromAsync(quorate.list({ prefix: 'shop/' }));
  t.is(counters.length, 2_500);
  t.deepEqual(counters[0], { name: 'shop/ä 10000', value: 10_000n });
  t.deepEqual(counters.at(-1), { name: 'shop/ä 12499', value: 12_499n });
  t.is(new Set(counters.map(({ name }) => name)).size, 2_500);
});

test('list starts after the given name and stops at the limit', async (t) => {
  const quorate = await clientFor(t, listing);
  const some = await Array.fromAsync(quorate.list({ prefix: 'shop/', after: 'shop/ä 10004', limit: 1_200 }));
  t.deepEqual([some.length, some[0]?.value, some.at(-1)?.value], [1_200, 10_005n, 11_204n]);
  await t.throwsAsync(Array.fromAsync(quorate.list({ limit: 0 })), {
    message: /^limit must be at least 1; got 0$/,
  });
});

/** Sends these chunks as an event stream, and then closes the connection or keeps it open. */
const streaming =
  (end: 'ends' | 'stays', ...texts: string[]): Handler =>
  (request, response) => {
    if (request.headers.accept !== 'text/event-stream') return response.writeHead(406).end();
    response.writeHead(200, { 'Content-Type': 'text/event-stream' });
    for (const text of texts) response.write(text);
    if (end === 'ends') response.end();
  };

/** Serves event streams and linearizable reads, each in order. A read without a state returns 503. */
const scripted =
  (streams: Handler[], reads: (object | null)[]): Handler =>
  (request, response) => {
    if (!request.url?.endsWith('/consistent_value')) return streams.shift()?.(request, response);
    const state = reads.shift() ?? null;
    response.writeHead(state === null ? 503 : 200).end(JSON.stringify(state));
  };

test('a watch follows a counter that was restored into a new cluster, where slots start over', async (t) => {
  const streams = [
    streaming('ends', 'id: 40\ndata: 45\n\n'),
    // This node cannot confirm its state, so the client moves on.
    streaming('stays', 'id: 0\ndata: 0\n\n'),
    streaming('ends', 'id: 1\ndata: 42\n\n'),
    streaming('ends', 'id: 2\ndata: 43\n\n'),
    // Another restore, which happens to have the same slot.
    streaming('ends', 'id: 2\ndata: 7\n\n'),
    streaming('stays', 'id: 41\ndata: 8\n\n'),
  ];
  const next = scripted(streams, [null, { slot: '1', value: '42' }, { slot: '2', value: '7' }]);
  const values: bigint[] = [];
  for await (const { value, slot } of (await clientFor(t, next, next)).watch('seats')) {
    values.push(value);
    if (slot === '41') break;
  }
  t.deepEqual(values, [45n, 42n, 43n, 7n, 8n]);
});

test('a watch yields each state, resumes after a disconnect, and never goes back to an older state', async (t) => {
  const connections = [
    streaming('ends', 'id: 3\nda', 'ta: 30\n\n', ':\n\n'),
    streaming('ends', 'id: 5\r\ndata: 50\r\n\r\nid: 6\ndata: 6'),
    streaming('stays', 'id: 4\ndata: 40\n\n'),
    streaming('ends', 'id: 7\ndata: 50\n\n'),
    streaming('stays', 'id: 9\ndata: 0\n\n'),
  ];
  const next = scripted(connections, [{ slot: '5', value: '50' }]);
  const quorate = await clientFor(t, next, next);
  const states = quorate.watch('seats');
  const received = [await states.next(), await states.next(), await states.next()].map(({ value }) => value);
  t.deepEqual(received, [
    { slot: '3', value: 30n },
    { slot: '5', value: 50n },
    { slot: '9', value: 0n },
  ]);
  await states.return(undefined);
});

test("a watch notices when the counter returns to a lagging node's stale value", async (t) => {
  const streams = [
    streaming('ends', 'id: a9\ndata: 60\n\n'),
    // Once it has caught up, this node finds the value unchanged and sends nothing more.
    streaming('stays', 'id: a4\ndata: 40\n\n'),
    streaming('stays', 'id: b12\ndata: 40\n\n'),
  ];
  const states = (await clientFor(t, scripted(streams, [{ slot: 'b10', value: '60' }]))).watch('seats');
  t.deepEqual((await states.next()).value, { slot: 'a9', value: 60n });
  t.deepEqual((await states.next()).value, { slot: 'b12', value: 40n });
  await states.return(undefined);
});

test('a watch closes its connection when its signal aborts or its loop exits', async (t) => {
  const closed: Promise<unknown>[] = [];
  const quorate = await clientFor(t, (request, response) => {
    closed.push(once(response, 'close'));
    streaming('stays', 'id: 1\ndata: 1\n\n')(request, response);
  });
  const controller = new AbortController();
  for await (const { value } of quorate.watch('seats', { signal: controller.signal })) {
    t.is(value, 1n);
    controller.abort();
  }
  for await (const _ of quorate.watch('seats')) break;
  t.is(closed.length, 2);
  await Promise.all(closed);
  for await (const _ of quorate.watch('seats', { signal: controller.signal })) t.fail();
});

// Node.js 26.15 keeps connecting for 10 s after a fetch is aborted.
test('on Node.js, watches and reports use the same transport as other calls', async (t) => {
  const modes: unknown[] = [];
  const quorate = await clientFor(t, (request, response) => {
    modes.push(request.headers['sec-fetch-mode']);
    response.writeHead(request.url === '/livez' ? 200 : 400).end();
  });
  await t.throwsAsync(quorate.watch('seats').next(), { message: /returned 400/ });
  await t.throwsAsync(quorate.usageReport({ prefix: 'seats' }).next(), { message: /returned 400/ });
  t.deepEqual(modes, [undefined, undefined, undefined], 'only fetch sends Sec-Fetch-Mode');
});

test('a watch fails if the response is not an event stream', async (t) => {
  const quorate = await clientFor(t, (_, response) => response.end('5'));
  const message = /returned 200 instead of an event stream: 5$/;
  await t.throwsAsync(quorate.watch('seats').next(), { instanceOf: QuorateError, message });
});

test('a watch reports an expired window once, even though the expiry does not advance the slot', async (t) => {
  const streams = [
    ...[5, 0, 5, 0].map((value) => streaming('ends', `id: 1\ndata: ${value}\n\n`)),
    streaming('stays', 'id: 2\ndata: 1\n\n'),
  ];
  const quorate = await clientFor(t, scripted(streams, [{ slot: '1', value: '0' }]));
  const values: bigint[] = [];
  for await (const { value, slot } of quorate.watch('calls')) {
    values.push(value);
    if (slot === '2') break;
  }
  t.deepEqual(values, [5n, 0n, 1n]);
});

test('a custom fetch is not called as a method, which browsers reject', async (t) => {
  async function fetch(this: unknown) {
    return Response.json({ value: this === undefined ? '1' : '0' });
  }
  t.is(await new Quorate({ nodes: ['http://a'], fetch }, new FakeClock()).value('a'), 1n);
});
