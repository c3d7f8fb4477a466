import test, { type ExecutionContext } from 'ava';
import { DELETE } from '../../../src/counter/ops/delete.ts';
import { operationsText } from '../../../src/service/trace/events.ts';
import { responding } from '../../app/node/test-service.ts';
import { ask, serve } from './harness.ts';

const author = { token: null, note: null };

test('an increment within bounds returns 200, and one beyond them returns 409 and changes nothing', async (t) => {
  const { port } = await serve(t);
  const first = await ask(port, 'POST', '/counter/seats?max=10', { body: '8' });
  t.like(first, { status: 200, text: '8' });
  t.is(first.headers['counter-outcome'], 'counted');
  const second = await ask(port, 'POST', '/counter/seats?max=10', { body: '3' });
  t.is(second.status, 409);
  t.is(second.text, 'the value is 8: adding 3 would exceed max=10; nothing was changed\n');
  t.is(second.headers['counter-outcome'], 'refused');
  t.is(second.headers['retry-after'], undefined);
  t.is((await ask(port, 'GET', '/counter/seats')).text, '8');
});

test('a JSON rejection is an RFC 9457 problem that includes the value and the bounds', async (t) => {
  const { port } = await serve(t);
  const options = { body: '-1', headers: { Accept: 'application/json' } };
  const { status, text } = await ask(port, 'POST', '/counter/stock?min=0&max=5', options);
  t.is(status, 409);
  t.deepEqual(JSON.parse(text), {
    type: '/problems/out-of-bounds',
    code: 'out-of-bounds',
    title: 'Conflict',
    status: 409,
    detail: 'the value is 0: adding -1 would go below min=0; nothing was changed',
    name: 'stock',
    value: '0',
    held: '0',
    min: '0',
    max: '5',
  });
});

test('saturate clamps the value to the bound and reports the amount applied', async (t) => {
  const { port } = await serve(t);
  const { text, headers } = await ask(port, 'POST', '/counter/c?max=10&saturate', { body: '15' });
  t.is(text, '10');
  t.is(headers['counter-applied'], '10');
});

test('a windowed quota reports the remaining amount and the reset time', async (t) => {
  const { port } = await serve(t);
  const quota = '/counter/alice?max=2&window=60s';
  const { headers } = await ask(port, 'POST', quota, { body: '1' });
  t.is(headers['ratelimit-policy'], '"1m";q=2;w=60');
  t.regex(String(headers.ratelimit), /^"1m";r=1;t=\d+;a=1;w=\d+$/);
  await ask(port, 'POST', quota, { body: '1' });
  const rejected = await ask(port, 'POST', quota, { body: '1', headers: { Accept: 'application/json' } });
  t.is(rejected.status, 409);
  t.regex(String(rejected.headers['retry-after']), /^\d+$/);
  t.regex(String(rejected.headers.ratelimit), /^"1m";r=0;t=\d+;a=0;w=\d+$/);
  t.is(JSON.parse(rejected.text).type, 'https://iana.org/assignments/http-problem-types#quota-exceeded');
});

test('an amount that could never fit in a window is rejected without Retry-After', async (t) => {
  const { port } = await serve(t);
  for (const path of ['/counter/a?limit=2/1m', '/counter/b?max=2&window=1m']) {
    const waits = [];
    for (const body of ['1', '2', '3'])
      waits.push('retry-after' in (await ask(port, 'POST', path, { body })).headers);
    t.deepEqual(waits, [false, true, false], path);
  }
});

test('a negative max is not reported as a quota', async (t) => {
  const { port } = await serve(t);
  const { status, headers } = await ask(port, 'POST', '/counter/a?min=-9&max=-1&window=1m', { body: '-3' });
  t.deepEqual([status, headers['ratelimit-policy']], [200, undefined]);
});

test('multiple limits each have their own window', async (t) => {
  const { port } = await serve(t);
  const limited = '/counter/bob?limit=100/60s&limit=2/1d';
  const { headers } = await ask(port, 'POST', limited, { body: '2' });
  t.is(headers['ratelimit-policy'], '"1m";q=100;w=60, "1d";q=2;w=86400');
  t.regex(String(headers.ratelimit), /^"1m";r=98;t=\d+;a=98;w=\d+, "1d";r=0;t=\d+;a=0;w=\d+$/);
  const { status, text } = await ask(port, 'POST', limited, { body: '1' });
  t.is(status, 409);
  t.is(text, '2 of 2 in 1d are used, and this adds 1; nothing was changed\n');
});

test('DELETE resets a counter to 0 and returns its previous value', async (t) => {
  const { port, service } = await serve(t);
  await ask(port, 'POST', '/counter/c', { body: '7' });
  t.like(await ask(port, 'DELETE', '/counter/c'), { status: 200, text: '7' });
  t.like(await ask(port, 'DELETE', '/counter/c'), { status: 200, text: '0' });
  t.deepEqual(
    service.calls.slice(1),
    Array(2).fill(`step c ${operationsText([{ ...DELETE, guard: 'audit', author }])}`),
  );
});

test('an operation returns 503 without a majority, and 520 if its outcome is unknown', async (t) => {
  const { port } = await serve(t, {
    intercept: responding(({ counter }) =>
      counter === 'a' ? { type: 'unavailable', reason: 'no majority' } : { type: 'unknown' },
    ),
  });
  const rejected = await ask(port, 'POST', '/counter/a?max=1', { body: '1' });
  t.like(rejected, { status: 503, text: 'no majority\n' });
  t.is(rejected.headers['counter-outcome'], 'not-counted');
  const unknown = await ask(port, 'POST', '/counter/b?max=1', { body: '1' });
  t.is(unknown.status, 520);
  t.is(unknown.headers['counter-outcome'], 'unknown');
});

test('the sign does not count toward the digit limit', async (t) => {
  const { port } = await serve(t);
  const body = `-${'9'.repeat(30)}`;
  t.like(await ask(port, 'POST', `/counter/c?min=${body}`, { body }), { status: 200, text: body });
});

test('each write error has a problem type that the node can describe', async (t) => {
  const { port } = await serve(t);
  const cut = await serve(t, {
    intercept: responding(({ counter }) =>
      counter === 'a' ? { type: 'unavailable', reason: 'no majority' } : { type: 'unknown' },
    ),
  });
  await ask(port, 'POST', '/counter/huge', { body: '9'.repeat(31) });
  for (const [at, target, name] of [
    [port, 'huge?min=0', 'value-too-large'],
    [port, 'c?max=x', 'bad-request'],
    [cut.port, 'a', 'unavailable'],
    [cut.port, 'b', 'outcome-unknown'],
  ] as const) {
    const { text } = await ask(at, 'POST', `/counter/${target}`, {
      body: '1',
      headers: { Accept: 'application/json' },
    });
    t.is(JSON.parse(text).type, `/problems/${name}`);
    t.is((await ask(port, 'GET', `/problems/${name}`)).status, 200);
  }
});

for (const [query, body, says] of [
  ['max=x', '1', /^max must be an integer in decimal digits, like 42 or -42; got "x"; nothing was changed$/],
  ['max', '1', /^max must be an integer .*; got nothing/],
  ['max=1&max=2', '1', /^max may be given only once; got 2/],
  ['min=5&max=4', '1', /^min must not be greater than max; got 5 and 4/],
  ['max=1', '', /^the body must be an integer .*; got nothing/],
  ['max=1', '-1', /^a negative amount requires a lower bound, like \?min=0/],
  [`max=${'9'.repeat(31)}`, '1', /^max may have at most 30 digits with a bound, a key or PUT; this has 31/],
  ['saturate', '1', /^saturate requires min or max/],
  ['max=1&saturate=yes', '1', /^saturate takes no value/],
  [
    'max=1&window=0s',
    '1',
    /^window must be a duration of at most 3650d, like 500ms, 60s, 5m, 1h or 1d; got "0s"/,
  ],
  ['max=1&window=3651d', '1', /^window must be a duration of at most 3650d/],
  ['limit=5', '1', /^limit must be an amount and a duration/],
  ['limit=5/', '1', /^the window of a limit must be a duration/],
  ['limit=x/1s', '1', /^limit must be an amount and a duration, like 100\/60s, or .*; got "x\/1s"/],
  ['limit=1/1s&limit=2/1000ms', '1', /^each limit must have a different window/],
  [
    'limit=1/1s&limit=1/2s&limit=1/3s&limit=1/4s&limit=1/5s',
    '1',
    /^limit may be given at most 4 times; got 5/,
  ],
  ['max=9&window=1m&limit=5/1d', '1', /^a limit must not be longer than window/],
  [
    'maximum=1',
    '1',
    /^unknown query parameter "maximum"; expected min, max, window, expire, limit, zone, anchor, rate, burst, warn, saturate/,
  ],
  ['window=1m&expire=1m', '1', /^window and expire cannot be combined/],
  ['window=1m&expire=never', '1', /^window and expire cannot be combined/],
  ['expire=0s', '1', /^expire must be a duration/],
] as const) {
  test(`?${query.slice(0, 60)} with ${JSON.stringify(body)} returns 400 and changes nothing`, async (t) => {
    const { port, service } = await serve(t);
    const { status, text, headers } = await ask(port, 'POST', `/counter/c?${query}`, { body });
    t.is(status, 400);
    t.regex(text.trim(), says);
    t.is(headers['counter-outcome'], 'not-counted');
    t.deepEqual(service.calls, []);
  });
}

test('PUT sets the value and the TTL in one operation', async (t) => {
  const { port, service } = await serve(t);
  await ask(port, 'POST', '/counter/c?window=1s', { body: '7' });
  const { headers, ...response } = await ask(port, 'PUT', '/counter/c?ttl=1h', { body: '-3' });
  t.like(response, { status: 200, text: '-3' });
  t.is(headers['counter-outcome'], 'counted');
  const expiry = { type: 'in', time: 3_600_000, keepsFirst: false } as const;
  t.deepEqual(service.calls.slice(1), [
    `step c ${operationsText([{ type: 'set', total: -3n, expiry, only: [], guard: 'audit', author }])}`,
  ]);
});

test('PUT with ifeq sets the value only if it matches, and a missing counter matches 0', async (t) => {
  const { port } = await serve(t);
  const put = (query: string, body: string) =>
    ask(port, 'PUT', `/counter/c?${query}`, { body, headers: { Accept: 'application/json' } });
  const created = await put('ifeq=0&ttl=1h', '5');
  t.is(created.status, 200);
  t.true(Number(created.headers['counter-ttl-ms']) > 0);
  const mismatch = await put('ifeq=0', '6');
  t.like(mismatch, { status: 409, headers: { 'counter-outcome': 'refused' } });
  t.like(JSON.parse(mismatch.text), { type: '/problems/value-mismatch', name: 'c', value: '5' });
  t.like(JSON.parse((await put('ifeq=5', '-1')).text), { value: '-1' });
  for (const query of ['ifeq', 'ifeq=x', 'ifeq=-1&ifeq=-1']) t.is((await put(query, '9')).status, 400, query);
});

test('PUT without ttl removes the TTL and resets all limits', async (t) => {
  const { port } = await serve(t);
  await ask(port, 'POST', '/counter/c?window=1d&limit=1/1h', { body: '1' });
  t.is((await ask(port, 'PUT', '/counter/c', { body: '5' })).headers['counter-ttl-ms'], undefined);
  t.like(await ask(port, 'POST', '/counter/c?limit=1/1h', { body: '1' }), { status: 200, text: '6' });
});

test('PUT rejects a malformed value, TTL or parameter, and changes nothing', async (t) => {
  const { port, service } = await serve(t);
  const queries = ['ttl', 'ttl=60', 'ttl=0s', 'ttl=-1s', 'ttl=3651d', 'ttl=1s&ttl=2s', 'max=5', 'window=1s'];
  const bodies = ['', 'x', '1.5', '1e3', '9'.repeat(31)];
  for (const [query, body] of [...queries.map((one) => [one, '1']), ...bodies.map((one) => ['', one])]) {
    const options = { body: body ?? '', headers: { Accept: 'application/json' } };
    const { status, headers, text } = await ask(port, 'PUT', `/counter/c?${query}`, options);
    const seen = [status, headers['counter-outcome'], JSON.parse(text).type];
    t.deepEqual(seen, [400, 'not-counted', '/problems/bad-request'], `${query} ${body}`);
  }
  t.deepEqual(service.calls, []);
});

test('a write with a precondition is rejected instead of being applied unconditionally', async (t) => {
  const { port, service } = await serve(t);
  for (const method of ['PUT', 'POST', 'DELETE']) {
    for (const header of ['If-Match', 'If-None-Match', 'If-Unmodified-Since']) {
      const options = { ...(method === 'DELETE' ? {} : { body: '1' }), headers: { [header]: '*' } };
      const { status, headers } = await ask(port, method, '/counter/c', options);
      t.deepEqual([status, headers['counter-outcome']], [400, 'not-counted'], `${method} ${header}`);
    }
  }
  t.is((await ask(port, 'POST', '/counters', { body: 'c 1', headers: { 'If-Match': '*' } })).status, 400);
  t.deepEqual(service.calls, []);
});

test('a DELETE with a body is rejected, because the client may mean a decrement or a condition', async (t) => {
  const { port, service } = await serve(t);
  const send = (body: string) =>
    ask(port, 'DELETE', '/counter/c', { body, headers: { 'Content-Length': `${body.length}` } });
  for (const body of ['5', '{"amount": 5}', '{"ifeq": 5}']) {
    const { status, headers } = await send(body);
    t.deepEqual([status, headers['counter-outcome']], [400, 'not-counted'], body);
  }
  t.deepEqual(service.calls, []);
  t.like(JSON.parse((await send('{}')).text), { name: 'c', value: '0' });
});

test('writes and reads report the remaining TTL in milliseconds', async (t) => {
  const clock = { now: 1_000_000 };
  const { port } = await serve(t, { clock });
  const ttl = async (method: string, path: string, body?: string) =>
    (await ask(port, method, `/counter/c${path}`, body === undefined ? {} : { body })).headers[
      'counter-ttl-ms'
    ];
  t.is(await ttl('PUT', '?ttl=2592000001ms', '1'), '2592000001');
  t.is(await ttl('PUT', '?ttl=1500ms', '1'), '1500');
  clock.now += 123;
  t.is(await ttl('POST', '?window=1h', '1'), '1377');
  t.is(await ttl('GET', ''), '1377');
  t.is(await ttl('GET', '/consistent_value'), '1377');
  clock.now += 1_377;
  t.is(await ttl('GET', '/consistent_value'), undefined);
});

test('reads and DELETE distinguish a missing counter from one whose value is 0', async (t) => {
  const { port } = await serve(t);
  const exists = async (method: string) => (await ask(port, method, '/counter/c')).headers['counter-exists'];
  t.is(await exists('GET'), 'false');
  await ask(port, 'PUT', '/counter/c', { body: '0' });
  t.deepEqual([await exists('GET'), await exists('DELETE')], [undefined, undefined]);
  t.deepEqual([await exists('GET'), await exists('DELETE')], ['false', 'false']);
});

test('a rejected request starts the window of a counter that was filled without one', async (t) => {
  const clock = { now: 1_000_000 };
  const { port } = await serve(t, { clock });
  await ask(port, 'POST', '/counter/c?max=5', { body: '5' });
  const add = () => ask(port, 'POST', '/counter/c?max=5&window=10s', { body: '1' });
  t.like(await add(), {
    status: 409,
    headers: { 'retry-after': '10', ratelimit: '"10s";r=0;t=10;a=0;w=10' },
  });
  clock.now += 9_000;
  t.like(await add(), { status: 409, headers: { 'retry-after': '1' } });
  clock.now += 1_000;
  t.like(await add(), { status: 200, text: '1' });
});

/** A node with a manual clock. `add` resolves with the status, the value or Retry-After, and the TTL afterward. */
async function serveExpiring(t: ExecutionContext) {
  const clock = { now: 1_000_000 };
  const { port } = await serve(t, { clock });
  const ttl = async (name = 'c') => (await ask(port, 'GET', `/counter/${name}`)).headers['counter-ttl-ms'];
  const add = async (query: string, body = '1') => {
    const { status, text, headers } = await ask(port, 'POST', `/counter/c?${query}`, { body });
    return [status, status === 200 ? text : headers['retry-after'], await ttl()];
  };
  return { clock, port, add, ttl };
}

test('expire resets the TTL with each admitted request, and expire=never removes it', async (t) => {
  const { clock, add } = await serveExpiring(t);
  t.deepEqual(await add('max=2&expire=10s'), [200, '1', '10000']);
  clock.now += 9_000;
  t.deepEqual(await add('max=2&expire=10s'), [200, '2', '10000']);
  clock.now += 9_000;
  t.deepEqual(await add('max=2&expire=10s'), [409, '1', '1000'], 'a rejection does not extend the TTL');
  t.deepEqual(await add('max=2&expire=never'), [409, '1', '1000'], 'nor does it remove it');
  clock.now += 1_000;
  t.deepEqual(await add('expire=10s'), [200, '1', '10000']);
  t.deepEqual(await add('expire=2s'), [200, '2', '2000']);
  t.deepEqual(await add('expire=never'), [200, '3', undefined]);
});

test('expire never cuts a limit short, even one that the request does not mention', async (t) => {
  const { clock, add } = await serveExpiring(t);
  t.deepEqual(await add('limit=1/1m&expire=1s'), [200, '1', '60000']);
  clock.now += 30_000;
  t.deepEqual(await add('expire=1s'), [200, '2', '30000']);
  clock.now += 29_000;
  t.deepEqual(await add('limit=1/1m&expire=1s'), [409, '1', '1000']);
  clock.now += 1_000;
  t.deepEqual(await add('limit=1/1m&expire=1h'), [200, '1', '3600000']);
});

test('a request that a bound rejects sets a missing TTL, unless an empty counter would reject it too', async (t) => {
  const { add } = await serveExpiring(t);
  await add('max=5', '5');
  t.deepEqual(await add('max=5&expire=10s', '6'), [409, undefined, undefined]);
  t.deepEqual(await add('max=5&expire=10s'), [409, '10', '10000']);
});

test('a request that a limit rejects sets a missing TTL that outlasts the limit', async (t) => {
  const { add } = await serveExpiring(t);
  await add('limit=1/1m');
  t.deepEqual(await add('limit=1/1m&expire=10s'), [409, '60', '60000']);
});

test('a batch with expire resets the TTL of each counter, with or without a key', async (t) => {
  const { clock, port, ttl } = await serveExpiring(t);
  const body = 'a 1\nb 2\na 3\n';
  t.is((await ask(port, 'POST', '/counters?expire=10s', { body })).text, 'a 1\nb 2\na 4\n');
  t.deepEqual([await ttl('a'), await ttl('b')], ['10000', '10000']);
  const time = clock.now.toString(16).padStart(12, '0');
  const headers = { 'Idempotency-Key': `${time.slice(0, 8)}-${time.slice(8)}-7000-8000-000000000000` };
  t.is((await ask(port, 'POST', '/counters?expire=1m', { body, headers })).text, 'a 8\nb 4\n');
  for (const query of ['expire=soon', 'window=1s', 'expire=1s&max=1'])
    t.is((await ask(port, 'POST', `/counters?${query}`, { body })).status, 400, query);
  t.deepEqual([await ttl('a'), await ttl('b')], ['60000', '60000']);
});
