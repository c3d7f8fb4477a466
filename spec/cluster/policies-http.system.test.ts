/** The rules of policies over HTTP, on three real nodes that each have their own policy file. */
import { mkdtempSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test from 'ava';
import {
  eventually,
  type NodeProcess,
  ProcessCluster,
  toleratePauses,
} from '../../testbed/cluster/processes.ts';
import { listOf } from '../service/auth/access.ts';

toleratePauses();

const POLICIES = `policies:
  api:
    prefix: "api:"
    expire: never
    default: free
    plans:
      free: { limit: 10/1h }
      pro: { limit: 1000/1h }
      yearly: { limit: 10/year }
      suspended: { limit: 0/1h }
      gold: { limit: 77/1h }
  paid: { prefix: "paid:", expire: never, plans: { pro: { limit: 10/1h } } }
  bucket: { prefix: "bucket:", expire: never, limit: 10/1h, rate: 10/100d }
  soft: { prefix: "soft:", expire: never, mode: soft, limit: 2/1h }
  shadow: { prefix: "shadow:", expire: 1d, mode: shadow, limit: 2/1h }
  load: { prefix: "load:", expire: never, limit: 20/1h }
`;

const directory = mkdtempSync(join(tmpdir(), 'quorate-policies-'));
let cluster: ProcessCluster;
let a: NodeProcess;
let b: NodeProcess;
let c: NodeProcess;

function writePolicies(port: number | string, text: string): string {
  const file = join(directory, `${port}.yaml`);
  writeFileSync(`${file}.new`, text);
  renameSync(`${file}.new`, file);
  return file;
}

test.before(async () => {
  const file = join(directory, 'tokens.json');
  const app = { read: ['*'], add: ['*'] };
  const tokens = listOf({ app, billing: { ...app, assign: ['*'] }, ops: { admin: true } });
  writeFileSync(file, JSON.stringify(tokens), { mode: 0o600 });
  const secret = join(directory, 'secret');
  writeFileSync(secret, 's'.repeat(64), { mode: 0o600 });
  const shared = ['--tokens', file, '--secret', secret, '--minority', 'accept'];
  cluster = await ProcessCluster.spawn(3, (port) => [...shared, '--policies', writePolicies(port, POLICIES)]);
  await cluster.configure('ops');
  [a, b, c] = cluster.nodes as [NodeProcess, NodeProcess, NodeProcess];
});

test.after.always(async () => {
  await cluster?.dispose();
  rmSync(directory, { recursive: true });
});

const BILLING = { authorization: 'Bearer billing' };
const KEY = { 'idempotency-key': 'order-1' };

/** Returns the fields of the JSON response, with its status and headers. */
async function send(node: NodeProcess, request: string, body?: unknown, headers = {}) {
  const [method = '', path] = request.split(' ');
  const response = await fetch(`${node.url}${path}`, {
    method,
    headers: { accept: 'application/json', authorization: 'Bearer app', ...headers },
    body: JSON.stringify(body) ?? null,
  });
  return {
    ...JSON.parse(await response.text()),
    status: response.status,
    headers: Object.fromEntries(response.headers),
  };
}

const add = (node: NodeProcess, target: string, amount = 1, headers = {}) =>
  send(node, `POST /counter/${target}`, amount, headers);
const quota = (node: NodeProcess, name: string) => send(node, `GET /counter/${name}/quota`);
const gateway = (node: NodeProcess, name: string) =>
  send(node, `GET /gateway/${name}`, undefined, { 'quorate-token': 'app', 'quorate-limit': 'status=429' });

async function assign(node: NodeProcess, name: string, fields: object): Promise<void> {
  const { status, detail } = await send(node, `PUT /counter/${name}/plan`, fields, BILLING);
  if (status !== 200) throw new Error(detail);
}

let ids = 0;
const listing = (name: string) => ({ counters: [{ name, amount: 1 }] });

/** Every way to charge 1, apart from a gateway. Each returns the counter's part of the response. */
const WRITES: Record<string, (node: NodeProcess, name: string) => ReturnType<typeof send>> = {
  plain: add,
  keyed: (node, name) => add(node, name, 1, { 'idempotency-key': `${++ids}` }),
  hold: (node, name) => send(node, `PUT /counter/${name}/holds/${++ids}?ttl=1h`, 1),
  line: async (node, name) => (await send(node, 'POST /counters', listing(name))).counters[0],
  async part(node, name) {
    const reply = await send(node, 'POST /counters?all', listing(name));
    return reply.counters?.[0] ?? reply;
  },
};

/** Returns once the nodes use `text`, to which it adds a policy that shows this. */
async function reload(nodes: readonly NodeProcess[], text: string): Promise<void> {
  const marker = `marker${++ids}`;
  for (const { url } of nodes)
    writePolicies(new URL(url).port, `${text}  marker: { prefix: ${marker}, expire: 1m, max: 1 }\n`);
  for (const node of nodes)
    await eventually(
      'the file is reloaded',
      async () =>
        (await send(node, `PUT /counter/${marker}/plan`, { plan: 'none' }, BILLING)).status === 400 || null,
    );
}

test('all kinds of writes share one limit across nodes', async (t) => {
  let remaining = 10;
  for (const [kind, write] of Object.entries(WRITES))
    t.like(await write(a, 'api:all'), { plan: 'free', remaining: `${--remaining}` }, kind);
  const replies = await Promise.all(
    cluster.nodes.flatMap((node) =>
      [gateway, ...Object.values(WRITES)].map((write) => write(node, 'api:all')),
    ),
  );
  t.is(replies.filter(({ code }) => code === undefined).length, remaining);
  for (const [kind, write] of Object.entries(WRITES))
    t.like(
      await write(b, 'api:all'),
      { code: 'quota-exceeded', plan: 'free', 'violated-policies': ['1h'] },
      kind,
    );
  t.is((await gateway(c, 'api:all')).status, 429);
});

test("a policy replaces a request's limits and expiry, but not its min and max", async (t) => {
  const own = 'limit=1/month&zone=Asia/Tokyo&anchor=3&rate=1/1h&expire=1s';
  t.like(await add(a, `api:own?${own}`, 5), {
    status: 200,
    headers: { 'ratelimit-policy': '"1h";q=10;w=3600', 'counter-ttl-ms': undefined },
  });
  t.is((await add(b, 'api:own?limit=99/1d', 6)).code, 'quota-exceeded');
  for (const bound of ['max=5', 'min=7']) t.is((await add(c, `api:own?${bound}`)).code, 'out-of-bounds');
});

test('a fixed TTL conflicts with a policy', async (t) => {
  const conflict = { status: 400, code: 'policy-conflict' };
  for (const name of ['api:ttl', 'soft:ttl']) {
    for (const request of [
      `POST /counter/${name}?window=1s`,
      `PUT /counter/${name}?ttl=1s`,
      `PUT /counter/${name}/holds/h?window=1s`,
    ])
      t.like(
        await send(a, request, 1, BILLING),
        { ...conflict, headers: { 'retry-after': undefined } },
        request,
      );
    const counters = [{ name, amount: 1, window: '1s' }];
    t.like(await send(b, 'POST /counters?all', { counters }), conflict);
    t.like(await send(b, 'POST /counters', { counters }), {
      counters: [{ ...conflict, outcome: 'not-counted' }],
    });
    t.like(await quota(c, name), { value: '0', held: '0' });
  }
});

test('soft mode charges what exceeds the limit, and shadow mode only adds it', async (t) => {
  for (const name of ['soft:over', 'shadow:over']) {
    t.like(await add(a, name, 2), { status: 200, overLimit: undefined });
    for (const [kind, write] of Object.entries(WRITES))
      t.like(await write(b, name), { code: undefined, overLimit: true }, `${name} ${kind}`);
  }
  t.like(await quota(c, 'soft:over'), { value: '6', limits: [{ used: '6', held: '1' }] });
  t.like(await quota(c, 'shadow:over'), { value: '6', limits: [{ used: '2', held: '0' }] });
  t.is((await gateway(a, 'soft:over')).status, 429);
  t.is((await gateway(a, 'shadow:over')).status, 200);
});

test("shadow mode still enforces a request's own limits", async (t) => {
  const { headers } = await add(a, 'shadow:own?limit=5/1d&expire=never', 5);
  t.like(headers, { 'ratelimit-policy': '"1d";q=5;w=86400', 'counter-over-limit': 'true' });
  t.falsy(headers['counter-ttl-ms']);
  t.is((await add(b, 'shadow:own?limit=5/1d')).code, 'quota-exceeded');
});

test('usage survives a change of size or zone, and a change of period starts another window', async (t) => {
  await assign(a, 'api:size', { plan: 'pro' });
  await add(b, 'api:size', 600);
  await assign(c, 'api:size', { plan: 'pro', limit: '100/1h' });
  t.regex((await add(a, 'api:size')).detail, /^600 of 100 /);
  await assign(b, 'api:size', { plan: 'yearly' });
  t.like(await add(c, 'api:size', 10), { status: 200, remaining: '0' });
  await assign(b, 'api:size', { plan: 'yearly', zone: 'Asia/Tokyo' });
  t.like(await add(c, 'api:size'), { status: 409 });
  await assign(a, 'api:size', { plan: 'pro' });
  t.like(await quota(b, 'api:size'), { plan: 'pro', remaining: '400' });
});

test('a retry after a plan change gets its first outcome', async (t) => {
  for (const [name, amount, plan, status] of [
    ['api:down', 5, 'suspended', 200],
    ['api:up', 11, 'pro', 409],
  ] as const) {
    t.is((await add(a, name, amount, KEY)).status, status);
    await assign(b, name, { plan });
    t.like(await add(c, name, amount, KEY), { status, replayed: true });
  }
});

test('without a plan, writes are rejected and create nothing', async (t) => {
  for (const [kind, write] of Object.entries({ ...WRITES, quota }))
    t.like(await write(a, 'paid:none'), { status: 409, code: 'no-plan' }, kind);
  t.is((await gateway(b, 'paid:none')).status, 429);
  t.like(await send(c, 'GET /counter/paid:none/consistent_value'), {
    headers: { 'counter-exists': 'false' },
  });
  await add(a, 'paid:none', 1, KEY);
  await assign(b, 'paid:none', { plan: 'pro' });
  t.like(await add(c, 'paid:none', 1, KEY), { code: 'no-plan', replayed: true });
  t.is((await add(c, 'paid:none')).value, '1');
});

test('keys and holds outlive their plan, but only a forced commit can then exceed its hold', async (t) => {
  const hold = '/counter/paid:gone/holds/h';
  await assign(a, 'paid:gone', { plan: 'pro' });
  await add(a, 'paid:gone', 1, KEY);
  await send(a, `PUT ${hold}`, 2);
  t.like(await send(b, 'DELETE /counter/paid:gone/plan', undefined, BILLING), {
    plan: null,
    assignment: null,
  });
  t.like(await add(c, 'paid:gone', 1, KEY), { status: 200, replayed: true });
  t.like(await send(c, `PUT ${hold}`, 2), { status: 200, replayed: true });
  t.like(await send(c, `POST ${hold}/commit`, 9), { status: 409, code: 'no-plan' });
  t.like(await send(c, `POST ${hold}/commit?force`, 9), { status: 200, value: '10' });
});

test('lowering usage requires the assign permission, and refunds windows but not buckets', async (t) => {
  const path = '/counter/bucket:refund';
  await add(a, 'bucket:refund', 6);
  const refund = { counters: [{ name: 'bucket:refund', amount: -1, min: 0 }] };
  for (const [request, body] of [
    [`POST ${path}?min=0`, -1],
    [`POST ${path}?max=0&saturate`, 1],
    [`PUT ${path}/holds/h?min=0`, -1],
    [`PUT ${path}`, 0],
    [`DELETE ${path}`],
    [`PUT ${path}/plan`, {}],
    [`DELETE ${path}/plan`],
    ['POST /counters?all', refund],
  ] as const)
    t.like(await send(b, request, body), { status: 403, code: 'not-allowed' }, request);
  t.like(await send(b, 'POST /counters', refund), { counters: [{ code: 'not-allowed' }] });
  t.like(await add(c, 'bucket:refund?min=0', -4, BILLING), {
    value: '2',
    limits: [{ used: '2' }, { used: '6' }],
  });
  for (const [query, amount, value] of [
    ['', 1, '3'],
    ['?force', 20, '23'],
  ] as const) {
    await send(a, `PUT ${path}/holds/${amount}`, 2);
    t.like(await send(b, `POST ${path}/holds/${amount}/commit${query}`, amount), { status: 200, value });
  }
});

test('a plan change binds the next write at another node, while the counter is busy', async (t) => {
  let isDone = false;
  const busy = cluster.nodes.map(async (node) => {
    while (!isDone) await add(node, 'api:flip', 0);
  });
  t.teardown(async () => {
    isDone = true;
    await Promise.all(busy);
  });
  for (const [from, to] of [
    [a, b],
    [b, c],
    [c, a],
  ] as const)
    for (const [kind, write] of Object.entries(WRITES))
      for (const [plan, code] of [
        ['suspended', 'out-of-bounds'],
        ['pro', undefined],
      ]) {
        await assign(from, 'api:flip', { plan });
        t.like(await write(to, 'api:flip'), { plan, code }, kind);
      }
});

test('a reload under load fails no request, and admits exactly the new size', async (t) => {
  const codes: unknown[] = [];
  const clients = [a, b, c, a, b, c].map((node) =>
    eventually('the new limit is used up', async () => {
      const { code, headers } = await add(node, 'load:x');
      codes.push(code);
      return (code !== undefined && headers['ratelimit-policy']?.includes('q=50;')) || null;
    }),
  );
  await eventually('the old limit is used up', async () => codes.includes('quota-exceeded') || null);
  await Promise.all([reload(cluster.nodes, POLICIES.replace('20/1h', '50/1h')), ...clients]);
  t.deepEqual(
    codes.filter((code) => code !== 'quota-exceeded'),
    Array(50).fill(undefined),
  );
});

test('each node applies its own file, and never falls back to the default plan', async (t) => {
  await assign(a, 'api:gold', { plan: 'gold' });
  await assign(a, 'paid:kept', { plan: 'pro' });
  await reload([c], POLICIES.replace(/^ +(gold|paid):.*\n/gm, '').replace('10/1h', '3/1h'));
  t.deepEqual([(await quota(a, 'api:new')).remaining, (await quota(c, 'api:new')).remaining], ['10', '3']);

  const unknown = { status: 503, code: 'plan-unknown' };
  for (const [kind, write] of Object.entries({ ...WRITES, quota }))
    t.like(await write(c, 'api:gold'), unknown, kind);
  t.like(await send(c, 'GET /counter/api:gold/plan'), unknown);
  t.is((await gateway(c, 'api:gold')).code, 'limit-unavailable');
  t.like(await add(c, 'api:gold', 1, KEY), unknown);
  t.like(await add(a, 'api:gold', 1, KEY), { value: '1', remaining: '76' });
  t.is((await send(c, 'PUT /counter/api:new/plan', { plan: 'gold' }, BILLING)).code, 'bad-request');

  t.like(await send(c, 'PUT /counter/paid:kept/plan', {}, BILLING), { status: 404, code: 'no-policy' });
  t.like(await add(c, 'paid:kept', 99), { status: 200, plan: undefined });
  await reload([c], POLICIES);
  t.like(await add(c, 'paid:kept'), { plan: 'pro', remaining: '9' });
});

test('a node that missed plan changes uses neither the old plan nor none', async (t) => {
  await add(c, 'api:missed');
  await c.stop('SIGTERM');
  await assign(a, 'api:missed', { plan: 'suspended' });
  await assign(b, 'paid:missed', { plan: 'pro' });
  await c.start();
  const first = (name: string) =>
    eventually('the node decides', async () => {
      const reply = await add(c, name);
      return reply.code === 'unavailable' ? null : reply;
    });
  t.like(await Promise.all([first('api:missed'), first('paid:missed')]), [
    { status: 409, plan: 'suspended' },
    { status: 200, plan: 'pro' },
  ]);
});

test('a minority records nothing under a policy, and an earlier 202 is charged to no window', async (t) => {
  await Promise.all([b.stop('SIGKILL'), c.stop('SIGKILL')]);
  await eventually('the majority is lost', async () => (await send(a, 'GET /readyz')).status === 503 || null);
  for (const name of ['api:alone', 'paid:alone']) {
    t.is((await add(a, name)).code, 'unavailable', name);
    t.like(await send(a, 'POST /counters', listing(name)), { counters: [{ outcome: 'not-counted' }] });
  }
  t.is((await send(a, 'PUT /counter/api:alone/plan', { plan: 'pro' }, BILLING)).status, 503);
  t.is((await add(a, 'shadow:alone')).status, 202);
  t.is((await add(a, 'late:x', 7)).status, 202);
  await reload([a], `${POLICIES}  late: { prefix: "late:", expire: never, limit: 5/1h }\n`);
  await b.start();
  await a.ready();
  t.like(await quota(a, 'late:x'), { value: '7', remaining: '5' });
  t.like(await quota(a, 'api:alone'), { value: '0', plan: 'free' });
});
