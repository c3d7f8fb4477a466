/** Changes of assignment: PATCH, `then`, `revision`, and the waits that `until` caps. */
import test, { type ExecutionContext } from 'ava';
import { verdictOf } from '../../dashboard/plan.ts';
import { isShadowName } from '../../src/api/names.ts';
import { unavailable } from '../../src/api/reasons.ts';
import type { PlanEntry } from '../../src/http/routes/plans.ts';
import { parsePolicies } from '../../src/policy/file.ts';
import { Metrics } from '../../src/statistics/metrics.ts';
import { responding } from '../node/test-service.ts';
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
      pro: { limit: [1000/month, unlimited/day] }
      big: { limit: [1000/month, 9/1s, 9/1m, 9/1h] }
  paid: { prefix: "paid:", expire: never, plans: { pro: { limit: [9/day, 99/week] }, steady: { rate: 1/1s } } }
  jobs: { prefix: "jobs:", expire: never, max: 2 }
  shadow: { prefix: "shadow:", expire: never, mode: shadow, limit: 1/month }
`);

const [HOUR, DAY] = [3_600_000, 86_400_000];
const at = (offset: number) => new Date(START + offset).toISOString().replace('.000', '');

async function customer(t: ExecutionContext, name = 'api:a') {
  const clock = { now: START };
  const { port, service } = await serve(t, { clock, metrics: new Metrics() });
  service.policies = POLICIES;
  const send = async (method: string, suffix: string, body: unknown = '', key?: string) => {
    const type = method === 'PATCH' ? 'application/merge-patch+json' : 'application/json';
    const headers = {
      Accept: 'application/json',
      'Content-Type': type,
      ...(key && { 'Idempotency-Key': key }),
    };
    const path = suffix.startsWith('/plans') ? suffix : `/counter/${name}${suffix}`;
    const reply = await ask(port, method, path, { body: body === '' ? '' : JSON.stringify(body), headers });
    return { ...reply, json: JSON.parse(reply.text) };
  };
  const patch = (body: unknown, key?: string) => send('PATCH', '/plan', body, key);
  return {
    clock,
    port,
    service,
    send,
    patch,
    merge: async (body: object) => (await patch(body)).json.assignment,
    add: (amount: number) => send('POST', '', amount),
    plan: async () => (await send('GET', '/plan')).json,
    remaining: async () => (await send('GET', '/quota')).json.remaining,
  };
}

test('a patch keeps the billing day and the usage, and null removes a field', async (t) => {
  const { merge, add, remaining } = await customer(t);
  await merge({ anchor: 10, zone: 'Asia/Tokyo' });
  await add(100);
  t.deepEqual(await merge({ limit: '150/month' }), { limit: '150/month', zone: 'Asia/Tokyo', anchor: 10 });
  t.is(await remaining(), '50');
  t.deepEqual(await merge({ limit: null, zone: null }), { anchor: 10 });
  t.is(await merge({ anchor: [] }), null);
});

test('a contract that is raised for a day returns, also after the raise is extended', async (t) => {
  const { merge, add, remaining, clock } = await customer(t);
  await merge({ limit: '50000/month' });
  await add(20_000);
  await merge({ limit: '90000/month', until: at(HOUR) });
  t.deepEqual(await merge({ until: at(DAY) }), {
    limit: '90000/month',
    until: at(DAY),
    then: { limit: '50000/month' },
  });
  clock.now += DAY - 1;
  t.is(await remaining(), '70000');
  clock.now += 1;
  t.is(await remaining(), '30000');
  t.deepEqual(await merge({ anchor: 3 }), { limit: '50000/month', anchor: 3 });
});

test('a trial reverts everywhere at once, and each plan has its own line', async (t) => {
  const { merge, add, plan, send, clock } = await customer(t);
  const names = async () => [
    (await plan()).plan,
    (await send('GET', '/plans')).json.counters[0].plan,
    (await add(1)).json.plan,
  ];
  await merge({ plan: 'pro', until: at(DAY) });
  t.deepEqual(await names(), ['pro', 'pro', 'pro']);
  clock.now += DAY;
  t.deepEqual(await names(), ['free', 'free', 'free']);
  // Here only `then` names a plan.
  await merge({ until: at(2 * DAY), then: { plan: 'pro' } });
  t.deepEqual(await names(), ['free', 'free', 'free']);
  clock.now += DAY;
  t.deepEqual(await names(), ['pro', 'pro', 'pro']);
  const { periods } = (await send('GET', '/usage')).json;
  t.like(
    periods.filter(({ unit }: { unit: string }) => unit === 'month'),
    [
      { plan: 'pro', used: '2' },
      { plan: 'free', used: '2' },
    ],
  );
});

test('a trial may end in no plan, unless the customer buys one', async (t) => {
  const { merge, add, plan, clock } = await customer(t, 'paid:a');
  await merge({ plan: 'pro', until: at(DAY) });
  clock.now += DAY;
  t.like((await add(1)).json, { code: 'no-plan' });
  await merge({ plan: 'pro', limit: '1/day', until: at(2 * DAY) });
  await merge({ plan: 'pro' });
  clock.now += DAY;
  t.like(await plan(), { plan: 'pro', bounds: { limit: ['9/day', '99/week'] } });
});

test('a patch without until also applies after an until without then', async (t) => {
  const { send, merge } = await customer(t);
  const until = at(DAY);
  await send('PUT', '/plan', { plan: 'pro', max: 5, until });
  t.deepEqual(await merge({ anchor: 2 }), {
    plan: 'pro',
    max: '5',
    anchor: 2,
    until,
    then: { plan: 'pro', anchor: 2 },
  });
  t.like(await merge({ blocked: true }), {
    blocked: true,
    then: { plan: 'pro', anchor: 2, blocked: true, max: undefined },
  });
});

test('a downgrade at renewal keeps the billing day and a block, and can be canceled', async (t) => {
  const { merge } = await customer(t);
  const contract = { plan: 'pro', limit: '5000/month', anchor: 20, blocked: true };
  await merge(contract);
  const until = '2026-01-20T00:00:00Z';
  for (const [then, plan, cancel] of [
    [{ plan: 'free' }, { plan: 'free' }, { until: null }],
    [{}, {}, { until: null, then: null }],
  ] as const) {
    t.deepEqual(await merge({ until: 'period-end', then }), {
      ...contract,
      until,
      then: { ...plan, anchor: 20, blocked: true },
    });
    t.deepEqual(await merge(cancel), contract);
  }
});

test("a downgrade ends a contract's sizes even during a raise", async (t) => {
  const { merge } = await customer(t);
  await merge({ plan: 'pro', limit: '5000/month', anchor: 20 });
  await merge({ limit: '8000/month', until: at(DAY) });
  const { then } = await merge({ until: 'period-end', then: { plan: 'free' } });
  t.deepEqual(then, { plan: 'free', anchor: 20 });
  await merge({ then: { max: 7 } });
  t.like(await merge({ then: { plan: 'pro' } }), { then: { plan: 'pro', max: '7' } }, 'then alone merges');
});

test('a contract outlasts a scheduled change that names no plan', async (t) => {
  const contract = { plan: 'pro', limit: '5000/month', max: '9000' };
  for (const then of [{ blocked: true }, { anchor: 20 }, { limit: '6000/month' }]) {
    const { merge } = await customer(t);
    await merge(contract);
    t.deepEqual((await merge({ until: at(DAY), then })).then, { ...contract, ...then });
  }
});

test('a customer who pays before or after the end of a grace period keeps their contract', async (t) => {
  for (const paidAfter of [HOUR, 2 * DAY]) {
    const { merge, remaining, clock } = await customer(t);
    await merge({ limit: '5000/month' });
    await merge({ until: at(DAY), then: { blocked: true } });
    clock.now += paidAfter;
    await merge({ blocked: null });
    clock.now += DAY;
    t.is(await remaining(), '5000');
  }
});

test('a temporary change never moves a scheduled change of plan by accident', async (t) => {
  const { merge, patch, plan } = await customer(t);
  const { until } = await merge({ plan: 'pro' }).then(() => merge({ until: 'period-end', then: {} }));
  const before = await plan();
  for (const change of [{ limit: '8000/month' }, { blocked: true }, { max: null }])
    t.like(await patch({ ...change, until: at(DAY) }), { status: 400, json: { code: 'bad-request' } });
  t.deepEqual(await plan(), before);
  for (const same of [until, 'period-end']) t.like(await merge({ max: 5, until: same }), { max: '5', until });
  for (const [hours, intended] of [
    {},
    { plan: 'pro' },
    { max: 6, then: { plan: 'free' } },
    { then: {} },
  ].entries())
    t.like(await merge({ ...intended, until: at(DAY + hours * HOUR) }), { until: at(DAY + hours * HOUR) });
});

test('nor does it move the start or the end of a block', async (t) => {
  for (const scheduled of [{ blocked: true }, { then: { blocked: true } }]) {
    const { merge, patch } = await customer(t);
    await merge({ ...scheduled, until: at(2 * DAY) });
    t.like(await patch({ max: 5, until: at(DAY) }), { status: 400 });
    const blocked = 'then' in scheduled ? true : null;
    t.like(await merge({ blocked, max: 5, until: at(DAY) }), { until: at(DAY) });
  }
});

test('nor does a scheduled change of other fields move either', async (t) => {
  const [downgrade, block] = [{ plan: 'free' }, { blocked: true }];
  for (const [pending, then, confirmation] of [
    [{ then: downgrade }, block, downgrade],
    [block, downgrade, { blocked: null }],
    [block, {}, { plan: null, blocked: null }],
  ]) {
    const { merge, patch } = await customer(t);
    await merge({ plan: 'pro' });
    await merge({ ...pending, until: at(2 * DAY) });
    for (const until of [at(DAY), at(3 * DAY)]) t.like(await patch({ until, then }), { status: 400 });
    t.is((await patch({ until: at(2 * DAY), then })).status, 200);
    t.like(await merge({ until: at(DAY), then: { ...then, ...confirmation } }), { until: at(DAY) });
  }
});

test("a blocked customer's limit can be raised for a day, and the block lasts", async (t) => {
  const { merge } = await customer(t);
  await merge({ blocked: true });
  t.deepEqual((await merge({ limit: '200/month', until: at(DAY) })).then, { blocked: true });
});

test('a weekday that comes with a temporary limit leaves the billing day', async (t) => {
  const { merge } = await customer(t);
  await merge({ anchor: 15 });
  const { then } = await merge({ limit: '20/week', anchor: 'wed', until: at(DAY) });
  t.deepEqual(new Set(then.anchor), new Set([15, 'wed']));
});

test('a billing day and a zone that come with a trial outlast it, unless then has its own', async (t) => {
  const cycle = { anchor: 15, zone: 'Europe/Berlin' };
  for (const [then, expected] of [
    [undefined, cycle],
    [{ plan: 'free' }, { plan: 'free', ...cycle }],
    [{ anchor: 3, zone: null }, { anchor: 3 }],
  ] as const) {
    const { merge } = await customer(t);
    t.deepEqual((await merge({ plan: 'pro', max: 5, ...cycle, until: at(DAY), then })).then, expected);
  }
});

test('period-end is the end of the open period, of the billing unit or else of the longest limit', async (t) => {
  const { merge, add, send } = await customer(t);
  await add(1);
  await merge({ zone: 'Asia/Tokyo' });
  t.like(await merge({ plan: 'pro', limit: '9/year', until: 'period-end' }), {
    until: '2026-02-01T00:00:00Z',
  });
  t.like((await send('PUT', '/plan', { max: 1, anchor: 17, until: 'period-end' })).json.assignment, {
    until: '2026-01-17T00:00:00Z',
  });
  const paid = await customer(t, 'paid:a');
  t.like(await paid.merge({ plan: 'pro', until: 'period-end' }), { until: '2026-01-19T00:00:00Z' });
  t.like(await paid.patch({ plan: 'steady', until: 'period-end' }), { status: 400 });
  const shadow = await customer(t, 'shadow:a');
  await shadow.merge({ anchor: 17 });
  t.like(await shadow.merge({ limit: '2/month', until: 'period-end' }), {
    anchor: 17,
    until: '2026-01-17T00:00:00Z',
  });
});

test('a lower revision is rejected, whatever has happened since the higher one', async (t) => {
  const { send, patch, merge, plan, clock } = await customer(t);
  await merge({ plan: 'pro', until: at(DAY), revision: 7 });
  for (const step of [
    () => (clock.now += DAY),
    () => merge({ anchor: 2 }),
    () => send('PUT', '/plan', { plan: 'pro' }),
    () => send('DELETE', '/plan'),
    () => send('DELETE', ''),
  ]) {
    await step();
    const before = await plan();
    for (const [method, suffix, body] of [
      ['PATCH', '/plan', { plan: 'big', revision: 6 }],
      ['PUT', '/plan', { plan: 'big', revision: 6 }],
      ['DELETE', '/plan?revision=6', ''],
    ] as const)
      t.like(await send(method, suffix, body), {
        status: 409,
        headers: { 'counter-outcome': 'refused' },
        json: { code: 'plan-superseded', revision: 7 },
      });
    t.deepEqual(await plan(), before);
  }
  t.like(await patch({ plan: 'big', revision: 7 }), { status: 200 });
  t.deepEqual((await send('DELETE', '/plan?revision=8')).json.assignment, { revision: 8 });
  t.is(await merge({ revision: null }), null);
});

test('a key covers the request and not its result, and stores a rejection', async (t) => {
  const { patch, merge, plan } = await customer(t);
  await patch({ max: 5, until: 'period-end' }, 'a');
  await merge({ max: 6, anchor: 17, until: null, revision: 2 });
  const { assignment } = await plan();
  t.like(await patch({ until: 'period-end', max: '5' }, 'a'), {
    status: 200,
    json: { replayed: true, assignment },
  });
  t.like(await patch({ max: 7, until: 'period-end' }, 'a'), { status: 422 });
  const attempts = async () =>
    [await patch({ revision: 1 }, 'b'), await patch({ burst: 5 }, 'c')].map(({ json }) => json.code);
  t.deepEqual(await attempts(), ['plan-superseded', 'bad-request']);
  const lifted = await merge({ revision: null, rate: '1/1s' });
  t.deepEqual(await attempts(), ['plan-superseded', 'bad-request']);
  t.deepEqual((await plan()).assignment, lifted);
});

test('an invalid patch changes nothing', async (t) => {
  const { patch, merge, plan } = await customer(t);
  const huge = '9'.repeat(30);
  const before = await merge({
    max: huge,
    limit: ['day', 'week', 'month'].map((unit) => `${huge}/${unit}`),
    rate: `${huge}/1s`,
    burst: huge,
  });
  for (const [body, reason] of [
    [[], /a JSON object/],
    [{ plna: null }, /unknown field/],
    [{ plan: 'gold' }, /unknown plan/],
    [{ until: at(1), then: { plan: 'gold' } }, /unknown plan/],
    [{ until: at(1), then: { then: {} } }, /then cannot contain then/],
    [{ then: { plan: 'pro' } }, /then requires until/],
    [{ until: at(1) }, /until alone/],
    [{ revision: 1.5 }, /revision must be/],
    [{ plan: 'big', limit: '1/year' }, /at most 4 times/],
    [{ limit: '1/month', anchor: 'wed' }, /requires a limit/],
    [{ blocked: true, until: at(1) }, /at most 512 bytes/],
  ] as const) {
    const { status, json } = await patch(body);
    t.is(status, 400);
    t.regex(json.detail, reason);
  }
  t.deepEqual((await plan()).assignment, before);
});

test('a change of plan keeps the overrides that it has no use for, and ignores them', async (t) => {
  const { patch, merge, add } = await customer(t);
  await merge({ limit: ['5/day', '200/month'] });
  t.like((await patch({ plan: 'big' })).json, {
    assignment: { limit: ['5/day', '200/month'] },
    bounds: { limit: ['200/month', '9/1s', '9/1m', '9/1h'] },
  });
  t.like(await add(9), { status: 200 });
});

test('a node that lacks the stored plan leaves a patch to another one, and its key unused', async (t) => {
  const { patch, merge, service } = await customer(t);
  await merge({ plan: 'pro' });
  service.policies = parsePolicies('policies: { api: { prefix: "api:", expire: never, limit: 1/day } }');
  t.like((await patch({ max: 1 }, 'k')).json, { code: 'plan-unknown' });
  service.policies = POLICIES;
  t.deepEqual((await patch({ max: 1 }, 'k')).json.assignment, { plan: 'pro', max: '1' });
});

test('no wait and no reset is later than until', async (t) => {
  for (const throttle of [{ limit: '9/month' }, { limit: '0/month' }, { max: 0 }, { blocked: true }]) {
    const { merge, add, send } = await customer(t);
    await add(9);
    await send('PUT', '/holds/old', 1);
    await merge({ ...throttle, until: at(HOUR) });
    const waits = [
      await add(1),
      await send('PUT', '/holds/new', 1),
      await send('POST', '/holds/old/resize?revision=1', 2),
    ];
    for (const reply of waits)
      t.like(reply, { status: 409, headers: { 'retry-after': '3600' } }, JSON.stringify(throttle));
    t.regex(`${waits[0]?.headers.ratelimit}`, /;t=3600;/);
    t.like((await send('GET', '/quota')).json.limits, [{ resetsInMs: HOUR }]);
    t.like((await send('GET', '/details')).json.meters.at(-1), { resetsInMs: HOUR });
    // What follows wouldn't admit this either.
    t.like(await add(101), { status: 409, headers: { 'retry-after': undefined } });
  }
});

test('the wait for until is still reported after periods of the next plan have passed', async (t) => {
  const { clock, merge, add } = await customer(t);
  await merge({ blocked: true, until: at(5 * DAY), then: { plan: 'pro', blocked: false } });
  for (const days of [0, 1, 2, 3, 4]) {
    clock.now = START + days * DAY;
    t.like(await add(1), { status: 409, headers: { 'retry-after': `${((5 - days) * DAY) / 1000}` } });
  }
});

test('a gateway and Redis get the wait until a block ends', async (t) => {
  const { merge, service, port } = await customer(t);
  const { connect, service: redis } = await serveResp(t, { cluster: service.cluster });
  redis.policies = POLICIES;
  for (const throttle of [{ limit: '0/month' }, { limit: null, blocked: true }]) {
    await merge({ ...throttle, until: at(HOUR) });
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

test('the explanation of a plan covers blocks, credits and overage', async (t) => {
  const { merge, add, send } = await customer(t);
  const verdict = async () => {
    const { plan, meters, periods } = (await send('GET', '/details')).json;
    return verdictOf(plan, meters, periods, START).text;
  };
  await add(90);
  await send('PUT', '/credits/a', { amount: 50 });
  t.is(
    await verdict(),
    'Not blocked: the plan has room for 60 more now. The limit of 100/month has 10 left, and credits add 50.',
  );
  await merge({ overage: 5, until: at(HOUR) });
  t.regex(await verdict(), /credits and overage add 55\.$/);
  await add(65);
  t.is(
    await verdict(),
    'Blocked: the limit of 100/month is used up. No credits are available, and the overage of 5 is used up too. ' +
      'The assignment changes at 2026-01-15 13:00:00 UTC.',
  );
  await merge({ overage: 'unlimited' });
  t.regex(await verdict(), /^Not blocked: the plan has unlimited overage/);
  await merge({ blocked: true });
  t.regex(await verdict(), /^Blocked: the plan or the assignment has "blocked"/);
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
    '/counter/api:a/credits': true,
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
  const { merge, add, send } = await customer(t);
  const verdict = async () => {
    const { plan, meters, periods } = (await send('GET', '/details')).json;
    return verdictOf(plan, meters, periods, START);
  };
  await send('PUT', '/credits/a', { amount: 5 });
  await merge({ overage: 2 });
  await add(107);
  await merge({ limit: '200/month', overage: null });
  const paid = 'Credits and overage paid for 7 of the 107 used.';
  t.is((await verdict()).text, `Not blocked: the plan has room for 100 more now. ${paid}`);
  await send('PUT', '/credits/b', { amount: 50 });
  t.is(
    (await verdict()).text,
    `Not blocked: the plan has room for 150 more now. The limit of 200/month has 100 left, and credits add 50. ${paid}`,
  );
  await send('DELETE', '/credits/b');
  await merge({ limit: '105/month' });
  await send('PUT', '/holds/rest', 5);
  t.like(await verdict(), { cause: 'Reserved by holds' });
  t.regex((await verdict()).text, /while holds reserve 5\./);
  await send('DELETE', '/holds/rest');
  // The period's rows outlast a reset, so they no longer say who paid for what the limit counts.
  await send('DELETE', '');
  await send('PUT', '/credits/c', { amount: 1 });
  await add(106);
  await merge({ limit: '200/month' });
  t.is((await verdict()).text, 'Not blocked: the plan has room for 95 more now.');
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
