import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import test from 'ava';
import { Nodes } from '../../client/src/nodes.ts';
import { NotCounted, OutOfBounds, Quorate } from '../../client/src/quorate.ts';
import { freePorts } from '../cluster/processes.ts';
import { FakeCluster, type Received } from './fake-cluster.ts';
import { counted, type Sent, scripted } from './scripted.ts';

/** For tests that count requests: a busy machine causes no repeats. */
const patient = (nodes: string[]) => new Quorate({ nodes, timeout: 60_000, attemptTimeout: 5_000 });
const keyOf = ({ key }: Received) => `${key.id}/${key.number}`;
const sumOf = ({ step }: Received) => (step.type === 'add' ? step.amount : null);

test('amounts that are added at the same time travel as one request, and each call gets its own value', async (t) => {
  const { urls, asked } = await FakeCluster.start(t);
  const quorate = patient(urls);
  const amounts = Array.from({ length: 100 }, (_, index) => index);
  const responses = await Promise.all(amounts.map((amount) => quorate.add('seats', amount)));
  t.deepEqual(asked.map(sumOf), [4_950n]);
  let sum = 0n;
  for (const [index, { value, applied, slot }] of responses.entries()) {
    sum += BigInt(index);
    t.deepEqual([value, applied, slot], [sum, BigInt(index), 1]);
  }
});

test('amounts that come while a request is under way gather for the next one, which has the next number', async (t) => {
  const cluster = await FakeCluster.start(t);
  const quorate = patient(cluster.urls);
  const later: Promise<unknown>[] = [];
  cluster.arrived = () => {
    cluster.arrived = () => {};
    for (let count = 0; count < 5; count += 1) later.push(quorate.add('seats', 2));
  };
  t.is((await quorate.add('seats', 1)).value, 1n);
  await Promise.all(later);
  t.deepEqual(cluster.asked.map(sumOf), [1n, 10n]);
  const [first, second] = cluster.asked.map(({ key }) => key);
  t.deepEqual(second, { id: first?.id ?? '', number: 2 });
});

test('a sum has no more digits than a node takes', async (t) => {
  const { urls, asked } = await FakeCluster.start(t);
  const quorate = patient(urls);
  const large = 9n * 10n ** 29n;
  await Promise.all([quorate.add('seats', large), quorate.add('seats', large)]);
  t.deepEqual(asked.map(sumOf), [large, large]);
});

test('a negative amount without a bound is refused, and not hidden in a sum', async (t) => {
  const { urls, asked } = await FakeCluster.start(t);
  const quorate = patient(urls);
  const sum = quorate.add('seats', 5);
  await t.throwsAsync(quorate.add('seats', -1), {
    instanceOf: NotCounted,
    message: /requires a lower bound/,
  });
  t.is((await sum).value, 5n);
  t.deepEqual(asked.map(sumOf), [5n]);
});

test('a change whose answer is lost is repeated at another node with its key, and counts once', async (t) => {
  const cluster = await FakeCluster.start(t);
  cluster.fault = () => (cluster.asked.length === 1 ? 'answer lost' : null);
  const quorate = new Quorate({ nodes: cluster.urls, timeout: 60_000, attemptTimeout: 300 });
  t.is((await quorate.add('seats', 2)).value, 2n);
  t.true(new Set(cluster.asked.map(({ node }) => node)).size > 1);
  t.is(new Set(cluster.asked.map(keyOf)).size, 1);
  // Its key is free again.
  const [first] = cluster.asked;
  await quorate.add('seats', 2);
  t.deepEqual(cluster.asked.at(-1)?.key, { id: first?.key.id ?? '', number: 2 });
  t.is(cluster.value('seats'), 4n);
});

test('a change within bounds is a request of its own; beyond them it is OutOfBounds, with the value', async (t) => {
  const { urls, asked } = await FakeCluster.start(t);
  const quorate = patient(urls);
  const calls = Array.from({ length: 5 }, () => quorate.add('seats', 2, { max: 7 }));
  const results = await Promise.allSettled(calls);
  t.is(results.filter(({ status }) => status === 'fulfilled').length, 3);
  t.is(asked.length, 5);
  t.is(new Set(asked.map(({ key }) => key.id)).size, 5);
  const error = await t.throwsAsync(quorate.add('seats', 2, { max: 7 }), { instanceOf: OutOfBounds });
  t.deepEqual([error?.value, error?.retryAfter], [6n, null]);
  t.is(error?.code, 'out-of-bounds');
  t.is(error?.message, 'the value is 6: adding 2 would exceed max=7; nothing was changed');
  t.like(await quorate.add('seats', 5, { max: 7, saturate: true }), { value: 7n, applied: 1n });
  t.like(await quorate.add('seats', -3, { min: 0 }), { value: 4n, applied: -3n });
  t.is(await quorate.reset('seats'), 4n);
  t.is(await quorate.consistentValue('seats'), 0n);
});

test('a set whose response is lost is retried without overwriting a later write', async (t) => {
  const cluster = await FakeCluster.start(t, 1);
  let isFirst = true;
  const loseFirstResponse: typeof fetch = async (...request) => {
    const response = await fetch(...request);
    if (!isFirst) return response;
    isFirst = false;
    await patient(cluster.urls).add('c', 1);
    throw new Error('connection reset');
  };
  const quorate = new Quorate({ nodes: cluster.urls, timeout: 60_000, fetch: loseFirstResponse });
  t.deepEqual(await quorate.set('c', -5), { value: -5n, ttlMs: null });
  t.deepEqual(await quorate.get('c'), { value: -4n, ttlMs: null });
});

test('set rejects options that would silently drop the TTL', async (t) => {
  const cluster = await FakeCluster.start(t, 1);
  for (const options of [60, { window: '60s' }, { ttl: 0 }, { ttl: null }, { ttl: '' }])
    await t.throwsAsync(patient(cluster.urls).set('c', 1, options as never), { name: 'NotCounted' });
  t.deepEqual(cluster.asked, []);
});

test('windows and limits: the answers tell how many seconds are left', async (t) => {
  const { urls } = await FakeCluster.start(t);
  const quorate = patient(urls);
  const { ttlMs } = await quorate.add('alice', 1, { max: 1, window: '60s' });
  t.true(ttlMs !== null && ttlMs > 50_000 && ttlMs <= 60_000);
  const full = await t.throwsAsync(quorate.add('alice', 1, { max: 1, window: 60_000 }), {
    instanceOf: OutOfBounds,
  });
  t.true(Number(full?.retryAfter) > 50);
  const limits = [
    { max: 5, window: '1m' },
    { max: 7, window: '1d' },
  ];
  await quorate.add('bob', 5, { limits });
  await t.throwsAsync(quorate.add('bob', 1, { limits }), {
    instanceOf: OutOfBounds,
    message: /adding 1 would exceed a limit/,
  });
});

test('a counter has a bounded number of requests under way', async (t) => {
  const cluster = await FakeCluster.start(t);
  const quorate = patient(cluster.urls);
  let [inFlight, peak] = [0, 0];
  const later: Promise<unknown>[] = [];
  cluster.arrived = async () => {
    if (later.length < 100) later.push(quorate.add('seats', 1, { max: 1_000 }));
    inFlight += 1;
    peak = Math.max(peak, inFlight);
    await new Promise(setImmediate);
    inFlight -= 1;
  };
  await Promise.all(Array.from({ length: 100 }, () => quorate.add('seats', 1, { max: 1_000 })));
  await Promise.all(later);
  t.true(peak <= 16, `${peak}`);
  t.is(new Set(cluster.asked.map(({ key }) => key.id)).size, 16);
  t.is(cluster.value('seats'), 200n);
});

test('calls beyond the bound are refused', async (t) => {
  const { urls } = await FakeCluster.start(t);
  const quorate = patient(urls);
  const calls = Array.from({ length: 10_000 }, () => quorate.add('seats'));
  await t.throwsAsync(quorate.add('seats'), { instanceOf: NotCounted, message: /10000 calls wait/ });
  t.is((await Promise.all(calls)).at(-1)?.value, 10_000n);
  await quorate.add('seats');
});

test('a request that found nobody listening was surely not sent', async (t) => {
  const [port] = await freePorts(1);
  const nodes = new Nodes([`http://127.0.0.1:${port}`], 5_000, fetch);
  for await (const attempt of nodes.attempts('seats', performance.now() + 60_000)) {
    const reply = await nodes.request(attempt, {
      method: 'POST',
      path: '/counter/seats',
      headers: {},
      body: '1',
    });
    t.like(reply, { status: 0, isSent: false });
    t.regex(reply.reason, /could not be reached: ECONNREFUSED$/);
    break;
  }
});

test('an answer that came while this process was busy is not late', async (t) => {
  const { quorate, sent } = scripted(
    () =>
      new Promise((resolve) => {
        // The timers of Node.js run between the two.
        setImmediate(() => setImmediate(() => resolve(counted({} as Sent))));
        const from = performance.now();
        while (performance.now() - from < 60);
      }),
    { attemptTimeout: 50 },
  );
  await quorate.add('seats');
  t.is(sent.length, 1);
});

test('a redirect is not followed: the GET that it makes of a POST would seem to count', async (t) => {
  const server = createServer((request, response) => {
    response.setHeader('Counter-Outcome', 'counted');
    if (request.method === 'GET') response.end('{"value":"5","slot":1}');
    else response.writeHead(301, { Location: '/other', 'Counter-Outcome': 'not-counted' }).end();
  }).listen(0, '127.0.0.1');
  t.teardown(() => server.close().closeAllConnections());
  await once(server, 'listening');
  const { port } = server.address() as AddressInfo;
  await t.throwsAsync(patient([`http://127.0.0.1:${port}`]).add('seats'), { instanceOf: NotCounted });
});
