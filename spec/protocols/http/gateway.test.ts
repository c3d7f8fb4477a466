/** The forward-auth endpoint. spec/gateways/recipes.system.test.ts runs it behind real gateways. */
import type { OutgoingHttpHeaders } from 'node:http';
import test, { type ExecutionContext } from 'ava';
import {
  MAX_NAME_BYTES,
  MAX_OPERATION_DIGITS,
  MAX_URL_BYTES,
  MIN_RETENTION_MS,
} from '../../../src/base/limits.ts';
import type { Log } from '../../../src/base/observe/log.ts';
import { planUnknown, policyConflict } from '../../../src/service/api/policies.ts';
import { COUNTER_OVERLOADED, NO_TIME, OVERLOADED, unavailable } from '../../../src/service/api/reasons.ts';
import { Authenticator } from '../../../src/service/auth/authenticator.ts';
import { responding } from '../../app/node/test-service.ts';
import { TestCluster } from '../../consensus/engine/test-cluster.ts';
import { ALL, tokensOf } from '../../service/auth/access.ts';
import { ask, serve } from './harness.ts';

async function start(t: ExecutionContext, options: Parameters<typeof serve>[1] = {}) {
  const clock = { now: Date.UTC(2026, 0, 31, 12) };
  const logged: string[] = [];
  const log: Log = (_, event, fields) => void logged.push(`${event}: ${fields?.reason ?? ''}`);
  const { port, service } = await serve(t, { clock, log, ...options });
  const check = (policy: string, headers: OutgoingHttpHeaders = {}, path = '/gateway/api', method = 'GET') =>
    ask(port, method, path, { headers: { 'Quorate-Limit': policy, ...headers } });
  /** The name of the counter that a request is charged to. */
  const nameOf = async (policy: string, headers: OutgoingHttpHeaders) =>
    JSON.parse((await check(`limit=99/1m&${policy}`, { Accept: 'application/json', ...headers })).text).name;
  return { port, service, clock, check, nameOf, logged };
}

for (const [option, status] of [
  ['', 429],
  ['&status=403', 403],
] as const) {
  test(`a request over the limit gets ${status} until the window resets`, async (t) => {
    const { check, clock } = await start(t);
    const policy = `limit=1/1m${option}`;
    t.like(await check(policy), { status: 200, headers: { ratelimit: '"1m";r=0;t=60;a=0;w=60' } });
    clock.now += 20_000;
    const rejected = await check(policy, { Accept: 'application/json' });
    t.like(rejected, {
      status,
      headers: {
        ratelimit: '"1m";r=0;t=40;a=0;w=40',
        'ratelimit-policy': '"1m";q=1;w=60',
        'retry-after': '40',
      },
    });
    t.like(JSON.parse(rejected.text), { status, code: 'rate-limited', name: undefined });
    clock.now += 40_000;
    t.is((await check(policy)).status, 200);
  });
}

test('a rejection says whether a quota or a rate limit caused it', async (t) => {
  for (const [options, reason] of [
    ['limit=1/1m', 'rate-limited'],
    ['rate=1/7d&burst=1', 'rate-limited'],
    ['limit=1/hour&limit=9/month', 'rate-limited'],
    ['limit=1/day', 'quota-exceeded'],
    ['limit=1/1m&limit=1/30d', 'quota-exceeded'],
  ] as const) {
    const { check } = await start(t);
    await check(options);
    t.like(JSON.parse((await check(options, { Accept: 'application/json' })).text), { reason }, options);
  }
});

test('hold reserves the cost once, until the caller commits or voids it', async (t) => {
  const { check, port } = await start(t);
  const hold = async (id: string) => (await check(`limit=3/1m&cost=2&hold=${id}`)).status;
  t.deepEqual([await hold('a'), await hold('a'), await hold('b')], [200, 200, 429]);
  await ask(port, 'DELETE', '/counter/api/holds/a');
  t.deepEqual([await hold('a'), await hold('b')], [429, 200]);
  t.is((await ask(port, 'POST', '/counter/api/holds/b/commit')).text, '2');
  for (const options of ['hold=c&cost=0', 'hold=c&request=c', 'hold=$request_id'])
    t.is((await check(`limit=3/1m&${options}`)).status, 400, options);
});

test('a limit of 0 rejects every request, without Retry-After', async (t) => {
  const { check } = await start(t);
  t.like(await check('limit=0/1m'), { status: 429, headers: { 'retry-after': undefined } });
});

// openai 7.79.0 and @anthropic-ai/sdk 1.25.0 obey this header.
test('a rejection tells SDKs not to retry, unless a wait of up to a minute helps', async (t) => {
  for (const [options, expected] of [
    ['limit=1/1m', undefined],
    ['rate=1/10s&burst=1', undefined],
    ['limit=1/61s', 'false'],
    ['limit=1/1s&limit=1/1d&status=403', 'false'],
    ['rate=1/1h&burst=1', 'false'],
    ['limit=1/1s&cost=2', 'false'],
    ['limit=1/1s&id=X-Customer', 'false'],
  ] as const) {
    const { check } = await start(t);
    await check(options);
    const { headers } = await check(options, { 'X-Customer': 'not,valid' });
    t.like(headers, { 'quorate-error': 'rate-limited', 'x-should-retry': expected }, options);
  }
});

test('a counter expires after its limits have reset, and no sooner', async (t) => {
  for (const [policy, resetMs] of [
    ['limit=1/1h', 3_600_000],
    ['rate=1/10m&burst=1', 600_000],
    ['limit=1/month&zone=Etc/GMT+5', 17 * 3_600_000],
  ] as const) {
    const { port, check, clock } = await start(t);
    await check(policy);
    clock.now += resetMs - 1;
    t.is((await check(policy)).status, 429, policy);
    clock.now += 1;
    t.is((await ask(port, 'GET', '/counter/api')).headers['counter-exists'], 'false', policy);
  }
});

test("the end user's method, path, query and idempotency key have no effect", async (t) => {
  const { check } = await start(t);
  const headers = { 'Idempotency-Key': ['same', 'same'], 'Idempotency-TTL': 'x', 'If-Match': '*' };
  const requests = [
    ['GET', '?limit=99/1s&status=403'],
    ['POST', '/orders?max=0'],
    ['DELETE', '/../../counter/api'],
    ['PUT', '//%zz'],
    ['OPTIONS', '/'],
    ['PROPFIND', `/${'x'.repeat(MAX_URL_BYTES)}`],
  ];
  for (const [index, [method, rest]] of requests.entries())
    t.like(await check('limit=6/1m', headers, `/gateway/api${rest}`, method), { text: `${index + 1}` });
  t.is((await check('limit=6/1m', headers, '/gateway/api?limit=99/1m&status=403', 'HEAD')).status, 429);
});

test('a key is hashed, whatever its length and characters', async (t) => {
  const { nameOf } = await start(t);
  // printf secret | sha256sum | cut -c -32
  t.is(await nameOf('key=X-Api-Key', { 'x-api-key': 'secret' }), 'api/2bb80d537b1da3e38bd30361aa855686');
  for (const key of ['../other', '%zz?\xff', 'k'.repeat(8_000)])
    t.regex(await nameOf('key=Authorization', { Authorization: key }), /^api\/[0-9a-f]{32}$/);
});

test('requests without a key are limited by address, or else share one counter', async (t) => {
  const { nameOf } = await start(t);
  const both = 'key=X-Api-Key&address=X-Real-IP';
  t.is(await nameOf('key=X-Api-Key', {}), 'api/anonymous');
  t.is(await nameOf(both, { 'X-Api-Key': '', 'X-Real-IP': '192.0.2.1' }), 'api/192.0.2.1');
  t.regex(await nameOf(both, { 'X-Api-Key': '192.0.2.1', 'X-Real-IP': '192.0.2.1' }), /^api\/\w{32}$/);
});

test('the last address counts, and an IPv6 network shares one counter', async (t) => {
  const { nameOf } = await start(t);
  for (const [sent, identity] of [
    ['forged, 192.0.2.1', '192.0.2.1'],
    [['192.0.2.9', '192.0.2.1'], '192.0.2.1'],
    ['::ffff:192.0.2.1', '192.0.2.1'],
    ['2001:DB8:0:01:a:b:c:d', '2001:db8:0:1::/64'],
    ['2001:db8:0:1::', '2001:db8:0:1::/64'],
    ['2003::1:2:3:4:5', '2003:0:0:1::/64'],
    ...[
      '192.0.2.2:443',
      '::ffff:c000:202',
      '0:0:0:0:0:FFFF:192.0.2.2',
      '[::ffff:192.0.2.2]:443',
      '::ffff:192.0.2.2:443',
      '::192.0.2.2',
      '::c000:202',
      '::ffff:0:192.0.2.2',
      '64:ff9b::c000:202',
      '64:ff9b::192.0.2.2',
      '2002:c000:202:7::1',
    ].map((one) => [one, '192.0.2.2']),
    ['2001:0:4136:e378:8000:63bf:3fff:fdd2', '192.0.2.45'],
    ['64:FF9B:1:0::192.0.2.2', '64:ff9b:1::c000:202'],
    ['2001:db8::ffff:192.0.2.2', '2001:db8:0:0::/64'],
    ['[2001:db8::1]', '2001:db8:0:0::/64'],
    ['[fe80::1%25br-0.1]:443', 'fe80:0:0:0::/64'],
    ['fe80::1%eth0', 'fe80:0:0:0::/64'],
    ['::1', '0:0:0:0::/64'],
  ] as [string | string[], string][])
    t.is(await nameOf('address=X-Forwarded-For', { 'X-Forwarded-For': sent }), `api/${identity}`);
});

test('an invalid request is rejected and changes nothing', async (t) => {
  const { check, service } = await start(t);
  const valid = 'limit=1/1m';
  for (const [policy, headers, message] of [
    ['key=X-Api-Key', {}, /requires limit or rate/],
    ['100/1m', {}, /like "Quorate-Limit: limit=100\/1m"/],
    ['limit=1', {}, /limit must be an amount and a duration/],
    [`${valid}&expire=never`, {}, /unknown query parameter "expire"/],
    [`${valid}&status=200`, {}, /status must be 429 or 403/],
    ...['', '-1', '1.5', '1e3', '$cost', '1&cost=1'].map((cost) => [`${valid}&cost=${cost}`, {}, /^cost /]),
    ...[
      '',
      '-',
      '{http.request.uuid}',
      '$request_id',
      '%ID',
      '%[uuid()]',
      'a-%41',
      'X-Request-Id',
      'a'.repeat(256),
      'a&request=b',
    ].map((id) => [`${valid}&request=${id}`, {}, /^request /]),
    ...['1', '0x7f.1', '192.0.2.1:', '[::1', 'unix:'].map((Ip) => [
      `${valid}&address=Ip`,
      { Ip },
      /IP address/,
    ]),
    [`${valid}&key=`, {}, /key must be the name of a request header/],
    [`${valid}&address=X-Real-IP`, {}, /IP address in x-real-ip/],
    [`${valid}&address=X-Real-IP`, { 'X-Real-IP': '../other' }, /IP address in x-real-ip/],
    [`${valid}&key=Authorization`, { Authorization: ['secret', 'x'] }, /^(?!.*secret).*must have one value/],
    [valid, { 'Quorate-Limit': [valid, 'limit=9/1m'] }, /exactly one Quorate-Limit/],
  ] as [string, OutgoingHttpHeaders, RegExp][]) {
    const { status, text } = await check(policy, headers);
    t.is(status, 400, policy);
    t.regex(text, message);
  }
  t.is((await check(`${valid}&key=X-Api-Key`, {}, '/gateway/')).status, 400);
  t.is((await check(`${valid}&key=X-Api-Key`, {}, `/gateway/${'n'.repeat(MAX_NAME_BYTES)}`)).status, 414);
  t.deepEqual(service.calls, []);
});

test("the gateway's token is in Quorate-Token, and needs the add permission", async (t) => {
  const { check, service } = await start(t, { authenticator: new Authenticator(tokensOf(ALL)) });
  const policy = 'limit=9/1m&key=Authorization';
  for (const headers of [
    { Authorization: 'Bearer ops' },
    { 'Quorate-Token': 'wrong' },
    { 'Quorate-Token': 'reader' },
    { 'Quorate-Token': 'shop' },
  ]) {
    const expected = { 'quorate-error': 'not-allowed', 'www-authenticate': undefined };
    t.like(await check(policy, headers), { status: 403, headers: expected });
  }
  t.deepEqual(service.calls, []);
  const headers = { 'Quorate-Token': 'shop', Authorization: 'Basic dXNlcjpwYXNz' };
  t.is((await check(policy, headers, '/gateway/shop', 'POST')).status, 200);
});

for (const [failure, outcome] of [
  [{ type: 'unavailable', reason: 'no majority', isIsolated: true }, 'not-counted'],
  [{ type: 'unknown' }, 'unknown'],
] as const) {
  test(`an ${failure.type} result gets 503`, async (t) => {
    const { check } = await start(t, { intercept: responding(() => failure) });
    const headers = { 'counter-outcome': outcome, 'counter-node': undefined, ratelimit: undefined };
    t.like(await check('limit=1/1m'), { status: 503, headers: { ...headers, 'retry-after': '1' } });
  });
}

test('a web page cannot count on a node without tokens', async (t) => {
  const origin = 'https://shop.example';
  const { port, check, service } = await start(t, { origins: [origin] });
  const image = { 'Sec-Fetch-Site': 'cross-site' };
  t.is((await ask(port, 'GET', '/gateway/api?limit=1/1m', { headers: image })).status, 400);
  const preflight = { Origin: origin, 'Access-Control-Request-Headers': 'quorate-limit' };
  t.like(await ask(port, 'OPTIONS', '/gateway/api', { headers: preflight }), {
    status: 400,
    headers: { 'access-control-allow-origin': undefined },
  });
  const rebound = await check('limit=1/1m', { Host: 'evil.example', 'User-Agent': 'Mozilla/5.0' });
  t.is(rebound.headers['quorate-error'], 'host-not-allowed');
  t.deepEqual(service.calls, []);
});

test("a gateway may forward the headers of an end user's cross-origin request", async (t) => {
  const { check } = await start(t);
  const headers = { Origin: 'https://shop.example', 'Sec-Fetch-Site': 'cross-site' };
  t.is((await check('limit=9/1m', headers, '/gateway/api/orders', 'POST')).status, 200);
  const webSocket = { Origin: 'http://shop.example', Connection: 'Upgrade', Upgrade: 'websocket' };
  t.is((await check('limit=9/1m', webSocket)).status, 200);
});

test("a browser's URL may be longer than the limit for other routes", async (t) => {
  const { check } = await start(t);
  const path = `/gateway/api/${'x'.repeat(MAX_URL_BYTES)}`;
  t.is((await check('limit=1/1m', { 'User-Agent': 'Mozilla/5.0' }, path)).status, 200);
});

test("the fast path and Koa give the same responses to a gateway's requests", async (t) => {
  const [fast, koa] = [await start(t), await start(t)];
  const policy = 'limit=1/1m&key=Authorization&address=X-Forwarded-For';
  const comparable = ({ headers, text, status }: Awaited<ReturnType<typeof ask>>) => [
    status,
    text.replace(/"slot":".*?"/, ''),
    { ...headers, date: '', 'counter-slot': '' },
  ];
  for (const method of ['GET', 'POST', 'OPTIONS']) {
    for (const headers of [
      {},
      { Authorization: 'a \t', Accept: 'application/json' },
      { Authorization: '\xa0b\xa0', Accept: 'application/json' },
      { Authorization: ['a', ''] },
      { Authorization: ' ', 'X-Forwarded-For': ['x', '::1 '], Accept: 'application/json' },
      { Authorization: 'c', 'Content-Type': 'application/json', Origin: 'https://a.example' },
      { Authorization: 'd', Host: 'evil.example', Referer: 'http://evil.example' },
      { Authorization: 'e', Host: 'quorate.internal', Referer: 'http://a.example' },
    ] as OutgoingHttpHeaders[]) {
      const path = '/gateway/api/orders?x';
      const other = await koa.check(policy, { ...headers, 'Content-Encoding': 'identity' }, path, method);
      t.deepEqual(comparable(await fast.check(policy, headers, path, method)), comparable(other));
    }
  }
});

test('a cost is admitted as a whole, and a cost of 0 only checks for room', async (t) => {
  const { check } = await start(t);
  for (const [cost, status, remaining, wait] of [
    [0, 200, 5],
    [3, 200, 2],
    [0, 200, 2],
    [3, 429, 2, '60'],
    [0, 429, 2, '60'],
    [2, 200, 0],
    [0, 429, 0, '60'],
    [6, 429, 0],
  ]) {
    const response = await check(`cost=${cost}&limit=5/1m`);
    t.like(response, { status, headers: { 'retry-after': wait } });
    t.regex(`${response.headers.ratelimit}`, new RegExp(`;r=${remaining};`));
  }
});

test('a request ID repeats its decision until it is forgotten', async (t) => {
  const { check, clock } = await start(t);
  for (const replayed of [undefined, 'true']) {
    const headers = { 'idempotent-replayed': replayed };
    t.like(await check('limit=1/1s&request=a'), { status: 200, text: '1', headers });
    t.like(await check('limit=1/1s&request=b'), { status: 429, headers });
    clock.now += MIN_RETENTION_MS / 2;
  }
  t.is((await check('limit=1/1s&request=b')).status, 200);
});

test('a request ID is not confused with an idempotency key, or with another check of its request', async (t) => {
  const { check, port } = await start(t);
  const options = 'limit=9/1m&request=a';
  for (const key of ['a', options])
    await ask(port, 'POST', '/counter/api', { body: '1', headers: { 'Idempotency-Key': key } });
  t.is((await check(options)).text, '3');
  t.is((await check(`${options}&cost=2`)).text, '5');
  t.is((await check('limit=0/1h&request=a')).status, 429);
});

test('the limit is still enforced when there is no room for request IDs', async (t) => {
  const tokens = tokensOf({ edge: { add: ['api'], newKeys: 1 } });
  for (const options of [{ maxKeys: 2 }, { authenticator: new Authenticator(tokens) }]) {
    const { check, service, logged } = await start(t, options);
    const statuses = [];
    for (const id of 'abcda') {
      statuses.push((await check(`limit=2/1m&request=${id}`, { 'Quorate-Token': 'edge' })).status);
      service.cluster.settle();
    }
    t.deepEqual(statuses, [200, 200, 429, 429, 200]);
    t.is(service.stats().keys.stored, 1);
    t.regex(logged.join('\n'), /^request ID ignored: .*$/);
  }
});

test('a request that cannot be counted is rejected and logged', async (t) => {
  const { check, service, logged } = await start(t, {
    authenticator: new Authenticator(tokensOf({ edge: { add: ['*'], newCounters: 1 } })),
    intercept: responding(({ counter }) => (counter === 'conflict' ? policyConflict(counter, 'this') : null)),
  });
  service.run({ type: 'sum', counter: 'huge', amount: 10n ** BigInt(MAX_OPERATION_DIGITS + 1) });
  for (const [name, reason] of [
    ['huge', /digits/],
    ['conflict', /has a policy/],
    ['new', /1 new counters/],
  ] as const) {
    for (const more of ['', '&request=a'])
      t.like(await check(`limit=9/1m&status=403${more}`, { 'Quorate-Token': 'edge' }, `/gateway/${name}`), {
        status: 403,
        text: 'this request cannot be counted\n',
        headers: { 'quorate-error': 'rate-limited' },
      });
    t.is(logged.filter((line) => line.startsWith('gateway request rejected') && reason.test(line)).length, 1);
  }
});

test('a misconfigured gateway is logged, but not for every request', async (t) => {
  const { check, logged } = await start(t);
  for (const path of ['/gateway/api', '/gateway/api', '/gateway/']) await check('limit=1', {}, path);
  t.regex(logged.join('\n'), /^gateway request invalid: limit must.*\ngateway request invalid: .*name.*$/);
});

test('a gateway that sends unavailable=allow gets a 400, and the log names the option', async (t) => {
  const { check, logged, service } = await start(t);
  const { status, text } = await check('limit=1/1m&unavailable=allow');
  t.is(status, 400);
  t.regex(text, /^unknown query parameter "unavailable"/);
  t.regex(logged.join('\n'), /^gateway request invalid: unknown query parameter "unavailable"/);
  t.deepEqual(service.calls, []);
});

test("a node's own fault gets 503", async (t) => {
  for (const options of [
    ...[
      OVERLOADED,
      unavailable(NO_TIME),
      planUnknown('api'),
      { type: 'unknown', reason: 'store failed' } as const,
    ].map((failure) => ({ intercept: responding(() => failure) })),
    { isolation: () => ({ reason: 'too slow', isLasting: true }) },
    // It has never met its peers, as after the loss of its disk.
    { cluster: new TestCluster(['a', 'b', 'c']), node: 'a' },
  ]) {
    const { check, logged } = await start(t, options);
    for (const cost of [0, 1]) t.is((await check(`limit=1/1m&cost=${cost}`)).status, 503);
    t.regex(`${logged.at(-1)}`, /^gateway check failed/);
  }
});

test('Quorate-Overload replaces the 503 of an overloaded node, and no other', async (t) => {
  const both = { 'Quorate-Overload': 'node=404&cluster=529' };
  for (const [failure, scope, status] of [
    [OVERLOADED, 'node', 404],
    [OVERLOADED, 'cluster', 529],
    [unavailable(NO_TIME), 'cluster', 503],
  ] as const) {
    const { check } = await start(t, { intercept: responding(() => failure), reportOverload: () => scope });
    const headers = {
      'counter-outcome': 'not-counted',
      'x-envoy-ratelimited': status === 529 ? 'true' : undefined,
    };
    t.like(await check('limit=1/1m'), { status: 503, headers });
    t.like(await check('limit=1/1m', both), { status, headers });
    t.like(await check('limit=1/1m&request=a', both), { status, headers: { 'counter-outcome': 'unknown' } });
    t.is((await check('limit=1/1m', { 'Quorate-Overload': 'cluster=200' })).status, 400);
  }
});

test('a 503 says whether the node is overloaded', async (t) => {
  for (const [failure, header, ofCounter] of [
    [OVERLOADED, 'true'],
    [COUNTER_OVERLOADED, 'true', 'true'],
    [unavailable(NO_TIME), undefined],
  ] as const) {
    const { port } = await serve(t, { intercept: responding(() => failure) });
    const headers = { 'retry-after': '1', 'quorate-overloaded': header, 'counter-overloaded': ofCounter };
    t.like(await ask(port, 'POST', '/counter/a', { body: '1' }), { status: 503, headers });
    t.like(await ask(port, 'GET', '/counter/a/consistent_value'), { status: 503, headers });
    const body = JSON.stringify({ requests: [{ method: 'POST', path: '/counter/a', body: '1' }] });
    const batch = await ask(port, 'POST', '/counters/batch', { body });
    t.like(JSON.parse(batch.text).headers, { 'Quorate-Overloaded': header, 'Counter-Overloaded': ofCounter });
  }
});

test('a member that is cut off responds without waiting', async (t) => {
  const cluster = TestCluster.led();
  cluster.isolate('c');
  const { check } = await start(t, { cluster, node: 'c', ticksManually: true });
  t.is((await check('limit=1/1m&cost=0')).status, 503);
  t.like(await check('limit=1/1m&request=a'), { status: 503, headers: { 'counter-outcome': 'unknown' } });
});

test('a removed node responds with 503', async (t) => {
  const cluster = TestCluster.led();
  const { check } = await start(t, { cluster, node: 'c' });
  cluster.change('a', ['a', 'b']);
  cluster.settle();
  t.is((await check('limit=1/1m')).status, 503);
});
