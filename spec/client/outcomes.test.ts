/** Which error each sequence of responses becomes. A definite error must be true for every attempt. */

import test from 'ava';
import { Quorate } from '../../clients/js/src/quorate.ts';
import { RateLimiterQuorate } from '../../clients/js/src/rate-limiter-flexible.ts';
import { IdleClock } from './idle-clock.ts';
import { counted, failed, problem, type Responder, respondingWith } from './scripted.ts';

const lost = failed('ECONNRESET');
const proxy = (status: number) => () => new Response('a page', { status });
const ok =
  (fields: object, headers = {}): Responder =>
  () =>
    Response.json(fields, { headers: { 'Counter-Outcome': 'counted', ...headers } });
const HOLD = { value: '0', held: '1', amount: '1', status: 'held' };
const COUNTERS = [
  { name: 'a', amount: 1 },
  { name: 'b', amount: 1 },
];

test('a reused key or hold ID throws Mismatch, whichever outcome the node reports', async (t) => {
  for (const outcome of ['unknown', 'not-counted', 'refused']) {
    const { quorate } = respondingWith(
      problem(422, 'key-reused', outcome),
      lost,
      problem(422, 'hold-mismatch', outcome),
    );
    await t.throwsAsync(quorate.add('c', 1, { key: 'k' }), { name: 'Mismatch', code: 'key-reused' });
    await t.throwsAsync(quorate.hold('c', 1, { id: 'k' }), { name: 'Mismatch', code: 'hold-mismatch' });
  }
});

test("a call with a caller's key is Unknown if it is turned away, unless it is invalid", async (t) => {
  const add = (response: Responder) => respondingWith(response).quorate.add('c', 1, { key: 'k' });
  const unknown = (code: string) => ({ name: 'Unknown', key: 'k', cause: { code } });
  t.like(await t.throwsAsync(add(problem(401, 'token-needed', 'unknown'))), unknown('token-needed'));
  t.like(await t.throwsAsync(add(proxy(429))), unknown('bad-response'));
  await t.throwsAsync(add(problem(400, 'bad-request', 'not-counted')), { name: 'NotCounted' });

  const { quorate } = respondingWith();
  const pending = Array.from({ length: 10_000 }, () => quorate.add('c'));
  t.like(await t.throwsAsync(quorate.add('c', 1, { key: 'k' })), unknown('too-many-calls'));
  await Promise.all(pending);
});

test('a write without a key is not sent again after a proxy has timed out or canceled it', async (t) => {
  for (const status of [408, 499])
    await t.throwsAsync(respondingWith(proxy(status)).quorate.add('c', 1, { key: null }), {
      name: 'Unknown',
    });
});

test('every rejection of a hold is followed by a void if an attempt went unanswered', async (t) => {
  for (const code of ['quota-exceeded', 'too-many-holds', 'too-many-windows', 'period-ended']) {
    const { quorate, sent } = respondingWith(lost, problem(409, code, 'refused'));
    await t.throwsAsync(
      quorate.withHold('c', 1, {}, () => t.fail()),
      { code },
    );
    t.deepEqual(
      sent.map(({ method }) => method),
      ['PUT', 'PUT', 'DELETE'],
    );
  }
});

test('a rejected hold throws HoldEnded if it is committed before the void', async (t) => {
  const committed = problem(409, 'hold-ended', 'refused', { holdStatus: 'committed' });
  const { quorate } = respondingWith(lost, problem(409, 'out-of-bounds', 'refused'), committed);
  t.like(await t.throwsAsync(quorate.hold('c', 1)), { name: 'HoldEnded', status: 'committed' });
});

test('holdAll releases the other holds of an ID that it generated if one has expired before the retry', async (t) => {
  const { quorate, sent } = respondingWith(
    lost,
    problem(409, 'hold-ended', 'refused', { holdStatus: 'expired' }),
  );
  await t.throwsAsync(quorate.holdAll(COUNTERS), { name: 'HoldEnded' });
  t.deepEqual(
    sent.map(({ method }) => method),
    ['POST', 'POST', 'DELETE', 'DELETE'],
  );
});

test('a rejected extension is not NotCounted if the call may have changed the hold', async (t) => {
  const full = problem(409, 'too-many-holds', 'refused');
  await t.throwsAsync(respondingWith(lost, full).quorate.extend({ name: 'c', id: 'k' }), { name: 'Unknown' });
  const work = respondingWith(ok(HOLD), full).quorate.withHold('c', 1, { id: 'k' }, () => t.fail());
  await t.throwsAsync(work, { name: 'Unknown' });
});

test("addAll starts over with a new key after an abort, but never replaces a caller's key", async (t) => {
  const responses = [lost, problem(409, 'request-aborted', 'refused'), ok({ counters: [] })];
  const { quorate, sent } = respondingWith(...responses);
  await quorate.addAll(COUNTERS);
  t.deepEqual(
    sent.map(({ key }) => key === sent[0]?.key),
    [true, true, false],
  );
  await t.throwsAsync(respondingWith(...responses).quorate.addAll(COUNTERS, { key: 'k' }), {
    name: 'Contention',
    code: 'request-aborted',
  });
});

test('addAll shortens the retention of its key, except once an attempt is in doubt', async (t) => {
  const retentions: unknown[] = [];
  const quorate = new Quorate(
    {
      nodes: ['http://a'],
      async fetch(_, init) {
        if (retentions.push(new Headers(init?.headers).get('Idempotency-TTL')) === 1)
          throw new TypeError('lost');
        return Response.json({ counters: [] }, { headers: { 'Counter-Outcome': 'counted' } });
      },
    },
    new IdleClock(),
  );
  await quorate.addAll(COUNTERS);
  t.deepEqual(retentions, ['120000ms', null]);
});

test('consume does not throw NotCounted if it counted its points and then failed to block the key', async (t) => {
  const storeClient = respondingWith(counted, proxy(429)).quorate;
  const limiter = new RateLimiterQuorate({ storeClient, points: 6, duration: 60, blockDuration: 60 });
  await t.throwsAsync(limiter.consume('ann'), { name: 'QuorateError', message: /points were consumed/ });
});

test('results and rejections say whether they are replays', async (t) => {
  for (const replayed of [false, true]) {
    const response = ok({ ...HOLD, counters: [HOLD] }, replayed ? { 'Idempotent-Replayed': 'true' } : {});
    const { quorate } = respondingWith(
      ...Array(4).fill(response),
      problem(409, 'out-of-bounds', 'refused', { replayed }),
    );
    t.like(await quorate.add('c'), { replayed });
    t.like(await quorate.set('c', 1), { replayed });
    t.like(await quorate.hold('c', 1), { replayed });
    t.like(await quorate.addAll(COUNTERS), [{ replayed }]);
    t.like(await t.throwsAsync(quorate.add('c')), { replayed });
  }
});

test('the parameters of RateLimit can be in any order', async (t) => {
  const headers = { RateLimit: '"1m";a=5;r=5;w=9;t=9, "rate";r=2;a=2' };
  const { limits } = await respondingWith(ok({ value: '1' }, headers)).quorate.add('c');
  t.like(limits, [
    { remaining: 5n, resetAfter: 9 },
    { remaining: 2n, resetAfter: null },
  ]);
});

test("holdAll starts over with a new ID after an abort, but never replaces a caller's ID", async (t) => {
  const responses = [problem(409, 'request-aborted', 'refused'), ok({ counters: [] })];
  const { quorate, sent } = respondingWith(...responses);
  await quorate.holdAll(COUNTERS);
  t.is(new Set(sent.map(({ url }) => `${url}`)).size, 2);
  await t.throwsAsync(respondingWith(...responses).quorate.holdAll(COUNTERS, { id: 'h' }), {
    code: 'request-aborted',
  });
});
