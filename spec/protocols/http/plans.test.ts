/** Changes of assignment: subscriptions, overrides, and the waits that `until` caps. */
import test, { type ExecutionContext } from 'ava';
import { limitRow, verdictOf } from '../../../dashboard/plan.ts';
import { MAX_OVERRIDES } from '../../../src/base/limits.ts';
import { parsePolicies } from '../../../src/counter/policy/file.ts';
import type { PlanEntry } from '../../../src/protocols/http/routes/plans.ts';
import { isShadowName } from '../../../src/service/api/names.ts';
import { unavailable } from '../../../src/service/api/reasons.ts';
import { Metrics } from '../../../src/service/statistics/metrics.ts';
import { responding } from '../../app/node/test-service.ts';
import { clientOf } from '../../client/idle-clock.ts';
import { FakeClock } from '../../fake-clock.ts';
import { command, serveResp } from '../resp/harness.ts';
import { START } from './both-paths.ts';
import { ask, serve } from './harness.ts';

const POLICIES = parsePolicies(`policies:
  api:
    prefix: "api:"
    expire: never
    default: free
    history: 3
    plans:
      free: { limit: 100/month }
      pro: { limit: [1000/month, 500/day], rate: 1000/1s }
      big: { limit: [1000/month, 9/1s, 9/1m, 9/1h] }
  paid: { prefix: "paid:", expire: never, plans: { pro: { limit: [9/day, 99/week] }, steady: { rate: 1/1s } } }
  jobs: { prefix: "jobs:", expire: never, max: 2 }
  shadow: { prefix: "shadow:", expire: never, mode: shadow, limit: 1/month }
`);

const [HOUR, DAY] = [3_600_000, 86_400_000];
const at = (offset: number) => new Date(START + offset).toISOString().replace('.000', '');

async function customer(t: ExecutionContext, name = 'api:a') {
  const clock = { now: START };
  const { port, service } = await serve(t, { clock, metrics: new Metrics(new FakeClock()) });
  service.policies = POLICIES;
  const send = async (method: string, suffix: string, body: unknown = '', key?: string) => {
    const headers = {
      Accept: 'application/json',
      'Content-Type': 'application/json',
      ...(key && { 'Idempotency-Key': key }),
    };
    const path = suffix.startsWith('/plans') ? suffix : `/counter/${name}${suffix}`;
    const reply = await ask(port, method, path, { body: body === '' ? '' : JSON.stringify(body), headers });
    return { ...reply, json: JSON.parse(reply.text) };
  };
  const put = (body: unknown, key?: string) => send('PUT', '/plan', body, key);
  return {
    clock,
    port,
    service,
    send,
    put,
    subscribe: async (body: object) => (await put(body)).json.assignment,
    override: (id: string, body: unknown) => send('PUT', `/overrides/${id}`, body),
    add: (amount: number) => send('POST', '', amount),
    plan: async () => (await send('GET', '/plan')).json,
    remaining: async () => (await send('GET', '/quota')).json.remaining,
  };
}

test('a subscription is replaced whole, but its cycle and the usage stay', async (t) => {
  const { subscribe, add, remaining, send } = await customer(t);
  const cycle = { zone: 'Asia/Tokyo', anchor: 10 };
  await subscribe({ plan: 'free', limit: '60000/month', blocked: false, ...cycle });
  await add(90);
  t.deepEqual(await subscribe({ plan: 'free' }), { plan: 'free', ...cycle });
  t.is(await remaining(), '10');
  t.deepEqual((await send('DELETE', '/plan')).json.assignment, cycle);
  t.deepEqual(await subscribe({ plan: 'free', zone: null }), { plan: 'free', anchor: 10 });
});

test('a trial reverts everywhere at once, and each plan has its own line', async (t) => {
  const { subscribe, add, plan, send, clock } = await customer(t);
  const names = async () => [
    (await plan()).plan,
    (await send('GET', '/plans')).json.counters[0].plan,
    (await add(1)).json.plan,
  ];
  await subscribe({ plan: 'pro', until: at(DAY), then: {} });
  t.deepEqual(await names(), ['pro', 'pro', 'pro']);
  clock.now += DAY;
  t.deepEqual(await names(), ['free', 'free', 'free']);
  const { periods } = (await send('GET', '/usage')).json;
  t.like(
    periods.filter(({ unit }: { unit: string }) => unit === 'month'),
    [
      { plan: 'pro', used: '1' },
      { plan: 'free', used: '1' },
    ],
  );
});

test('a trial may end in no plan', async (t) => {
  const { subscribe, add, clock } = await customer(t, 'paid:a');
  await subscribe({ plan: 'pro', until: at(DAY), then: {} });
  clock.now += DAY;
  t.like((await add(1)).json, { code: 'no-plan' });
});

test('period-end is the end of the open billing period', async (t) => {
  const { subscribe, override, add } = await customer(t);
  const ending = { plan: 'pro', until: 'period-end', then: { plan: 'free' } };
  await add(1);
  t.like(await subscribe({ ...ending, zone: 'Asia/Tokyo' }), { until: '2026-02-01T00:00:00Z' });
  t.like(await subscribe({ ...ending, anchor: '2025-03-31T18:30:00Z' }), { until: '2026-01-31T18:30:00Z' });
  t.like((await override('a', { blocked: true, until: 'period-end' })).json.overrides, [
    { until: '2026-01-31T18:30:00Z' },
  ]);
});

test('overrides outlast changes of subscription, end on their own, and say if they have no effect', async (t) => {
  const { subscribe, override, plan, send, clock } = await customer(t);
  await override('launch', { raise: { limit: '900/day', rate: '5000/1s' }, until: at(DAY) });
  t.like(await plan(), {
    plan: 'free',
    overrides: [{ id: 'launch', ignored: ['limit 900/day', 'rate 5000/1s'] }],
  });
  await subscribe({ plan: 'pro' });
  await override('safety', { cap: { rate: '2000/1s' } });
  t.like((await plan()).bounds, { limit: ['1000/month', '900/day'], rate: '2000/1s' });
  clock.now += DAY;
  t.like(await plan(), {
    bounds: { rate: '1000/1s' },
    overrides: [{ id: 'safety', ignored: ['rate 2000/1s'] }],
  });
  for (const _ of [1, 2]) t.deepEqual((await send('DELETE', '/overrides/safety')).json.overrides, []);
});

test('a counter has at most eight live overrides', async (t) => {
  const { override, clock } = await customer(t);
  for (let id = 0; id < MAX_OVERRIDES; id += 1) await override(`${id}`, { blocked: true, until: at(HOUR) });
  t.like(await override('more', { blocked: true }), { status: 409, json: { code: 'too-many-overrides' } });
  t.is((await override('0', { blocked: true })).status, 200);
  clock.now += HOUR;
  t.is((await override('more', { blocked: true })).json.overrides.length, 2);
});

test('a lower revision is rejected, whatever has happened since the higher one', async (t) => {
  const { send, put, override, plan, clock } = await customer(t);
  await put({ plan: 'pro', until: at(DAY), then: {}, revision: 7 });
  for (const step of [
    () => (clock.now += DAY),
    () => override('a', { blocked: true }),
    () => put({ plan: 'pro' }),
    () => send('DELETE', '/plan'),
    () => send('DELETE', ''),
  ]) {
    await step();
    const before = await plan();
    for (const late of [await put({ plan: 'big', revision: 6 }), await send('DELETE', '/plan?revision=6')])
      t.like(late, {
        status: 409,
        headers: { 'counter-outcome': 'refused' },
        json: { code: 'plan-superseded', revision: 7 },
      });
    t.deepEqual(await plan(), before);
  }
  t.like(await put({ plan: 'big', revision: 7 }), { status: 200 });
  t.deepEqual((await send('DELETE', '/plan?revision=8')).json.assignment, { revision: 8 });
});

test('a key covers the request and not its result, and stores a rejection', async (t) => {
  const { put, subscribe, send, plan } = await customer(t);
  await put({ plan: 'pro', max: 5, until: 'period-end', then: {} }, 'a');
  const assignment = await subscribe({ plan: 'pro', anchor: 17, revision: 2 });
  t.like(await put({ then: {}, until: 'period-end', max: '5', plan: 'pro', note: 'again' }, 'a'), {
    status: 200,
    json: { replayed: true, assignment },
  });
  t.like(await put({ plan: 'big' }, 'a'), { status: 422 });
  const late = async () => (await put({ plan: 'big', revision: 1 }, 'b')).json.code;
  t.is(await late(), 'plan-superseded');
  await send('DELETE', '?erase');
  t.is(await late(), 'plan-superseded');
  t.is((await plan()).assignment, null);
});

test('an invalid change says why, and changes nothing', async (t) => {
  const { send, subscribe, plan } = await customer(t);
  await subscribe({ plan: 'pro' });
  const [before, until] = [await plan(), at(1)];
  for (const [suffix, body, reason] of [
    ['/plan', [], /JSON/],
    ['/plan', { max: 5 }, /must name its plan/],
    ['/plan', { plan: 'pro', plna: null }, /unknown field/],
    ['/plan', { plan: 'pro', until }, /until requires then.*use an override/],
    ['/plan', { plan: 'pro', until, then: { plan: 'gold' } }, /unknown plan/],
    ['/plan', { plan: 'pro', revision: 1.5 }, /revision must be/],
    ['/plan', { plan: 'big', limit: '1/week' }, /at most 4 times/],
    ['/plan', { plan: 'pro', limit: '1/year' }, /bill: year.*a grant/],
    ['/plan', { plan: 'pro', note: 'x'.repeat(201) }, /at most 200 bytes/],
    ['/overrides/a', {}, /requires raise, cap or blocked/],
    ['/overrides/a%20b', { blocked: true }, /ID must have/],
    ['/overrides/a', { blocked: false }, /delete its override/],
    ['/overrides/a', { raise: { rate: '5/1s' } }, /requires until/],
    ['/overrides/a', { raise: { limit: '5000/month' }, until }, /grant credits/],
    ['/overrides/a', { cap: { plan: 'free' } }, /cannot contain plan/],
    ['/overrides/a', { blocked: true, until: at(0) }, /until must be after/],
  ] as const) {
    const { status, json } = await send('PUT', suffix, body);
    t.deepEqual([status, json.code], [400, 'bad-request']);
    t.regex(json.detail, reason);
  }
  t.regex((await send('PATCH', '/plan', { max: 5 })).json.detail, /PUT.*overrides/);
  t.deepEqual(await plan(), before);
});

test('no wait is later than the next until, but a period reports its real end', async (t) => {
  for (const throttle of [{ cap: { limit: '9/day' } }, { cap: { limit: '0/day' } }, { blocked: true }]) {
    const { subscribe, override, add, send } = await customer(t);
    await subscribe({ plan: 'pro' });
    await add(9);
    await send('PUT', '/holds/old', 1);
    await override('a', { ...throttle, until: at(HOUR) });
    const waits = [
      await add(1),
      await send('PUT', '/holds/new', 1),
      await send('POST', '/holds/old/resize?revision=1', 2),
    ];
    for (const reply of waits)
      t.like(reply, { status: 409, headers: { 'retry-after': '3600' } }, JSON.stringify(throttle));
    t.like((await send('GET', '/quota')).json.limits[1], { resetsInMs: 12 * HOUR });
    // What follows wouldn't admit this either.
    t.like(await add(1_001), { status: 409, headers: { 'retry-after': undefined } });
  }
});

test('the wait for until is still reported after periods of the next plan have passed', async (t) => {
  const { clock, subscribe, add } = await customer(t);
  await subscribe({ plan: 'free', blocked: true, until: at(5 * DAY), then: { plan: 'pro' } });
  for (const days of [0, 1, 2, 3, 4]) {
    clock.now = START + days * DAY;
    t.like(await add(1), { status: 409, headers: { 'retry-after': `${((5 - days) * DAY) / 1000}` } });
  }
});

test('a gateway and Redis get the wait until a block ends', async (t) => {
  const { subscribe, service, port } = await customer(t);
  const { connect, service: redis } = await serveResp(t, { cluster: service.cluster });
  redis.policies = POLICIES;
  for (const throttle of [{ limit: '0/month' }, { blocked: true }]) {
    await subscribe({ plan: 'free', ...throttle, until: at(HOUR), then: {} });
    for (const cost of [0, 1]) {
      const gateway = await ask(port, 'GET', '/gateway/api:a', {
        headers: { 'Quorate-Limit': `cost=${cost}` },
      });
      t.like(gateway, { status: 429, headers: { 'retry-after': '3600' } });
    }
    const client = await connect();
    client.write(command('INCR api:a'));
    t.regex(await client.received('\r\n'), /^-OVERLIMIT 3600 /);
  }
});

test('the wait in the replay of a block counts down, for Redis and for the client', async (t) => {
  const { subscribe, service, clock, port } = await customer(t);
  const { connect, service: redis } = await serveResp(t, { cluster: service.cluster, clock });
  redis.policies = POLICIES;
  const quorate = clientOf(t, [`http://127.0.0.1:${port}`]);
  await subscribe({ plan: 'free', blocked: true, until: at(HOUR), then: {} });
  for (const [elapsed, retryAfter, reply] of [
    [0, 3_600, /^-OVERLIMIT 3600 /],
    [HOUR - 5_000, 5, /^-OVERLIMIT 5 /],
    [HOUR, null, /^-OVERLIMIT -1 an earlier attempt with this IDMP key was rejected.*use a new one/],
  ] as const) {
    clock.now = START + elapsed;
    const client = await connect();
    client.write(command('INCREX api:a IDMP a'));
    t.regex(await client.received('\r\n'), reply);
    const error = await t.throwsAsync(quorate.add('api:a', 1, { key: 'b' }));
    t.like(error, { code: 'blocked', retryAfter, replayed: elapsed > 0 });
  }
});

test('the explanation of a plan covers blocks, credits and overage', async (t) => {
  const { subscribe, add, send } = await customer(t);
  const verdict = async () => {
    const { plan, meters, periods } = (await send('GET', '/details')).json;
    return verdictOf(plan, meters, periods, START).text;
  };
  await add(90);
  await send('PUT', '/credits/a', { amount: 50 });
  t.is(
    await verdict(),
    'Calls are accepted: the plan has room for 60 more now. The limit of 100/month has 10 left, and credits add 50.',
  );
  await subscribe({ plan: 'free', overage: 5, until: at(HOUR), then: {} });
  t.regex(await verdict(), /credits and overage add 55\.$/);
  await add(65);
  t.is(
    await verdict(),
    'Calls are rejected: the limit of 100/month is used up until 2026-02-01 00:00:00 UTC (in 16 d 12 h). ' +
      'Credits and overage paid for 55 of the 155 used. No credits are available, and the overage of 5 is used up too. ' +
      'The subscription changes at 2026-01-15 13:00:00 UTC.',
  );
  await subscribe({ plan: 'free', overage: 'unlimited' });
  t.regex(await verdict(), /^Calls are accepted: the plan has unlimited overage/);
  await subscribe({ plan: 'free', blocked: true });
  t.regex(await verdict(), /^Blocked: the plan or the subscription has "blocked"/);
});

test('wherever the usage or the remainder exceeds the allowance, it says what pays for that', async (t) => {
  const { subscribe, add, send } = await customer(t);
  const row = async () => {
    const { plan, meters, periods } = (await send('GET', '/details')).json;
    return limitRow(meters[0], plan, periods).slice(1, -1).join(' | ');
  };
  await add(90);
  t.is(await row(), '90 | 0 | 100 | 10');
  await send('PUT', '/credits/a', { amount: 5_500 });
  t.is(await row(), '90 | 0 | 100 | 5,510 (5,500 from credits)');
  await add(5_510);
  t.is(await row(), '5,600 (5,500 from credits) | 0 | 100 | 0');
  t.regex(
    (await add(1)).json.detail,
    /^5600 of 100 in the current month are used \(5500 from credits\), and/,
  );
  await subscribe({ plan: 'free', overage: 30 });
  await add(20);
  t.is(
    await row(),
    '5,620 (5,500 from credits, 20 from overage) | 0 | 100 | 10 (10 from credits and overage)',
  );
  t.regex((await add(11)).json.detail, / are used \(5500 from credits, 20 from overage\), /);
  await subscribe({ plan: 'free', overage: 'unlimited' });
  t.regex(await row(), / 100 \| unlimited$/);
});

test("under a policy, reads of a customer's account wait only for a majority", async (t) => {
  const eager: boolean[] = [];
  const { port, service } = await serve(t, {
    intercept: ({ request, proceed }) => {
      if (request.type === 'linearizable read') eager.push(request.isEager === true);
      proceed();
    },
  });
  service.policies = POLICIES;
  for (const [path, expected] of Object.entries({
    '/counter/api:a/quota': true,
    '/counter/api:a/usage': true,
    '/counter/api:a/plan': true,
    '/gateway/api:a': true,
    '/counter/api:a/consistent_value': false,
    // These counters can have 202s.
    '/counter/other/quota?max=5': false,
    '/counter/shadow:a/quota': false,
  })) {
    const { status } = await ask(port, 'GET', path, { headers: { 'Quorate-Limit': 'cost=0' } });
    t.deepEqual([status, eager.splice(0)[0]], [200, expected], path);
  }
});

test('after a limit is raised, the explanation does not count spent credits or overage as available', async (t) => {
  const { subscribe, add, send } = await customer(t);
  const verdict = async () => {
    const { plan, meters, periods } = (await send('GET', '/details')).json;
    return verdictOf(plan, meters, periods, START);
  };
  await send('PUT', '/credits/a', { amount: 5 });
  await subscribe({ plan: 'free', overage: 2 });
  await add(107);
  await subscribe({ plan: 'free', limit: '200/month' });
  const paid = 'Credits and overage paid for 7 of the 107 used.';
  t.is((await verdict()).text, `Calls are accepted: the plan has room for 100 more now. ${paid}`);
  await send('PUT', '/credits/b', { amount: 50 });
  t.is(
    (await verdict()).text,
    `Calls are accepted: the plan has room for 150 more now. The limit of 200/month has 100 left, and credits add 50. ${paid}`,
  );
  await send('DELETE', '/credits/b');
  await subscribe({ plan: 'free', limit: '105/month' });
  await send('PUT', '/holds/rest', 5);
  t.like(await verdict(), { cause: 'Reserved by holds' });
  t.regex((await verdict()).text, /while holds reserve 5\./);
});

test('GET /plans lists the customers that have only credits or history', async (t) => {
  const { port, send, add } = await customer(t, 'api:reset');
  await add(5);
  await send('DELETE', '');
  await ask(port, 'PUT', '/counter/api:credits/credits/a', { body: '{"amount": 5}' });
  await ask(port, 'POST', '/counter/api:erased', { body: '5' });
  await ask(port, 'DELETE', '/counter/api:erased?erase');
  const { counters } = (await send('GET', '/plans')).json;
  t.deepEqual(
    counters.map(({ name, plan }: PlanEntry) => `${name} ${plan}`),
    ['api:credits free', 'api:reset free'],
  );
});

test("a gateway advises a retry if holds fill a plan's max", async (t) => {
  const { send, port } = await customer(t, 'jobs:a');
  await send('PUT', '/holds/a?ttl=8s', 2);
  const { status, headers } = await ask(port, 'GET', '/gateway/jobs:a', {
    headers: { 'Quorate-Limit': 'cost=1' },
  });
  t.deepEqual([status, headers['retry-after'], headers['x-should-retry']], [429, '8', undefined]);
});

test('a quota read in shadow mode reads the counter and its shadow concurrently', async (t) => {
  const events: string[] = [];
  const { port, service } = await serve(t, {
    intercept: ({ request, proceed }) => {
      if (request.type !== 'linearizable read') return proceed();
      events.push('sent');
      queueMicrotask(() => {
        events.push('served');
        proceed();
      });
    },
  });
  service.policies = POLICIES;
  await ask(port, 'POST', '/counter/shadow:a', { body: '1' });
  t.like(await ask(port, 'GET', '/counter/shadow:a/quota'), { status: 200, text: '0' });
  t.deepEqual(events, ['sent', 'sent', 'served', 'served']);
});

test('a quota read in shadow mode fails if only the read of the shadow does', async (t) => {
  const { port, service } = await serve(t, {
    intercept: responding(({ counter }) => (isShadowName(counter) ? unavailable('too slow') : null)),
  });
  service.policies = POLICIES;
  t.like(await ask(port, 'GET', '/counter/shadow:a/quota'), { status: 503 });
});
