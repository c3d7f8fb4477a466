/** POST /counters?all. spec/service/api/all-or-nothing.test.ts covers the coordinator under faults. */
import test, { type ExecutionContext } from 'ava';
import { MAX_ALL_OR_NOTHING, MAX_ALL_OR_NOTHING_BODY } from '../../../src/base/limits.ts';
import { parsePolicies } from '../../../src/counter/policy/file.ts';
import { NOTHING } from '../../../src/counter/value.ts';
import { Authenticator } from '../../../src/service/auth/authenticator.ts';
import { Metrics } from '../../../src/service/statistics/metrics.ts';
import { uuidAt } from '../../../testbed/uuids.ts';
import { responding } from '../../app/node/test-service.ts';
import { FakeClock } from '../../fake-clock.ts';
import { ALL, tokensOf } from '../../service/auth/access.ts';
import { ask, serve } from './harness.ts';

const NOW = Date.parse('2026-03-10T12:00:00Z');
const JSON_FORM = { Accept: 'application/json' };
const KEY = { 'Idempotency-Key': 'order 7' };

async function setUp(t: ExecutionContext, options: Parameters<typeof serve>[1] = {}) {
  const clock = { now: NOW };
  const { port, service } = await serve(t, { clock, ...options });
  const send = async (method: string, path: string, body = '', headers = {}) => {
    const reply = await ask(port, method, path, { body, headers: { ...JSON_FORM, ...headers } });
    return { ...reply, json: JSON.parse(reply.text) };
  };
  const post = (counters: unknown, headers = {}, query = 'all') =>
    send('POST', `/counters?${query}`, JSON.stringify({ counters }), headers);
  /** Each counter as `value+held`. */
  const values = (...names: string[]) =>
    Promise.all(
      names.map(async (name) => {
        const { json } = await send('GET', `/counter/${encodeURIComponent(name)}/consistent_value`);
        return `${json.value}+${json.held}`;
      }),
    );
  return { port, service, clock, send, post, values };
}

const TWO = [
  { name: 'user/é', amount: 5, max: '10' },
  { name: 'org', amount: '-7', min: -10 },
];

test('all amounts are counted and reported in request order, and a retry counts nothing', async (t) => {
  const { port, post, values } = await setUp(t);
  const { status, headers, json } = await post(TWO, KEY);
  t.deepEqual([status, headers['counter-outcome']], [200, 'counted']);
  t.like(json.counters, [
    { name: 'user/é', value: '5', held: '0' },
    { name: 'org', value: '-7', held: '0' },
  ]);
  const body = JSON.stringify({ counters: TWO.toReversed() });
  const retry = await ask(port, 'POST', '/counters?all', {
    body,
    headers: { ...KEY, 'Idempotency-TTL': '5m', Accept: 'text/plain' },
  });
  t.is(retry.text, 'org -7\nuser%2F%C3%A9 5\n');
  t.deepEqual(await values('user/é', 'org'), ['5+0', '-7+0']);
});

test('requests without a key are independent, and a key in the form of a sequence is plain text', async (t) => {
  const { post, values } = await setUp(t);
  const one = [{ name: 'a', amount: 1 }];
  for (const _request of [1, 2]) await post(one);
  for (const number of [2, 1, 2]) await post(one, { 'Idempotency-Key': `${uuidAt(1, 1)}/${number}` });
  t.deepEqual(await values('a'), ['4+0']);
});

test('a rejection names the counter with the longest wait, and has its limits', async (t) => {
  const { post, values, clock } = await setUp(t);
  const counters = [
    { name: 'user', amount: 2, rate: '1/1s', burst: 2 },
    { name: 'team', amount: 2, limit: ['100/1s', '3/day'], zone: 'Europe/Berlin' },
    { name: 'org', amount: 2, limit: '3/60s' },
    { name: 'total', amount: 2 },
  ];
  t.is((await post(counters)).status, 200);
  const { status, headers, json } = await post(counters, KEY);
  t.is(status, 409);
  t.like(json, { code: 'quota-exceeded', name: 'team', value: '2' });
  t.regex(json.detail, /^counter "team": 2 of 3 in the current day are used/);
  t.like(headers, { 'retry-after': '39600', 'counter-outcome': 'refused' });
  t.regex(String(headers.ratelimit), /"day";r=1;t=39600;a=1;w=39600/);
  clock.now += 40_000_000;
  t.like(await post(counters, KEY), { status: 409, json: { name: 'team' } }, 'a rejection is final');
  t.deepEqual(await values('team', 'org', 'total'), ['2+0', '2+0', '2+0']);
});

test('the retry of a rejected request says that the rejection is final, even if the amount fits by now', async (t) => {
  const { post, clock } = await setUp(t);
  const counters = [{ name: 'a', amount: 1, limit: '1/1s' }];
  await post(counters);
  const attempts = () => Promise.all([post(counters, KEY), post(counters, {}, 'all&hold=cart')]);
  await attempts();
  clock.now += 5_000;
  const [keyed, held] = await attempts();
  for (const { json } of [keyed, held]) t.like(json, { code: 'quota-exceeded', name: 'a', value: '1' });
  t.regex(keyed.json.detail, /^counter "a": an earlier attempt with this Idempotency-Key was rejected/);
  t.regex(held.json.detail, /^counter "a": an earlier attempt with this hold ID was rejected/);
});

test('a retry keeps the code of a rejection that has nothing to do with the amount', async (t) => {
  const { post, send } = await setUp(t);
  await send('POST', '/counter/large', '1'.repeat(40));
  for (const _attempt of [1, 2])
    t.like((await post([{ name: 'large', amount: 1, limit: '5/5m' }], KEY)).json, {
      code: 'value-too-large',
    });
});

test('a rejection has the value even if only a counter that was aborted reports it', async (t) => {
  let dropsHold = false;
  const { post } = await setUp(t, {
    intercept: responding(({ request, counter }) => {
      const isHold = request.type === 'operations' && request.operations[0]?.type === 'hold';
      return dropsHold && isHold && counter === 'full' ? { type: 'unavailable', reason: 'overloaded' } : null;
    }),
    // Otherwise the coordinator would see which counter is full, and try that one first.
    peek: () => null,
  });
  const counters = ['free', 'full'].map((name) => ({ name, amount: 2, max: name === 'full' ? 1 : 5 }));
  t.like((await post(counters, KEY)).json, { name: 'full' });
  dropsHold = true;
  const { json } = await post(counters, KEY);
  t.like(json, { status: 409, code: 'request-aborted', name: 'free', value: '0', held: '0' });
});

test('a node that lacks a plan and has missed its assignment says that it has aborted the request', async (t) => {
  const { send, post, values, service } = await setUp(t, { peek: () => ({ value: NOTHING, time: NOW }) });
  const file =
    'policies: { api: { prefix: "api:", expire: never, default: free, plans: { free: {}, pro: {} } } }';
  service.policies = parsePolicies(file);
  await send('PUT', '/counter/api:a/plan', '{"plan": "pro"}');
  service.policies = parsePolicies(file.replace('pro:', 'team:'));
  const counters = ['api:a', 'b'].map((name) => ({ name, amount: 1 }));
  for (const { json, headers } of [await post(counters, KEY), await post(counters, {}, 'all&hold=h')]) {
    t.deepEqual([json.status, json.code, headers['counter-outcome']], [409, 'request-aborted', 'refused']);
    t.regex(json.detail, /"api:a" is not in this node's policy file.*send it again with a new/);
  }
  t.like(
    (await post(counters)).json,
    { status: 503, code: 'plan-unknown' },
    'a retry without a key is a new request',
  );
  t.deepEqual(await values('api:a', 'b'), ['0+0', '0+0']);
});

test('there is no Retry-After if one counter can never admit its amount', async (t) => {
  const { post } = await setUp(t);
  const limited = { name: 'a', amount: 1, limit: '1/1h' };
  await post([limited]);
  for (const bound of [{ max: 1 }, { limit: '1/1s' }]) {
    const { headers, json } = await post([limited, { name: 'b', amount: 2, ...bound }]);
    t.like(json, { code: 'out-of-bounds', name: 'b' });
    t.is(headers['retry-after'], undefined);
  }
});

test('a key that was used for other content is a 422 that names the counter', async (t) => {
  const { post, send, values } = await setUp(t);
  await send('POST', '/counter/org', '1', KEY);
  const reused = { status: 422, headers: { 'counter-outcome': 'unknown' }, json: { code: 'key-reused' } };
  const reply = await post(TWO, KEY);
  t.like(reply, reused);
  t.is(reply.json.name, 'org');
  t.like(await send('POST', '/counter/user%2F%C3%A9', '5', KEY), reused);
  t.deepEqual(await values('user/é', 'org'), ['0+0', '1+0']);
});

test('with hold, the client commits or voids each hold under the same ID', async (t) => {
  const { post, send, values } = await setUp(t);
  const query = 'all&hold=cart+%C3%A9%2B7&ttl=10s';
  const hold = { id: 'cart é+7', status: 'held', expiresAt: '2026-03-10T12:00:10.000Z' };
  for (const _attempt of [1, 2])
    t.like((await post(TWO, {}, query)).json.counters, [
      { ...hold, name: 'user/é', value: '0', held: '5', amount: '5' },
      { ...hold, name: 'org', value: '0', held: '-7', amount: '-7' },
    ]);
  t.like(await post(TWO.slice(1), {}, query), { status: 422, json: { code: 'hold-mismatch', name: 'org' } });
  t.is((await send('POST', '/counter/org/holds/cart%20%C3%A9+7/commit', '-3')).status, 200);
  const ended = { code: 'hold-ended', name: 'org', holdStatus: 'committed' };
  t.like(await post(TWO, {}, query), { status: 409, headers: { 'counter-outcome': 'refused' }, json: ended });
  t.deepEqual(await values('user/é', 'org'), ['0+5', '-3+0']);
});

test('a void that arrives before the holds makes the request place none', async (t) => {
  const { post, send, values } = await setUp(t);
  await send('DELETE', '/counter/org/holds/cart');
  t.like((await post(TWO, {}, 'all&hold=cart')).json, {
    code: 'hold-ended',
    name: 'org',
    holdStatus: 'rejected',
  });
  t.deepEqual(await values('user/é', 'org'), ['0+0', '0+0']);
});

test('a missing reply is a 520 that a retry with the key resolves', async (t) => {
  let isDown = true;
  const { post, values } = await setUp(t, {
    intercept: responding(({ counter }) =>
      isDown && counter === 'org' ? { type: 'unavailable', reason: 'overloaded' } : null,
    ),
  });
  const { status, headers, json } = await post(TWO, KEY);
  t.deepEqual([status, headers['counter-outcome'], json.name], [520, 'unknown', 'org']);
  t.regex(json.detail, /retry with the same Idempotency-Key/);
  t.deepEqual(await values('user/é'), ['0+5']);
  t.like(await post(TWO.slice(1), KEY), { status: 503, headers: { 'counter-outcome': 'unknown' } });
  t.like(await post(TWO.slice(1)), { status: 503, headers: { 'counter-outcome': 'not-counted' } });
  isDown = false;
  t.is((await post(TWO, KEY)).status, 200);
  t.deepEqual(await values('user/é', 'org'), ['5+0', '-7+0']);
});

test('a write that only a request in flight keeps out is contention, not a spent quota', async (t) => {
  const { post, send } = await setUp(t, {
    intercept: responding(({ counter }) => (counter === 'down' ? { type: 'unknown' } : null)),
  });
  const org = { name: 'org', amount: 6, limit: '10/5d', expire: '1m' };
  const add = (amount: string) => send('POST', '/counter/org?limit=10/5d', amount);
  t.is((await post([org, { name: 'down', amount: 1 }])).status, 520);
  t.like(await add('1'), { status: 200, headers: { 'counter-ttl-ms': '432000000' } });
  for (const reply of [await post([org], KEY), await add('6')])
    t.like(reply, { status: 409, json: { code: 'contention' }, headers: { 'retry-after': '1' } });
  t.like(await add('10'), { json: { code: 'quota-exceeded' }, headers: { 'retry-after': '432000' } });
  t.like(await post([org], KEY), {
    json: { code: 'request-aborted' },
    headers: { 'counter-outcome': 'refused' },
  });
});

test('a request in flight does not change the TTL that details report', async (t) => {
  const { post, send } = await setUp(t, {
    metrics: new Metrics(new FakeClock()),
    intercept: responding(({ counter }) => (counter === 'down' ? { type: 'unknown' } : null)),
  });
  await send('POST', '/counter/org?max=9&expire=1m', '1');
  await post(['org', 'down'].map((name) => ({ name, amount: 1, max: 9, expire: '1m' })));
  const { json } = await send('GET', '/counter/org/details');
  t.like(json, { held: '1', ttlMs: 60_000, meters: [{ resetsInMs: 60_000 }] });
});

test('a token needs permission for every counter before any is touched', async (t) => {
  const { post, service } = await setUp(t, { authenticator: new Authenticator(tokensOf(ALL)) });
  const counters = ['shop/a', 'other'].map((name) => ({ name, amount: 1 }));
  t.is((await post(counters, { Authorization: 'Bearer shop' })).status, 403);
  t.deepEqual(service.calls, []);
  t.is((await post(counters, { Authorization: 'Bearer adder' })).status, 200);
});

test('a 403 says nothing about earlier attempts with a hold ID, whether it is in the query or the body', async (t) => {
  const { send } = await setUp(t, { authenticator: new Authenticator(tokensOf(ALL)) });
  const counters = [{ name: 'other', amount: 1 }];
  for (const [query, fields, outcome] of [
    ['?all&hold=a&ttl=1m', {}, 'unknown'],
    ['', { all: true, hold: 'a', ttl: '1m' }, 'unknown'],
    ['', { all: true }, 'not-counted'],
  ] as const) {
    const body = JSON.stringify({ counters, ...fields });
    const response = await send('POST', `/counters${query}`, body, { Authorization: 'Bearer shop' });
    t.like(response, { status: 403, headers: { 'counter-outcome': outcome } }, body);
  }
});

test('an invalid counter is a 400 that names the field, and no counter is touched', async (t) => {
  const { post, service } = await setUp(t);
  const cases = [
    [{ name: 'ok' }, /the name "ok" appears twice/],
    ...['', 7, undefined, '\ud800', 'é'.repeat(257)].map((name) => [{ name }, /name must be/] as const),
    [{ amount: undefined }, /amount is required/],
    ...[0, 1.5, 1e21, null, [1], 'x', '1'.repeat(31)].map((amount) => [{ amount }, /amount m/] as const),
    [{ amount: -1 }, /a negative amount requires a lower bound/],
    [{ amount: -1, min: -5, limit: '5/1s' }, /limit does not allow/],
    [{ maximum: 5 }, /unknown field "maximum"/],
    [{ saturate: '' }, /unknown field "saturate"/],
    [{ max: true }, /max must be/],
    [{ min: 2, max: 1 }, /min must not be greater/],
    [{ limit: [['5/1s']] }, /limit must be/],
    [{ limit: '5/month', zone: 'Mars/Olympus' }, /zone must be/],
    [{ limit: '5/month', anchor: 32 }, /anchor must be/],
    [{ burst: 5 }, /burst requires rate/],
    [{ window: '1s', expire: '1s' }, /window and expire/],
  ] as const;
  for (const [fields, message] of cases) {
    const { status, json } = await post([
      { name: 'ok', amount: 1 },
      { name: 'b', amount: 1, ...fields },
    ]);
    t.is(status, 400, JSON.stringify(fields));
    t.regex(json.detail, /^counters\[1\]: .*; nothing was changed$/);
    t.regex(json.detail, message);
  }
  t.deepEqual(service.calls, []);
});

test('an invalid body, query or header is rejected, and no counter is touched', async (t) => {
  const { post, send, service } = await setUp(t);
  const many = (length: number) => Array.from({ length }, (_, at) => ({ name: `${at}`, amount: 1 }));
  for (const body of ['', 'a 1', 'null', '[]', '{}', JSON.stringify({ counters: TWO, max: 1 })])
    t.is((await send('POST', '/counters?all', body)).status, 400, body);
  for (const counters of [[], [null], [[]], 'a', many(MAX_ALL_OR_NOTHING + 1)])
    t.is((await post(counters)).status, 400, JSON.stringify(counters));
  const queries = [
    '=no',
    '&all',
    '&ttl=5s',
    '&expire=5s',
    '&max=1',
    '&hold',
    '&hold=%ff',
    '&hold=a&hold=b',
    '&hold=a&ttl=2d',
  ];
  for (const query of queries) t.is((await post(TWO, {}, `all${query}`)).status, 400, query);
  for (const query of ['hold=a', 'ttl=5s'])
    t.is((await send('POST', `/counters?${query}`, 'a 1')).status, 400, query);
  for (const headers of [{ 'Idempotency-TTL': '5m' }, { 'Idempotency-Key': 'k'.repeat(256) }])
    t.is((await post(TWO, headers)).status, 400);
  t.is((await send('POST', '/counters?all', ' '.repeat(MAX_ALL_OR_NOTHING_BODY + 1))).status, 413);
  t.deepEqual(service.calls, []);
  t.is((await post(many(MAX_ALL_OR_NOTHING))).status, 200);
});
