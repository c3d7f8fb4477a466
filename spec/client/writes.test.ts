import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import test from 'ava';
import { ATTEMPT_TIMEOUT_MS } from '../../clients/js/src/limits.ts';
import { Nodes } from '../../clients/js/src/nodes.ts';
import { NotCounted, OutOfBounds, Quorate } from '../../clients/js/src/quorate.ts';
import { freePorts } from '../../testbed/cluster/processes.ts';
import { FakeClock } from '../fake-clock.ts';
import { until } from '../until.ts';
import { FakeCluster, NO_TIMEOUTS, type Received } from './fake-cluster.ts';
import { clientOf, networkClock } from './idle-clock.ts';
import { counted, scripted } from './scripted.ts';

const keyOf = ({ key }: Received) => `${key?.id}/${key?.sequence?.number}`;
const sumOf = ({ step }: Received) => (step.type === 'add' ? step.amount : null);

test('increments of a counter without a policy share one request, and each call gets its own value', async (t) => {
  const { urls, received } = await FakeCluster.start(t);
  const quorate = clientOf(t, urls);
  const amounts = Array.from({ length: 100 }, (_, index) => index);
  const burst = (name: string) => Promise.all(amounts.map((amount) => quorate.add(name, amount)));
  await burst('new');
  await quorate.add('seats', 0);
  const responses = await burst('seats');
  t.deepEqual(received.map(sumOf), [0n, 4_950n, 0n, 4_950n]);
  t.regex(`${responses[0]?.slot}`, /^a1\w+-10\.0\.0\.\d-a\d$/);
  let sum = 0n;
  for (const [index, { value, applied, slot }] of responses.entries()) {
    sum += BigInt(index);
    t.deepEqual([value, applied, slot], [sum, BigInt(index), responses[0]?.slot]);
  }
});

test('increments made while a request is in flight share the next request, which uses the next sequence number', async (t) => {
  const cluster = await FakeCluster.start(t);
  const quorate = clientOf(t, cluster.urls);
  const later: Promise<unknown>[] = [];
  cluster.arrived = () => {
    cluster.arrived = () => {};
    for (let count = 0; count < 5; count += 1) later.push(quorate.add('seats', 2));
  };
  t.is((await quorate.add('seats', 1)).value, 1n);
  await Promise.all(later);
  t.deepEqual(cluster.received.map(sumOf), [1n, 10n]);
  const [first, second] = cluster.received.map(({ key }) => key);
  t.like(second, { id: first?.id, sequence: { number: 2 } });
});

test('a sum is split so that it stays within the digit limit', async (t) => {
  const { urls, received } = await FakeCluster.start(t);
  const quorate = clientOf(t, urls);
  const large = 9n * 10n ** 29n;
  await Promise.all([quorate.add('seats', large), quorate.add('seats', large)]);
  t.deepEqual(received.map(sumOf), [large, large]);
});

test('a negative amount without min is rejected instead of being hidden in a sum', async (t) => {
  const { urls, received } = await FakeCluster.start(t);
  const quorate = clientOf(t, urls);
  const sum = quorate.add('seats', 5);
  await t.throwsAsync(quorate.add('seats', -1), {
    instanceOf: NotCounted,
    message: /requires a lower bound/,
  });
  t.is((await sum).value, 5n);
  t.deepEqual(received.map(sumOf), [5n]);
});

test('a write whose response is lost is retried at another node with the same key and applied once', async (t) => {
  const cluster = await FakeCluster.start(t);
  cluster.fault = () => (cluster.received.length === 1 ? 'response lost' : null);
  const clock = networkClock(t);
  const quorate = new Quorate({ nodes: cluster.urls }, clock);
  const added = quorate.add('seats', 2);
  await until(() => cluster.value('seats') === 2n);
  await clock.timeOutAttempts();
  t.is((await added).value, 2n);
  t.true(new Set(cluster.received.map(({ node }) => node)).size > 1);
  t.is(new Set(cluster.received.map(keyOf)).size, 1);
  // The key is reused with the next sequence number.
  const [first] = cluster.received;
  await quorate.add('seats', 2);
  t.like(cluster.received.at(-1)?.key, { id: first?.key?.id, sequence: { number: 2 } });
  t.is(cluster.value('seats'), 4n);
});

test('each bounded write is sent on its own, and exceeding a bound throws OutOfBounds with the value', async (t) => {
  const { urls, received } = await FakeCluster.start(t);
  const quorate = clientOf(t, urls);
  const calls = Array.from({ length: 5 }, () => quorate.add('seats', 2, { max: 7 }));
  const results = await Promise.allSettled(calls);
  t.is(results.filter(({ status }) => status === 'fulfilled').length, 3);
  t.is(received.length, 5);
  t.is(new Set(received.map(({ key }) => key?.id)).size, 5);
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
    await clientOf(t, cluster.urls).add('c', 1);
    throw new Error('connection reset');
  };
  const quorate = clientOf(t, cluster.urls, { fetch: loseFirstResponse });
  t.like(await quorate.set('c', -5), { value: -5n, ttlMs: null });
  t.deepEqual(await quorate.get('c'), { value: -4n, ttlMs: null });
});

test('set rejects options that would silently drop the TTL', async (t) => {
  const cluster = await FakeCluster.start(t, 1);
  for (const options of [60, { window: '60s' }, { ttl: 0 }, { ttl: null }, { ttl: '' }])
    await t.throwsAsync(clientOf(t, cluster.urls).set('c', 1, options as never), { name: 'NotCounted' });
  t.deepEqual(cluster.received, []);
});

test('windows and rate limits report the time remaining', async (t) => {
  const { urls } = await FakeCluster.start(t);
  const quorate = clientOf(t, urls);
  const { ttlMs } = await quorate.add('alice', 1, { max: 1, window: '60s' });
  t.is(ttlMs, 60_000);
  const full = await t.throwsAsync(quorate.add('alice', 1, { max: 1, window: 60_000 }), {
    instanceOf: OutOfBounds,
  });
  t.is(full?.retryAfter, 60);
  const limits = [
    { max: 5, window: '1m' },
    { max: 7, window: '1d' },
  ];
  await quorate.add('bob', 5, { limits });
  await t.throwsAsync(quorate.add('bob', 1, { limits }), {
    instanceOf: OutOfBounds,
    code: 'quota-exceeded',
  });
});

test('calendar limits and token buckets reject a write until they have capacity, which quota reports', async (t) => {
  const cluster = await FakeCluster.start(t, 1);
  // It is 23:00 on the 30th in Tokyo.
  cluster.now = Date.parse('2027-01-30T14:00:00Z');
  const quorate = clientOf(t, cluster.urls);
  const plan = {
    limits: [
      { max: 10, window: 'month' },
      { max: 50, window: 'week' },
    ],
    zone: 'Asia/Tokyo',
    anchor: [31, 'sun'],
  } as const;
  await quorate.add('plan', 7, plan);
  await quorate.hold('plan', 1, plan);
  t.deepEqual(await quorate.quota('plan', plan), {
    value: 7n,
    held: 1n,
    remaining: 2n,
    limits: [
      { policy: 'month', max: 10n, used: 7n, held: 1n, remaining: 2n, resetsInMs: 3_600_000 },
      { policy: 'week', max: 50n, used: 7n, held: 1n, remaining: 42n, resetsInMs: 3_600_000 },
    ],
  });
  t.like(await t.throwsAsync(quorate.add('plan', 4, plan)), { code: 'quota-exceeded', retryAfter: 3_600 });

  const bucket = { rate: { count: 1, period: '2s', burst: 3 } };
  await quorate.add('bucket', 3, bucket);
  t.like(await t.throwsAsync(quorate.add('bucket', 1, bucket)), { counter: 'bucket', retryAfter: 2 });
  cluster.now += 4_000;
  t.is((await quorate.quota('bucket', bucket)).remaining, 2n);
  // A `+` would reach the node as a space if it weren't encoded.
  await quorate.add('zone', 1, { limits: [{ max: 1, window: 'day' }], zone: 'Etc/GMT+5' });
});

test('the number of requests in flight is limited, and each of them uses one sequence', async (t) => {
  let [inFlight, peak] = [0, 0];
  const { quorate, sent } = scripted(
    async (one) => {
      inFlight += 1;
      peak = Math.max(peak, inFlight);
      await new Promise(setImmediate);
      inFlight -= 1;
      return counted(one);
    },
    {},
    new FakeClock(),
  );
  await Promise.all(Array.from({ length: 300 }, () => quorate.add('seats', 1, { max: 1_000 })));
  t.deepEqual([sent.length, peak, new Set(sent.map(({ id }) => id)).size], [300, 128, 128]);
});

test('writes beyond the pending limit are rejected', async (t) => {
  const { urls } = await FakeCluster.start(t);
  const quorate = clientOf(t, urls);
  const calls = Array.from({ length: 10_000 }, () => quorate.add('seats'));
  await t.throwsAsync(quorate.add('seats'), { instanceOf: NotCounted, code: 'too-many-calls' });
  t.is((await Promise.all(calls)).at(-1)?.value, 10_000n);
  await quorate.add('seats');
});

test('a request to a closed port is reported as not sent', async (t) => {
  const [port] = await freePorts(1);
  const nodes = new Nodes(new FakeClock(), [`http://127.0.0.1:${port}`], 5_000, fetch);
  for await (const attempt of nodes.attempts('seats', Infinity)) {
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

test('a response that arrived while the event loop was blocked does not time out', async (t) => {
  const clock = new FakeClock();
  const { promise, resolve } = Promise.withResolvers<void>();
  const { quorate, sent } = scripted((one) => promise.then(() => counted(one)), {}, clock);
  const added = quorate.add('seats');
  await until(() => sent.length > 0);
  clock.freeze(2 * ATTEMPT_TIMEOUT_MS);
  // The timers that are due fire before the response is read.
  await clock.elapse(0);
  resolve();
  await added;
  t.is(sent.length, 1);
});

test('redirects are not followed, because the resulting GET would look like a successful write', async (t) => {
  const server = createServer(NO_TIMEOUTS, (request, response) => {
    response.setHeader('Counter-Outcome', 'counted');
    if (request.method === 'GET') response.end('{"value":"5","slot":"a"}');
    else response.writeHead(301, { Location: '/other', 'Counter-Outcome': 'not-counted' }).end();
  }).listen(0, '127.0.0.1');
  t.teardown(() => server.close().closeAllConnections());
  await once(server, 'listening');
  const { port } = server.address() as AddressInfo;
  await t.throwsAsync(clientOf(t, [`http://127.0.0.1:${port}`]).add('seats'), { instanceOf: NotCounted });
});

test('a saturating add is never summed, and reports what a plan let it apply', async (t) => {
  const headers = { 'Counter-Outcome': 'counted' };
  const { quorate, sent } = scripted(() => Response.json({ value: '2', applied: '0' }, { headers }));
  const results = await Promise.all([1, 2, 3].map(() => quorate.add('jobs', 5, { saturate: true })));
  for (const result of results) t.like(result, { value: 2n, applied: 0n });
  t.is(sent.length, 3);
});
