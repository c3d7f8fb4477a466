/** Adding a shadow policy changes no verdict, no TTL and no invoice, through any interface. */
import test, { type ExecutionContext } from 'ava';
import * as fc from 'fast-check';
import { Redis } from 'ioredis';
import { MAX_WAITING } from '../../../src/base/limits.ts';
import { int64Add } from '../../../src/counter/ops/add.ts';
import { parsePolicies } from '../../../src/counter/policy/file.ts';
import { shadowName } from '../../../src/service/api/names.ts';
import { Authenticator } from '../../../src/service/auth/authenticator.ts';
import { PolicyMetrics } from '../../../src/service/statistics/policy-metrics.ts';
import type { TestServiceOptions } from '../../app/node/test-service.ts';
import { TestCluster } from '../../consensus/engine/test-cluster.ts';
import { descriptor, rateLimitClient } from '../../protocols/grpc/rate-limit-client.ts';
import { serveGrpc } from '../../protocols/grpc/serve.ts';
import { ask, serve } from '../../protocols/http/harness.ts';
import { serveResp } from '../../protocols/resp/harness.ts';
import { tokensOf } from '../auth/access.ts';
import { ApiCluster } from './cluster.ts';

const ENFORCED = `policies:
  outer: { prefix: "edge/outer=", expire: 1h, limit: 20/month, history: 3 }
  inner: { prefix: "edge/a=inner", expire: never, mode: soft, limit: 9/day }
`;

const SHADOWS = `
  a: { prefix: "edge/a=", expire: 1s, mode: shadow, limit: [3/day, 2/1m, 5/month], rate: 1/1h, history: 2, warn: 50% }
  planless: { prefix: "edge/planless=", expire: never, mode: shadow, plans: { pro: { limit: 1/day } } }
  longer: { prefix: "edge/outer=longer", expire: never, mode: shadow, limit: 5/month }
  same: { prefix: "edge/a=inner", expire: never, mode: shadow, limit: 1/day }
`;

/** One node with all three protocols. HTTP and gRPC have a token without `assign`. */
async function start(t: ExecutionContext, file: string, more: TestServiceOptions = {}, newCounters?: number) {
  const clock = { now: Date.parse('2027-01-30T12:00:00Z') };
  const policyMetrics = new PolicyMetrics();
  const options = { cluster: new TestCluster(['10.0.0.1'], { clock }), policyMetrics, ...more };
  const access = tokensOf({
    shop: { read: ['*'], add: ['*'], ...(newCounters && { newCounters }) },
    ops: { admin: true },
  });
  const http = await serve(t, { ...options, authenticator: new Authenticator(access) });
  const resp = await serveResp(t, options);
  const grpc = await serveGrpc(t, options, { access });
  for (const { service } of [http, resp, grpc]) service.policies = parsePolicies(file);
  const redis = new Redis(resp.port);
  t.teardown(() => redis.disconnect());
  const call = rateLimitClient(t, `127.0.0.1:${grpc.port}`);
  return {
    clock,
    redis,
    policyMetrics,
    envoy: (...args: Parameters<typeof descriptor>) => call([descriptor(...args)], { token: 'shop' }),
    async send(request: string, body = '', more: Record<string, string> = {}) {
      const [method = '', path = ''] = request.split(' ');
      const headers = {
        'Quorate-Token': 'shop',
        Accept: 'application/json',
        Authorization: 'Bearer shop',
        'Content-Length': body.length,
        ...more,
      };
      return ask(http.port, method, path, { body: Buffer.from(body), headers });
    },
    decisions: (policy: string, plan = 'default') => policyMetrics.decisions.get(policy)?.get(plan),
  };
}

type Node = Awaited<ReturnType<typeof start>>;

const OPS = { Authorization: 'Bearer ops' };
const pathOf = (entry: string) => `/counter/${encodeURIComponent(`edge/${entry}`)}`;

/** A response without its slot and what a shadow policy may add. */
async function http(node: Node, ...args: Parameters<Node['send']>) {
  const { status, headers, text } = await node.send(...args);
  const volatile = { date: null, 'counter-slot': null, 'counter-over-limit': null, 'content-length': null };
  const body = text.replace(/,"slot":("[^"]*"|null)|,"overLimit":true/g, '');
  return { status, headers: { ...headers, ...volatile }, body };
}

const QUERIES = [
  ...[
    '',
    'max=9',
    'min=0',
    'max=6&saturate',
    'saturate',
    'window=1m',
    'max=8&window=10s',
    'expire=30s',
    'expire=never',
  ],
  ...['limit=6/day', 'limit=4/1m&warn=50', 'rate=2/1h&burst=5', 'limit=30/month'],
  // Together, these fill the counter's eight meters.
  ...['limit=9/1h&limit=9/2h&limit=9/3h&limit=9/4h', 'limit=9/5h&limit=9/6h&limit=9/7h&limit=9/8h'],
];

const COMMANDS = [
  ...[
    'INCR K',
    'DECRBY K 2',
    'EXPIRE K 20',
    'PERSIST K',
    'SET K 3 EX 50',
    'GETDEL K',
    'PTTL K',
    'CL.THROTTLE K 2 1 60',
  ],
  "EVAL redis.call('INCR',KEYS[1]);return(redis.call('EXPIRE',KEYS[1],30)) 1 K",
];

interface Choice {
  readonly entry: string;
  readonly query: string;
  readonly amount: number;
  readonly id: number;
}

const listOf = ({ entry, amount }: Choice, more = {}) =>
  JSON.stringify({
    counters: [
      { name: `edge/${entry}`, amount, max: 40 },
      { name: 'edge/a=2', amount: 1 },
    ],
    ...more,
  });

const ACTIONS: Record<string, (node: Node, choice: Choice) => unknown> = {
  add: (node, { entry, query, amount }) =>
    http(node, `POST ${pathOf(entry)}${query && `?${query}`}`, `${amount}`),
  plainAdd: (node, { entry, id }) => http(node, `POST ${pathOf(entry)}`, id === 0 ? '9'.repeat(40) : '1'),
  keyedAdd: (node, { entry, query, id }) =>
    http(node, `POST ${pathOf(entry)}?${query}`, '2', { 'Idempotency-Key': `key-${id}` }),
  set: (node, { entry, id }) => http(node, `PUT ${pathOf(entry)}${id % 2 ? '?ttl=1m' : ''}`, '1'),
  delete: (node, { entry }) => http(node, `DELETE ${pathOf(entry)}`),
  hold: (node, { entry, query, amount, id }) =>
    http(node, `PUT ${pathOf(entry)}/holds/h${id}?${query}`, `${amount}`),
  commit: (node, { entry, amount, id }) =>
    http(node, `POST ${pathOf(entry)}/holds/h${id}/commit`, `${amount}`),
  void: (node, { entry, id }) => http(node, `DELETE ${pathOf(entry)}/holds/h${id}`),
  batch: (node, choice) => http(node, 'POST /counters', listOf(choice)),
  all: (node, choice) => http(node, 'POST /counters?all', listOf(choice)),
  quota: (node, { entry }) => http(node, `GET ${pathOf(entry)}/quota?limit=6/day`),
  gateway: (node, { entry, id }) =>
    http(node, `GET /gateway/${encodeURIComponent(`edge/${entry}`)}`, '', {
      'Quorate-Limit': `limit=6/day&cost=${id}`,
    }),
  envoy: (node, { entry, id }) => node.envoy(entry, id, id % 2 ? '6/DAY' : undefined),
  pipeline: ({ redis }, { entry }) =>
    Promise.all([1, 2, 3].map(() => redis.incr(`edge/${entry}`).catch(String))),
  multi: ({ redis }, { entry }) =>
    redis.multi().incr(`edge/${entry}`).expire(`edge/${entry}`, 9).exec().catch(String),
  command({ redis }, { entry, query, id }) {
    const line = COMMANDS[(QUERIES.indexOf(query) + id) % COMMANDS.length] as string;
    const [name = '', ...args] = line.split(' ').map((arg) => (arg === 'K' ? `edge/${entry}` : arg));
    return redis.call(name, ...args).catch(String);
  },
  wait({ clock }, { id }) {
    clock.now += [900, 20_000, 70_000, 5_000_000][id] as number;
  },
  async lists(node) {
    const report = await node.send('GET /usage');
    const backup = await node.send('GET /export', '', OPS);
    const names = backup.text.match(/"name":"[^"]*"/g);
    return [report.text, names, await http(node, 'GET /counters'), await node.redis.keys('*')];
  },
};

test('random traffic gets the same responses, TTLs and reports with and without shadow policies', async (t) => {
  const step = fc.record({
    action: fc.constantFrom('add', 'add', 'command', ...Object.keys(ACTIONS)),
    entry: fc.constantFrom('a=1', 'a=inner', 'planless=1', 'outer=longer'),
    query: fc.constantFrom(...QUERIES),
    amount: fc.constantFrom(1, 2, 3, -1),
    id: fc.nat(3),
  });
  const [plain, shadowed] = [await start(t, ENFORCED), await start(t, ENFORCED + SHADOWS)];
  const succeeded = new Set<string>();
  for (const [at, { action, ...choice }] of (await fc.sample(step, { seed: 73, numRuns: 600 })).entries()) {
    const run = (node: Node) => ACTIONS[action]?.(node, choice);
    const expected = await run(plain);
    if (((expected as { status?: number })?.status ?? 200) < 300) succeeded.add(action);
    if (!t.deepEqual(await run(shadowed), expected, `${at}: ${action} ${JSON.stringify(choice)}`)) return;
  }
  t.deepEqual([...succeeded].sort(), Object.keys(ACTIONS).sort());
  for (const [policy, plan] of [['a'], ['planless', ''], ['longer'], ['same']] as const)
    t.true((shadowed.decisions(policy, plan)?.['over-limit'] ?? 0) > 0, policy);
});

const DAILY = 'policies: { a: { prefix: "edge/", expire: never, mode: shadow, limit: 3/day } }';

test('it counts each write once, although the counter expires and its callers have limits of their own', async (t) => {
  const { send, redis, envoy, clock, decisions, policyMetrics } = await start(t, DAILY);
  const path = pathOf('a=1');
  for (const _ of ['first', 'retry'])
    await send(`POST ${path}?window=1s&max=1`, '1', { 'Idempotency-Key': 'k' });
  t.is((await send(`POST ${path}?max=1`, '1')).status, 409);
  clock.now += 5_000;
  await envoy('a=1', 1);
  await Promise.all([1, 2, 3].map(() => redis.incr('edge/a=1')));
  t.is((await send(`POST ${path}`, '1')).headers['counter-over-limit'], 'true');
  await redis.eval("return redis.call('INCR', KEYS[1])", 1, 'edge/a=1');
  await redis.call('CL.THROTTLE', 'edge/other', 1, 1, 1);
  t.deepEqual(decisions('a'), { admitted: 4, rejected: 0, 'over-limit': 3, unjudged: 1 });
  t.is(policyMetrics.conflicts.get('a'), 3, 'the window, the script and CL.THROTTLE');
  t.like(JSON.parse((await send(`GET ${path}/quota`)).text), { value: '5', limits: [{ used: '3' }] });
  t.like(JSON.parse((await send(`GET ${path}/details`)).text), { meters: [{ used: '3', inPlan: true }] });
  await redis.del('edge/a=1');
  t.like(JSON.parse((await send(`GET ${path}/quota`)).text), { remaining: '3' });
});

test('merged increments are judged one by one, but take few of the requests that a node admits', (t) => {
  const api = new ApiCluster(TestCluster.led());
  const service = api.serviceAt('a');
  service.policies = parsePolicies(DAILY.replace('3/day', '2468/day'));
  const times = 2 * MAX_WAITING;
  service.run({ type: 'operations', counter: 'edge/a', operations: [int64Add(2n, times)], merged: times });
  t.like(service.policyMetrics.decisions.get('a')?.get('default'), {
    admitted: 1234,
    'over-limit': times - 1234,
    unjudged: 0,
  });
});

test('a hold is judged when it is placed, and charged when it is committed', async (t) => {
  const { send, decisions } = await start(t, DAILY);
  await send(`PUT ${pathOf('a=1')}/holds/first`, '3');
  await send(`POST ${pathOf('a=1')}/holds/first/commit`, '2');
  for (const amount of ['1', '2']) await send(`PUT ${pathOf('a=1')}/holds/h${amount}`, amount);
  t.like(decisions('a'), { admitted: 2, 'over-limit': 1 });
});

test('an erase resets the shadow counter, although it leaves no plan to judge by', async (t) => {
  const { send, decisions } = await start(t, `policies:${SHADOWS}`);
  const path = pathOf('planless=1');
  for (const _round of [1, 2]) {
    await send(`PUT ${path}/plan`, '{"plan": "pro"}', OPS);
    await send(`POST ${path}`, '1');
    await send(`DELETE ${path}?erase`, '', OPS);
  }
  t.like(decisions('planless', 'pro'), { admitted: 2, 'over-limit': 0 });
});

test("shadow counters are limited apart from a token's own, and clients can't write them", async (t) => {
  const { send, envoy, decisions } = await start(t, DAILY, {}, 1);
  for (const entry of ['a=1', 'a=2', 'a=1']) t.like(await envoy(entry, 1), { code: 'OK' });
  t.deepEqual([decisions('a')?.admitted, decisions('a', '')?.unjudged], [2, 1]);
  t.is((await send(`POST ${pathOf('a=3')}`, '1')).status, 200);
  t.is((await send(`POST /counter/${encodeURIComponent(shadowName('edge/a=1'))}`, '1', OPS)).status, 400);
});

test('a shadow policy needs the plans of the policy that it runs beside', (t) => {
  const file = `policies:
  api: { prefix: "api:", expire: never, plans: { free: { limit: 1/day }, pro: { limit: 9/day } } }
  eu: { prefix: "api:eu:", expire: never, mode: shadow, plans: { free: { limit: 2/day } } }`;
  t.throws(() => parsePolicies(file), {
    message: /^line 3: .* eu runs beside api .* needs the plan pro too$/,
  });
});

test('every request that fails with plan-unknown is counted', async (t) => {
  const { send, redis, envoy, policyMetrics } = await start(t, ENFORCED);
  const counters = [{ name: 'edge/outer=1', value: '0', assignment: '{"plan":"gone"}' }];
  t.is((await send('POST /import', JSON.stringify({ counters }), OPS)).status, 200);
  await send(`POST ${pathOf('outer=1')}`, '1');
  await send(`GET ${pathOf('outer=1')}/quota`);
  await send('GET /gateway/edge%2Fouter=1', '', { 'Quorate-Limit': 'cost=0' });
  await redis.incr('edge/outer=1').catch(String);
  for (const amount of [0, 1]) await envoy('outer=1', amount);
  t.is(policyMetrics.unknownPlans, 6);
});
