/** What a check does to a counter's TTL, to a retry and to later checks, through `/gateway` and Envoy's rate limit service alike. */
import { readFileSync } from 'node:fs';
import test, { type ExecutionContext } from 'ava';
import { parsePolicies } from '../../../src/counter/policy/file.ts';
import { clientOf } from '../../client/idle-clock.ts';
import { TestCluster } from '../../consensus/engine/test-cluster.ts';
import { descriptor, rateLimitClient } from '../../protocols/grpc/rate-limit-client.ts';
import { serveGrpc } from '../../protocols/grpc/serve.ts';
import { ask, serve } from '../../protocols/http/harness.ts';

const POLICIES = `policies:
  window: { prefix: "edge/window=", expire: never, limit: 1000/1h }
  bucket: { prefix: "edge/bucket=", expire: never, rate: 1000/1h }
  total: { prefix: "edge/total=", expire: never, max: 1000 }
  billed:
    prefix: "edge/billed="
    expire: never
    history: 1
    default: small
    plans: { small: { limit: 1000/month }, large: { limit: 2000/month } }`;
const CODES: Record<number, string> = { 200: 'OK', 429: 'OVER_LIMIT' };
const HOUR = 3_600_000;

/** Three nodes. Each call goes to the next one, and the third is dead. */
async function start(t: ExecutionContext) {
  const clock = { now: Date.UTC(2027, 0, 10) };
  const ids = ['10.0.0.1', '10.0.0.2', '10.0.0.3'];
  const cluster = new TestCluster(ids, { clock });
  cluster.connectAll();
  cluster.settle();
  cluster.crash('10.0.0.3');
  cluster.settle();
  const nodes = await Promise.all(
    ids.slice(0, 2).map(async (node) => {
      const [http, grpc] = [await serve(t, { cluster, node }), await serveGrpc(t, { cluster, node })];
      for (const { service } of [http, grpc]) service.policies = parsePolicies(POLICIES);
      return { port: http.port, call: rateLimitClient(t, `127.0.0.1:${grpc.port}`) };
    }),
  );
  let turn = 0;
  const next = () => nodes[turn++ % nodes.length] as (typeof nodes)[number];
  const request = (method: string, entry: string, rest = '', body?: string) =>
    ask(next().port, method, `/counter/edge%2F${entry}${rest}`, {
      headers: { accept: 'application/json' },
      ...(body !== undefined && { body }),
    });
  const read = async (entry: string) => JSON.parse((await request('GET', entry, '/consistent_value')).text);
  const checks = {
    grpc: async (entry: string, cost: number) =>
      (await next().call([descriptor(entry, cost, '1000/MINUTE')])).code,
    async http(entry: string, cost: number, options = '') {
      const headers = { 'Quorate-Limit': `limit=1000/1m&cost=${cost}${options}` };
      return CODES[(await ask(next().port, 'GET', `/gateway/edge%2F${entry}`, { headers })).status];
    },
  };
  return { clock, next, request, read, checks };
}

for (const protocol of ['http', 'grpc'] as const) {
  for (const [kind, query] of [
    ['no TTL', ''],
    ['a window', '?window=1d'],
    ['an idle TTL', '?expire=1d'],
  ])
    test(`${protocol}: a check leaves a counter with ${kind} as long-lived as it was`, async (t) => {
      const { clock, request, read, checks } = await start(t);
      await request('POST', 'own=a', query, '5');
      t.is(await checks[protocol]('own=a', 1000), 'OK');
      t.is(await checks[protocol]('own=a', 1), 'OVER_LIMIT');
      clock.now += HOUR;
      t.like(await read('own=a'), { value: '1005' });
    });

  test(`${protocol}: a counter that a check creates expires once it is idle`, async (t) => {
    const { clock, read, checks } = await start(t);
    for (let calls = 0; calls < 4; calls += 1) {
      await checks[protocol]('own=a', 1);
      clock.now += 40_000;
    }
    t.like(await read('own=a'), { value: '4' });
    clock.now += 60_000;
    t.like(await read('own=a'), { value: '0' });
  });

  for (const kind of ['window', 'bucket', 'total', 'billed', 'own'])
    test(`${protocol}: checks of 0 fail once a report has not fit (${kind})`, async (t) => {
      const { read, checks } = await start(t);
      let passed = 0;
      for (let calls = 0; calls < 20; calls += 1) {
        if ((await checks[protocol](`${kind}=a`, 0)) !== 'OK') continue;
        passed += 1;
        await checks[protocol](`${kind}=a`, 300);
        // So that checks and reports don't keep going to the same nodes.
        await read(`${kind}=a`);
      }
      t.is(passed, 4);
      t.like(await read(`${kind}=a`), { value: '900' });
      t.is(await checks[protocol](`${kind}=a`, 100), 'OK');
    });

  test(`${protocol}: checks of 0 pass again after a new window, an upgrade or a reset`, async (t) => {
    const { clock, request, checks } = await start(t);
    const check = checks[protocol];
    for (const entry of ['window=a', 'billed=a', 'billed=b']) {
      await check(entry, 900);
      // The application may report the cost itself.
      t.is((await request('POST', entry, '', '5000')).status, 409);
      t.is(await check(entry, 0), 'OVER_LIMIT');
    }
    clock.now += HOUR;
    t.is(await check('billed=a', 0), 'OVER_LIMIT');
    await request('PUT', 'billed=a', '/plan', '{"plan":"large"}');
    await request('DELETE', 'billed=b');
    for (const entry of ['window=a', 'billed=a', 'billed=b']) t.is(await check(entry, 0), 'OK', entry);
    await check('billed=a', 1099);
    t.is(await check('billed=a', 0), 'OK');
  });
}

for (const kind of ['window', 'bucket', 'total', 'billed', 'own'])
  test(`a check that fails by a report says when to retry, and passes once an amount has fit (${kind})`, async (t) => {
    const { next, checks } = await start(t);
    const entry = `${kind}=a`;
    t.is(await checks.http(entry, 2000, '&report=false'), 'OVER_LIMIT');
    t.is(await checks.http(entry, 0), 'OK');
    await checks.http(entry, 1);
    t.is(await checks.http(entry, 2000), 'OVER_LIMIT');
    const headers = { 'Quorate-Limit': 'limit=1000/1m&cost=0' };
    const response = await ask(next().port, 'GET', `/gateway/edge%2F${entry}`, { headers });
    t.is(response.status, 429);
    t.true(Number(response.headers['retry-after']) > 0);
    t.is(await checks.grpc(entry, 1), 'OK');
    for (const check of [checks.http, checks.grpc]) t.is(await check(entry, 0), 'OK');
  });

test('an oversized cost on an unused counter fails checks only until an amount fits', async (t) => {
  const { checks } = await start(t);
  const codes = [];
  for (const cost of [0, 2000, 0, 1, 0]) codes.push(await checks.http('billed=a', cost));
  t.deepEqual(codes, ['OK', 'OVER_LIMIT', 'OVER_LIMIT', 'OK', 'OK']);
});

test("a cost that the middleware rejects doesn't block its free routes", async (t) => {
  const { next } = await start(t);
  const quorate = clientOf(t, [`http://127.0.0.1:${next().port}`]);
  const statuses = [];
  for (const cost of [0, 2000, 0]) {
    const handler = quorate.middleware.fetch({ name: () => 'edge/billed=a', cost, fail: 'closed' })(
      () => new Response(),
    );
    statuses.push((await handler(new Request('http://127.0.0.1/'))).status);
  }
  t.deepEqual(statuses, [200, 429, 200]);
});

test('a hold that a check places and commits leaves a permanent counter permanent', async (t) => {
  const { clock, request, read, checks } = await start(t);
  await request('POST', 'own=a', '', '5');
  t.is(await checks.http('own=a', 2, '&hold=h1'), 'OK');
  t.is((await request('POST', 'own=a', '/holds/h1/commit')).status, 200);
  clock.now += HOUR;
  t.like(await read('own=a'), { value: '7' });
});

for (const entries of [['billed=a'], ['window=a', 'billed=a', 'billed=b', 'window=a']])
  test(`grpc: a retry with the same ID is charged once (${entries.length} descriptors)`, async (t) => {
    const { next, read } = await start(t);
    const descriptors = entries.map((entry) => descriptor(entry));
    const send = async (requestId: string, hitsAddend: number) =>
      (await next().call(descriptors, { requestId, hitsAddend })).code;
    for (const _ of [1, 2, 3]) t.is(await send('a1', 400), 'OK');
    t.like(await read('billed=a'), { value: '400' });
    t.is(await send('a2', 1), 'OK');
    t.is(await send('a2', 2), 'OK', 'another amount is another call');
    t.like(await read('billed=a'), { value: '403' });
    for (const placeholder of ['%UNIQUE_ID%', '-']) t.is(await send(placeholder, 1), 'INVALID_ARGUMENT');
  });

test('every Envoy configuration that retries sends an ID that Envoy generates', (t) => {
  for (const file of ['deploy/envoy.yaml', 'deploy/istio.yaml', 'docs/connect/envoy.md']) {
    const text = readFileSync(new URL(`../../../${file}`, import.meta.url), 'utf8');
    const retries = text.match(/retry_policy:/g) ?? [];
    const ids = text.match(/(key: quorate-request-id, value: "|&request=)%UNIQUE_ID%"/g) ?? [];
    t.true(retries.length > 0 && ids.length === retries.length, file);
  }
});
