import test from 'ava';
import { MAX_BATCHED_REQUESTS } from '../../../src/base/limits.ts';
import { Authenticator } from '../../../src/service/auth/authenticator.ts';
import { tokensOf } from '../../service/auth/access.ts';
import { ask, serve } from './harness.ts';

const add = (name: string, more = {}) => ({ method: 'POST', path: `/counter/${name}`, body: '1', ...more });

const all = (query: string, more = {}) => ({
  method: 'POST',
  path: `/counters?all${query}`,
  // This is more than the body of any other request in a batch may have.
  body: `{"counters": [{"name": "é", "amount": 1, "max": 2},${' '.repeat(3_000)}{"name": "f", "amount": 1}]}`,
  ...more,
});

/** The lines of the response, in the order of the requests. */
async function batch(port: number, requests: readonly unknown[], headers = {}) {
  const { text } = await ask(port, 'POST', '/counters/batch', {
    body: JSON.stringify({ requests }),
    headers,
  });
  const lines = text.trimEnd().split('\n');
  return lines.map((line) => JSON.parse(line)).sort((one, other) => one.index - other.index);
}

test('a request gets the same response in a batch as alone', async (t) => {
  const clock = { now: Date.parse('2027-01-30T14:00:00Z') };
  const [together, apart] = [await serve(t, { clock }), await serve(t, { clock })];
  for (const request of [
    add('a%2Fb?limit=2/day&warn=50%25', { key: 'first' }),
    add('a%2Fb?limit=2/day', { key: 'first' }),
    add('a%2Fb?limit=2/day', { key: 'second', body: '2' }),
    add('a%2Fb', { key: 'first', body: '7' }),
    add('a%2Fb?typo'),
    add('c', { body: '{"amount": 3, "max": 5}' }),
    { method: 'GET', path: '/counter/a%2Fb/quota?limit=2/day' },
    { method: 'PUT', path: '/counter/c/holds/h?max=9', body: '4' },
    { method: 'POST', path: '/counter/c/holds/h/commit' },
    all('', { key: 'both' }),
    all('', { key: 'both' }),
    all('&hold=h&ttl=60s'),
    all('', { key: 'full' }),
    all('', { body: '{"counters": [{"name": "é", "amount": 0}]}' }),
    all('', { body: '[' }),
    all('', { body: '\ufeff{"counters": [{"name": "g", "amount": 1}]}' }),
  ] as { method: string; path: string; body?: string; key?: string }[]) {
    const { method, path, body = '', key } = request;
    const [line] = await batch(together.port, [request]);
    const headers = { Accept: 'application/json', ...(key && { 'Idempotency-Key': key }) };
    const alone = await ask(apart.port, method, path, { body, headers });
    t.deepEqual(
      [line.status, line.outcome, line.body],
      [alone.status, alone.headers['counter-outcome'], JSON.parse(alone.text)],
    );
    for (const name of [
      'RateLimit',
      'RateLimit-Policy',
      'Retry-After',
      'Quorate-Error',
      'Idempotent-Replayed',
    ])
      t.is(line.headers[name], alone.headers[name.toLowerCase()], `${name} of ${path}`);
  }
});

test('a key in a batch is the same key as in a header, and distinct keys stay distinct', async (t) => {
  const { port } = await serve(t);
  const fields = { a: 'a', 'a ': '"a "', ' a': '" a"', '"a"': '"\\"a\\""', 'a\\': 'a\\', à: '\xc3\xa0' };
  const lines = await batch(
    port,
    Object.keys(fields).map((key) => add('c', { key })),
  );
  t.deepEqual(lines.map(({ body }) => body.value).sort(), ['1', '2', '3', '4', '5', '6']);
  for (const [at, field] of Object.values(fields).entries()) {
    const retry = await ask(port, 'POST', '/counter/c', {
      body: Buffer.from('1'),
      headers: { 'Idempotency-Key': field },
    });
    t.is(retry.text, lines[at].body.value);
  }
});

test('an invalid or forbidden request fails alone', async (t) => {
  const authenticator = new Authenticator(tokensOf({ shop: { read: [], add: ['shop'] } }));
  const { port, service, errors } = await serve(t, { authenticator });
  const cases = [
    [add('other'), 403],
    [all(''), 403],
    [all('', { path: '/counters' }), 400],
    [all('', { body: '{"hold": "h", "counters": [{"name": "shop", "amount": 1}]}' }), 400],
    [all('', { body: ' '.repeat(65_537) }), 413],
    [{ method: 'DELETE', path: '/counter/shop/plan' }, 403],
    [null, 400],
    [{ path: '/counter/shop' }, 400],
    [add('shop', { max: 5 }), 400],
    [add('shop', { key: null }), 400],
    [add('shop', { key: '' }), 400],
    [add('shop', { key: 'a\n' }), 400],
    [add('shop', { key: 'ä ' }), 400],
    [add('shop', { retention: '5m' }), 400],
    [add('shop', { body: '1'.repeat(3_000) }), 413],
    [add('shop'.repeat(2_000)), 414],
    [{ method: 'POST', path: '/counters/batch' }, 404],
    [{ method: 'GET', path: '/gateway/shop' }, 404],
  ] as const;
  const requests = [
    ...cases.map(([request]) => request),
    add('shop'),
    { method: 'GET', path: '/counter/shop' },
  ];
  t.deepEqual(
    (await batch(port, requests, { Authorization: 'Bearer shop' })).map(({ status, outcome }) => [
      status,
      outcome,
    ]),
    [...cases.map(([, status]) => [status, 'not-counted']), [200, 'counted'], [403, undefined]],
  );
  t.deepEqual([service.calls.length, errors], [1, []]);
});

test('a batch that is invalid as a whole changes nothing', async (t) => {
  const { port, service } = await serve(t);
  for (const [document, headers = {}] of [
    [{ requests: [] }],
    [{ requests: Array(MAX_BATCHED_REQUESTS + 1).fill(add('c')) }],
    [{ requests: [add('c')], all: true }],
    [{ requests: [add('c')] }, { 'Idempotency-Key': 'k' }],
  ] as [object, Record<string, string>?][]) {
    const response = await ask(port, 'POST', '/counters/batch', { body: JSON.stringify(document), headers });
    t.deepEqual([response.status, response.headers['counter-outcome']], [400, 'not-counted']);
  }
  t.is(service.calls.length, 0);
});
