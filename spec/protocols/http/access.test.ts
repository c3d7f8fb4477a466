import { once } from 'node:events';
import { createServer } from 'node:http';
import test, { type ExecutionContext } from 'ava';
import { WATCH_POLL_INTERVAL_TICKS } from '../../../src/app/node/watches.ts';
import { Client } from '../../../src/service/auth/access.ts';
import { Authenticator } from '../../../src/service/auth/authenticator.ts';
import { Metrics } from '../../../src/service/statistics/metrics.ts';
import { FakeClock } from '../../fake-clock.ts';
import { ALL, listOf, tokensOf } from '../../service/auth/access.ts';
import { ask, connectRaw, get, PATIENT, post, serve, TO_NODE_HTTP } from './harness.ts';

const bearer = (name: string) => `Bearer ${name}`;
const basic = (user: string, password: string) =>
  `Basic ${Buffer.from(`${user}:${password}`).toString('base64')}`;

async function guarded(t: ExecutionContext, options: Parameters<typeof serve>[1] = {}) {
  const tokens = tokensOf(ALL);
  const served = await serve(t, { ...options, authenticator: new Authenticator(tokens) });
  const as = (authorization: string | null, method: string, path: string, body?: string) =>
    ask(served.port, method, path, {
      headers: { ...(authorization === null ? {} : { authorization }), accept: 'application/json' },
      ...(body === undefined ? {} : { body }),
    });
  return { ...served, tokens, as };
}

const REQUESTS = [
  ['GET', '/counter/shop%2Fa'],
  ['GET', '/counter/shop%2Fa/value'],
  ['GET', '/counter/shop%2Fa/consistent_value'],
  ['POST', '/counter/shop%2Fa', '1'],
  ['POST', '/counter/shop%2Fa?max=9', '1'],
  ['PUT', '/counter/shop%2Fa?ttl=1h', '1'],
  ['GET', '/counter/shop%2Fa/quota?max=9'],
  ['DELETE', '/counter/shop%2Fa'],
  ['GET', '/counters?prefix=shop/'],
  ['GET', '/counters?prefix=shop/&sum'],
  ['GET', '/counters/sum?prefix=shop/'],
  ['POST', '/counters', 'shop/a 1\n'],
  ['GET', '/export'],
  ['POST', '/import', '{"counters": [{"name": "shop/a", "value": "1"}]}'],
  ['GET', '/config'],
  ['POST', '/config', '{"actors": ["10.0.0.1"]}'],
  ['GET', '/status'],
  ['GET', '/metrics'],
  ['GET', '/dashboard/nodes'],
  ['GET', '/dashboard/counters?prefix=shop/'],
  ['GET', '/dashboard/main.ts'],
] as const;

test('a request without a valid token gets 401 and has no effect', async (t) => {
  const { as, service } = await guarded(t);
  for (const [method, path, body] of [
    ...REQUESTS,
    ['GET', '/dashboard/relay'],
    ['GET', '/none'],
    ['PUT', '/none'],
  ] as const) {
    for (const authorization of [null, bearer('wrong'), bearer(''), basic('shop', 'wrong'), 'x']) {
      const { status, headers, text } = await as(authorization, method, path, body);
      const what = `${authorization} ${method} ${path}`;
      t.is(status, 401, what);
      t.regex(headers['www-authenticate'] ?? '', /^Basic .*, Bearer /, what);
      t.is(JSON.parse(text).type, '/problems/token-needed', what);
      const isChange = method !== 'GET' && path.startsWith('/counter');
      t.is(headers['counter-outcome'], isChange ? 'not-counted' : undefined, what);
    }
  }
  t.deepEqual(service.calls, []);
});

test('health checks, API documentation and /peer/ routes need no token', async (t) => {
  const peerRoutes = (router: import('@koa/router').default) => {
    router.get('/peer/id', (ctx) => {
      ctx.body = 'a';
    });
  };
  const { as } = await guarded(t, { peerRoutes });
  for (const path of ['/livez', '/readyz', '/openapi.json', '/docs', '/problems/token-needed', '/peer/id'])
    t.is((await as(null, 'GET', path)).status, 200, path);
  for (const path of ['/peer', '/livez/', '//livez', '/x/peer/id', '/counter/peer%2F', '/LIVEZ'])
    t.is((await as(null, 'GET', path)).status, 401, path);
});

test('each token can access exactly the routes that its permissions allow', async (t) => {
  const { as, service } = await guarded(t);
  const allowed: Readonly<Record<string, RegExp>> = {
    ops: /./,
    shop: /\/counter|GET \/(config|status|metrics|dashboard)/,
    reader: /GET /,
    adder: /POST \/counter|PUT|DELETE|GET \/(config|status|metrics|dashboard\/(nodes|main))/,
    prometheus: /GET \/(config|status|metrics|dashboard\/(nodes|main))/,
  };
  for (const [name, may] of Object.entries(allowed)) {
    for (const [method, path, body] of REQUESTS) {
      service.calls.length = 0;
      const { status, text } = await as(bearer(name), method, path, body);
      const what = `${name}: ${method} ${path} ${text.slice(0, 200)}`;
      t.is(status, may.test(`${method} ${path}`) ? 200 : 403, what);
      if (status === 200) continue;
      t.is(JSON.parse(text).type, '/problems/not-allowed', what);
      t.deepEqual(service.calls, [], what);
    }
  }
});

test('writing a hold requires the add permission, and reading one the read permission', async (t) => {
  const { as, service } = await guarded(t);
  const expectRejected = async (
    tokens: readonly (string | null)[],
    method: string,
    path: string,
    body?: string,
  ) => {
    for (const authorization of tokens) {
      service.calls.length = 0;
      const { status, headers } = await as(authorization, method, path, body);
      t.is(status, authorization === null ? 401 : 403, `${authorization} ${method} ${path}`);
      t.is(headers['counter-outcome'], method === 'GET' ? undefined : 'unknown');
      t.deepEqual(service.calls, []);
    }
  };
  for (const [method, path, body] of [
    ['PUT', 'a', '1'],
    ['POST', 'a/extend'],
    ['POST', 'a/resize?revision=1', '2'],
    ['GET', 'a'],
    ['POST', 'a/commit'],
    ['DELETE', 'b'],
  ] as const) {
    const [allowed, other] = method === 'GET' ? ['reader', 'adder'] : ['adder', 'reader'];
    const readOnly = method === 'GET' ? [] : [basic('shop', 'shop')];
    await expectRejected([null, bearer(other), ...readOnly], method, `/counter/shop%2Fa/holds/${path}`, body);
    await expectRejected([bearer('shop')], method, `/counter/pears/holds/${path}`, body);
    t.is((await as(bearer(allowed), method, `/counter/shop%2Fa/holds/${path}`, body)).status, 200);
  }
});

test('permissions apply to the decoded counter name', async (t) => {
  const { as } = await guarded(t);
  for (const segment of ['pears', 'shop', 'SHOP%2Fa', 'x%2Fshop%2Fa', '%2Fshop%2Fa'])
    for (const method of ['GET', 'POST', 'PUT', 'DELETE'])
      t.is((await as(bearer('shop'), method, `/counter/${segment}`, '1')).status, 403, segment);
  t.is((await as(bearer('shop'), 'POST', '/counter/%73hop%2f..%2Fx', '1')).status, 200);
});

test('a list or sum is rejected unless the token may read the whole prefix', async (t) => {
  const { as } = await guarded(t);
  for (const query of [
    '',
    '?prefix=',
    '?prefix=s',
    '?prefix=shop',
    '?sum',
    '?prefix=pears&sum',
    '?after=shop/',
  ])
    for (const path of ['/counters', '/dashboard/counters'])
      t.is((await as(bearer('shop'), 'GET', `${path}${query}`)).status, 403, query);
  t.is((await as(bearer('shop'), 'GET', '/counters?prefix=shop/a&sum')).status, 200);
});

test('a batch is rejected as a whole if the token may not write one of its counters', async (t) => {
  const { as, service } = await guarded(t);
  const { status, text } = await as(bearer('shop'), 'POST', '/counters', 'shop/a 1\nshop/b 1\npears 1\n');
  t.is(status, 403);
  t.is(
    JSON.parse(text).detail,
    'the token "shop" needs the add permission to change "pears", and has it only for names that start with "shop/"; nothing was changed',
  );
  t.deepEqual(service.calls, []);
});

test('token quotas apply on every route', async (t) => {
  const { as, port, tokens, service } = await guarded(t);
  tokens.replace(listOf({ shop: { read: ['*'], add: ['*'], newCounters: 0 } }));
  for (const [method, path] of [
    ['POST', '/counter/a'],
    ['POST', '/counter/a?max=9'],
    ['PUT', '/counter/a'],
  ] as const) {
    const { status, headers } = await as(bearer('shop'), method, path, '1');
    t.is(status, 503, path);
    t.is(headers['retry-after'], '1');
    t.is(headers['counter-outcome'], 'not-counted');
  }
  t.regex((await as(bearer('shop'), 'POST', '/counters', 'a 1\n')).text, /"outcome":"not-counted"/);
  t.false(service.calls.some((call) => /increment|step/.test(call)));

  const client = tokens.authenticate('shop', null);
  if (client === null) throw new TypeError('no such token');
  let used = 0;
  const { limit, watch } = client;
  client.limit = (...args) => {
    used += 1;
    return limit.apply(client, args);
  };
  client.watch = (...args) => {
    used += 1;
    return watch.apply(client, args);
  };
  await as(bearer('shop'), 'GET', '/counter/a/consistent_value');
  await as(bearer('shop'), 'GET', '/export');
  const watcher = await connectRaw(t, port);
  watcher.write(get('/counter/a', 'Accept: text/event-stream', `Authorization: ${bearer('shop')}`));
  await watcher.received('HTTP/1.1 200');
  t.is(used, 3);
});

test('Basic authentication can view the dashboard but cannot write', async (t) => {
  const { as, service } = await guarded(t);
  for (const authorization of [basic('ops', 'ops'), basic('', 'ops')]) {
    t.is((await as(authorization, 'GET', '/dashboard/nodes')).status, 200);
    t.is((await as(authorization, 'GET', '/counter/a')).status, 200);
    service.calls.length = 0;
    for (const [method, path, body] of REQUESTS)
      if (method !== 'GET')
        t.is((await as(authorization, method, path, body)).status, 403, `${method} ${path}`);
    t.deepEqual(service.calls, []);
  }
});

test('the fast path enforces tokens and picks up permission changes immediately', async (t) => {
  const { port, tokens, service } = await guarded(t);
  const client = await connectRaw(t, port);
  const field = `Authorization: ${bearer('shop')}`;
  const statuses = async (...requests: readonly string[]) => {
    const before = (await client.received('')).length;
    client.write(requests.join(''));
    const answers = await client.received(
      (text) => text.slice(before).match(/HTTP\/1.1 /g)?.length === requests.length,
    );
    return [...answers.slice(before).matchAll(/HTTP\/1.1 (\d+)/g)].map(([, status]) => Number(status));
  };
  const reads = ['', '/value', '/consistent_value'].map((what) => `/counter/shop%2Fa${what}`);
  t.deepEqual(
    await statuses(post('shop%2Fa', '5', field), ...reads.map((path) => get(path, field))),
    [200, 200, 200, 200],
  );
  t.deepEqual(await statuses(post('a', '5', field), get('/counter/a', field)), [403, 403]);
  t.deepEqual(await statuses(post('shop%2Fa', '5'), ...reads.map((path) => get(path))), [401, 401, 401, 401]);
  t.deepEqual(await statuses(post('shop%2Fa', '5', `Authorization: ${basic('shop', 'shop')}`)), [403]);
  tokens.replace(listOf({ shop: { read: ['shop/'] } }));
  t.deepEqual(await statuses(post('shop%2Fa', '5', field), get('/counter/shop%2Fa', field)), [403, 200]);
  tokens.replace([]);
  t.deepEqual(await statuses(post('shop%2Fa', '5', field), get('/counter/shop%2Fa', field)), [401, 401]);
  tokens.replace(listOf(ALL));
  t.deepEqual(await statuses(post('shop%2Fa', '5', field)), [200]);
  t.deepEqual(
    service.calls.filter((call) => call.startsWith('increment')),
    ['increment shop/a 5', 'increment shop/a 5'],
  );
});

test('a forbidden request with an idempotency key has outcome unknown, since an earlier attempt may have applied', async (t) => {
  const { port } = await guarded(t);
  const key = 'Idempotency-Key: 0198f3a0-7c5e-7d3b-9a51-3f6f2c1b8e4d';
  for (const other of ['X: y', TO_NODE_HTTP]) {
    const client = await connectRaw(t, port);
    client.write(post('a', '1', key, other, `Authorization: ${bearer('shop')}`));
    t.regex(await client.received(/\r\n\r\n./), /^HTTP\/1.1 403 .*\r\nCounter-Outcome: unknown\r\n/s);
  }
});

test('a watch ends when its token loses read permission', async (t) => {
  const { port, tokens, service } = await guarded(t);
  const change = () => {
    service.run({ type: 'sum', counter: 'shop/a', amount: 1n });
    for (let tick = 0; tick < WATCH_POLL_INTERVAL_TICKS; tick += 1) service.tick();
  };
  change();
  const stream = (name: string) =>
    get('/counter/shop%2Fa', 'Accept: text/event-stream', `Authorization: ${bearer(name)}`);
  const rejected = await connectRaw(t, port);
  rejected.write(stream('prometheus'));
  t.regex(await rejected.received('HTTP/1.1 '), /^HTTP\/1.1 403 /);
  const client = await connectRaw(t, port);
  client.write(stream('shop'));
  await client.received('data: 1\n');
  change();
  await client.received('data: 2\n');
  tokens.replace([]);
  change();
  // The final chunk ends the stream.
  t.notRegex(await client.received(/data: 3|\r\n0\r\n\r\n/), /data: 3/);
});

test("dashboard queries to peers forward the browser's token", async (t) => {
  const shown = new Set<string | undefined>();
  const peer = createServer(PATIENT, ({ headers }, response) => {
    shown.add(headers.authorization);
    response.end('{}');
  }).listen(0, '127.0.0.1');
  t.teardown(() => peer.close());
  await once(peer, 'listening');
  const address = peer.address();
  if (typeof address === 'string' || address === null) throw new TypeError('not listening on TCP');
  const reached = { id: 'a', carriedOver: 1, address: `127.0.0.1:${address.port}`, reachableSince: '' };
  const { as } = await guarded(t, {
    configuration: () => ({ actors: [], epoch: 1, nodes: [reached], leavers: [] }),
  });
  const { text } = await as(basic('reader', 'reader'), 'GET', '/dashboard/nodes');
  t.deepEqual(JSON.parse(text).others, { [reached.address]: {} });
  await as(bearer('reader'), 'GET', '/dashboard/counters');
  t.deepEqual([...shown], [basic('reader', 'reader'), bearer('reader')]);
});

test("the dashboard adds up the nodes' hottest counters, among those that the token may read", async (t) => {
  const shown = new Set<string | undefined>();
  const peer = createServer(PATIENT, ({ headers }, response) => {
    shown.add(headers.authorization);
    const hottest = [{ name: 'shop/b', count: 4, error: 0 }];
    response.end(JSON.stringify({ hottest, rejected: [], unlisted: { hottest: 0, rejected: 0 } }));
  }).listen(0, '127.0.0.1');
  t.teardown(() => peer.close());
  await once(peer, 'listening');
  const address = peer.address();
  if (typeof address === 'string' || address === null) throw new TypeError('not listening on TCP');
  const nodes = [
    { id: 'a', carriedOver: 1, address: `127.0.0.1:${address.port}`, reachableSince: '' },
    { id: 'b', carriedOver: 1, address: '10.0.0.3', unreachableSince: '' },
  ];
  const metrics = new Metrics(new FakeClock());
  metrics.activity.record('secret', 9, 9, null);
  metrics.activity.record('shop/a', 5, 1, null);
  metrics.activity.record('shop/b', 2, 0, null);
  const { as } = await guarded(t, {
    metrics,
    configuration: () => ({ actors: [], epoch: 1, nodes, leavers: [] }),
  });
  const top = JSON.parse((await as(bearer('shop'), 'GET', '/dashboard/top')).text);
  t.deepEqual(top, {
    nodes: 3,
    responding: 2,
    hottest: [
      { name: 'shop/b', count: 6, error: 0 },
      { name: 'shop/a', count: 5, error: 0 },
    ],
    rejected: [{ name: 'shop/a', count: 1, error: 0 }],
    prefixes: ['shop/'],
  });
  t.deepEqual([...shown], [bearer('shop')]);
});

test('holds in a body have an unknown outcome if the token is revoked while that body arrives', async (t) => {
  const client = new Client('shop', { read: [''], add: [''], admin: false });
  const authenticate = () => {
    queueMicrotask(() => {
      client.permissions = null;
    });
    return client.permissions === null ? null : client;
  };
  const { port, service } = await serve(t, {
    authenticator: new Authenticator({ anonymous: null, authenticate, reportFailure() {} }),
  });
  const { status, headers } = await ask(port, 'POST', '/counters', {
    headers: { authorization: bearer('shop') },
    body: JSON.stringify({ all: true, hold: 'cart', counters: [{ name: 'a', amount: 1 }] }),
  });
  t.deepEqual([status, headers['counter-outcome'], service.calls], [403, 'unknown', []]);
});
