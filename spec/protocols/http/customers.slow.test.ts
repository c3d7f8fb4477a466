/** The routes behind the dashboard's search, and behind a customer's page. */
import test, { type ExecutionContext } from 'ava';
import { verdictOf } from '../../../dashboard/plan.ts';
import { COUNTERS_PER_LIST } from '../../../src/base/limits.ts';
import { parsePolicies } from '../../../src/counter/policy/file.ts';
import type {
  Customer,
  CustomerReport,
  Preview,
  SearchResults,
} from '../../../src/protocols/http/routes/customers.ts';
import { DASHBOARD_PAGE } from '../../../src/protocols/http/routes/customers.ts';
import { Authenticator } from '../../../src/service/auth/authenticator.ts';
import { Metrics } from '../../../src/service/statistics/metrics.ts';
import { REMEMBERED_REJECTIONS } from '../../../src/service/statistics/rejections.ts';
import { FakeClock } from '../../fake-clock.ts';
import { tokensOf } from '../../service/auth/access.ts';
import { ask, serve } from './harness.ts';

const POLICIES = `policies:
  api: { prefix: "api:", expire: never, history: 3, default: free, plans: { free: { limit: 100/month },
    pro: { limit: 1000/month }, paced: { limit: 1000/month, rate: 5/1s } } }
  partners: { prefix: "partner:", expire: never, plans: { standard: { limit: 5/day } } }
  visitors: { prefix: "visitor:", expire: never, mode: shadow, limit: 5/day }`;
const TOKENS = {
  ops: { admin: true },
  support: { read: ['api:'], assign: ['api:'] },
  tenant: { read: ['api:g'] },
  webhook: { assign: ['api:'] },
};
const DASHBOARD = { 'Quorate-Dashboard': '1', 'Sec-Fetch-Site': 'same-origin' };

async function start(t: ExecutionContext) {
  const [clock, metrics] = [{ now: Date.UTC(2030, 0, 15) }, new Metrics(new FakeClock())];
  const { port, service } = await serve(t, {
    clock,
    metrics,
    authenticator: new Authenticator(tokensOf(TOKENS)),
  });
  service.policies = parsePolicies(POLICIES);
  const send = (request: string, body: string | number = '', token = 'ops') => {
    const [method, path] = request.split(' ') as [string, string];
    return ask(port, method, path, { body: `${body}`, headers: { Authorization: `Bearer ${token}` } });
  };
  const get = async <T>(path: string, token?: string): Promise<T> =>
    JSON.parse((await send(`GET /dashboard/customers${path}`, '', token)).text);
  const names = async (query: string, token?: string) =>
    (await get<SearchResults>(`?${query}`, token)).customers.map(({ name }) => name);
  const customer = async (name: string) => (await get<CustomerReport>(`/${name}`)).customer;
  return { port, service, metrics, clock, send, get, names, customer };
}

function verdict({ plan, meters, periods, time, rejection }: Customer) {
  return verdictOf(plan as NonNullable<typeof plan>, meters, periods, time, rejection);
}

test('a search tries the text under every prefix, and finds a customer that has only been rejected', async (t) => {
  const { send, names } = await start(t);
  for (const name of ['api:acme', 'api:globex', 'partner:globex', 'globex', 'api:not-globex'])
    await send(`POST /counter/${name}`, 1);
  await send('PUT /counter/api:glob/plan', '{"plan": "pro"}');
  t.deepEqual(await names('search=globex'), ['globex', 'api:globex', 'partner:globex']);
  t.deepEqual(await names('search=GLOB'), ['api:glob', 'api:globex', 'globex', 'partner:globex']);
  t.deepEqual(await names('search=api:a'), ['api:acme']);
  t.deepEqual(await names(''), ['api:acme', 'api:glob', 'api:globex', 'api:not-globex', 'globex']);
  await send('POST /counter/api:Zeta', 1);
  for (const text of ['zeta', 'API:zet']) t.deepEqual(await names(`search=${text}`), ['api:Zeta'], text);
  t.deepEqual(await names('search=api'), (await names('')).slice(0, -1));
});

test('a search finds counters that are under no policy, also on a node without policies', async (t) => {
  const { send, names, service } = await start(t);
  const all = [' padded', 'Pears', 'apples', 'shop/plums', 'äpfel'];
  for (const name of all) await send(`POST /counter/${encodeURIComponent(name)}`, 5);
  for (const policies of [service.policies, null]) {
    service.policies = policies;
    t.deepEqual(await names(''), all);
    for (const [search, name] of Object.entries({
      a: 'apples',
      APPLES: 'apples',
      ' apples ': 'apples',
      pea: 'Pears',
      'shop/': 'shop/plums',
      Ä: 'äpfel',
      ' ': ' padded',
    }))
      t.deepEqual(await names(`${new URLSearchParams({ search })}`), [name], search);
  }
});

test('the list has the counters that have only a hold, credits or a plan', async (t) => {
  const { send, names } = await start(t);
  await send('PUT /counter/seats/holds/cart?max=5&ttl=1m', 2);
  await send('PUT /counter/api:a/credits/gift', 5);
  await send('PUT /counter/api:b/plan', '{"plan": "pro"}');
  t.deepEqual(await names(''), ['api:a', 'api:b', 'seats']);
});

test('an exact match comes first, however many names sort before it', async (t) => {
  const { send, get } = await start(t);
  const others = Array.from({ length: DASHBOARD_PAGE + 5 }, (_, at) => `api:x${100 + at}`);
  for (const name of [...others, 'x']) await send(`POST /counter/${name}`, 1);
  const first = await get<SearchResults>('?search=x');
  const second = await get<SearchResults>(`?search=x&after=${first.next}`);
  t.deepEqual(
    [...first.customers, ...second.customers].map(({ name }) => name),
    ['x', ...others],
  );
});

test('a page skips expired counters, but reads a bounded number of records', async (t) => {
  const { send, get, clock } = await start(t);
  const expire = async (prefix: string, length: number) => {
    const lines = Array.from({ length }, (_, at) => `${prefix}${at} 1`);
    t.like(await send('POST /counters?expire=1s', lines.join('\n')), { status: 200 });
    clock.now += 2_000;
  };
  await send('POST /counter/z', 1);
  await expire('a', 2 * DASHBOARD_PAGE);
  t.like(await get(''), { customers: [{ name: 'z' }], next: null });
  await expire('b', COUNTERS_PER_LIST);
  const { customers, next } = await get<SearchResults>('');
  t.deepEqual(customers, []);
  t.like(await get(`?after=${next}`), { customers: [{ name: 'z' }], next: null });
});

test("a shadow policy's own records add no pages to the list", async (t) => {
  const { send, get } = await start(t);
  const visitors = Array.from({ length: COUNTERS_PER_LIST }, (_, at) => `visitor:${at} 1`);
  await send('POST /counters', visitors.join('\n'));
  await send('POST /counter/z', 1);
  t.like(await get('?after=w'), { customers: [{ name: 'z' }], next: null });
});

test('pages list each customer once, across policies', async (t) => {
  const { send, get } = await start(t);
  const all = ['api:', 'partner:'].flatMap((prefix) =>
    Array.from({ length: DASHBOARD_PAGE + 5 }, (_, at) => `${prefix}c${100 + at}`),
  );
  for (const name of all) await send(`POST /counter/${name}`, 1);
  const listed: string[] = [];
  for (let after: string | null = ''; after !== null;) {
    const page: SearchResults = await get(`?search=c&after=${after}`);
    listed.push(...page.customers.map(({ name }) => name));
    after = page.next;
  }
  t.deepEqual(listed, all);
});

test('a token sees only the customers and rejections that it may read', async (t) => {
  const { send, get, names } = await start(t);
  for (const name of ['api:acme', 'api:globex', 'partner:globex', 'apples'])
    for (const amount of [1, 500]) await send(`POST /counter/${name}`, amount);
  t.deepEqual(await names('', 'tenant'), ['api:globex']);
  for (const path of [
    'customers',
    'customers?search=a',
    'customers?search=APPLES',
    'customers?search=apples',
    'rejections',
    'rejections?search=globex',
  ])
    t.notRegex((await send(`GET /dashboard/${path}`, '', 'tenant')).text, /acme|partner|"apples/, path);
  for (const path of ['customers/api:acme', 'rejections/api:acme', 'customers/api:globex/preview?reset'])
    t.is((await send(`GET /dashboard/${path}`, '', 'tenant')).status, 403, path);
  t.is((await send('GET /dashboard/customers/api:acme/preview?reset', '', 'webhook')).status, 403);
  t.false((await get<CustomerReport>('/api:globex', 'tenant')).mayAssign);
  t.true((await get<CustomerReport>('/api:globex', 'support')).mayAssign);
});

test('a rejection explains the verdict for as long as the same call would fail', async (t) => {
  const { send, customer, clock } = await start(t);
  t.false((await customer('api:a')).isKnown);
  await send('POST /counter/api:a', 60);
  await send('PUT /counter/api:a/holds/job?ttl=1m', 70);
  clock.now += 3_600_000;
  t.like(await customer('api:a'), { rejection: { amount: '70', limits: ['month'], plan: 'free' } });
  t.deepEqual(verdict(await customer('api:a')), {
    cause: 'Call too large',
    limit: 'month',
    text: "Large calls are rejected: one needed 70, but the customer has only 40 left. Smaller calls are accepted. Until one is, a gateway's checks of 0 may fail.",
  });
  await send('PUT /counter/api:a/plan', '{"plan": "paced"}');
  t.regex(verdict(await customer('api:a')).text, /the burst of 5 never admits that much/);
  for (const amount of [5, 1]) await send('POST /counter/api:a', amount);
  clock.now += 60_000;
  t.is(verdict(await customer('api:a')).cause, 'Rate limited');
  await send('PUT /counter/api:a/plan', '{"plan": "paced", "rate": "50/1s"}');
  t.is(verdict(await customer('api:a')).cause, null);
});

test('a rejected commit or resize is explained by the part that was not reserved', async (t) => {
  const { send, customer } = await start(t);
  await send('POST /counter/api:a', 90);
  await send('PUT /counter/api:a/holds/job?ttl=1m', 5);
  for (const [request, amount] of [
    ['resize?revision=1', 30],
    ['commit', 50],
  ] as const) {
    t.is((await send(`POST /counter/api:a/holds/job/${request}`, amount)).status, 409);
    t.regex(verdict(await customer('api:a')).text, new RegExp(`needed ${amount - 5}, .* only 5 left`));
  }
  await send('PUT /counter/api:a/holds/other?ttl=1m', 5);
  t.is(verdict(await customer('api:a')).cause, 'Reserved by holds');
});

test("rejections take bounded memory, and made-up names don't displace those of customers", async (t) => {
  const { send, service, metrics } = await start(t);
  await send('POST /counter/api:a', 500);
  const execute = service.metered(metrics.http);
  for (let at = 0; at < 2 * REMEMBERED_REJECTIONS + 1; at += 1)
    await new Promise((done) => execute({ type: 'sum', counter: `partner:${at}`, amount: 1n }, done));
  t.is([...metrics.rejections].length, REMEMBERED_REJECTIONS + 2);
  t.is(metrics.rejections.get('api:a')?.amount, 500n);
});

test('a preview changes nothing, and shows what its request then does', async (t) => {
  const { send, get, customer } = await start(t);
  await send('POST /counter/api:a', 90);
  await send('PUT /counter/api:a/holds/job?ttl=1m', 5);
  const change = (kind: string, path: string, json: string) => [
    `${kind}=${encodeURIComponent(json)}`,
    `PUT /counter/api:a/${path}`,
    json,
  ];
  const subscribe = (json: string) => change('subscription', 'plan', json);
  for (const [query, request = '', body] of [
    ['credits=70', 'PUT /counter/api:a/credits/gift', '70'],
    ['credits=-30', 'DELETE /counter/api:a/credits/gift?amount=30'],
    subscribe('{"plan": "free", "limit": "150/month", "until": "2030-01-20T00:00:00Z", "then": {}}'),
    subscribe('{"plan": "pro"}'),
    ['reset', 'POST /dashboard/customers/api:a/reset'],
    change('override', 'overrides/dashboard-preview', '{"blocked": true}'),
    ['end=dashboard-preview', 'DELETE /counter/api:a/overrides/dashboard-preview'],
  ]) {
    const { before, after } = await get<Preview>(`/api:a/preview?${query}`, 'support');
    t.deepEqual(await customer('api:a'), before, query);
    t.is((await send(request, body, 'support')).status, 200, query);
    t.deepEqual(await customer('api:a'), after, query);
    t.notDeepEqual(after, before, query);
  }
  for (const query of ['', 'credits=x', 'subscription=1', ...subscribe('{"plan": "none"}').slice(0, 1)])
    t.is((await send(`GET /dashboard/customers/api:a/preview?${query}`)).status, 400, query);
  t.is((await send('POST /dashboard/customers/plain/reset')).status, 404);
});

test("a browser's login may do only what needs assign, and only from the dashboard", async (t) => {
  const { port } = await start(t);
  const status = async (token: string, request: string, headers: object) => {
    const [method, path] = request.split(' ') as [string, string];
    const Authorization = `Basic ${btoa(`:${token}`)}`;
    return (
      await ask(port, method, path, {
        body: method === 'PUT' ? '{"plan": "pro"}' : '',
        headers: { Authorization, ...headers },
      })
    ).status;
  };
  for (const request of ['PUT /counter/api:g/plan', 'POST /dashboard/customers/api:g/reset']) {
    t.is(await status('support', request, DASHBOARD), 200, request);
    t.is(await status('tenant', request, DASHBOARD), 403, request);
    t.is(await status('support', request, {}), 403, request);
    t.is(await status('support', request, { ...DASHBOARD, 'Sec-Fetch-Site': 'cross-site' }), 403, request);
  }
  for (const request of ['POST /counter/api:g', 'DELETE /counter/api:g?erase', 'POST /config'])
    t.is(await status('ops', request, DASHBOARD), 403, request);
});

test('a change applies only to the assignment that was previewed, and its retry still succeeds', async (t) => {
  const { port, customer } = await start(t);
  const change = async (plan: string, key: string) => {
    const headers = { Authorization: 'Bearer support', 'Idempotency-Key': key };
    const body = JSON.stringify({ plan });
    return (await ask(port, 'PUT', '/dashboard/customers/api:a/plan?expected=null', { body, headers }))
      .status;
  };
  t.deepEqual(
    [await change('pro', 'a'), await change('paced', 'b'), await change('pro', 'a')],
    [200, 400, 200],
  );
  t.is((await customer('api:a')).plan?.plan, 'pro');
});

test('a change that is confirmed after its end is rejected, but an earlier one still replays', async (t) => {
  const { port, clock, customer } = await start(t);
  const until = '2030-01-16T00:00:00Z';
  const raise = (name: string) =>
    ask(port, 'PUT', `/counter/${name}/overrides/raise`, {
      body: JSON.stringify({ raise: { rate: '900/1s' }, until }),
      headers: { Authorization: 'Bearer support', 'Idempotency-Key': 'raise' },
    });
  clock.now = Date.parse(until) - 1_000;
  t.is((await raise('api:early')).status, 200);
  clock.now = Date.parse(until);
  const late = await raise('api:late');
  t.is(late.status, 400);
  t.regex(late.text, /until must be after the cluster's time/);
  t.deepEqual((await customer('api:late')).plan?.overrides, []);
  t.is((await raise('api:early')).status, 200);
});

test('a customer has links to the same name under the other policies that the token may read', async (t) => {
  const { send, get } = await start(t);
  await send('PUT /counter/partner:a/plan', '{"plan": "standard"}');
  t.deepEqual((await get<CustomerReport>('/api:a')).related, ['partner:a']);
  t.deepEqual((await get<CustomerReport>('/api:a', 'support')).related, []);
});

test("a browser's login may have any user name", async (t) => {
  const { port } = await start(t);
  const headers = { Authorization: `Basic ${btoa('ann:support')}` };
  t.is((await ask(port, 'GET', '/dashboard/customers/api:a', { headers })).status, 200);
});

test('a sorted list ranks across the prefixes of a search, and has only what its token may read', async (t) => {
  const { send } = await start(t);
  await send('POST /counters', 'api:globex 7\napi:acme 9\nglobal 8\nother 99');
  const get = async (path: string, token?: string) =>
    JSON.parse((await send(`GET /dashboard/${path}`, '', token)).text);
  // A slice also ends when its time is up.
  const ranked = async (query: string, token?: string, start = '') => {
    const found: string[] = [];
    for (let after = start; after !== null;) {
      const { counters, next } = await get(`ranking?${query}&after=${after}`, token);
      found.push(...counters.map(({ name, value }: Customer) => `${value} ${name}`));
      after = next;
    }
    return found.sort();
  };
  t.deepEqual(await ranked('search=glob&order=desc'), ['7 api:globex', '8 global']);
  t.deepEqual(await ranked('order=asc', 'ops', 'api:globex'), ['8 global', '99 other']);
  t.deepEqual(await ranked('order=desc', 'support'), ['7 api:globex', '9 api:acme']);
  t.deepEqual(await ranked('order=desc', 'webhook'), []);
  for (const name of ['api:acme', 'api:globex']) await send(`POST /counter/${name}`, 500);
  const names = 'name=api:acme&name=api:globex&name=other&name=api:gone';
  t.like((await get(`rows?${names}`, 'tenant')).customers, [
    { name: 'api:globex', rejection: { amount: '500' } },
    undefined,
  ]);
  t.like((await get(`rejections?${names}`, 'tenant')).rejections, [{ name: 'api:globex' }, undefined]);
});
