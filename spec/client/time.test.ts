/** Timeouts and retries, tested with a fake clock that advances only when nothing else can run. */
import assert from 'node:assert';
import { once } from 'node:events';
import { mock } from 'node:test';
import test, { type ExecutionContext } from 'ava';
import { AdaptiveTimeout } from '../../clients/js/src/adaptive-timeout.ts';
import { SYSTEM_CLOCK, sleep as sleepOn } from '../../clients/js/src/clock.ts';
import type { Item } from '../../clients/js/src/exchange.ts';
import {
  BACKLOG_MARGIN_MS,
  BUSY_ATTEMPTS,
  CONGESTION,
  COOLDOWN_MS,
  MAX_ATTEMPTS_IN_FLIGHT,
  MAX_BATCH_DELAY_MS,
  MAX_CALLS,
  MAX_CONNECTING_WATCHES,
  MAX_HOLDS_IN_FLIGHT,
  MAX_PER_COUNTER,
  MAX_SETTLEMENTS,
  MAX_SETTLEMENTS_IN_FLIGHT,
  MAX_SURVEY_INTERVAL_MS,
  MIN_CONCURRENCY,
  PLAN_ATTEMPTS,
  SETTLE_RETRY_MS,
  SMALL_BATCH,
  TIMEOUT_MS,
  WATCH_IDLE_TIMEOUT_MS,
} from '../../clients/js/src/limits.ts';
import {
  HoldEnded,
  type HoldRef,
  NotCounted,
  Quorate,
  type QuorateOptions,
  Unknown,
} from '../../clients/js/src/quorate.ts';
import type { Reply } from '../../clients/js/src/reply.ts';
import { Settlements } from '../../clients/js/src/settlements.ts';
import { Write } from '../../clients/js/src/write.ts';
import { fullTest } from '../extent.ts';
import {
  counted,
  failed,
  overloaded,
  problem,
  type Responder,
  rejected,
  type Sent,
  scripted,
  silent,
} from './scripted.ts';

const sleep = (ms: number) => sleepOn(SYSTEM_CLOCK, ms);
let now = 0;
mock.timers.enable({ apis: ['setTimeout'] });
// `mock.method` would keep a stack trace for each call, which adds up to gigabytes.
performance.now = () => now;

/** Advances the clock until the promise settles. */
async function later<T>(promise: Promise<T>): Promise<T> {
  let isSettled = false;
  const settled = () => {
    isSettled = true;
  };
  promise.then(settled, settled);
  for (;;) {
    for (let attempt = 0; attempt < 5; attempt += 1) await new Promise(setImmediate);
    if (isSettled) return promise;
    pass(1);
  }
}

function pass(milliseconds: number): void {
  now += milliseconds;
  mock.timers.tick(milliseconds);
}

/** Makes each random pause almost as long as it can be. */
function withoutJitter(t: ExecutionContext): void {
  const random = mock.method(Math, 'random', () => 0.99);
  t.teardown(() => random.mock.restore());
}

const hostOf = ({ url }: { readonly url: string }) => new URL(url).host;

test('a write that gets no response times out with Unknown, and the next supersedes it', async (t) => {
  const responses = { now: silent };
  const { quorate, sent } = scripted((one) => responses.now(one), { timeout: 2_000 });
  const from = now;
  const message =
    /^the write may or may not be applied; last attempt: http:.* did not respond within [0-9]+ ms/;
  await t.throwsAsync(later(quorate.add('seats', 2)), { instanceOf: Unknown, message });
  t.true(now - from > 1_900 && now - from <= 2_000, `${now - from}`);
  t.is(new Set(sent.slice(0, 3).map(hostOf)).size, 3);
  t.is(new Set(sent.map(({ id, number }) => `${id}/${number}`)).size, 1);
  responses.now = counted;
  await later(quorate.add('seats', 2));
  t.deepEqual([sent.at(-1)?.id, sent.at(-1)?.number], [sent[0]?.id, 2]);
});

test('a write that every node rejects throws NotCounted, and its key is reused', async (t) => {
  const responses = { now: rejected };
  const { quorate, sent } = scripted((one) => responses.now(one));
  await t.throwsAsync(later(quorate.add('seats', 2)), {
    instanceOf: NotCounted,
    message: /^the write was not applied: http:.* returned 503: no majority/,
  });
  t.true(sent.length > 10 && sent.length < 50, `${sent.length} requests in 5 s`);
  responses.now = counted;
  await later(quorate.add('seats', 2));
  t.deepEqual([sent.at(-1)?.id, sent.at(-1)?.number], [sent[0]?.id, 2]);
});

for (const [what, first] of [
  ['times out', silent],
  ['is disconnected', failed('ECONNRESET')],
] as const) {
  test(`a write is Unknown if one attempt ${what}, even if all others are rejected`, async (t) => {
    const { quorate, sent } = scripted((one) => (sent.length === 1 ? first : rejected)(one));
    await t.throwsAsync(later(quorate.add('seats', 2)), { instanceOf: Unknown });
  });
}

test('a key that is rejected on the first attempt does not make the outcome unknown', async (t) => {
  const tooOld = () =>
    Response.json(
      { time: new Date().toISOString() },
      { status: 409, headers: { 'Counter-Outcome': 'unknown', 'Quorate-Error': 'key-too-old' } },
    );
  const { quorate, sent } = scripted((one) => (sent.length === 1 ? tooOld : rejected)(one));
  await t.throwsAsync(later(quorate.add('seats', 2)), { instanceOf: NotCounted });
  t.is(new Set(sent.map(({ id }) => id)).size, 2);
});

test('a slow cluster gets more time with each round', async (t) => {
  const slow: Responder = (one) => new Promise((resolve) => setTimeout(() => resolve(counted(one)), 800));
  const { quorate, sent } = scripted(slow);
  await later(quorate.add('seats', 2));
  t.is(sent.length, 4);
});

test("time during which the client's event loop was blocked doesn't count against a node", async (t) => {
  const { quorate, sent } = scripted(async (one) => {
    pass(600);
    await new Promise((resolve) => setTimeout(resolve, 100));
    return counted(one);
  });
  await later(quorate.add('seats', 2));
  t.is(sent.length, 1);
});

test('a write throws NotCounted if no connection could be made', async (t) => {
  const { quorate } = scripted(failed('ECONNREFUSED'));
  const message = /^the write was not applied: http:.* could not be reached: ECONNREFUSED/;
  await t.throwsAsync(later(quorate.add('seats', 2)), { instanceOf: NotCounted, message });
});

test('an unresponsive node costs one attempt, is then avoided, and is later probed by a single request', async (t) => {
  const silentHosts = new Set<string>();
  const { quorate, sent } = scripted((one) => (silentHosts.has(hostOf(one)) ? silent : counted)(one));
  await later(quorate.add('seats'));
  const [preferred] = sent.map(hostOf);
  silentHosts.add(preferred ?? '');
  const from = now;
  await later(quorate.add('seats'));
  t.true(now - from >= 500 && now - from < 520, `${now - from}`);
  const asked = async () => {
    const before = sent.length;
    await later(Promise.all([1, 2, 3, 4].map((max) => quorate.add('seats', 1, { max }))));
    return sent.slice(before).filter((one) => hostOf(one) === preferred).length;
  };
  t.is(await asked(), 0);
  now += 2_000;
  t.is(await asked(), 1);
  t.is(await asked(), 0);
  silentHosts.clear();
  now += 2_000;
  t.is(await asked(), 1);
  t.is(await asked(), 4);
});

test('a write that was never sent throws NotCounted', async (t) => {
  const { quorate, sent } = scripted(silent);
  const calls = Array.from({ length: 128 }, () => quorate.add('seats', 1, { max: 100 }));
  pass(20);
  // When the others time out, this one has 20 ms left, which is too little for an attempt.
  calls.push(quorate.add('seats', 1, { max: 100 }));
  const results = await later(Promise.all(calls.map((call) => call.catch((error: unknown) => error))));
  t.is(results.filter((result) => result instanceof Unknown).length, 128);
  t.true(results.at(-1) instanceof NotCounted);
  t.is(new Set(sent.map(({ id }) => id)).size, 128);
});

test('a call that times out before the request is sent is left out of the sum', async (t) => {
  const write = new Write(
    SYSTEM_CLOCK,
    { name: 'a', method: 'POST', path: '/', headers: {}, key: null, mayRepeat: false },
    20,
  );
  await t.throwsAsync(later(write.join(5n)), { instanceOf: NotCounted });
  const response = write.join(10n);
  t.true(write.seal());
  t.is(write.sum, 10n);
  write.succeeded({} as Reply);
  t.is((await response).later, 0n);
});

for (const end of ['succeeded', 'failed'] as const)
  test(`a call that times out frees its place only once, even after its request has ${end}`, async (t) => {
    const pending = { calls: 0, succeededAt: 0 };
    const write = new Write(
      SYSTEM_CLOCK,
      { name: 'a', method: 'POST', path: '/', headers: {}, key: null, mayRepeat: false },
      20,
      pending,
    );
    const call = write.join(5n);
    write.seal();
    t.is(pending.calls, 1);
    await t.throwsAsync(later(call));
    write[end]({} as Reply & Error);
    t.is(pending.calls, 0);
  });

/** Adds 1, 10 and 100 during an outage. The last two share a request, and only the last call outlasts the outage. */
async function acrossOutage(during: Responder, key?: null) {
  const from = now;
  const total: Responder = ({ body }) =>
    Response.json({ value: body }, { headers: { 'Counter-Outcome': 'counted' } });
  const respond: Responder = (one) => (now - from < 1_150 ? during : total)(one);
  const { quorate, sent } = scripted(respond, { timeout: 1_000 });
  const calls = [0, 100, 700].map(async (time, at) => {
    await new Promise((resolve) => setTimeout(resolve, time));
    return quorate.add('seats', 10 ** at, { key }).then(
      ({ value }) => value,
      ({ name }) => name,
    );
  });
  return { outcomes: await later(Promise.all(calls)), counted: sent.at(-1)?.body };
}

test('a call that throws NotCounted is left out of the later attempts of its sum', async (t) => {
  for (const key of [undefined, null])
    t.deepEqual(await acrossOutage(rejected, key), {
      outcomes: ['NotCounted', 'NotCounted', 100n],
      counted: '100',
    });
});

test('a sum that may have been applied stays the same, and a call that leaves it throws Unknown', async (t) => {
  t.deepEqual(await acrossOutage(failed('ECONNRESET')), {
    outcomes: ['Unknown', 'Unknown', 110n],
    counted: '110',
  });
});

test('all requests of a call share its timeout', async (t) => {
  const slowly =
    (code: string): Responder =>
    (one) =>
      new Promise((resolve) => setTimeout(() => resolve(problem(409, code, 'refused')(one)), 200));
  const responses = [failed('ECONNRESET'), slowly('out-of-bounds')];
  const holding = scripted((one) => (responses.shift() ?? silent)(one), { timeout: 500 }).quorate;
  const aborting = scripted(slowly('request-aborted'), { timeout: 500 }).quorate;
  const from = now;
  await t.throwsAsync(later(holding.hold('c', 1)), { instanceOf: Unknown });
  t.is(now - from, 500);
  // It doesn't start over if that request would time out.
  await t.throwsAsync(later(aborting.addAll([{ name: 'c', amount: 1 }])), { name: 'Contention' });
  t.true(now - from < 1_000);
});

test('a read that gets no response times out with no-response', async (t) => {
  const { quorate } = scripted(silent, { timeout: 1_000 });
  const message = /^no node responded within 1000 ms: http:.* did not respond within/;
  await t.throwsAsync(later(quorate.value('seats')), { code: 'no-response', message });
});

test("an outage doesn't make a write with a caller's key look rejected, since it may be a retry", async (t) => {
  const { quorate } = scripted(rejected);
  const counters = [{ name: 'seats', amount: 1 }];
  for (const call of [
    () => quorate.add('seats', 1, { key: 'k' }),
    () => quorate.addAll(counters, { key: 'k' }),
    () => quorate.commit({ name: 'seats', id: 'k' }),
  ])
    t.like(await t.throwsAsync(later<unknown>(call())), { name: 'Unknown', key: 'k' });
  await t.throwsAsync(later(quorate.addAll(counters)), { instanceOf: NotCounted });
});

test('a write without a key waits for a slow node, while later ones go to another', async (t) => {
  const slow: Responder = (one) => new Promise((resolve) => setTimeout(() => resolve(counted(one)), 4_000));
  const { quorate, sent } = scripted((one) => (sent.length === 1 ? slow : counted)(one));
  const hit = () => quorate.add('seats', 1, { window: '1m', key: null });
  const from = now;
  const first = hit();
  await later(new Promise((resolve) => setTimeout(resolve, 10)));
  await later(hit());
  t.true(now - from < 520, `${now - from}`);
  await later(first);
  t.deepEqual([sent.length, new Set(sent.map(hostOf)).size], [2, 2]);
});

test('a write without a key is never the one that probes a node that has failed', async (t) => {
  let isDown = true;
  const { quorate, sent } = scripted((one) =>
    (isDown && hostOf(one) === hostOf(sent[0] ?? one) ? silent : counted)(one),
  );
  const hit = () => later(quorate.add('seats', 1, { window: '1m', key: null }));
  await t.throwsAsync(hit(), { instanceOf: Unknown });
  const atFailedNode = () =>
    sent.filter((one) => hostOf(one) === hostOf(sent[0] ?? one)).map(({ url }) => new URL(url).pathname);
  // The request is aborted just after its call has timed out.
  await later(new Promise((resolve) => setTimeout(resolve, 100)));
  isDown = false;
  now += 2_000;
  await hit();
  t.deepEqual(atFailedNode(), ['/counter/seats', '/readyz']);
  await hit();
  t.deepEqual(atFailedNode(), ['/counter/seats', '/readyz', '/counter/seats']);
});

const held: Responder = () =>
  Response.json(
    { value: '0', held: '5', status: 'held', amount: '5' },
    { headers: { 'Counter-Outcome': 'counted' } },
  );

const isExtension = ({ url }: { readonly url: string }) => url.includes('/extend');

test('withHold extends its hold three times per TTL, and stops when the function returns', async (t) => {
  const { quorate, sent } = scripted(held);
  const wait = () => new Promise((resolve) => setTimeout(resolve, 1_300));
  const work = quorate.withHold('jobs', 5, { ttl: '1200ms' }, ({ signal }) => wait().then(() => signal));
  const signal = await later(work);
  await later(wait());
  t.deepEqual(
    sent.slice(1).map(({ url }) => url.split('/').at(-1)),
    [...Array(3).fill('extend?ttl=1200ms'), 'commit?force'],
  );
  t.false(signal.aborted);
});

test('the signal of withHold aborts when the TTL has passed since the last successful extension', async (t) => {
  const { quorate, sent } = scripted((one) => (isExtension(one) && sent.length > 2 ? silent : held)(one));
  const from = now;
  const aborted = ({ signal }: { readonly signal: AbortSignal }) =>
    new Promise<number>((resolve) => signal.addEventListener('abort', () => resolve(now - from)));
  t.is(await later(quorate.withHold('jobs', 5, { ttl: 1_200 }, aborted)), 400 + 1_200);
});

test('the signal of withHold aborts as soon as an extension finds that the hold has ended', async (t) => {
  const voided: Responder = () =>
    Response.json({ holdStatus: 'voided' }, { status: 409, headers: { 'Quorate-Error': 'hold-ended' } });
  const { quorate } = scripted((one) => (isExtension(one) ? voided : held)(one));
  const from = now;
  const work = quorate.withHold(
    'jobs',
    5,
    { ttl: 1_200 },
    ({ signal }) => new Promise((_, reject) => signal.addEventListener('abort', () => reject(signal.reason))),
  );
  t.like(await t.throwsAsync(later(work), { instanceOf: HoldEnded }), { status: 'voided' });
  t.is(now - from, 400);
});

test('a lone call is sent without a timer, and others wait only briefly behind a frozen node', async (t) => {
  const { quorate, sizes } = scripted(silent, { nodes: ['http://a'], timeout: 400 });
  const calls: Promise<unknown>[] = [];
  for (const name of 'abcde') {
    calls.push(t.throwsAsync(quorate.add(name), { instanceOf: Unknown }));
    await new Promise(setImmediate);
  }
  t.deepEqual(sizes, [1, 1]);
  pass(20);
  t.deepEqual(sizes, [1, 1, 3]);
  await later(Promise.all(calls));
});

test('a call that times out while it waits for a batch throws NotCounted, and is never sent', async (t) => {
  const { quorate, sent } = scripted(silent, { nodes: ['http://a'], timeout: 400 });
  const calls = Array.from({ length: 600 }, (_, at) => quorate.add(`c${at}`).catch(({ name }) => name));
  t.deepEqual(await later(Promise.all(calls)), [
    ...Array(512).fill('Unknown'),
    ...Array(88).fill('NotCounted'),
  ]);
  await later(new Promise((resolve) => setTimeout(resolve, 100)));
  t.is(sent.length, 512);
});

test('calls go alone to a node without batches, even without a key, until it is tried again', async (t) => {
  const paths: string[] = [];
  const fetch = async (url: unknown) => {
    paths.push(new URL(String(url)).pathname);
    return (paths.at(-1) === '/counters/batch' ? problem(404, 'not-found', 'not-counted') : counted)(
      {} as Sent,
    );
  };
  const quorate = new Quorate({ nodes: ['http://a'], fetch });
  const pathsOfTwo = async () => {
    await later(Promise.all([quorate.add('a', 1, { key: null }), quorate.add('b')]));
    return paths.splice(0).sort();
  };
  t.deepEqual(await pathsOfTwo(), ['/counter/a', '/counter/b', '/counters/batch']);
  t.deepEqual(await pathsOfTwo(), ['/counter/a', '/counter/b']);
  pass(5_000);
  t.true((await pathsOfTwo()).includes('/counters/batch'));
});

const CALLS = 200;
const burst = (call: (name: string) => Promise<unknown>) =>
  later(Promise.allSettled(Array.from({ length: CALLS }, (_, at) => call(`counter-${at}`))));
const endings = (results: PromiseSettledResult<unknown>[]) => [
  ...new Set(results.map((result) => (result.status === 'rejected' ? result.reason.name : 'ok'))),
];

for (const [kind, call, error] of [
  ['writes', (quorate, name) => quorate.add(name, 1), 'NotCounted'],
  ['writes without a key', (quorate, name) => quorate.add(name, 1, { key: null }), 'NotCounted'],
  ["writes with the caller's key", (quorate, name) => quorate.add(name, 1, { key: 'own' }), 'Unknown'],
  ['reads', (quorate, name) => quorate.get(name), 'QuorateError'],
] as const satisfies [string, (quorate: Quorate, name: string) => unknown, string][])
  test(`retries of ${kind} add at most a tenth while all nodes are overloaded`, async (t) => {
    const responses = { now: overloaded };
    const { quorate, sent } = scripted((one) => responses.now(one), { timeout: 3_000 });
    t.deepEqual(endings(await burst((name) => call(quorate, name))), [error]);
    t.true(sent.length <= 1.1 * CALLS, `${sent.length} attempts`);
    responses.now = counted;
    const from = now;
    t.deepEqual(endings(await burst((name) => call(quorate, name))), ['ok']);
    t.is(now, from);
  });

test('calls move from an overloaded node to the others before its Retry-After', async (t) => {
  const { quorate, sent } = scripted((one) => (hostOf(one) === 'a' ? overloaded : counted)(one));
  const from = now;
  t.deepEqual(endings(await burst((name) => quorate.add(name, 1))), ['ok']);
  t.true(now - from < 1_000, `${now - from} ms`);
  sent.length = 0;
  await burst((name) => quorate.add(name, 1));
  t.false(sent.map(hostOf).includes('a'));
});

test('calls that were shed succeed once a brief overload is over', async (t) => {
  const until = now + 300;
  const { quorate } = scripted((one) => (now < until ? overloaded : counted)(one));
  t.deepEqual(endings(await burst((name) => quorate.add(name, 1))), ['ok']);
});

for (const [kind, call] of [
  ['commit', (quorate) => quorate.commit({ name: 'seats', id: 'h' })],
  ['void', (quorate) => quorate.void({ name: 'seats', id: 'h' })],
  ['hold extension', (quorate) => quorate.extend({ name: 'seats', id: 'h' })],
  ['grant', (quorate) => quorate.grantCredits('seats', 'g', 1)],
  ['revocation', (quorate) => quorate.revokeCredits('seats', 'g')],
  ['plan change', (quorate) => quorate.setPlan('seats', { plan: 'pro' })],
  ['cleared plan', (quorate) => quorate.clearPlan('seats')],
] as const satisfies [string, (quorate: Quorate) => Promise<unknown>][])
  test(`a ${kind} does not wait for the adds that nodes are shedding`, async (t) => {
    const isAdd = ({ url }: Sent) => url.includes('?max');
    const invalid = problem(400, 'bad-request', 'not-counted');
    const { quorate } = scripted((one) => (isAdd(one) ? overloaded : invalid)(one), { timeout: 200 });
    const adds = Array.from({ length: MAX_CALLS }, () => quorate.add('seats', 1, { max: 9 }).catch(() => {}));
    const from = now;
    await t.throwsAsync(later<unknown>(call(quorate)), { code: 'bad-request' });
    t.true(now - from <= MAX_BATCH_DELAY_MS, `${now - from} ms`);
    pass(200);
    await Promise.all(adds);
  });

const slowly: Responder = (one) => sleep(100).then(() => counted(one));

/** Adds to `perSecond` different counters for `seconds`, and counts how the calls end. */
async function offer(quorate: Quorate, perSecond: number, seconds: number) {
  const counts = { ok: 0, NotCounted: 0, Unknown: 0 };
  const calls: Promise<unknown>[] = [];
  for (let step = 0; step < 20 * seconds; step += 1) {
    for (let at = 0; at < perSecond / 20; at += 1)
      calls.push(
        quorate.add(`counter-${calls.length}`).then(
          () => counts.ok++,
          ({ name }) => counts[name as 'Unknown']++,
        ),
      );
    await later(sleep(50));
  }
  await later(Promise.all(calls));
  return counts;
}

/** Serves `perSecond` attempts in order, even abandoned ones. One that would wait for `shedAfterMs` is shed, at a third of the cost. */
function withCapacity(perSecond: number, shedAfterMs: number): Responder {
  let freeAt = 0;
  return (one) => {
    const isShed = freeAt - now > shedAfterMs;
    freeAt = Math.max(freeAt, now) + 1_000 / perSecond / (isShed ? 3 : 1);
    return sleep(isShed ? shedAfterMs : freeAt - now).then(() => (isShed ? overloaded : counted)(one));
  };
}

test('at three times the capacity, the excess stays in the client', async (t) => {
  withoutJitter(t);
  const { quorate } = scripted(withCapacity(200, 250), { timeout: 2_000 });
  await offer(quorate, 600, 4);
  const counts = await offer(quorate, 600, 8);
  t.true(counts.ok >= 0.9 * 200 * 8 && counts.Unknown <= 0.05 * 600 * 8, JSON.stringify(counts));
  t.like(await offer(quorate, 100, 1), { ok: 100 });
});

test('a slow disk does not lower the concurrency', async (t) => {
  const { quorate } = scripted((one) => sleep(600).then(() => counted(one)), { timeout: 1_000 });
  for (const _ of [1, 2])
    t.deepEqual(endings(await burst((name) => quorate.add(name, 1, { key: null }))), ['ok']);
});

test('a small share of shed calls does not lower the concurrency', async (t) => {
  withoutJitter(t);
  const respond: Responder = (one) => (/[05]0$/.test(one.url) ? overloaded : slowly)(one);
  const { quorate } = scripted(respond, { nodes: ['http://a'], timeout: 200 });
  t.like(await offer(quorate, 1_000, 2), { NotCounted: 39, Unknown: 0 });
});

/** A client whose nodes have just shed a burst, and now respond as given. */
async function congested(after: Responder, options: Partial<QuorateOptions> = {}) {
  let respond = overloaded;
  const client = scripted((one) => respond(one), { nodes: ['http://a'], ...options });
  await burst((name) => client.quorate.add(name));
  [respond, client.sent.length] = [after, 0];
  return client;
}

test('the concurrency limit of an idle client expires', async (t) => {
  const { quorate } = await congested(slowly, { timeout: 200 });
  pass(CONGESTION.ms);
  await t.notThrowsAsync(later(addToMany(quorate, 500)));
});

test('a read that waits for the concurrency limit keeps to its timeout', async (t) => {
  const respond: Responder = (one) => sleep(400).then(() => (one.method === 'GET' ? rejected : counted)(one));
  const { quorate } = await congested(respond, { timeout: 1_000 });
  const from = now;
  // Its retry queues behind them.
  const adds = sleep(300).then(() =>
    Promise.allSettled(Array.from({ length: 100 }, (_, at) => quorate.add(`${at}`))),
  );
  await t.throwsAsync(later(quorate.get('seats')));
  t.true(now - from <= 1_010, `${now - from} ms`);
  await later(adds);
});

const addToMany = (quorate: Quorate, length: number) =>
  Promise.all(Array.from({ length }, (_, at) => quorate.add(`counter-${at}`)));

test('the backlog of the only overloaded node moves to the others', async (t) => {
  withoutJitter(t);
  const respond: Responder = (one) =>
    hostOf(one) === 'a' ? sleep(50).then(() => overloaded(one)) : slowly(one);
  const { quorate, sent } = scripted(respond, { timeout: 1_000 });
  const results = await later(
    Promise.allSettled(Array.from({ length: 4_000 }, (_, at) => quorate.add(`${at}`))),
  );
  const failures = results.filter(({ status }) => status === 'rejected');
  // Those that the node has shed depend on the retry budget.
  const shed = sent.filter((one) => hostOf(one) === 'a');
  t.true(failures.length <= shed.length && shed.length < 1_000, `${failures.length} of ${shed.length}`);
});

test('a backlog that has moved to a frozen node does not fail over to that node', async (t) => {
  withoutJitter(t);
  const responders: Record<string, Responder> = {
    a: (one) => sleep(50).then(() => overloaded(one)),
    b: silent,
  };
  const { quorate, sent } = scripted((one) => (responders[hostOf(one)] ?? slowly)(one), { timeout: 1_000 });
  await later(
    Promise.allSettled(Array.from({ length: 4_000 }, (_, at) => quorate.add(`${at}`, 1, { key: null }))),
  );
  t.is(sent.filter((one) => hostOf(one) === 'b').length, MAX_ATTEMPTS_IN_FLIGHT);
});

test('a node with a full disk does not attract the backlog of the others', async (t) => {
  withoutJitter(t);
  const full: Responder = (one) => sleep(5).then(() => problem(503, 'disk-full', 'not-counted')(one));
  const nodes = ['http://a', 'http://b', 'http://c'];
  const { quorate, sent } = await congested((one) => (hostOf(one) === 'b' ? full : slowly)(one), { nodes });
  pass(1_000);
  t.deepEqual(endings(await burst((name) => quorate.add(name))), ['ok']);
  const urls = sent.filter((one) => hostOf(one) === 'b').map(({ url }) => url);
  t.is(urls.length, new Set(urls).size);
});

test('overloaded counters do not lower the concurrency of the others', async (t) => {
  const hot: Responder = async (one) => {
    const response = await overloaded(one);
    response.headers.set('Counter-Overloaded', 'true');
    return response;
  };
  const { quorate } = scripted((one) => (one.url.includes('hot') ? hot : slowly)(one), {
    nodes: ['http://a'],
    timeout: 400,
  });
  await burst((name) => quorate.add(`hot-${name}`));
  await t.notThrowsAsync(later(addToMany(quorate, 500)));
});

test('a batch that a node leaves unanswered moves to the next nodes in batches', async (t) => {
  const { quorate, sizes } = scripted((one) => (hostOf(one) === 'a' ? silent : slowly)(one));
  await later(addToMany(quorate, 300));
  t.true(sizes.length <= 10, `each request takes a connection: ${sizes}`);
});

for (const [length, timeout, batches] of [
  [SMALL_BATCH, 5_000, 1],
  [SMALL_BATCH + 1, 5_000, 2],
  [SMALL_BATCH + 1, 1_000, 1],
] as const)
  test(`${length} calls with ${timeout} ms go alone if their batches stay unanswered`, async (t) => {
    const { quorate, sizes } = scripted((one) => (sizes.at(-1) === 1 ? counted : silent)(one), { timeout });
    await later(Promise.all(Array.from({ length }, () => quorate.add('seats', 1, { max: 99 }))));
    t.deepEqual(sizes, [...Array(batches).fill(length), ...Array(length).fill(1)]);
  });

test('one timeout does not disturb the backlog of a node that answers other requests', async (t) => {
  const { quorate, sent } = scripted((one) => (one.url.includes('stuck') ? silent : slowly)(one), {
    nodes: ['http://a'],
    timeout: 2_000,
  });
  const stuck = t.throwsAsync(quorate.add('stuck', 1, { key: null }));
  await later(sleep(1));
  const names = Array.from({ length: 8 * MAX_ATTEMPTS_IN_FLIGHT }, (_, at) => `${at}`);
  await later(Promise.all([stuck, ...names.map((name) => quorate.add(name))]));
  t.true(sent.slice(1).every(({ url }, at) => url.endsWith(`/${at}`)));
});

test('a node that hangs soon after it has answered another request gets no more of its backlog', async (t) => {
  const { quorate, sent } = scripted((one) => (one.url.includes('quick') ? counted : silent)(one), {
    nodes: ['http://a'],
    timeout: 580,
  });
  const add = (name: string) => quorate.add(name, 1, { key: null }).catch(() => {});
  const addAll = (length: number) => Array.from({ length }, (_, at) => add(`${length}-${at}`));
  const first = addAll(MAX_ATTEMPTS_IN_FLIGHT / 2);
  await later(sleep(1).then(() => add('quick')));
  await later(Promise.all([...first, ...addAll(2_000)]));
  t.is(sent.length, 1 + MAX_ATTEMPTS_IN_FLIGHT);
});

test('a stuck counter leaves connections for the other requests that travel alone', async (t) => {
  const { quorate, sent } = scripted(silent, { nodes: ['http://a'], timeout: 200 });
  const addAll = (name: string) => quorate.addAll([{ name, amount: 1 }]);
  const stuck = Array.from({ length: 2 * MAX_PER_COUNTER }, () => addAll('stuck'));
  await later(sleep(1));
  await later(Promise.allSettled([...stuck, addAll('other')]));
  t.true(sent.some(({ body }) => body.includes('other')));
});

/** A client whose calls wait for three quarters of their timeout, because each that ends is replaced. */
async function withStandingQueue(t: ExecutionContext, respond: Responder): Promise<Quorate> {
  const { quorate } = scripted(respond, { nodes: ['http://a'], timeout: 800 });
  let isOver = false;
  const callers = Array.from({ length: 6 * MAX_ATTEMPTS_IN_FLIGHT }, async (_, at) => {
    while (!isOver) await quorate.add(`counter-${at}`).catch(() => {});
  });
  t.teardown(async () => {
    isOver = true;
    await later(Promise.all(callers));
  });
  return quorate;
}

test('adds that have waited for the previous sum do not wait for a backlog again', async (t) => {
  const quorate = await withStandingQueue(t, slowly);
  const adds = Array.from({ length: 10 }, (_, at) => sleep(50 + 50 * at).then(() => quorate.add('hot')));
  await t.notThrowsAsync(later(Promise.all(adds)));
});

test('the retry of a write that is in doubt does not wait for a backlog again', async (t) => {
  const responders = [problem(520, 'outcome-unknown', 'unknown')];
  const quorate = await withStandingQueue(t, (one) =>
    ((one.url.includes('seats') && responders.shift()) || slowly)(one),
  );
  await t.notThrowsAsync(later(sleep(150).then(() => quorate.add('seats'))));
});

test('after an overload, the concurrency grows back, and commits do not wait for that', async (t) => {
  const { quorate, sent } = await congested(slowly);
  const adds = addToMany(quorate, 2_000);
  const commits = Array.from({ length: 300 }, (_, at) =>
    quorate.commit({ name: `${at}`, id: 'h' }).catch(() => {}),
  );
  await later(sleep(50));
  t.is(sent.length, MIN_CONCURRENCY + commits.length);
  await later(Promise.all([adds, ...commits]));
});

test('a commit overtakes the adds to other counters that are queued for a slow node', async (t) => {
  const invalid = problem(400, 'bad-request', 'not-counted');
  const { quorate } = scripted((one) => (one.url.includes('commit') ? invalid : slowly)(one), {
    nodes: ['http://a'],
  });
  const adds = Array.from({ length: 2_000 }, (_, at) => quorate.add(`counter-${at}`));
  await later(sleep(10));
  const from = now;
  await t.throwsAsync(later(quorate.commit({ name: 'seats', id: 'h' })), { code: 'bad-request' });
  t.true(now - from <= 100 + MAX_BATCH_DELAY_MS, `${now - from} ms`);
  await later(Promise.all(adds));
});

test('a commit also overtakes them at a node that takes no batches', async (t) => {
  const fetch = async (url: unknown) => {
    if (String(url).endsWith('/batch')) return new Response(null, { status: 404 });
    await sleep(100);
    return counted({} as Sent);
  };
  const quorate = new Quorate({ nodes: ['http://a'], fetch });
  const adds = Array.from({ length: 2_000 }, (_, at) => quorate.add(`counter-${at}`));
  await later(sleep(50));
  const from = now;
  await later(quorate.commit({ name: 'seats', id: 'h' }).catch(() => {}));
  t.true(now - from <= 200, `${now - from} ms`);
  await later(Promise.all(adds));
});

for (const [kind, write, read] of [
  ['commits', (quorate, name) => quorate.commit({ name, id: 'h' }), (quorate) => quorate.get('seats')],
  ['grants', (quorate, name) => quorate.grantCredits(name, 'g', 1), (quorate) => quorate.getPlan('seats')],
] as const satisfies [string, ...((quorate: Quorate, name: string) => Promise<unknown>)[]][])
  test(`a backlog of ${kind} does not starve a read`, async (t) => {
    const { quorate, sent } = scripted(slowly, { nodes: ['http://a'] });
    const writes = Array.from({ length: 3_000 }, (_, at) => write(quorate, `counter-${at}`).catch(() => {}));
    await later(sleep(10));
    await later(Promise.all([read(quorate).catch(() => {}), ...writes]));
    const at = sent.findIndex(({ url }) => url.includes('seats'));
    t.true(at >= 0 && at < 1_100, `it was request ${at}`);
  });

test('an overloaded node is preferred to one that has failed, and gets its Retry-After', async (t) => {
  const times: number[] = [];
  const { quorate, sent } = scripted(
    (one) => {
      if (hostOf(one) === 'a') return failed('ECONNREFUSED')(one);
      times.push(now);
      return overloaded(one);
    },
    { nodes: ['http://a', 'http://b'], timeout: 1_900 },
  );
  await t.throwsAsync(later(quorate.add('seats', 1)), { instanceOf: NotCounted });
  t.true(sent.filter((one) => hostOf(one) === 'a').length <= 1);
  t.true(times.length === 2 && (times[1] as number) - (times[0] as number) >= 1_000, `${times}`);
});

test('an overloaded reply does not settle an earlier attempt that was lost', async (t) => {
  const responses = [failed('ECONNRESET')];
  const { quorate } = scripted((one) => (responses.shift() ?? overloaded)(one), { timeout: 500 });
  await t.throwsAsync(later(quorate.add('seats', 1)), { instanceOf: Unknown });
});

test('a call that was not shed itself fails over even if the retry budget is spent', async (t) => {
  const responses: Responder[] = [() => sleep(50).then(() => Promise.reject(new Error('reset'))), counted];
  const { quorate } = scripted(
    (one) => (one.url.includes('seats') ? (responses.shift() as Responder) : overloaded)(one),
    { timeout: 400 },
  );
  const added = quorate.add('seats', 1);
  pass(1);
  await new Promise(setImmediate);
  await Promise.all([burst((name) => quorate.get(name)), t.notThrowsAsync(added)]);
});

/** A cluster with these round trips from the client. A test can change `world`. A node at Infinity is frozen, and one at NaN is dead. */
function regions(roundTrips: Record<string, number>, options: Partial<QuorateOptions> = {}) {
  const world = { roundTrips, farthest: 200, leader: 'c', commitMs: 0 };
  const isSurvey = ({ url }: Sent) => url.endsWith('/readyz');
  const respond: Responder = async (one) => {
    const ms = (world.roundTrips[hostOf(one)] ?? 0) + (isSurvey(one) ? 0 : world.commitMs);
    if (Number.isNaN(ms)) return failed('ECONNREFUSED')(one);
    await (ms === Infinity ? silent(one) : sleep(ms));
    const response = Response.json({ value: '7', slot: 'a', counters: [] }, await counted(one));
    if (world.farthest > 0) response.headers.set('Quorate-Distance-Ms', `${world.farthest}`);
    if (hostOf(one) === world.leader) response.headers.set('Quorate-Leader', 'true');
    return response;
  };
  const { quorate, sent, open } = scripted(respond, { attemptTimeout: undefined, ...options });
  /** The nodes that `calls` try, in order. */
  const tried = async (calls: () => Promise<unknown>) => {
    const from = sent.length;
    await later(calls());
    return sent.slice(from).flatMap((one) => (isSurvey(one) ? [] : hostOf(one)));
  };
  const series = async () => {
    for (const name of 'abcdefgh') await quorate.add(name);
  };
  /** The nodes that get lone calls, once a survey has had time to finish. */
  const preferred = async () => {
    await later(series());
    now += MAX_SURVEY_INTERVAL_MS;
    await later(quorate.add('a').then(() => sleep(1_100)));
    return [...new Set(await tried(series))].sort().join('');
  };
  return { quorate, world, open, tried, preferred, surveys: () => sent.filter(isSurvey).length };
}

test('across regions, calls spread over the near nodes, and fail over to the next nearest', async (t) => {
  t.is(await regions({ a: 1, b: 35, c: 3 }).preferred(), 'ac');
  const { quorate, world, tried, preferred } = regions({ a: 1, b: 200, c: 100 });
  t.is(await preferred(), 'a');
  world.roundTrips.a = Infinity;
  t.deepEqual(await tried(() => quorate.add('a')), ['a', 'c']);
});

test('a lone caller moves to the leader only for as long as it is busy', async (t) => {
  const { quorate, world, tried, preferred } = regions({ a: 1, b: 1, c: 1 });
  world.farthest = 0;
  const busy = async () => {
    for (let at = 0; at < 300; at += 1) await quorate.add(`${at}`);
  };
  t.deepEqual((await tried(busy)).slice(-20), Array(20).fill('c'));
  now += 2_000;
  t.is(await preferred(), 'abc');
});

test('a near node that comes up later is found', async (t) => {
  const { world, preferred } = regions({ a: Infinity, b: 20, c: 100 });
  t.is(await preferred(), 'b');
  world.roundTrips.a = 1;
  t.is(await preferred(), 'a');
});

test('within a data center, nothing is measured, and a frozen node costs half a second', async (t) => {
  const { quorate, world, preferred, surveys } = regions({ a: 1, b: 35, c: 3 });
  world.farthest = 0;
  t.is(await preferred(), 'abc');
  world.roundTrips.a = Infinity;
  const from = now;
  await later(Promise.all([...'abcdefgh'].map((name) => quorate.add(name))));
  t.true(now - from > 500 && now - from < 600, `${now - from}`);
  t.is(surveys(), 0);
});

test('the client follows a cluster that moves into one data center', async (t) => {
  const { world, preferred } = regions({ a: 1, b: 35, c: 50 });
  t.is(await preferred(), 'a');
  Object.assign(world, { farthest: 0, roundTrips: { a: 1, b: 35, c: Number.NaN } });
  t.regex(await preferred(), /^ab/);
});

test('a busy client sends its writes to a distant leader, but not its reads', async (t) => {
  const { quorate, world, tried, preferred } = regions({ a: 1, b: 200, c: 100 });
  for (const leader of 'cba') {
    world.leader = leader;
    await preferred();
    const burst = Promise.all(Array.from({ length: BUSY_ATTEMPTS }, (_, at) => quorate.value(`${at}`)));
    await new Promise(setImmediate);
    const calls = () => Promise.all([quorate.value('a'), quorate.add('a'), burst]);
    t.deepEqual((await tried(calls)).sort(), ['a', leader]);
  }
});

test('attempts get more time across regions, even before the first response', async (t) => {
  const { quorate, world, tried } = regions({ a: 1, b: 200, c: 100 });
  world.commitMs = 1_200;
  t.is((await tried(() => quorate.add('a'))).length, 2);
  t.deepEqual(await tried(() => quorate.add('a')), ['a']);
});

for (const [title, fault, options, ms] of [
  ['a call fails over from a frozen node after one ping', { roundTrips: { a: Infinity } }, {}, 600],
  ['a short call also leaves a frozen node', { roundTrips: { a: Infinity } }, { timeout: 1_000 }, 600],
  ['a call fails over from a slow node after one ping', { roundTrips: { a: 1_200 } }, {}, 600],
  ['a responsive node gets ten more round trips', { commitMs: Infinity }, { timeout: 9_000 }, 2_500],
  ['half of the timeout is kept for other nodes', { commitMs: Infinity }, { timeout: 2_400 }, 1_200],
  ['a given attemptTimeout is fixed', { commitMs: Infinity }, { attemptTimeout: 300 }, 300],
] as const)
  test(`across regions, ${title}`, async (t) => {
    const { quorate, world, preferred, surveys } = regions({ a: 1, b: 20, c: 100 }, options);
    await preferred();
    now += MAX_SURVEY_INTERVAL_MS;
    await later(quorate.add('a').then(() => sleep(300)));
    Object.assign(world, fault);
    const [from, before] = [now, surveys()];
    const calls = Promise.all([quorate.add('a'), quorate.add('b')]);
    await later(sleep(1));
    world.commitMs = 0;
    await later(calls);
    t.true(now - from > ms && now - from < ms + 70, `${now - from}`);
    t.true(surveys() - before <= ms / 500, 'the calls share their pings');
  });

test('across regions, an attempt is not abandoned for a retry that has too little time', async (t) => {
  const { quorate, world, preferred, tried } = regions({ a: 1, b: 200, c: 100 }, { timeout: 1_000 });
  await preferred();
  world.commitMs = 900;
  for (const call of [() => quorate.add('a'), checkOf(quorate)]) t.deepEqual(await tried(call), ['a']);
});

for (const [farthest, commitMs] of [
  [20, 1_800],
  [200, 4_000],
])
  test(`at ${farthest} ms between nodes, an all-or-nothing request gets time for all its steps`, async (t) => {
    const { quorate, world, preferred, tried } = regions({ a: 1, b: 20, c: 20 });
    Object.assign(world, { farthest });
    await preferred();
    Object.assign(world, { commitMs });
    t.deepEqual(await tried(() => quorate.addAll(charges('a', 'b'))), ['a']);
  });

/** Nodes in one data center. A counter finishes an all-or-nothing request every 40 ms, even if the client has abandoned it. */
function busyCounter(options: Partial<QuorateOptions> = { attemptTimeout: undefined }) {
  let idleAt = 0;
  const world = { frozen: '', pauseMs: 0 };
  const { quorate, sent } = scripted(async (one) => {
    if (hostOf(one) === world.frozen) return silent(one);
    idleAt = Math.max(now, idleAt) + 40;
    await sleep(idleAt - now);
    now += world.pauseMs;
    const counters = [{ name: 'org', value: '7', slot: 'a' }];
    return Response.json({ counters }, { headers: { 'Counter-Outcome': 'counted' } });
  }, options);
  const burst = (length: number) =>
    later(Promise.allSettled(Array.from({ length }, () => quorate.addAll(charges('org')))));
  return { world, sent, burst };
}

test('all-or-nothing requests are not retried while their node works through its queue', async (t) => {
  const { sent, burst } = busyCounter();
  t.deepEqual(new Set((await burst(100)).map(({ status }) => status)), new Set(['fulfilled']));
  t.is(sent.length, 100);
});

test('a given attemptTimeout does not grow with the queue', async (t) => {
  const { sent, burst } = busyCounter({ attemptTimeout: 500 });
  await burst(20);
  t.true(sent.length > 20);
});

test('a pause of the application does not count as the latency of a queue', async (t) => {
  const { world, sent, burst } = busyCounter();
  world.pauseMs = 60_000;
  await burst(1);
  Object.assign(world, { pauseMs: 0, frozen: hostOf(sent[0] as Sent) });
  const from = now;
  await burst(1);
  t.true(now - from > 500 && now - from < 600, `${now - from}`);
});

for (const [when, length, pauseMs, ms] of [
  ['just after a queue', 20, 0, 1_600],
  ['just after a long queue', 100, 0, 2_500],
  ['long after a queue', 20, 1_600, 500],
] as const)
  test(`${when}, an all-or-nothing request leaves a frozen node after ${ms} ms`, async (t) => {
    const { world, sent, burst } = busyCounter();
    await burst(length);
    world.frozen = hostOf(sent[0] as Sent);
    now += pauseMs;
    const from = now;
    t.like(await burst(1), [{ status: 'fulfilled' }]);
    t.true(now - from > ms && now - from < ms + 100, `${now - from}`);
  });

for (const [title, respond, isAll, ms] of [
  ['an overloaded response extends', overloaded, true, 800],
  ['a failure does not extend', rejected, true, 500],
  ['a response to a single add does not extend', counted, false, 500],
] as const)
  test(`${title} the timeout of other attempts`, async (t) => {
    const from = now;
    let retriedAt: number | undefined;
    const { quorate, sent } = scripted(
      (one) => {
        if (one === sent[0]) return sleep(400).then(() => respond(one));
        if (one !== sent[1] && one.key === sent[1]?.key) retriedAt ??= now;
        return silent(one);
      },
      { attemptTimeout: undefined },
    );
    const call = (key: string) =>
      isAll ? quorate.addAll(charges('org'), { key }) : quorate.add('org', 1, { key });
    await later(Promise.allSettled([call('first'), sleep(1).then<unknown>(() => call('second'))]));
    const waited = (retriedAt ?? Infinity) - from;
    t.true(waited > ms && waited < ms + 100, `${waited}`);
  });

test('surveys start after a second, and back off exponentially', async (t) => {
  const { quorate, surveys } = regions({ a: 1, b: 1, c: 1 });
  for (const name of 'abc') await later(quorate.add(name));
  t.is(surveys(), 0);
  for (let second = 0; second < 100; second += 1) {
    now += 1_000;
    await later(quorate.add('a').then(() => sleep(5)));
  }
  // After 1, 3, 7, 15, 31, 61 and 91 seconds.
  t.is(surveys(), 7 * 3 * 2);
});

test('neither a dead node nor one whose latency has risen is preferred', async (t) => {
  const { world, preferred } = regions({ a: Number.NaN, b: 20, c: 22 });
  t.is(await preferred(), 'bc');
  world.roundTrips.b = 60;
  t.is(await preferred(), 'bc');
  t.is(await preferred(), 'c');
});

test('checks go to a distant leader until its first reply as a follower, and writes without a key never', async (t) => {
  const { quorate, world, tried, preferred } = regions({ a: 1, b: 200, c: 100 });
  await preferred();
  const whileBusy = async (call: () => Promise<unknown>) => {
    const burst = Promise.all(Array.from({ length: BUSY_ATTEMPTS }, (_, at) => quorate.value(`${at}`)));
    await new Promise(setImmediate);
    return (await tried(() => Promise.all([call(), burst]))).join();
  };
  t.is(await whileBusy(() => quorate.add('a', 1, { key: null })), 'a');
  world.leader = 'b';
  for (const node of 'ca') t.is(await whileBusy(checkOf(quorate)), node);
});

function checkOf({ middleware }: Quorate) {
  const handler = middleware.fetch({ name: () => 'a', fail: 'open', onError() {} })(() => new Response());
  return () => handler(new Request('http://app'));
}

test('across regions, a check fails open soon after its timeout', async (t) => {
  const { quorate, world, preferred } = regions({ a: 1, b: 200, c: 100 }, { timeout: 2_000 });
  await preferred();
  world.roundTrips = { a: Infinity, b: Infinity, c: Infinity };
  const from = now;
  t.is((await later(checkOf(quorate)())).status, 200);
  t.true(now - from < 2_100, `${now - from}`);
});

test('an attempt stops waiting for a node that fails during its extra time', async (t) => {
  const { quorate, world, preferred } = regions({ a: 1, b: 20, c: 100 });
  await preferred();
  world.commitMs = Infinity;
  const [from, call] = [now, quorate.add('a')];
  await later(sleep(700));
  Object.assign(world, { commitMs: 0, roundTrips: { a: Number.NaN } });
  await later(call);
  t.true(now - from < 1_100, `${now - from}`);
});

test('a survey during an outage leaves no request open, and the distances apply again right after it', async (t) => {
  const { quorate, world, preferred, tried, open } = regions({ a: 1, b: 20, c: 30 }, { timeout: 100 });
  await preferred();
  now += MAX_SURVEY_INTERVAL_MS;
  world.roundTrips = { a: Infinity, b: Infinity, c: Infinity };
  await later(quorate.add('a').catch(() => sleep(2_100)));
  t.is(open.size, 0);
  world.roundTrips = { a: 1, b: 1, c: 1 };
  await later(quorate.add('a'));
  for (const name of 'abcd') t.deepEqual(await tried(() => quorate.add(name)), ['a']);
});

const denied = problem(401, 'token-needed', 'unknown');

test('after one node has rejected the token, a commit outlasts the failures of the others', async (t) => {
  const responses = [denied, overloaded, rejected, rejected, rejected];
  const { quorate, sent } = scripted((one) => (responses.shift() ?? held)(one));
  await later(quorate.commit({ name: 'a', id: 'b' }));
  t.is(sent.map(hostOf).lastIndexOf(hostOf(sent[0] as Sent)), 0);
});

test('a rejected token is reported at once if all nodes agree, and a dead node does not hide it', async (t) => {
  for (const dead of ['a', 'b', 'c', null]) {
    const { quorate } = scripted((one) => (hostOf(one) === dead ? failed('ECONNREFUSED') : denied)(one), {
      timeout: 300,
    });
    const from = now;
    const error = await t.throwsAsync(later(quorate.commit({ name: 'a', id: 'b' })), {
      instanceOf: Unknown,
    });
    t.like(error.cause, { code: 'token-needed' });
    t.is(now - from < 10, dead === null);
    await t.throwsAsync(later(quorate.setPlan('a', { plan: 'pro' })), {
      instanceOf: NotCounted,
      code: 'token-needed',
    });
  }
});

test('a rejected token does not rule out a later attempt that got no response', async (t) => {
  const responses = [problem(403, 'not-allowed', 'not-counted'), failed('ECONNRESET')];
  const { quorate } = scripted((one) => (responses.shift() ?? denied)(one));
  await t.throwsAsync(later(quorate.setPlan('a', { plan: 'pro' })), { instanceOf: Unknown });
});

const LATENCY_MS = 400;

/** A client of healthy nodes that take `world.latency` milliseconds for each request. */
function distant(options: Partial<QuorateOptions> = {}, onRequest = (_: Sent) => {}) {
  const world = { latency: LATENCY_MS, isDown: false };
  const respond: Responder = async (one) => {
    const { url, body } = one;
    if (world.isDown) return rejected(one);
    onRequest(one);
    await sleep(world.latency);
    const hold = { id: 'job', status: 'committed', amount: '1', held: '0' };
    const json = { name: url.split('/')[4], value: '7', slot: 'a', ...hold };
    const parts: object[] = url.includes('/counters?') ? JSON.parse(body).counters : [];
    const counters = parts.map((part) => ({ ...json, ...part }));
    return Response.json({ ...json, counters }, { headers: { 'Counter-Outcome': 'counted' } });
  };
  return {
    world,
    ...scripted(respond, { nodes: ['http://a'], timeout: 2_000, attemptTimeout: 2_000, ...options }),
  };
}

/** Starts `perLatency` calls in each of `rounds` round trips, whether or not earlier ones have ended. */
async function flood(perLatency: number, call: (index: number) => Promise<unknown>, rounds = 10) {
  const calls: Promise<unknown>[] = [];
  for (let step = 0; step < 8 * rounds; step += 1) {
    for (let at = 0; at < perLatency / 8; at += 1)
      calls.push(
        call(calls.length).then(
          () => null,
          (error) => error,
        ),
      );
    await later(sleep(LATENCY_MS / 8));
  }
  const errors = (await later(Promise.all(calls))).filter((error) => error !== null);
  return { succeeded: calls.length - errors.length, errors };
}

const FLOODS: Record<string, [inFlight: number, (quorate: Quorate, index: number) => Promise<unknown>]> = {
  'writes to one counter': [MAX_PER_COUNTER, (quorate) => quorate.add('a', 1, { max: 9 })],
  'writes to many counters': [MAX_ATTEMPTS_IN_FLIGHT, (quorate, index) => quorate.add(`${index}`)],
  'writes without a key': [
    MAX_ATTEMPTS_IN_FLIGHT,
    (quorate, index) => quorate.add(`${index}`, 1, { key: null }),
  ],
  reads: [MAX_PER_COUNTER, (quorate) => quorate.value('a')],
  checks: [MAX_PER_COUNTER, async (quorate) => assert.ok((await checkOf(quorate)()).ok)],
};

for (const [what, [inFlight, call]] of Object.entries(FLOODS))
  test(`of too many ${what}, those that are sent have enough time left to succeed`, async (t) => {
    const { quorate, sent } = distant();
    const { succeeded, errors } = await flood(3 * inFlight, (index) => call(quorate, index));
    const wasted = sent.filter(({ url }) => !url.endsWith('/readyz')).length - succeeded;
    t.true(succeeded >= 10 * inFlight, `${succeeded} succeeded`);
    t.true(wasted <= inFlight, `${wasted} were sent in vain`);
    t.true(errors.filter((error) => error instanceof Unknown).length <= wasted);
  });

test('commits are sent however late they are', async (t) => {
  const { quorate } = distant();
  const { errors } = await flood(3 * MAX_PER_COUNTER, (index) => {
    const from = now;
    return quorate.commit({ name: 'a', id: `${index}` }).catch(() => assert.ok(now - from > 1_900));
  });
  t.is(errors.length, 0);
});

async function timeOut(quorate: Quorate): Promise<void> {
  await assert.rejects(later(quorate.add('a')), Unknown);
  // The attempt outlives its call by a moment.
  await later(sleep(100));
}

const addRounds = (quorate: Quorate, rounds: number) =>
  Promise.all(Array.from({ length: rounds * MAX_PER_COUNTER }, () => quorate.add('a', 1, { max: 9 })));

test('a burst that only just fits is not shed, even after a timeout', async (t) => {
  const { quorate, world } = distant({ timeout: 2_200, attemptTimeout: 2_200 });
  world.latency = 3_000;
  await timeOut(quorate);
  world.latency = LATENCY_MS;
  await t.notThrowsAsync(later(addRounds(quorate, 5)));
});

test('a pool of workers whose calls only just fit is not shed, once earlier timeouts are forgotten', async (t) => {
  const { quorate, world } = distant();
  world.latency = 3_000;
  await timeOut(quorate);
  pass(BACKLOG_MARGIN_MS);
  world.latency = LATENCY_MS;
  const work = async () => {
    for (const _ of [1, 2, 3]) await quorate.add('a', 1, { max: 9 });
  };
  await t.notThrowsAsync(later(Promise.all(Array.from({ length: 4 * MAX_PER_COUNTER }, work))));
});

test('once calls have timed out, a backlog leaves a margin for latency that varies', async (t) => {
  const { quorate, world } = distant();
  const { errors } = await flood(3 * MAX_PER_COUNTER, (index) => {
    world.latency = 100 + ((index * 37) % 600);
    return quorate.add('a', 1, { max: 9 });
  });
  const { length } = errors.filter((error) => error instanceof Unknown);
  // One round may time out at each end of the flood.
  t.true(length <= 2 * MAX_PER_COUNTER, `${length} are unknown`);
});

test('a check that is shed fails open if an outage shows within its timeout', async (t) => {
  const noticedAt = now + 1_800;
  const respond: Responder = async (one) => {
    if (one.url.endsWith('/readyz')) return now < noticedAt ? new Response() : rejected(one);
    await sleep(750);
    return Response.json({ name: 'a' });
  };
  const { quorate, sent } = scripted(respond, { timeout: 2_000, attemptTimeout: 2_000 });
  const responses = await later(Promise.all(Array.from({ length: 4 * MAX_PER_COUNTER }, checkOf(quorate))));
  t.true(sent.length < 3 * MAX_PER_COUNTER);
  t.true(responses.every(({ ok }) => ok));
});

test('one slow round, as in a failover, does not shed the calls that waited for it', async (t) => {
  const { quorate, world } = distant();
  world.latency = 1_500;
  setTimeout(() => Object.assign(world, { latency: 10 }), 1_000);
  await t.notThrowsAsync(later(addRounds(quorate, 5)));
});

test('calls that have not waited are sent, however slow the earlier ones were', async (t) => {
  const { quorate, world } = distant();
  world.latency = 3_000;
  for (const _ of [1, 2]) await timeOut(quorate);
  world.latency = 10;
  await t.notThrowsAsync(later(addRounds(quorate, 5)));
});

test('a late call is not shed if no other is waiting', async (t) => {
  const { quorate, world } = distant();
  world.latency = 800;
  setTimeout(() => Object.assign(world, { latency: 10 }), 1_200);
  await t.notThrowsAsync(later(Promise.all([addRounds(quorate, 2), quorate.add('a', 1, { max: 9 })])));
});

test('the retry of a write in doubt is not shed', async (t) => {
  const recoversAt = now + 1_500;
  const respond: Responder = (one) => (now < recoversAt ? silent : counted)(one);
  const { quorate } = scripted(respond, { timeout: 2_000, attemptTimeout: 750 });
  await t.notThrowsAsync(later(addRounds(quorate, 2)));
});

test('a call that a node has shed is not retried with too little time to finish', async (t) => {
  let isOverloaded = false;
  const respond: Responder = (one) => sleep(800).then(() => (isOverloaded ? overloaded : counted)(one));
  const { quorate, sent } = scripted(respond, { timeout: 2_000, attemptTimeout: 2_000 });
  for (const _ of [1, 2]) await later(quorate.add('a'));
  isOverloaded = true;
  await t.throwsAsync(later(quorate.add('a')), { instanceOf: NotCounted });
  t.is(sent.length, 2 + 2);
});

test('a write that times out in flight does not blame a queue', async (t) => {
  const { quorate } = scripted(silent, { timeout: 200 });
  await t.throwsAsync(later(quorate.add('a')), { message: /had not responded/ });
});

const charges = (...names: string[]) => names.map((name) => ({ name, amount: 1 }));

const JOBS: Record<
  string,
  [perLatency: number, (quorate: Quorate, id: string, work: () => void) => Promise<unknown>]
> = {
  'one counter': [2 * MAX_PER_COUNTER, (quorate, id, work) => quorate.withHold('a', 1, { id }, work)],
  'many counters': [2 * MAX_ATTEMPTS_IN_FLIGHT, (quorate, id, work) => quorate.withHold(id, 1, { id }, work)],
  'a shared counter': [
    2 * MAX_PER_COUNTER,
    (quorate, id, work) => quorate.withHolds(charges(id, 'org'), {}, work),
  ],
};

for (const [what, [perLatency, job]] of Object.entries(JOBS))
  fullTest(`of too many jobs under holds on ${what}, all that run are soon committed`, async (t) => {
    const { quorate } = distant();
    let [ran, longestMs] = [0, 0];
    const call = async (index: number) => {
      let ranAt = 0;
      await job(quorate, `${index}`, () => {
        [ran, ranAt] = [ran + 1, now];
      });
      longestMs = Math.max(longestMs, now - ranAt);
    };
    const { succeeded } = await flood(perLatency, call, 20);
    t.true(longestMs < 2_000, `a commit took ${longestMs} ms`);
    t.is(succeeded, ran);
    t.true(ran >= 3 * perLatency, `${ran} ran`);
  });

test('requests that name the same counters in opposite orders do not block each other', async (t) => {
  const { quorate } = distant();
  // The first group stops the others halfway, between a and b.
  const calls = ['xy', 'axb', 'bya'].flatMap((names) =>
    Array.from({ length: MAX_PER_COUNTER }, () => quorate.holdAll(charges(...names))),
  );
  await t.notThrowsAsync(later(Promise.all(calls)));
});

test("a backlog of one counter's commits does not delay a hold on another", async (t) => {
  const { quorate } = distant();
  const commits = Array.from({ length: 3_000 }, () => quorate.commit({ name: 'a', id: 'h' }).catch(() => {}));
  const from = now;
  await later(quorate.hold('b', 1));
  t.true(now - from < 2 * LATENCY_MS, `${now - from} ms`);
  await later(Promise.all(commits));
});

test('a check that began in an outage fails open even if the cluster is back by its deadline', async (t) => {
  let [isUp, isSlow] = [false, false];
  const respond: Responder = (one) => {
    if (!isUp) return silent(one);
    if (one.url.endsWith('/readyz')) return new Response();
    return isSlow ? silent(one) : Response.json({ name: 'a' });
  };
  const check = checkOf(scripted(respond, { timeout: 1_000 }).quorate);
  t.true((await later(check())).ok);
  const during = check();
  await later(sleep(900));
  isUp = true;
  t.true((await later(check())).ok);
  isSlow = true;
  t.true((await later(during)).ok);
  t.is((await later(check())).status, 503, 'a later timeout at ready nodes is no outage');
});

/** Starts more jobs than can be committed within a timeout. They all end when the function that it returns is called. */
async function runningJobs(quorate: Quorate) {
  const { promise, resolve } = Promise.withResolvers<void>();
  const jobs: Promise<unknown>[] = [];
  for (let round = 0; round < 12; round += 1) {
    for (let at = 0; at < MAX_PER_COUNTER; at += 1)
      jobs.push(
        quorate.withHolds(charges(`${jobs.length}`, 'org'), {}, () => promise).catch(({ name }) => name),
      );
    await later(sleep(LATENCY_MS + 10));
  }
  return async () => {
    resolve();
    return new Set(await later(Promise.all(jobs)));
  };
}

test('jobs that end together are all committed, however long their queue takes', async (t) => {
  const end = await runningJobs(distant().quorate);
  t.deepEqual(await end(), new Set([undefined]));
});

test('in an outage, jobs that end together return within one timeout', async (t) => {
  const { quorate, world } = distant({ onCommitFailed: () => {} });
  const end = await runningJobs(quorate);
  setTimeout(() => Object.assign(world, { latency: 60_000 }), 3_000);
  const from = now;
  t.deepEqual(await end(), new Set([undefined]));
  t.true(now - from < 3_000 + LATENCY_MS + 2_100, `${now - from} ms`);
  await quorate.flush({ signal: AbortSignal.abort() });
});

for (const [what, call] of [
  ['addAll', (quorate) => quorate.addAll(charges('user', 'org'))],
  [
    'add',
    (quorate, index) =>
      index % 4 ? quorate.add('user', 1, { max: 9 }) : quorate.addAll(charges('user', 'org')),
  ],
] as const satisfies [string, (quorate: Quorate, index: number) => Promise<unknown>][])
  test(`one user's backlog of ${what} does not starve the others of a shared counter`, async (t) => {
    const { quorate } = distant();
    const backlog = Array.from({ length: 2_000 }, (_, index) => call(quorate, index).catch(() => {}));
    const from = now;
    await later(quorate.addAll(charges('other', 'org')));
    t.true(now - from < 3 * LATENCY_MS, `${now - from} ms`);
    await later(Promise.all(backlog));
  });

/** Like `distant`, but holds expire. `lapses` has the requests that came too late. */
function expiring(options: Partial<QuorateOptions> = {}) {
  const expiries = new Map<string, number>();
  const lapses: string[] = [];
  const onRequest = ({ url, body }: Sent) => {
    const { pathname, searchParams } = new URL(url);
    const [, root, name, , id = searchParams.get('hold')] = pathname.split('/');
    const counters: { name?: string }[] = root === 'counters' ? JSON.parse(body).counters : [{ name }];
    for (const key of id === null ? [] : counters.map((one) => `${one.name} ${id}`)) {
      if (now > (expiries.get(key) ?? now)) lapses.push(url);
      const ttl = Number.parseInt(searchParams.get('ttl') ?? '60000', 10);
      expiries.set(key, Math.max(expiries.get(key) ?? 0, now + ttl));
    }
  };
  return { lapses, ...distant(options, onRequest) };
}

for (const [what, perLatency, names] of [
  ['one counter', 2 * MAX_PER_COUNTER, () => ['org']],
  ['one counter, at a rate that it can place', MAX_PER_COUNTER - 16, () => ['org']],
  ['a shared counter', MAX_PER_COUNTER - 16, (index) => [`${index}`, 'org']],
] as const satisfies [string, number, (index: number) => string[]][])
  fullTest(`of too many long jobs on ${what}, those that run keep their holds`, async (t) => {
    const { quorate, lapses } = expiring({ timeout: 8_000 });
    const end = sleep(30 * LATENCY_MS);
    let [ran, aborted] = [0, 0];
    const job = (index: number) =>
      quorate.withHolds(charges(...names(index)), { ttl: 4_000 }, async ({ signal }) => {
        ran += 1;
        await end;
        if (signal.aborted) aborted += 1;
      });
    const { succeeded } = await flood(perLatency, job, 25);
    t.deepEqual([lapses.length, aborted, succeeded], [0, 0, ran]);
    t.true(ran >= 3 * MAX_PER_COUNTER, `${ran} ran`);
  });

test('a backlog of commits makes way for a short TTL, and for a call with a timeout', async (t) => {
  const { quorate, lapses } = expiring();
  const end = await runningJobs(quorate);
  const short = quorate.withHold('org', 1, { ttl: 2_400 }, ({ signal }) => sleep(5_000).then(() => signal));
  const commit = sleep(100).then(() => quorate.commit({ name: 'org', id: 'other' }).catch((error) => error));
  await end();
  t.false((await later(short)).aborted);
  t.like(await commit, { status: 'committed' });
  t.deepEqual(lapses, []);
});

test('new holds that wait for commits do not delay other writes to their counter', async (t) => {
  const { quorate } = distant();
  const end = await runningJobs(quorate);
  const writes = sleep(100).then(async () => {
    for (let at = 0; at < MAX_PER_COUNTER; at += 1) quorate.holdAll(charges('org')).catch(() => {});
    const from = now;
    await Promise.allSettled([quorate.add('org'), quorate.addAll(charges('user', 'org'))]);
    return now - from;
  });
  await end();
  t.true((await writes) < 2 * LATENCY_MS);
});

fullTest('the commits of jobs do not count toward the limit on pending calls', async (t) => {
  const { quorate, world } = distant();
  world.latency = 1;
  const end = sleep(100);
  const jobs = Array.from({ length: MAX_CALLS / 16 + 1 }, (_, job) => {
    const names = Array.from({ length: 16 }, (_, at) => `${job}-${at}`);
    return quorate.withHolds(charges(...names), {}, () => end);
  });
  const commit = sleep(101).then(() => quorate.commit({ name: 'a', id: 'other' }));
  setTimeout(() => Object.assign(world, { latency: 10 }), 99);
  await t.notThrowsAsync(later(Promise.all([...jobs, commit])));
  const last = quorate.withHold('b', 1, {}, async () => {
    const commitOne = () => quorate.commit({ name: 'a', id: 'other' });
    for (let at = 0; at < MAX_CALLS; at += 1) jobs.push(commitOne().then(() => {}));
    await t.throwsAsync(commitOne(), { message: /already pending/ });
  });
  await t.notThrowsAsync(later(last.then(() => Promise.all(jobs))));
});

test('a short TTL grows while the cluster is slow, and shrinks again', async (t) => {
  const { quorate, world, sent, lapses } = expiring();
  world.latency = 1;
  const job = quorate.withHold('a', 1, { ttl: 1_200 }, async ({ signal }) => {
    for (const latency of [300, 700, 1_500, 1, 1, 1]) {
      world.latency = latency;
      await sleep(3_000);
    }
    return signal;
  });
  t.false((await later(job)).aborted);
  t.deepEqual(lapses, []);
  t.regex(`${sent.findLast(({ url }) => url.includes('/extend'))?.url}`, /ttl=1200ms/);
});

test('a TTL grows to whole milliseconds, and not beyond the default', async (t) => {
  for (const [latency, ttl] of [
    [400.25, 2_402],
    [15_000, 60_000],
  ] as const) {
    const onRequest = ({ method }: Sent) => method === 'PUT' && pass(latency - 1);
    const { quorate, world, sent } = distant({ timeout: 20_000, attemptTimeout: 20_000 }, onRequest);
    world.latency = 1;
    await later(
      quorate.withHold('a', 1, { ttl: 1_000 }, () => t.regex(`${sent.at(-1)?.url}`, RegExp(`ttl=${ttl}ms`))),
    );
  }
  pass(0.75);
});

test('a TTL counts from the first attempt of an extension, and a failed one is retried', async (t) => {
  const { quorate, world } = distant({ timeout: 300 });
  world.latency = 100;
  const from = now;
  // The first extension fails, and the second needs a retry.
  for (const [time, isDown] of [
    [900, true],
    [2_010, false],
    [2_900, true],
  ] as const)
    setTimeout(() => Object.assign(world, { isDown }), time);
  const job = quorate.withHold('a', 1, { ttl: 3_000 }, async ({ signal, report }) => {
    report(0);
    await once(signal, 'abort');
    return now - from;
  });
  t.is(await later(job), 2_000 + 3_000);
});

test('however a job ends, its holds are no longer extended, and its signal is not aborted', async (t) => {
  for (const [failsAt, amount] of [
    [Infinity, 0],
    [Infinity, 1],
    [50, 1],
    [300, 1],
  ] as const) {
    const { quorate, world, sent } = distant({ timeout: 300, onCommitFailed: () => {} });
    world.latency = 100;
    if (failsAt < Infinity) setTimeout(() => Object.assign(world, { isDown: true }), failsAt);
    const job = quorate.withHolds(charges('a', 'b'), { id: 'job', ttl: 1_200 }, ({ signal, report }) => {
      signal.addEventListener('abort', () => t.fail());
      report(amount);
      // An extension is then in flight.
      return sleep(350);
    });
    await later(job.catch(() => sleep(300)));
    const extensions = () => sent.filter(({ url }) => url.includes('/extend')).length;
    const before = extensions();
    await later(sleep(2_000));
    t.is(extensions(), before);
    await quorate.flush({ signal: AbortSignal.abort() });
  }
});

test('jobs that end in an outage get a whole timeout, even if their extensions are queued', async (t) => {
  const { quorate, world } = distant({ timeout: 3_000 });
  world.latency = 1;
  setTimeout(() => Object.assign(world, { isDown: true }), 2_900);
  setTimeout(() => Object.assign(world, { isDown: false }), 6_500);
  const job = (at: number) => quorate.withHolds(charges(`${at}`, 'org'), { ttl: 9_000 }, () => sleep(5_500));
  await t.notThrowsAsync(later(Promise.all(Array.from({ length: 2 * MAX_PER_COUNTER }, (_, at) => job(at)))));
});

test('a steady backlog of extensions starves neither new jobs nor commits', async (t) => {
  const { quorate } = distant({ timeout: 5_000 });
  const end = sleep(16_000);
  const jobs = Array.from({ length: 8 * MAX_PER_COUNTER }, () =>
    quorate.withHold('a', 1, { ttl: 6_000 }, () => end).catch(() => {}),
  );
  await later(sleep(10_000));
  const from = now;
  await later(Promise.all([quorate.withHold('a', 1, {}, () => {}), quorate.commit({ name: 'a', id: 'h' })]));
  t.true(now - from < 5_000, `${now - from} ms`);
  await later(Promise.all(jobs));
});

test("the time that a new hold waits in the client doesn't count against its TTL", async (t) => {
  const { quorate, sent } = distant({ timeout: 5_000 });
  const job = () =>
    quorate.withHold('a', 1, { ttl: 1_500 }, ({ signal }) => sleep(1).then(() => signal.throwIfAborted()));
  await later(Promise.all(Array.from({ length: 5 * MAX_PER_COUNTER }, job)));
  t.false(sent.some(({ url }) => url.includes('/extend')));
});

test("a job's commit is retried while other writes succeed, even if probes time out", async (t) => {
  const until = now + 3_000;
  const { quorate, world } = distant({}, ({ url }) => {
    world.latency = /commit|readyz/.test(url) && now < until ? 3_000 : 1;
  });
  const other = sleep(1_500).then(() => quorate.add('b'));
  await later(Promise.all([quorate.withHold('a', 1, {}, () => {}), other]));
  await later(quorate.flush());
  t.true(now < until + 5_000);
});

test('a new hold also waits for later commits, but only while some are overdue', async (t) => {
  for (const [ttl, isLast] of [
    [1_000, true],
    [60_000, false],
  ] as const) {
    const { quorate, world, sent } = distant({ timeout: 5_000 });
    world.latency = 1;
    const jobs = [sleep(100), sleep(200)].flatMap((end) =>
      Array.from({ length: 3 * MAX_PER_COUNTER }, () => quorate.withHold('a', 1, { ttl }, () => end)),
    );
    setTimeout(() => Object.assign(world, { latency: LATENCY_MS }), 90);
    await later(Promise.all([...jobs, sleep(150).then(() => quorate.hold('a', 1))]));
    t.is(sent.at(-1)?.method === 'PUT', isLast);
  }
});

/** A node that places every hold. During `world.fault`, it voids none, and its responses are replaced. */
function forgetful(options: Partial<QuorateOptions> = {}) {
  const live = new Set<string>();
  const world = {
    fault: null as Responder | null,
    commitFault: null as Responder | null,
    latencyMs: 0,
    onPlace: () => {},
  };
  const client = scripted(
    async (one) => {
      const { fault, latencyMs } = world;
      if (latencyMs > 0) await sleep(latencyMs);
      const { pathname, searchParams } = new URL(one.url);
      const id = searchParams.get('hold');
      const parts: { name: string }[] = id === null ? [] : JSON.parse(one.body).counters;
      for (const { name } of parts) live.add(`/counter/${name}/holds/${id}`);
      if (one.method === 'PUT') live.add(pathname);
      if (one.method === 'PUT' || id !== null) world.onPlace();
      if (fault !== null) return fault(one);
      if (world.commitFault !== null && pathname.endsWith('/commit')) return world.commitFault(one);
      if (one.method === 'DELETE' || pathname.endsWith('/commit'))
        live.delete(pathname.replace('/commit', ''));
      const json = { value: '0', status: 'held', amount: '1', held: '1' };
      const counters = parts.map((part) => ({ ...json, ...part }));
      return Response.json({ ...json, counters }, { headers: { 'Counter-Outcome': 'counted' } });
    },
    { nodes: ['http://a'], timeout: 500, ...options },
  );
  const fail = () => {
    world.fault = failed('ECONNRESET');
  };
  const recover = () => {
    world.fault = null;
    return later(sleep(2_000));
  };
  const voids = () => client.sent.filter(({ method }) => method === 'DELETE');
  return { ...client, world, live, fail, recover, voids };
}

const ORPHANS: Record<string, (client: ReturnType<typeof forgetful>, id?: string) => Promise<unknown>> = {
  'a hold got no response': ({ quorate, fail }, id) => {
    fail();
    return quorate.withHold('a', 1, { id }, () => assert.fail());
  },
  'several holds got no response': ({ quorate, fail }, id) => {
    fail();
    return quorate.withHolds(charges('a', 'b'), { id }, () => assert.fail());
  },
  'a slow hold could not be extended': ({ quorate, world, fail }, id) => {
    world.onPlace = () => {
      now += 400;
      fail();
    };
    return quorate.withHold('a', 1, { id, ttl: '1s' }, () => assert.fail());
  },
  'the final voids failed': ({ quorate, fail }, id) =>
    quorate.withHolds(charges('a', 'b'), { id }, ({ report }) => {
      report(0);
      fail();
    }),
};

for (const [what, job] of Object.entries(ORPHANS))
  test(`if ${what}, a job's holds are voided after the outage, unless the caller chose their ID`, async (t) => {
    for (const id of [undefined, 'job']) {
      const client = forgetful();
      await later(Promise.allSettled([job(client, id), sleep(3_000)]));
      const { size } = client.live;
      t.true(size > 0);
      await client.recover();
      t.is(client.live.size, id === undefined ? 0 : size);
    }
  });

async function orphan({ quorate, fail }: ReturnType<typeof forgetful>): Promise<string> {
  fail();
  const error: unknown = await later(quorate.withHold('a', 1, {}, () => {}).catch((thrown) => thrown));
  assert(error instanceof Unknown && error.key !== null);
  await later(sleep(600));
  return error.key;
}

test("a job's retry with the error's key neither needs twice the capacity nor loses its hold", async (t) => {
  const client = forgetful();
  const { quorate, world, live, voids } = client;
  const id = await orphan(client);
  const retry = () => later(quorate.withHold('a', 1, { id }, () => [...live]));
  t.like(await t.throwsAsync(retry()), { name: 'Unknown', key: id });
  world.fault = null;
  t.deepEqual(await retry(), [`/counter/a/holds/${id}`]);
  await client.recover();
  t.false(voids().some(({ url }) => url.includes(id)));
});

test('voids in the background wait for the end of an outage, and give up in the end', async (t) => {
  const client = forgetful();
  await orphan(client);
  const { length } = client.voids();
  await later(sleep(3_000));
  pass(SETTLE_RETRY_MS);
  await later(sleep(2_000));
  const requests = client.sent.length;
  await client.recover();
  t.deepEqual([client.voids().length, client.sent.length], [length, requests]);
});

test("one counter's failing voids do not block those of others", async (t) => {
  const { quorate, world, live, fail, recover, voids } = forgetful();
  fail();
  const names = [...Array(2 * MAX_PER_COUNTER).fill('stuck'), 'other'];
  for (const some of [names.slice(0, MAX_PER_COUNTER), names.slice(MAX_PER_COUNTER)])
    await later(Promise.allSettled(some.map((name) => quorate.withHold(name, 1, {}, () => {}))));
  world.fault = (one) => (one.url.includes('/stuck/') ? rejected : counted)(one);
  await later(sleep((names.length / MAX_SETTLEMENTS_IN_FLIGHT + 1) * 2_000));
  t.true(voids().some(({ url }) => url.includes('/other/')));
  await recover();
  t.false([...live].some((path) => path.includes('/stuck/')));
});

for (const [what, job] of Object.entries<
  (quorate: Quorate, name: string, work: () => number) => Promise<number>
>({
  withHold: (quorate, name, work) => quorate.withHold(name, 1, {}, work),
  withHolds: (quorate, name, work) => quorate.withHolds(charges('z', name), {}, work),
}))
  test(`${what} waits for the voids at its own counters, for up to half of its timeout`, async (t) => {
    const client = forgetful();
    const { quorate, world, live } = client;
    const held = () => [...live].filter((path) => path.includes('/a/')).length;
    await orphan(client);
    const from = now;
    const delays: number[] = [];
    world.onPlace = () => void delays.push(now - from);
    await later(
      Promise.allSettled([
        job(quorate, 'b', held),
        job(quorate, 'a', held),
        sleep(240).then(() => t.is(held(), 1)),
      ]),
    );
    t.deepEqual([delays[0], held()], [0, 2]);
    t.true(now - from <= 750);
    await later(sleep(600));
    world.fault = null;
    t.is(await later(job(quorate, 'a', held)), 1);
  });

test('voids in the background are retried even if a proxy blocks the probes', async (t) => {
  const client = forgetful();
  await orphan(client);
  const { length } = client.voids();
  await later(sleep(15_000));
  t.true(client.voids().length > length);
});

for (const [title, farthest, pings, ms] of [
  ['quick responses to others do not use up the half that is kept for a retry', 80, [], 2_500],
  ['one failed ping ends the allowance for distance', 200, [0], 1_200],
] as const)
  test(`across regions, ${title}`, async (t) => {
    const results: number[] = [...pings];
    const timeout = new AdaptiveTimeout(SYSTEM_CLOCK, {
      farthestMs: () => farthest,
      extraMs: async () => results.shift() ?? 10 * farthest,
    });
    const start = now;
    const item = { sender: { steps: 3 }, timeoutMs: 500, deadline: start + 5_000 } as Item;
    let waited = 0;
    now += item.timeoutMs;
    timeout.extend(item, start, () => {
      waited = now - start;
    });
    while (waited === 0) {
      timeout.record(item, now - 600);
      await later(sleep(100));
    }
    t.true(waited >= ms && waited < ms + 50, `${waited}`);
  });

test('if one hold expires before its job can start, the others are voided', async (t) => {
  const { quorate, world, live, recover } = forgetful();
  world.onPlace = () => {
    now += 400;
    const expired = problem(409, 'hold-ended', 'refused', { holdStatus: 'expired' });
    world.fault = (one) => (one.url.includes('/a/') && one.method === 'POST' ? expired : rejected)(one);
  };
  await t.throwsAsync(later(quorate.withHolds(charges('a', 'b'), { ttl: '1s' }, () => t.fail())), {
    instanceOf: HoldEnded,
  });
  await recover();
  t.is(live.size, 0);
});

test('a limited number of jobs wait for a void that hangs, and share it', async (t) => {
  const client = forgetful();
  const { quorate, world, voids } = client;
  await orphan(client);
  await later(sleep(2_000));
  world.fault = (one) => (one.method === 'DELETE' ? silent : problem(409, 'out-of-bounds', 'refused'))(one);
  const [from, before, delays] = [now, voids().length, new Set<number>()];
  world.onPlace = () => void delays.add(now - from);
  await later(
    Promise.allSettled(
      Array.from({ length: MAX_HOLDS_IN_FLIGHT + 1 }, () => quorate.withHold('a', 1, {}, () => {})),
    ),
  );
  t.deepEqual([...delays].slice(0, 2), [0, 250]);
  t.is(voids().length, before + 1);
});

test('waiting for a void does not make the next hold time out, and leave another orphan', async (t) => {
  const client = forgetful();
  await orphan(client);
  client.world.fault = null;
  client.world.latencyMs = 300;
  t.is(await later(client.quorate.withHold('a', 1, {}, () => 'done')), 'done');
});

test('holds that may never have been placed neither displace nor delay one that was', async (t) => {
  const voided: string[] = [];
  const holds = { void: async ({ id }: HoldRef) => void voided.push(id) };
  const settlements = new Settlements(SYSTEM_CLOCK, holds as never, undefined as never, 500);
  for (let id = 0; id <= MAX_SETTLEMENTS; id += 1)
    settlements.release({ name: 'a', id: `${id}` }, 'in doubt');
  settlements.release({ name: 'a', id: 'live' }, 'placed');
  await later(sleep(1));
  t.deepEqual([voided[0], voided.length, settlements.has('a')], ['live', MAX_SETTLEMENTS + 1, false]);
});

/** A client whose job has ended in an outage. */
async function unbilled(id?: string) {
  const failures: string[] = [];
  const client = forgetful({
    onCommitFailed: ({ name, amount }, { code }) => failures.push(`${name} ${amount} ${code}`),
  });
  const job = client.quorate.withHolds(charges('a', 'b'), { id }, ({ report }) => {
    report(7);
    client.fail();
    return 'result';
  });
  assert.equal(await later(job), 'result');
  return { ...client, failures };
}

test('a commit is retried through an outage of almost an hour, and flush waits for it', async (t) => {
  for (const id of [undefined, 'job']) {
    const { quorate, world, live, failures } = await unbilled(id);
    const flushed = quorate.flush().then(() => live.size);
    pass(SETTLE_RETRY_MS - 30_000);
    await later(sleep(2_000));
    world.fault = null;
    t.deepEqual([await later(flushed), failures.length], [0, id === undefined ? 2 : 0]);
  }
});

test('a failing commit is reported while it can be repeated, and is still retried', async (t) => {
  const minutesLeft: number[] = [];
  const { quorate, world, live, fail } = forgetful({
    onCommitFailed: ({ repeatBy }) => minutesLeft.push(Math.round((Number(repeatBy) - Date.now()) / 60_000)),
  });
  await later(quorate.withHold('a', 1, {}, fail));
  pass(15 * 60_000);
  t.deepEqual(minutesLeft, []);
  pass(60_000);
  t.deepEqual(minutesLeft, [45]);
  world.fault = null;
  await later(quorate.flush());
  t.deepEqual([live.size, minutesLeft.length], [0, 1]);
});

test('a commit is given up after an hour, and the application learns of it once', async (t) => {
  const { quorate, sent, failures, recover } = await unbilled();
  const flushed = quorate.flush();
  pass(SETTLE_RETRY_MS);
  await later(Promise.all([flushed, sleep(3_000)]));
  const { length } = sent;
  await recover();
  // Their retries have jitter, so either can be first.
  t.deepEqual([failures.sort(), sent.length], [['a 7 outcome-unknown', 'b 7 outcome-unknown'], length]);
});

test('a flush that is aborted gives up the pending commits, and reports them', async (t) => {
  const { quorate, failures, recover } = await unbilled();
  const deadline = new AbortController();
  setTimeout(() => deadline.abort(), 3_000);
  await later(quorate.flush({ signal: deadline.signal }));
  t.deepEqual(failures, ['a 7 outcome-unknown', 'b 7 outcome-unknown']);
  await recover();
  t.is(await later(quorate.withHold('a', 1, {}, () => 'usable')), 'usable');
  t.is(failures.length, 2);
});

fullTest(
  'if commits fail while holds succeed, new jobs are turned away, and no commit is dropped',
  async (t) => {
    const { quorate, world, live } = forgetful();
    world.commitFault = problem(401, 'token-needed', 'unknown');
    const job = (at: number) => quorate.withHold(`${at}`, 1, {}, () => {});
    for (let from = 0; from < MAX_SETTLEMENTS; from += 500)
      await later(Promise.all(Array.from({ length: 500 }, (_, at) => job(from + at))));
    await t.throwsAsync(later(job(-1)), { instanceOf: NotCounted, code: 'too-many-calls' });
    t.is(live.size, MAX_SETTLEMENTS);
    world.commitFault = null;
    await later(quorate.flush());
    t.is(live.size, 0);
  },
);

test('a call has read all of its arguments when it returns, so the caller can reuse them', async (t) => {
  const client = forgetful();
  const { quorate, world } = client;
  const late: string[] = [];
  let hasReturned = false;
  const lent = <T>(value: T): T => {
    if (typeof value !== 'object' || value === null) return value;
    const get = (target: object, field: string | symbol) => {
      if (hasReturned) late.push(String(field));
      return lent(Reflect.get(target, field));
    };
    return new Proxy<T & object>(value, { get });
  };
  const bounds = lent({ max: 5, limits: [{ max: 5, window: 1_000 }] });
  const [hold, both, key] = [
    lent({ name: 'a', id: 'h' }),
    lent(charges('a', 'b')),
    lent({ retention: 120_000 }),
  ];
  const faults = [
    null,
    problem(409, 'request-aborted', 'refused'),
    problem(409, 'hold-ended', 'refused'),
    (one: Sent) =>
      one.method === 'GET'
        ? Response.json({ policy: 'p', assignment: null })
        : problem(405, 'method-not-allowed', 'not-counted')(one),
  ];
  for (const call of [
    () => quorate.withHold('a', 1, bounds, () => {}),
    () => quorate.withHolds(both, lent({ reportTo: ['a'] }), ({ report }) => report(1)),
    () => quorate.add('a', 1, bounds),
    () => quorate.addAll(both, key),
    () => quorate.hold('a', 1, bounds),
    () => quorate.holdAll(both, key),
    () => quorate.setPlan('a', lent({ plan: 'pro', warn: ['80%'] }), key),
    () => quorate.commit(hold),
    () => quorate.void(hold),
    () => quorate.extend(hold),
    () => quorate.getHold(hold),
    () => quorate.resize(hold, 1),
  ])
    for (const fault of faults) {
      await orphan(client);
      [world.fault, world.latencyMs, hasReturned] = [fault, 50, false];
      const result = call();
      hasReturned = true;
      await later(Promise.allSettled([result]));
      t.deepEqual(late.splice(0), [], String(call));
    }
  await client.recover();
});

test("a job's live hold is voided ahead of older holds in doubt", async (t) => {
  const { quorate, live, fail, recover, voids } = forgetful();
  const id = await later(
    quorate.withHold('a', 1, {}, async ({ id, report }) => {
      fail();
      report(0);
      await Promise.allSettled(
        Array.from({ length: MAX_PER_COUNTER }, () => quorate.withHold('a', 1, {}, () => {})),
      );
      return id;
    }),
  );
  await later(sleep(600));
  const { length } = voids();
  await recover();
  t.true(voids()[length]?.url.endsWith(id));
  t.is(live.size, 0);
});

/** Node `a` is frozen, and the client has just found that out. */
async function withFrozenNode(respond: Responder, options: Partial<QuorateOptions> = {}) {
  const client = scripted((one) => (hostOf(one) === 'a' ? silent : respond)(one), options);
  await later(Promise.allSettled([...'uvwxyz'].map((name) => client.quorate.get(name))));
  assert(client.sent.splice(0).some((one) => hostOf(one) === 'a'));
  return client;
}

for (const code of ['too-many-keys', 'disk-full', 'unavailable'])
  test(`one call's ${code} does not send the others to a frozen node`, async (t) => {
    const { quorate } = await withFrozenNode((one) =>
      (one.key === '' ? counted : problem(503, code, 'unknown'))(one),
    );
    const calls: Promise<unknown>[] = [];
    for (let count = 0; count < 10; count += 1) {
      calls.push(t.throwsAsync(quorate.add('keyed')));
      for (let turn = 0; turn < 40; turn += 1) {
        calls.push(t.notThrowsAsync(quorate.add(`keyless${turn}`, 1, { key: null })));
        await later(sleep(1));
      }
    }
    await later(Promise.all(calls));
  });

/** A counter whose event streams start with its value, and get each change as a chunk of its own. */
function watchedCounter() {
  const streams = new Set<ReadableStreamDefaultController>();
  let value = 1;
  const event = () => Buffer.from(`id: ${value}\ndata: ${value}\n\n`);
  const respond: Responder = ({ signal }) => {
    const start = (stream: ReadableStreamDefaultController) => {
      streams.add(stream);
      stream.enqueue(event());
      signal?.addEventListener('abort', () => streams.delete(stream) && stream.error(signal.reason));
    };
    return new Response(new ReadableStream({ start }), { headers: { 'Content-Type': 'text/event-stream' } });
  };
  const increment = () => {
    value += 1;
    for (const stream of streams) stream.enqueue(event());
  };
  return { respond, increment, streams };
}

function watchOf(t: ExecutionContext, quorate: Quorate, name = 'seats') {
  const controller = new AbortController();
  t.teardown(() => controller.abort());
  const states = quorate.watch(name, { signal: controller.signal });
  return async () => (await states.next()).value?.value;
}

test('a slow consumer of a watch gets the latest value, even after a long pause', async (t) => {
  const { respond, increment, streams } = watchedCounter();
  const { quorate, sent } = scripted(respond);
  const next = watchOf(t, quorate);
  t.is(await later(next()), 1n);
  for (let count = 0; count < 3; count += 1) increment();
  await later(sleep(1));
  t.is(await later(next()), 4n);
  for (let half = 0; half < 2; half += 1) {
    increment();
    await later(sleep(1));
    pass(WATCH_IDLE_TIMEOUT_MS / 2);
  }
  t.is(streams.size, 0, 'an abandoned watch closes its connection');
  increment();
  t.is(await later(next()), 7n);
  t.is(new Set(sent.map(hostOf)).size, 1, 'the node is not to blame');
});

test('a watch leaves a node that hangs, even without time for a second attempt', async (t) => {
  const { respond, increment, streams } = watchedCounter();
  let hung = '';
  const { quorate, sent } = scripted((one) => (hostOf(one) === hung ? silent : respond)(one), {
    timeout: 500,
  });
  const next = watchOf(t, quorate);
  await later(next());
  hung = hostOf(sent[0] as Sent);
  const value = next();
  await later(sleep(1));
  pass(WATCH_IDLE_TIMEOUT_MS);
  t.is(streams.size, 0);
  increment();
  t.is(await later(value), 2n);
});

test('watches connect a few at a time, and wait for as long as others succeed', async (t) => {
  const { respond } = watchedCounter();
  let peak = 0;
  const slow: Responder = (one) => {
    peak = Math.max(peak, open.size);
    return sleep(300).then(() => respond(one));
  };
  const { quorate, sent, open } = scripted(slow, { timeout: 1_000 });
  const values = Array.from({ length: 5 * MAX_CONNECTING_WATCHES }, (_, at) =>
    watchOf(t, quorate, `c${at}`)(),
  );
  await later(Promise.all(values));
  t.deepEqual([peak, sent.length], [MAX_CONNECTING_WATCHES, values.length]);
});

test('watches that are stuck at a hung node do not use up the time of those behind them', async (t) => {
  const { respond } = watchedCounter();
  const { quorate } = scripted((one) => (hostOf(one) === 'a' ? silent : respond)(one), { timeout: 500 });
  const values = Array.from({ length: 6 * MAX_CONNECTING_WATCHES }, (_, at) =>
    watchOf(t, quorate, `c${at}`)(),
  );
  const results = await later(Promise.allSettled(values));
  t.is(results.filter(({ status }) => status === 'rejected').length, MAX_CONNECTING_WATCHES);
});

test('a busy event loop does not make a watch give up on its node', async (t) => {
  const { respond } = watchedCounter();
  const { promise, resolve } = Promise.withResolvers<void>();
  const { quorate, sent } = scripted((one) => promise.then(() => respond(one)));
  const value = watchOf(t, quorate)();
  await later(sleep(1));
  pass(1_000);
  resolve();
  t.deepEqual([await later(value), sent.length], [1n, 1]);
});

const atWatchLimit = problem(503, 'unavailable', 'not-counted', { detail: 'too many watchers' });

test('queued watches can be aborted, and fail in time with the reason of a node that responds', async (t) => {
  const { quorate } = scripted((one) => (hostOf(one) === 'a' ? atWatchLimit : failed('ECONNREFUSED'))(one));
  const from = now;
  const failures = Array.from({ length: 3 * MAX_CONNECTING_WATCHES }, (_, at) =>
    t.throwsAsync(watchOf(t, quorate, `c${at}`), { code: 'no-response', message: /too many watchers/ }),
  );
  const controller = new AbortController();
  const aborted = quorate.watch('seats', { signal: controller.signal }).next();
  await later(sleep(1));
  controller.abort();
  t.deepEqual([(await later(aborted)).done, now - from], [true, 1]);
  await later(Promise.all(failures));
  t.true(now - from <= TIMEOUT_MS, `${now - from}`);
});

test('a node at its limit of watches keeps getting other calls', async (t) => {
  const responses = [atWatchLimit, watchedCounter().respond];
  const { quorate, sent } = scripted((one) => (responses.shift() ?? counted)(one));
  await later(watchOf(t, quorate)());
  await later(quorate.add('seats'));
  const [full, , written] = sent.map(hostOf);
  t.is(written, full);
});

test('aborting a watch does not count as a failure of its node', async (t) => {
  const { quorate, sent } = scripted((one) => (one.method === 'GET' ? silent : counted)(one));
  const controller = new AbortController();
  const next = quorate.watch('seats', { signal: controller.signal }).next();
  await later(sleep(1));
  controller.abort();
  await later(next);
  await later(quorate.add('seats'));
  t.deepEqual([sent.length, new Set(sent.map(hostOf)).size], [2, 1]);
});

test('a call without time for a second attempt does not probe a node that has failed', async (t) => {
  const { quorate, sent } = await withFrozenNode(counted, { timeout: 500 });
  pass(COOLDOWN_MS + 1);
  for (const name of 'uvwxyz') await later(quorate.add(name));
  t.deepEqual(
    sent.filter((one) => hostOf(one) === 'a').map(({ url }) => url),
    ['http://a/readyz'],
  );
  await later(sleep(COOLDOWN_MS));
});

for (const failures of [1, 2, 3])
  test(`a report tries each node once, although ${failures} use up its timeout`, async (t) => {
    const hosts: string[] = [];
    const respond: Responder = async (one) => {
      if (one.url.endsWith('/livez')) return counted(one);
      if (hosts.push(hostOf(one)) > failures)
        return new Response('{"rows":0}\n', { headers: { 'Content-Type': 'application/x-ndjson' } });
      pass(5_000);
      return problem(503, 'unavailable', '')(one);
    };
    const report = later(Array.fromAsync(scripted(respond).quorate.usageReport({})));
    if (failures === 3) await t.throwsAsync(report, { code: 'unavailable' });
    else t.deepEqual(await report, []);
    t.deepEqual([...new Set(hosts)], hosts);
  });

for (const [what, call] of [
  ['hold', (quorate) => quorate.hold('legacy', 1)],
  ['addAll', (quorate) => quorate.addAll(['org', 'legacy'].map((name) => ({ name, amount: 1 })))],
] satisfies [string, (quorate: Quorate) => Promise<unknown>][]) {
  const lacksPlan: Responder = (one) =>
    (one.method === 'GET' ? counted : problem(503, 'plan-unknown', 'unknown'))(one);

  test(`${what} frees its slots once no healthy node has the plan`, async (t) => {
    for (const [{ quorate, sent }, attempts] of [
      [scripted(lacksPlan), 3],
      [scripted(lacksPlan, { nodes: ['http://balancer'] }), PLAN_ATTEMPTS],
      [await withFrozenNode(lacksPlan), 2],
    ] as const) {
      await t.throwsAsync(later<unknown>(call(quorate)), { instanceOf: NotCounted, code: 'plan-unknown' });
      t.is(sent.length, attempts);
    }
  });
}

for (const isEarlier of [true, false])
  test(`the only node with the plan is asked after it failed ${isEarlier ? 'long ago' : 'this call'}`, async (t) => {
    for (const host of 'abc') {
      let hasFailed = false;
      const { quorate } = scripted((one) => {
        if (hostOf(one) !== host) return problem(503, 'plan-unknown', 'unknown')(one);
        if (hasFailed) return Response.json({ counters: [] }, { headers: { 'Counter-Outcome': 'counted' } });
        hasFailed = true;
        return failed(isEarlier ? 'ECONNREFUSED' : 'ECONNRESET')(one);
      });
      const call = () => later(quorate.addAll([{ name: 'new', amount: 1 }]));
      if (isEarlier) await t.throwsAsync(call(), { instanceOf: NotCounted });
      pass(COOLDOWN_MS + 1);
      await t.notThrowsAsync(call(), host);
    }
  });

for (const code of ['too-many-keys', 'disk-full'])
  test(`${code} does not count as a failure of the node`, async (t) => {
    const responses = [problem(503, code, 'unknown')];
    const { quorate, sent } = scripted((one) => (responses.shift() ?? counted)(one));
    await later(quorate.add('seats'));
    await later(quorate.add('seats'));
    const [first, , next] = sent.map(hostOf);
    t.is(next, first);
  });
