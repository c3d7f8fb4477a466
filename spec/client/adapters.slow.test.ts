import { deepStrictEqual } from 'node:assert';
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import test from 'ava';
import express, { type RequestHandler } from 'express';
import { type AugmentedRequest, rateLimit } from 'express-rate-limit';
import * as fc from 'fast-check';
import { type RateLimiterAbstract, RateLimiterMemory, RateLimiterRes } from 'rate-limiter-flexible';
import { QuorateStore } from '../../clients/js/src/express-rate-limit.ts';
import { Unknown } from '../../clients/js/src/quorate.ts';
import { RateLimiterQuorate } from '../../clients/js/src/rate-limiter-flexible.ts';
import { START_TIME } from '../fake-clock.ts';
import { FakeCluster, type Fault, NO_TIMEOUTS } from './fake-cluster.ts';
import { clientOf } from './idle-clock.ts';

test('express-rate-limit: two processes on different nodes admit exactly the limit', async (t) => {
  const { urls } = await FakeCluster.start(t);
  // The library derives its headers from this and the real time.
  const resetTimes: number[] = [];
  const record: RequestHandler = (request, response) => {
    resetTimes.push(Number((request as AugmentedRequest).rateLimit?.resetTime));
    response.end();
  };
  const sites = await Promise.all(
    urls.slice(0, 2).map(async (url) => {
      const app = express();
      const store = new QuorateStore(clientOf(t, [url]));
      const handler: RequestHandler = (request, response, next) =>
        record(request, response.status(429), next);
      app.use(rateLimit({ windowMs: 60_000, limit: 5, store, handler }));
      app.get('/', record);
      const server = createServer(NO_TIMEOUTS, app).listen(0, '127.0.0.1');
      t.teardown(() => server.close().closeAllConnections());
      await once(server, 'listening');
      return `http://127.0.0.1:${(server.address() as AddressInfo).port}/`;
    }),
  );
  const responses = await Promise.all([...sites, ...sites, ...sites, ...sites].map((site) => fetch(site)));
  const statuses = responses.map(({ status }) => status).sort();
  t.deepEqual(statuses, [...Array(5).fill(200), ...Array(3).fill(429)]);
  t.deepEqual(resetTimes, Array(8).fill(START_TIME + 60_000));
});

test('express-rate-limit: hits can be refunded, read and reset', async (t) => {
  const { urls } = await FakeCluster.start(t, 1);
  const store = new QuorateStore(clientOf(t, urls), { prefix: 'login/' });
  store.init({ windowMs: 60_000 });
  t.is(await store.get('me'), undefined);
  await store.decrement('me');
  t.is(await store.get('me'), undefined);
  t.is((await store.increment('me')).totalHits, 1);
  await store.increment('me');
  await store.decrement('me');
  const info = await store.get('me');
  t.is(info?.totalHits, 1);
  t.is(Number(info?.resetTime), START_TIME + 60_000);
  t.is(await clientOf(t, urls).value('login/me'), 1n);
  await store.resetKey('me');
  t.is(await store.get('me'), undefined);
});

test('rate-limiter-flexible: two processes on different nodes consume exactly the available points', async (t) => {
  const { urls } = await FakeCluster.start(t);
  const limiters = urls.slice(0, 2).map((url) => {
    return new RateLimiterQuorate({ storeClient: clientOf(t, [url]), points: 5, duration: 60 });
  });
  const all = [...limiters, ...limiters, ...limiters, ...limiters];
  const results = await Promise.allSettled(all.map((limiter) => limiter.consume('me')));
  const left = results.flatMap((result) =>
    result.status === 'fulfilled' ? result.value.remainingPoints : [],
  );
  t.deepEqual(left.sort(), [0, 1, 2, 3, 4]);
  for (const result of results) {
    const response = result.status === 'fulfilled' ? result.value : result.reason;
    t.true(response instanceof RateLimiterRes, String(response));
    t.true(response.msBeforeNext > 50_000 && response.msBeforeNext <= 60_000);
    t.is(response.isFirstInDuration, response.consumedPoints === 1);
  }
});

test('rate-limiter-flexible: get, penalty, reward, set, block and delete work', async (t) => {
  const { urls } = await FakeCluster.start(t, 1);
  const limiter = new RateLimiterQuorate({
    storeClient: clientOf(t, urls),
    points: 5,
    duration: 60,
    keyPrefix: 'api',
  });
  t.is(await limiter.get('me'), null);
  t.false(await limiter.delete('me'));
  t.like(await limiter.penalty('me', 3), { consumedPoints: 3, remainingPoints: 2 });
  t.like(await limiter.reward('me', 2), { consumedPoints: 1 });
  t.like(await limiter.get('me'), { consumedPoints: 1, remainingPoints: 4, isFirstInDuration: false });
  await limiter.set('me', 4, 600);
  const set = await limiter.get('me');
  t.is(set?.consumedPoints, 4);
  t.true(Number(set?.msBeforeNext) > 500_000);
  await limiter.block('me', 30);
  const blocked = (await t.throwsAsync(limiter.consume('me').catch(wrap))) as Wrapped;
  t.like(blocked.res, { remainingPoints: 0, consumedPoints: 7 });
  t.true(blocked.res.msBeforeNext > 20_000 && blocked.res.msBeforeNext <= 30_000);
  t.true(await limiter.delete('me'));
  await limiter.set('me', 2, 0);
  t.is((await limiter.get('me'))?.msBeforeNext, -1);
  t.is(await clientOf(t, urls).value('api:me'), 2n);
});

test('rate-limiter-flexible: concurrent attempts cannot slip through while a key is being blocked', async (t) => {
  const cluster = await FakeCluster.start(t);
  const options = { points: 5, duration: 60, blockDuration: 600 };
  const limiters = cluster.urls.map(
    (url) => new RateLimiterQuorate({ storeClient: clientOf(t, [url]), ...options }),
  );
  let passed = 0;
  const attack = async (limiter: RateLimiterQuorate) => {
    for (let attempt = 0; attempt < 10; attempt += 1)
      if ((await outcomeOf(limiter.consume('me'))).passed) passed += 1;
  };
  await Promise.all([...limiters, ...limiters, ...limiters].map(attack));
  t.is(passed, 5);
  t.is(cluster.received.filter(({ step }) => step.type === 'set').length, 1);
  t.true(Number((await limiters[0]?.get('me'))?.msBeforeNext) > 60_000);
});

test("the adapters' counters expire, and so does one that add writes with expire", async (t) => {
  const { urls } = await FakeCluster.start(t, 1);
  const quorate = clientOf(t, urls);
  const store = new QuorateStore(quorate, { prefix: '' });
  const limiter = new RateLimiterQuorate({ storeClient: quorate, keyPrefix: '', points: 5, duration: 60 });
  await store.increment('hit');
  await store.decrement('hit');
  await store.decrement('late refund');
  for (const method of ['consume', 'penalty', 'reward'] as const) await limiter[method](method, 1);
  await quorate.add('limited', 1, { limits: [{ max: 5, window: '1m' }], expire: '1s' });
  t.is(await quorate.get('late refund'), null);
  for (const name of ['hit', 'consume', 'penalty', 'reward', 'limited']) {
    const ttlMs = (await quorate.get(name))?.ttlMs ?? 0;
    t.true(ttlMs > 1_000 && ttlMs <= 60_000, `${name}: ${ttlMs}`);
  }
});

test('a burst on one key is summed, so it cannot delay the block', async (t) => {
  const cluster = await FakeCluster.start(t, 1);
  const options = { points: 5, duration: 60, blockDuration: 600 };
  const limiter = new RateLimiterQuorate({ storeClient: clientOf(t, cluster.urls), ...options });
  const outcomes = await Promise.all(Array.from({ length: 100 }, () => outcomeOf(limiter.consume('me'))));
  t.is(
    outcomes.findLastIndex(({ passed }) => passed),
    4,
  );
  t.deepEqual(
    cluster.received.map(({ step }) => step.type),
    ['add', 'add', 'set'],
  );
});

const HOUR = 3_600;

test('rate-limiter-flexible: any sequence of calls has the same results as RateLimiterMemory', async (t) => {
  const storeClient = clientOf(t, (await FakeCluster.start(t)).urls);
  const points = fc.nat(4);
  const seconds = fc.constantFrom(0, 2 * HOUR, 3 * HOUR);
  type Call = (limiter: RateLimiterAbstract) => Promise<RateLimiterRes | boolean | null>;
  const calls: fc.Arbitrary<Call> = fc.oneof(
    points.map(
      (count): Call =>
        (limiter) =>
          limiter.consume('k', count),
    ),
    seconds.map(
      (customDuration): Call =>
        (limiter) =>
          limiter.consume('k', 1, { customDuration }),
    ),
    points.map(
      (count): Call =>
        (limiter) =>
          limiter.penalty('k', count),
    ),
    points.map(
      (count): Call =>
        (limiter) =>
          limiter.reward('k', count),
    ),
    fc.tuple(points, seconds).map(
      (args): Call =>
        (limiter) =>
          limiter.set('k', ...args).then(() => limiter.get('k')),
    ),
    seconds.map(
      (duration): Call =>
        (limiter) =>
          limiter.block('k', duration).then(() => limiter.get('k')),
    ),
    fc.constant<Call>((limiter) => limiter.get('k')),
    fc.constant<Call>((limiter) => limiter.delete('k')),
  );
  const settings = fc.record({
    duration: fc.constantFrom(0, HOUR),
    blockDuration: fc.constantFrom(0, 5 * HOUR),
  });
  let run = 0;
  const property = fc.property(settings, fc.array(calls, { minLength: 6 }), async (options, sequence) => {
    run += 1;
    const ours = new RateLimiterQuorate({ storeClient, points: 3, keyPrefix: `${run}`, ...options });
    const reference = new RateLimiterMemory({ points: 3, ...options });
    for (const call of sequence)
      deepStrictEqual(await outcomeOf(call(ours)), await outcomeOf(call(reference)));
  });
  await t.notThrowsAsync(fc.assert(property, { numRuns: 20 }));
});

test('both adapters report exact milliseconds, regardless of the client clock', async (t) => {
  const cluster = await FakeCluster.start(t, 1);
  cluster.now += 3_600_000;
  const storeClient = clientOf(t, cluster.urls);
  // 1.1 * 1000 is not an integer in floating point.
  const limiter = new RateLimiterQuorate({ storeClient, points: 5, duration: 1.1 });
  const store = new QuorateStore(storeClient);
  store.init({ windowMs: 2_592_000_001 });
  t.like(await limiter.consume('me'), { msBeforeNext: 1_100 });
  await store.increment('me');
  cluster.now += 123;
  t.like(await limiter.consume('me'), { msBeforeNext: 977 });
  t.like(await limiter.get('me'), { msBeforeNext: 977 });
  for (const call of [store.increment, store.get])
    t.is(Number((await call.call(store, 'me'))?.resetTime), START_TIME + 2_592_000_001 - 123);
});

test('with idempotent, a retry counts once and reports the original result', async (t) => {
  const cluster = await FakeCluster.start(t, 1);
  const loseFirstResponse: typeof fetch = async (...request) => {
    const response = await fetch(...request);
    if (cluster.now !== START_TIME) return response;
    cluster.now += 250;
    throw new Error('connection reset');
  };
  const storeClient = clientOf(t, cluster.urls, { fetch: loseFirstResponse });
  const limiter = new RateLimiterQuorate({ storeClient, points: 5, duration: 1, idempotent: true });
  t.like(await limiter.consume('me'), { consumedPoints: 1, msBeforeNext: 1_000 });
});

for (const idempotent of [false, true]) {
  const outcome = idempotent ? 'is retried with its key' : 'fails, because hits have no key';
  test(`with idempotent ${idempotent}, a hit whose outcome is unknown ${outcome}`, async (t) => {
    const cluster = await FakeCluster.start(t, 2);
    const storeClient = clientOf(t, cluster.urls);
    const store = new QuorateStore(storeClient, { prefix: '', idempotent });
    const limiter = new RateLimiterQuorate({
      storeClient,
      keyPrefix: '',
      points: 5,
      duration: 60,
      idempotent,
    });
    const hits = { a: () => store.increment('a'), b: () => limiter.consume('b') };
    for (const [name, hit] of Object.entries(hits)) {
      // A hit that certainly wasn't counted is retried either way.
      const faults: Fault[] = ['rejected', 'unconfirmed'];
      cluster.fault = () => faults.shift() ?? null;
      await (idempotent ? hit() : t.throwsAsync(hit(), { instanceOf: Unknown }));
      t.is(cluster.value(name), 1n);
    }
    await Promise.all([store.decrement('a'), limiter.reward('b'), limiter.penalty('b')]);
    t.deepEqual([cluster.rows('a') > 0, cluster.rows('b') > 0], [idempotent, idempotent]);
  });
}

const LONG = 'eyJ'.repeat(2_000);
const KEYS = [
  ...['', '.', '..', '/', 'a/../b', 'b', '%2F', '?#', ' ', '\0', '\ufeff', 7, 7.5],
  ...['\ud800', '\ud801', '\ufffd', '"\\ud800"', `${LONG}\ud800`, `${LONG}\ud801`],
  ...[
    'k'.repeat(512),
    'k'.repeat(513),
    'é'.repeat(256),
    'é'.repeat(257),
    `a${'😀'.repeat(200)}`,
    `${LONG}a`,
    `${LONG}b`,
  ],
];

for (const prefix of ['', 'login']) {
  test(`both adapters give every key its own counter, with the prefix "${prefix}"`, async (t) => {
    for (const adapter of ['express-rate-limit', 'rate-limiter-flexible']) {
      const cluster = await FakeCluster.start(t, 1);
      const storeClient = clientOf(t, cluster.urls);
      const store = new QuorateStore(storeClient, { prefix });
      const limiter = new RateLimiterQuorate({ storeClient, points: 5, duration: 60, keyPrefix: prefix });
      const hit = async (key: string | number) =>
        adapter === 'express-rate-limit'
          ? (await store.increment(key as string)).totalHits
          : (await limiter.consume(key)).consumedPoints;
      for (const expected of [1, 2])
        t.deepEqual(
          await Promise.all(KEYS.map(hit)),
          KEYS.map(() => expected),
        );
      t.true(cluster.received.every(({ name }) => name.startsWith(prefix)));
    }
  });
}

test('a key that spells out the hashed name of another key gets its own counter', async (t) => {
  const cluster = await FakeCluster.start(t, 1);
  const store = new QuorateStore(clientOf(t, cluster.urls), { prefix: '' });
  await store.increment(LONG);
  t.is((await store.increment(cluster.received[0]?.name ?? '')).totalHits, 1);
  t.is((await store.get(LONG))?.totalHits, 1);
  await store.decrement(LONG);
  t.is((await store.get(LONG))?.totalHits, 0);
  await store.resetKey(LONG);
  t.is(await store.get(LONG), undefined);
});

/** The result of a call, with its time rounded to hours. Rethrows anything but a limiter's rejection. */
async function outcomeOf(call: Promise<RateLimiterRes | boolean | null>) {
  const [passed, result] = await call.then(
    (value) => [true, value] as const,
    (reason: unknown) =>
      reason instanceof RateLimiterRes ? ([false, reason] as const) : Promise.reject(reason),
  );
  if (!(result instanceof RateLimiterRes)) return { passed, result };
  const { consumedPoints, remainingPoints, msBeforeNext } = result;
  const hours = msBeforeNext < 0 ? msBeforeNext : Math.round(msBeforeNext / HOUR / 1_000);
  // A reward of 0 points leaves -0 in the memory store.
  return { passed, consumedPoints: consumedPoints + 0, remainingPoints, hours };
}

/** `throwsAsync` accepts only Error instances. */
class Wrapped extends Error {
  readonly res: RateLimiterRes;

  constructor(res: RateLimiterRes) {
    super('rejected');
    this.res = res;
  }
}

function wrap(reason: RateLimiterRes): never {
  throw new Wrapped(reason);
}
