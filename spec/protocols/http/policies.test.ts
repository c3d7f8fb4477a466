/** How responses report policies. spec/cluster/policies-http.system.test.ts tests the rules themselves on real nodes. */
import type { OutgoingHttpHeaders } from 'node:http';
import { MAX_NAME_BYTES } from '../../../src/base/limits.ts';
import { parsePolicies } from '../../../src/counter/policy/file.ts';
import { type Session, START, testBothPaths } from './both-paths.ts';

const POLICIES = parsePolicies(`policies:
  api:
    prefix: "api:"
    expire: never
    default: free
    plans:
      free: { limit: 10/month, warn: [50%, 80%] }
      metered: { limit: unlimited/month }
  staff: { prefix: "api:staff:", expire: never, limit: unlimited/month }
  paid: { prefix: "paid:", expire: never, plans: { pro: { limit: 1/1m } } }
  daily: { prefix: "daily:", expire: never, history: 3, limit: 9/day }
  jobs: { prefix: "jobs:", expire: never, max: 2 }
  seats:
    prefix: "seats:"
    expire: never
    history: 3
    default: large
    plans: { large: { limit: 1000/month }, small: { limit: 1000/month, max: 10 } }
  soft: { prefix: "soft:", expire: never, mode: soft, limit: 1/1m }
  shadow: { prefix: "shadow:", expire: never, mode: shadow, limit: 1/1m }
`);

const test: typeof testBothPaths = (title, run) =>
  testBothPaths(title, (t, session) => {
    session.service.policies = POLICIES;
    return run(t, session);
  });

test('a plain increment gets the same response as one with the limit in its query', async (t, { send }) => {
  for (const amount of ['4', '7', '11']) {
    const reply = async (target: string) => {
      const { headers, ...rest } = await send(`POST /counter/${target}`, amount);
      return { ...rest, ...headers, date: null, 'counter-slot': null };
    };
    t.deepEqual(await reply('api:a'), await reply('other?limit=10/month'));
  }
});

test('a subscription outlives its counter, and ends on time', async (t, { send, json, clock }) => {
  const path = '/counter/api:a/plan';
  const free = { name: 'api:a', policy: 'api', mode: 'enforce', plan: 'free', assignment: null };
  t.like(JSON.parse((await send(`GET ${path}`)).text), free);
  const until = new Date(START + 1_000);
  const set = await json(
    `PUT ${path}`,
    JSON.stringify({ plan: 'free', limit: '20/month', zone: 'Asia/Tokyo', until, then: {} }),
  );
  t.like(set, { headers: { 'counter-outcome': 'counted' }, json: { bounds: { limit: ['20/month'] } } });
  await send('PUT /counter/api:a', '1');
  await send('DELETE /counter/api:a');
  t.deepEqual((await json(`GET ${path}`)).json, set.json);
  t.deepEqual((await json(`PUT ${path}`, JSON.stringify(set.json.assignment))).json, set.json);
  clock.now += 1_000;
  t.like((await json(`GET ${path}`)).json.bounds, { limit: ['10/month'], zone: 'Asia/Tokyo' });
  for (const method of ['DELETE', 'GET'])
    t.deepEqual((await json(`${method} ${path}`)).json.assignment, { zone: 'Asia/Tokyo' });
});

test('the retry of an assignment does not undo a later one', async (t, { json }) => {
  const put = (plan: string) =>
    json('PUT /counter/api:a/plan', JSON.stringify({ plan }), { 'Idempotency-Key': 'k' });
  await put('metered');
  await json('DELETE /counter/api:a/plan');
  t.like((await put('metered')).json, { plan: 'free', replayed: true });
  t.is((await json('GET /counter/api:a/plan')).json.plan, 'free');
  t.is((await put('free')).status, 422);
  t.like(await put('removed'), { status: 400, headers: { 'counter-outcome': 'unknown' } });
});

test('an invalid assignment changes nothing', async (t, { send, service }) => {
  for (const body of [
    '',
    '5',
    '{"plan":"x"}',
    '{"plna":"free"}',
    '{"limit":"x"}',
    '{"history":3}',
    '{"until":"x"}',
  ])
    t.like(
      await send('PUT /counter/api:a/plan', body),
      { status: 400, headers: { 'counter-outcome': 'not-counted' } },
      body,
    );
  t.deepEqual(service.calls, []);
});

test('only the write that reaches a threshold reports it, along with its retries', async (t, { json }) => {
  const thresholds = [50, 80].map((percent) => ({ policy: 'month', percent }));
  const crossed = {
    headers: { 'counter-threshold': '"month";percent=50, "month";percent=80' },
    json: { thresholds },
  };
  const silent = {
    status: 200,
    headers: { 'counter-threshold': undefined },
    json: { thresholds: undefined },
  };
  t.like(await json('POST /counter/api:a', '8', { 'Idempotency-Key': 'k' }), crossed);
  t.like(await json('POST /counter/api:a', '1'), silent);
  t.like(await json('POST /counter/api:a', '8', { 'Idempotency-Key': 'k' }), crossed);
  t.like(await json('PUT /counter/api:b/holds/h', '8'), silent);
  t.like(await json('POST /counter/api:b/holds/h/commit'), crossed);
  for (const query of ['', 'all']) {
    const counters = [
      { name: `api:c${query}`, amount: 8 },
      { name: 'soft:a', amount: 2 },
    ];
    t.like(await json(`POST /counters?${query}`, JSON.stringify({ counters })), {
      headers: { 'counter-over-limit': 'true' },
      json: { counters: [{ thresholds, overLimit: undefined }, { overLimit: true }] },
    });
  }
});

test('an unlimited limit is not reported as a quota', async (t, { send, json }) => {
  await send('PUT /counter/api:a/plan', '{"plan": "metered"}');
  t.like(await json('POST /counter/api:a', '99'), {
    headers: { ratelimit: undefined },
    json: { plan: 'metered', remaining: undefined },
  });
  t.is((await send('GET /counter/api:a/quota')).text, '999999999999999');
  t.regex(
    (await json('GET /counter/api:a/quota')).text,
    /"remaining":"9{15}","limits":\[\],"plan":"metered"/,
  );
  await send('PUT /counter/api:a/plan', '{"plan": "metered", "limit": "1/1m"}');
  for (const status of [200, 409])
    t.like(await send('POST /counter/api:a', '1'), {
      status,
      headers: { 'ratelimit-policy': '"1m";q=1;w=60' },
    });
});

test("saturate clamps to the plan's max", async (t, { json }) => {
  t.like((await json('POST /counter/jobs:a?saturate', '5')).json, { value: '2', applied: '2' });
  t.like((await json('POST /counter/jobs:a', '1')).json, { code: 'out-of-bounds', max: '2' });
});

test('history rejects a hold that would delay its period', async (t, { json, clock }) => {
  await json('PUT /counter/daily:b/holds/h?ttl=24h', '1');
  clock.now += 20 * 3_600_000;
  t.like((await json('POST /counter/daily:b/holds/h/extend?ttl=24h')).json, {
    code: 'hold-too-long',
    holdStatus: 'held',
  });
});

function gateway({ json }: Session, name: string, id: OutgoingHttpHeaders[string], options = '') {
  return json(`GET /gateway/${name}`, '', {
    'Quorate-Limit': `id=Customer${options}`,
    Customer: id,
    Ip: '192.0.2.1',
  });
}

test("a gateway appends the end user's ID to the name as it is", async (t, session) => {
  for (const [id, name] of [
    ['acme \t', 'api:acme'],
    ['%61/../b', 'api:%61/../b'],
    ['\xc3\xa0', 'api:à'],
    ['', 'api:/anonymous'],
  ])
    t.like((await gateway(session, 'api:', id)).json, { name, remaining: '9' });
  t.is((await gateway(session, 'api:', '', '&address=Ip')).json.name, 'api:/192.0.2.1');
  t.is((await gateway(session, 'api:', 'a', '&key=Ip')).status, 400);
  t.is((await gateway(session, 'other:', 'a')).status, 400);
  t.is((await session.send('GET /gateway/api:acme')).status, 400);
});

test('an ID can select no other policy, and causes no error that a gateway might ignore', async (t, session) => {
  for (const id of ['staff:a', '/anonymous', 'a,b', ['a', 'b'], '\xff', 'a'.repeat(MAX_NAME_BYTES)])
    t.is((await gateway(session, 'api:', id)).status, 429, `${id}`);
  t.is((await gateway(session, 'api', ':staff:a', '&limit=1/1m')).status, 429);
  t.deepEqual(session.service.calls, []);
});

test('a gateway rejects a customer without a plan', async (t, session) => {
  t.like((await gateway(session, 'paid:', 'a', '&status=403')).json, {
    status: 403,
    code: 'rate-limited',
    name: undefined,
  });
});

test('a gateway rejects what exceeds a soft limit', async (t, session) => {
  t.is((await gateway(session, 'soft:', 'a')).status, 200);
  t.like(await gateway(session, 'soft:', 'a'), {
    status: 429,
    headers: { 'counter-outcome': undefined, 'retry-after': '60', ratelimit: '"1m";r=0;t=60;a=0;w=60' },
  });
});

test("a gateway's replay and its cost of 0 follow the policy's mode", async (t, session) => {
  for (const [name, first, later] of [
    ['soft:', 200, 429],
    ['shadow:', 200, 200],
    ['paid:', 429, 429],
  ] as const) {
    const statuses = [];
    for (const option of ['cost=0', 'request=a', 'request=b', 'request=a', 'request=b', 'cost=0']) {
      const { status, headers } = await gateway(session, name, 'a', `&${option}`);
      statuses.push(status);
      t.is(headers.ratelimit !== undefined, name === 'soft:');
    }
    t.deepEqual(statuses, [first, first, later, first, later, later], name);
  }
  t.is((await session.json('GET /counter/soft:a')).json.value, '1');
});

test('a gateway hides a shadow limit, and still enforces its own', async (t, session) => {
  for (const overLimit of [undefined, true])
    t.like(await gateway(session, 'shadow:', 'a'), {
      status: 200,
      headers: { ratelimit: undefined },
      json: { overLimit, limits: undefined },
    });
  for (const status of [200, 429])
    t.like(await gateway(session, 'shadow:', 'a', '&limit=1/1h'), {
      status,
      headers: { 'ratelimit-policy': '"1h";q=1;w=3600' },
    });
});

test('saturate neither refunds nor charges an account that is already beyond its bound', async (t, {
  send,
  json,
}) => {
  const add = async (query: string, amount: string, headers = {}) =>
    (await json(`POST /counter/seats:a?saturate${query}`, amount, headers)).json;
  await add('', '100');
  await send('PUT /counter/seats:a/plan', '{"plan":"small"}');
  const unchanged = { code: 'out-of-bounds', value: '100' };
  for (const amount of ['1', '0']) t.like(await add('', amount), unchanged);
  t.like(await add('', '1', { 'Idempotency-Key': 'a' }), unchanged);
  for (const amount of ['-1', '0']) t.like(await add('&min=200', amount), unchanged);
  t.like(await add('&min=5', '-200'), { value: '5', applied: '-95' });
  t.like(await add('', '20'), { value: '10', applied: '5' });
  t.like(await add('', '1'), { value: '10', applied: '0' });
});

test('a rejection of saturate is about the amount that it would have added', async (t, { send, json }) => {
  const add = (query: string, amount: string) => json(`POST /counter/seats:a?saturate${query}`, amount);
  const reason = async (query: string, amount: string) =>
    `${(await add(query, amount)).json.detail}`.replace('; nothing was changed', '');
  await add('', '100');
  t.is(await reason('&max=1050', '5000'), '100 of 1000 in the current month are used, and this adds 950');
  await send('PUT /counter/seats:a/plan', '{"plan":"small"}');
  t.is(await reason('', '1'), 'the value is 100: adding 1 would exceed max=10');
  t.is(await reason('', '950'), 'the value is 100: adding 950 would exceed max=10');
  t.is(await reason('&min=200', '-1'), 'the value is 100: adding -1 would go below min=200');
  const until = new Date(START + 5_000);
  await send(
    'PUT /counter/seats:a/plan',
    JSON.stringify({ plan: 'small', until, then: { plan: 'small', max: 101 } }),
  );
  t.is((await add('', '50')).headers['retry-after'], '5');
});

test('without history, saturate brings a counter back within its bound', async (t, { send, json }) => {
  await send('POST /counter/api:a', '8');
  t.like((await json('POST /counter/api:a?saturate&max=3', '1')).json, { value: '3', applied: '-5' });
});
