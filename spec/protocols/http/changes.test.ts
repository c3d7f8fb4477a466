import test, { type ExecutionContext } from 'ava';
import { MAX_CONCURRENT_LISTS, MAX_NAME_BYTES, ticks } from '../../../src/base/limits.ts';
import { parsePolicies } from '../../../src/counter/policy/file.ts';
import { Authenticator } from '../../../src/service/auth/authenticator.ts';
import { TestCluster } from '../../consensus/engine/test-cluster.ts';
import { holders, names, purge, remove, write } from '../../consensus/sync/steps.ts';
import { ALL, listOf, tokensOf } from '../../service/auth/access.ts';
import { ask, serve } from './harness.ts';

type Query = Readonly<Record<string, string>>;

interface Page {
  readonly status: number;
  readonly changes: readonly { readonly name: string; readonly value: string; readonly deleted: boolean }[];
  readonly cursor: string;
  readonly more: boolean;
  readonly reset: boolean;
  readonly detail?: string;
}

/** How often a lone request that waits looks for changes. */
const POLL_MS = 20;
const NOW = Date.parse('2027-03-10T12:00:00Z');

async function consumer(t: ExecutionContext, options: Parameters<typeof serve>[1] = {}) {
  const served = await serve(t, { clock: { now: NOW }, ...options });
  const { port, service } = served;
  const read = async (query: Query = {}, headers = {}): Promise<Page> => {
    const { status, text } = await ask(port, 'GET', `/changes?${new URLSearchParams(query)}`, { headers });
    return { ...JSON.parse(text), status };
  };
  const send = async (method: string, path: string, body = '') => {
    const { status, text } = await ask(port, method, `/counter/${path}`, { body });
    t.true(status < 300, text);
  };
  /** Resolves once requests have found nothing and begun to wait `count` more times. */
  const paused = (count = 1) =>
    new Promise<void>((resolve) => {
      const { pause } = service.clock;
      let left = count;
      const counted: typeof pause = (ms) => {
        if (--left === 0) resolve();
        return pause(ms);
      };
      Object.assign(service.clock, { pause: counted });
    });
  return { ...served, cluster: service.cluster, read, send, paused };
}

const shown = ({ changes }: Page) =>
  changes.map(({ name, value, deleted }) => `${name} ${deleted ? 'deleted' : value}`);

test('the feed starts with all counters, and then has the latest state of those that change', async (t) => {
  const { read, send } = await consumer(t);
  for (const name of ['b', 'a', 'gone']) await send('POST', name, '1');
  await send('DELETE', 'gone');
  const first = await read();
  t.deepEqual(first.changes[0] as object, {
    name: 'a',
    value: '1',
    held: '0',
    available: '1',
    deleted: false,
    expiresAt: null,
  });
  t.deepEqual([shown(first), first.more, first.reset], [['a 1', 'b 1'], false, true]);
  t.like(await read({ after: first.cursor }), { changes: [], more: false, reset: false });
  for (const amount of ['2', '3']) await send('POST', 'b', amount);
  await send('DELETE', 'a');
  const second = await read({ after: first.cursor });
  t.deepEqual(shown(second), ['a deleted', 'b 6']);
  t.deepEqual(shown(await read({ after: second.cursor })), []);
});

test('a cursor from an empty cluster gets its first changes, including deletions', async (t) => {
  const { read, send } = await consumer(t);
  const { cursor } = await read();
  for (const name of ['a', 'b']) await send('POST', name, '1');
  await send('DELETE', 'a');
  t.deepEqual(shown(await read({ after: cursor })), ['a deleted', 'b 1']);
});

test('after=now skips the existing counters, and an empty cursor is none', async (t) => {
  const { read, send } = await consumer(t);
  await send('POST', 'old', '1');
  const start = await read({ after: 'now' });
  t.like(start, { changes: [], reset: false });
  await send('POST', 'new', '1');
  t.deepEqual(shown(await read({ after: `${start.cursor}\r\n` })), ['new 1']);
  t.like(await read({ after: '' }), { reset: true });
});

test('pages have each name once, and a change behind them comes with the next pass', async (t) => {
  const { read, cluster } = await consumer(t);
  const all = names(300, 'k:').sort();
  write(cluster, '10.0.0.1', 'j', 'k:', 'k;', ...all);
  const found: string[] = [];
  let page = await read({ prefix: 'k:', limit: '1' });
  write(cluster, '10.0.0.1', 'k:');
  for (found.push(...shown(page)); page.more; found.push(...shown(page))) {
    page = await read({ prefix: 'k:', limit: '70', after: page.cursor });
    t.true(page.changes.length <= 70);
  }
  t.deepEqual(
    found,
    ['k:', ...all].map((name) => `${name} 1`),
  );
  t.deepEqual(shown(await read({ prefix: 'k:', after: page.cursor })), ['k: 2']);
});

test('a cursor fits into a URL with the longest prefix and name', async (t) => {
  const { read, cluster } = await consumer(t);
  const prefix = 'é'.repeat(MAX_NAME_BYTES / 2 - 1);
  write(cluster, '10.0.0.1', `${prefix}à`, `${prefix}é`);
  const { cursor } = await read({ prefix, limit: '1' });
  t.deepEqual(shown(await read({ prefix, after: cursor })), [`${prefix}é 1`]);
});

test('a change has the time of its expiry, and is a deletion from then on', async (t) => {
  const clock = { now: NOW };
  const { read, send, cluster } = await consumer(t, { clock });
  await send('PUT', 'a', '1');
  const { cursor } = await read();
  await send('PUT', 'a?ttl=1m', '2');
  t.like((await read({ after: cursor })).changes[0], { value: '2', expiresAt: '2027-03-10T12:01:00.000Z' });
  clock.now += 120_000;
  const deletion = { name: 'a', value: '0', deleted: true, expiresAt: null };
  t.like((await read({ after: cursor })).changes[0], deletion);
  cluster.tick(ticks(2_000));
  t.is(holders(cluster, 'a'), '');
  t.like((await read({ after: cursor })).changes[0], deletion);
});

test('a cursor continues on any node, which has every acknowledged write and remembers what it has purged', async (t) => {
  const cluster = TestCluster.led();
  const [b, c] = [await consumer(t, { cluster, node: 'b' }), await consumer(t, { cluster, node: 'c' })];
  write(cluster, 'a', 'x', 'y');
  const first = await c.read();
  t.deepEqual(shown(first), ['first 1', 'x 1', 'y 1']);
  remove(cluster, 'a', 'x');
  purge(cluster);
  t.is(holders(cluster, 'x'), '');
  write(cluster, 'a', 'y');
  t.deepEqual(shown(await b.read({ after: first.cursor })), ['x deleted', 'y 2']);
});

test('a node that has restarted since a purge says that deletions may be missing', async (t) => {
  const cluster = TestCluster.led();
  const before = await consumer(t, { cluster, node: 'b' });
  const { cursor } = await before.read();
  remove(cluster, 'a', 'first');
  purge(cluster);
  const later = await before.read({ after: cursor });
  cluster.crash('b');
  cluster.connectAll();
  cluster.settle();
  const { read } = await consumer(t, { cluster, node: 'b' });
  t.like(await read({ after: cursor }), { status: 410, code: 'cursor-expired', reason: 'purged' });
  t.is((await read({ after: later.cursor })).status, 200);
  // No deletion could pass this filter.
  t.is((await read({ after: cursor, atLeast: '1' })).status, 200);
});

test('the cursor of another cluster has expired', async (t) => {
  const other = await consumer(t, { node: '10.0.0.2' });
  const { cursor } = await other.read();
  const { read } = await consumer(t);
  t.like(await read({ after: cursor }), { status: 410, code: 'cursor-expired', reason: 'restored' });
});

test('a node without a majority returns 503 instead of no changes, even to a request that waits', async (t) => {
  const cluster = TestCluster.led();
  const { read, service, paused } = await consumer(t, { cluster, node: 'c' });
  const { cursor } = await read();
  const [isWaiting, waiting] = [paused(), read({ after: cursor, wait: '1m' })];
  await isWaiting;
  cluster.isolate('c');
  service.clock.advance(POLL_MS);
  t.is((await waiting).status, 503);
  t.is((await read({ after: cursor })).status, 503);
});

test('a request waits for a change that it includes, until its time is up or the node stops', async (t) => {
  const { read, send, cluster, service, paused } = await consumer(t);
  await send('POST', 'stock:a', '20');
  const query = { prefix: 'stock:', atMost: '10', after: (await read()).cursor };
  const [hasBegun, brief] = [paused(), read({ ...query, wait: '30ms' })];
  await hasBegun;
  const hasLooked = paused();
  service.clock.advance(POLL_MS);
  await hasLooked;
  t.is(service.clock.pending[0], 30 - POLL_MS);
  service.clock.advance(30 - POLL_MS);
  t.like(await brief, { status: 200, changes: [] });

  const [isWaiting, waiting] = [paused(), read({ ...query, wait: '1m' })];
  await isWaiting;
  for (const [name, value] of [
    ['other', '1'],
    ['stock:a', '11'],
    ['stock:a', '10'],
  ] as const) {
    await send('PUT', name, value);
    cluster.settle();
    const keepsWaiting = paused();
    service.clock.advance(POLL_MS);
    if (value !== '10') await keepsWaiting;
  }
  const page = await waiting;
  t.deepEqual(shown(page), ['stock:a 10']);
  const [isWaitingAgain, last] = [paused(), read({ ...query, after: page.cursor, wait: '1m' })];
  await isWaitingAgain;
  await service.announceStop();
  service.clock.advance(POLL_MS);
  t.like(await last, { status: 200, changes: [] });
});

test('the number of waiting requests is limited, and they keep no list out', async (t) => {
  const { read, port, service, paused } = await consumer(t);
  const areWaiting = paused(MAX_CONCURRENT_LISTS);
  const waiting = Array.from({ length: MAX_CONCURRENT_LISTS }, () => read({ wait: '1m' }));
  await areWaiting;
  t.regex((await read()).detail ?? '', /limit of 128 concurrent requests for changes/);
  t.is((await ask(port, 'GET', '/counters')).status, 200);
  await service.announceStop();
  // So many requests look for changes less often.
  service.clock.advance(1_000);
  await Promise.all(waiting);
  t.is((await read()).status, 200);
});

test('atMost and atLeast select by the value or the available stock', async (t) => {
  const { read, send } = await consumer(t);
  const { cursor: after } = await read();
  for (const [name, value] of Object.entries({ a: '-1', b: '10', c: '11', d: '50', e: '5' }))
    await send('PUT', name, value);
  await send('DELETE', 'e');
  await send('PUT', 'd/holds/cart?min=0', '-45');
  t.deepEqual(shown(await read({ after, atMost: '10' })), ['a -1', 'b 10', 'e deleted']);
  t.deepEqual(shown(await read({ after, atLeast: '11' })), ['c 11', 'd 50']);
  t.deepEqual(shown(await read({ after, atLeast: '1', atMost: '10', available: '' })), ['b 10', 'd 50']);
});

const POLICY_FILE = `policies:
  api:
    prefix: 'api:'
    expire: never
    default: free
    plans:
      free: { limit: 100/month, rate: 100/1d }
      pro: { limit: 1000/month }
      capped: { max: 10 }
      endless: { limit: unlimited/month }
`;

test("used selects by the share of each counter's own plan", async (t) => {
  const { read, send, service, port } = await consumer(t);
  service.policies = parsePolicies(POLICY_FILE);
  for (const plan of ['pro', 'capped', 'endless'])
    await send('PUT', `api:${plan}/plan`, JSON.stringify({ plan }));
  const amounts = {
    'api:a': 79,
    'api:b': 80,
    'api:pro': 700,
    'api:capped': 9,
    'api:endless': 999,
    other: 999,
  };
  for (const [name, amount] of Object.entries(amounts)) await send('POST', name, `${amount}`);
  const { changes } = JSON.parse((await ask(port, 'GET', '/changes?used=80%')).text);
  t.deepEqual(
    changes.map(({ name, plan, limits }: Record<string, unknown>) => [name, plan, limits]),
    [
      ['api:b', 'free', [{ policy: 'month', max: '100', used: '80', resetsAt: '2027-04-01T00:00:00.000Z' }]],
      ['api:capped', 'capped', [{ policy: 'total', max: '10', used: '9', resetsAt: null }]],
    ],
  );
  t.like(await read({ prefix: 'apu:', used: '80' }), { status: 404, code: 'no-policy' });
  service.policies = parsePolicies(POLICY_FILE.replace(/ +pro:.*\n/, ''));
  const unknown = await read({ prefix: 'api:pro', used: '80' });
  t.like(unknown.changes[0], { name: 'api:pro', plan: null, limits: [] });
});

test('a bad request gets an error that names the cause', async (t) => {
  const { read, send } = await consumer(t);
  await send('POST', 'shop%2Fa', '1');
  const { cursor } = await read({ prefix: 'shop/' });
  const damaged = [
    cursor.slice(0, -2),
    `${cursor.slice(0, 9)}${cursor[9] === 'A' ? 'B' : 'A'}${cursor.slice(10)}`,
  ];
  for (const [query, message] of [
    ...[...damaged, '0', 'shop/a', 'null'].map(
      (after) => [{ after }, /^after must be the whole cursor/] as const,
    ),
    [{ after: cursor, prefix: 'other/' }, /follows the prefix "shop\/"/],
    [{ after: cursor }, /follows the prefix "shop\/"/],
    [{ prefix: 'shop/*' }, /the prefix/],
    [{ wait: '61s' }, /at most 1m/],
    [{ wait: '30' }, /duration/],
    [{ limit: '1001' }, /1 to 1000/],
    [{ atMost: '1.5' }, /atMost must be an integer/],
    [{ atMost: '1', atLeast: '2' }, /no value is both/],
    [{ available: '' }, /requires atMost or atLeast/],
    [{ used: '0.8' }, /whole percentage/],
  ] as const) {
    const { status, detail = '' } = await read(query);
    t.is(status, 400, JSON.stringify(query));
    t.regex(detail, message);
  }
  t.is((await read({ after: cursor, prefix: 'shop/a' })).status, 200);
});

test('a token needs the whole prefix for as long as its request waits, and its cursor has no other name', async (t) => {
  const tokens = tokensOf(ALL);
  const { read, cluster, service, paused } = await consumer(t, { authenticator: new Authenticator(tokens) });
  write(cluster, '10.0.0.1', 'shop/a', ...names(300, 'tenant/'));
  const headers = { Authorization: 'Bearer shop' };
  for (const prefix of ['', 'shop', 'tenant/']) t.is((await read({ prefix }, headers)).status, 403);
  const page = await read({ prefix: 'shop/' }, headers);
  t.deepEqual([shown(page), page.more], [['shop/a 1'], false]);
  t.false(Buffer.from(page.cursor, 'base64url').includes('tenant'));
  const [isWaiting, waiting] = [paused(), read({ prefix: 'shop/', after: page.cursor, wait: '1m' }, headers)];
  await isWaiting;
  tokens.replace(listOf({ ...ALL, shop: {} }));
  service.clock.advance(POLL_MS);
  t.is((await waiting).status, 403);
});
