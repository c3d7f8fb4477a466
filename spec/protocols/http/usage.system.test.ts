import test, { type ExecutionContext } from 'ava';
import { EXPORTED_PER_TURN, FINAL_AFTER_MS } from '../../../src/base/limits.ts';
import { parsePolicies } from '../../../src/counter/policy/file.ts';
import { zero } from '../../../src/counter/state/state.ts';
import { Authenticator } from '../../../src/service/auth/authenticator.ts';
import { isEntry } from '../../../src/service/backup/records.ts';
import { quorate } from '../../../testbed/cluster/quorate.ts';
import { recordsIn } from '../../app/cli/backups.ts';
import { responding } from '../../app/node/test-service.ts';
import { TestCluster } from '../../consensus/engine/test-cluster.ts';
import { assignmentOf } from '../../counter/policy/assigned.ts';
import { ALL, tokensOf } from '../../service/auth/access.ts';
import { ask, serve } from './harness.ts';

const MIDNIGHT = Date.UTC(2027, 1, 1);
const JANUARY = '/usage?prefix=api:&unit=month&ended=2027-01-01..2027-02-01';
const POLICIES = `
policies:
  api:
    prefix: "api:"
    expire: never
    mode: soft
    default: free
    history: 3
    plans:
      free: { limit: 10/month, warn: 50% }
      pro: { limit: [unlimited/month, 100/day] }
`;

/** A node whose clock stands a second before the end of January. */
async function start(t: ExecutionContext, options: Parameters<typeof serve>[1] = {}) {
  const clock = { now: MIDNIGHT - 1_000 };
  const { port, service } = await serve(t, { clock, ...options });
  service.policies = parsePolicies(POLICIES);
  const send = async (method: string, path: string, body = '', headers = {}) => {
    const { status, text } = await ask(port, method, path, {
      body,
      headers: { Accept: 'application/json', ...headers },
    });
    t.is(status, 200, `${path}: ${text}`);
    return text;
  };
  return {
    port,
    service,
    clock,
    send,
    add: (name: string, amount: number) => send('POST', `/counter/${name}`, `${amount}`),
    usage: async (name: string) => JSON.parse(await send('GET', `/counter/${name}/usage`)),
    rows: async (path: string) =>
      (await send('GET', path))
        .split('\n')
        .slice(0, -1)
        .map((line) => JSON.parse(line)),
    assign(counter: string, fields: object) {
      const assignment = assignmentOf(service.policyOf(counter), fields);
      service.run({ type: 'operations', counter, operations: [{ type: 'assign', assignment }] });
    },
  };
}

const CLOSED = {
  unit: 'month',
  zone: 'UTC',
  start: '2027-01-01T00:00:00.000Z',
  end: '2027-02-01T00:00:00.000Z',
  held: '0',
  open: false,
  final: true,
  plan: 'free',
  used: '3',
  included: '3',
  credited: '0',
  over: '0',
};

test('a report selects periods by prefix, unit, instant and end', async (t) => {
  const { clock, add, assign, rows } = await start(t);
  assign('api:b', { plan: 'pro', anchor: 15 });
  assign('api:unused', { plan: 'pro' });
  for (const name of ['api:', 'api:a', 'api:b', 'api?limit=9/month', 'api;?limit=9/month'])
    await add(name, 3);
  const found = async (query: string) =>
    (await rows(`/usage?${query}`)).map(({ name, used }) => `${name} ${used}`);
  t.is((await found('')).length, 6);
  t.deepEqual(await found('prefix=api:&unit=month'), ['api: 3', 'api:a 3', 'api:b 3']);
  clock.now = MIDNIGHT + FINAL_AFTER_MS;
  await add('api:a', 4);
  t.deepEqual(
    await rows(JANUARY),
    ['api:', 'api:a'].map((name) => ({ name, ...CLOSED })),
  );
  t.deepEqual(await found('at=2027-02-01T01:00:00%2B01:00'), ['api:a 4', 'api:b 3']);
  t.deepEqual(await found('at=2027-01-14'), ['api: 3', 'api:a 3']);
  t.deepEqual(await found('unit=day&at=2027-01-31'), ['api:b 3']);
  clock.now = Date.UTC(2027, 1, 16);
  t.deepEqual(await found('ended=2027-02-01..2027-02-15'), ['api:b 3']);
});

test('a report rejects a malformed range, and one that is less than a minute old', async (t) => {
  const { port, clock, service } = await start(t);
  clock.now = MIDNIGHT + FINAL_AFTER_MS - 1;
  const queries = [
    'ended=2027-01-01..2027-02-01',
    'ended=2027-01-01',
    'ended=2027-01-02..2027-01-01',
    'ended=2026-12-01..',
    'at=2027-01-01&ended=2026-01-01..2027-01-01',
    'at=2027-02-30',
    'at=2027-01-01T00:00:00',
    'unit=1d',
    'format=xml',
  ];
  for (const query of queries) t.is((await ask(port, 'GET', `/usage?${query}`)).status, 400, query);
  clock.now += 1;
  // This clock is neither synchronized nor failed, so only the timeout ends the wait for it.
  service.cluster.testNode('10.0.0.1').clock.isSynchronized = false;
  const ticks = setInterval(() => service.tick());
  t.teardown(() => clearInterval(ticks));
  t.is((await ask(port, 'GET', JANUARY)).status, 503);
  t.deepEqual(service.calls, []);
});

test('ended= names the node that is missing, and at= needs only a majority', async (t) => {
  const cluster = TestCluster.led();
  cluster.setTime(MIDNIGHT - 1);
  const { port, add, rows } = await start(t, { cluster, node: 'b' });
  await add('api:a', 3);
  cluster.setTime(MIDNIGHT + FINAL_AFTER_MS);
  cluster.isolate('a');
  const { status, text } = await ask(port, 'GET', JANUARY);
  t.regex(`${status} ${text}`, /^503 .*needs every node; no response from a\b/);
  t.like(await rows('/usage?at=2027-01-15'), [{ used: '3', final: true }]);
  cluster.connectAll();
  t.like(await rows(JANUARY), [{ used: '3', final: true }]);
});

test('a period is not final while it has a hold, or an unfinished all-or-nothing request', async (t) => {
  const { port, clock, send, rows } = await start(t, {
    intercept: responding(({ request, counter }) =>
      request.type === 'operations' && counter === 'api:c' && request.operations[0]?.type === 'commit-hold'
        ? { type: 'unknown' }
        : null,
    ),
  });
  await send('PUT', '/counter/api:a/holds/job?ttl=1h', '5');
  const body = JSON.stringify({ counters: ['api:b', 'api:c'].map((name) => ({ name, amount: 1 })) });
  await ask(port, 'POST', '/counters?all', { body, headers: { 'Content-Type': 'application/json' } });
  clock.now = MIDNIGHT + 30 * FINAL_AFTER_MS;
  const [a, , c] = await rows(JANUARY);
  t.like(
    [a, c],
    [
      { used: '0', held: '5', final: false },
      { used: '0', held: '1', final: false },
    ],
  );
  await send('POST', '/counter/api:a/holds/job/commit', '2');
  t.like((await rows(JANUARY))[0], { used: '2', held: '0', final: true });
});

test("a counter's period is final only once the cluster has finalized, which later reads don't repeat", async (t) => {
  let fails = true;
  const { service, clock, add, usage } = await start(t, {
    intercept: responding(({ request }) =>
      fails && request.type === 'finalize' ? { type: 'unavailable', reason: 'no leader' } : null,
    ),
  });
  t.deepEqual(await usage('other'), { name: 'other', plan: null, periods: [] });
  await add('api:a', 3);
  t.like((await usage('api:a')).periods, [{ open: true, final: false }]);
  clock.now = MIDNIGHT + FINAL_AFTER_MS;
  t.like((await usage('api:a')).periods, [{ open: false, final: false }]);
  fails = false;
  for (let reads = 0; reads < 2; reads += 1)
    t.deepEqual(await usage('api:a'), { name: 'api:a', plan: 'free', periods: [CLOSED] });
  t.is(service.calls.filter((call) => call === 'finalize').length, 2);
});

test('CSV quotes names, and keeps a spreadsheet from running them', async (t) => {
  const { add, send } = await start(t);
  for (const name of ["'=1", '=1', '@a,"b"', 'c\nd'])
    await add(`${encodeURIComponent(name)}?limit=9/month`, 1);
  const lines = ["''=1", "'=1", `"'@a,""b"""`, '"c\nd"'].map(
    (name) => `${name},,month,UTC,${CLOSED.start},${CLOSED.end},1,0,true,false,1,0,0\n`,
  );
  t.is(
    await send('GET', '/usage?format=csv'),
    `name,plan,unit,zone,start,end,used,held,open,final,included,credited,"over"\n${lines.join('')}`,
  );
});

// DuckDB 2.0.0 ignores all quotes in a file unless its first rows have some.
test('CSV has a quoted field in its header, even if no name needs quotes', async (t) => {
  const { send } = await start(t);
  t.regex(await send('GET', '/usage?format=csv'), /^name,.*,"\w+"/);
});

test('a refund is a negative number in CSV, unlike a name that looks like one', async (t) => {
  const { add, send } = await start(t);
  await add('-1?limit=9/month', 1);
  await add('api:a?min=-9', -4);
  const [, name, refund] = (await send('GET', '/usage?format=csv')).split('\n');
  t.regex(`${name}`, /^'-1,,month,/);
  t.regex(`${refund}`, /^api:a,free,month,.*Z,-4,0,true,false,-4,0,0$/);
});

test("a period has a row per plan, and neither today's assignment nor today's file changes them", async (t) => {
  const { service, clock, add, assign, send, rows, usage } = await start(t);
  await add('api:a', 12);
  assign('api:a', { plan: 'pro' });
  await add('api:a', 5);
  clock.now = MIDNIGHT + FINAL_AFTER_MS;
  const periods = [
    { ...CLOSED, used: '12', included: '10', over: '2' },
    { ...CLOSED, plan: 'pro', used: '5', included: '5' },
  ];
  const changes = [
    () => {},
    () => assign('api:a', { plan: 'free', zone: 'Asia/Tokyo' }),
    () => send('DELETE', '/counter/api:a'),
    () => Object.assign(service, { policies: null }),
  ];
  for (const change of changes) {
    await change();
    t.deepEqual(
      await rows(JANUARY),
      periods.map((period) => ({ name: 'api:a', ...period })),
    );
    const own: (typeof CLOSED)[] = (await usage('api:a')).periods;
    t.deepEqual(
      own.filter(({ unit }) => unit === 'month'),
      periods,
    );
  }
  t.like(await rows('/usage?unit=day&at=2027-01-31'), [{ plan: null, used: '5' }]);
});

test('the Accept header selects the format of a report, unless the query does', async (t) => {
  const { send } = await start(t);
  for (const [query, Accept, isCsv] of [
    ['', 'text/csv', true],
    ['', 'text/csv; charset=utf-8', true],
    ['', 'application/x-ndjson;q=0.5, text/csv', true],
    ['', 'application/x-ndjson, text/csv;q=0.5', false],
    ['', '*/*', false],
    ['', 'text/html', false],
    ['?format=ndjson', 'text/csv', false],
  ] as const)
    t.is((await send('GET', `/usage${query}`, '', { Accept })).startsWith('name,'), isCsv, Accept);
});

test('a report needs the read permission for its whole prefix', async (t) => {
  const { port } = await serve(t, { authenticator: new Authenticator(tokensOf(ALL)) });
  const headers = { Authorization: 'Bearer shop' };
  for (const [prefix, status] of [
    ['shop/', 200],
    ['shop', 403],
    ['', 403],
  ] as const)
    t.like(await ask(port, 'GET', `/usage?prefix=${prefix}`, { headers }), { status });
});

test('a report that fails midway aborts the connection, and closes its snapshot', async (t) => {
  let passes = 0;
  function* counters() {
    passes += 1;
    if (passes === 1) return;
    for (let at = 0; at < 2 * EXPORTED_PER_TURN; at += 1) yield [`${at}`, zero] as const;
    throw new Error('broken');
  }
  const { promise: closed, resolve: close } = Promise.withResolvers<void>();
  const { port } = await serve(t, {
    intercept: responding(() => ({
      type: 'report',
      era: 0,
      counters: { [Symbol.iterator]: counters },
      unresponsive: [],
      close,
    })),
  });
  const { code, errors } = await quorate('usage', '--node', `127.0.0.1:${port}`);
  t.regex(`${code} ${errors}`, /^1 .*is incomplete/s);
  await closed;
});

test('quorate usage prints a table for a counter, and a report for a prefix', async (t) => {
  const { port, clock, add, send } = await start(t);
  await add('api:a', 3);
  clock.now = MIDNIGHT + FINAL_AFTER_MS;
  const usage = async (...args: string[]) =>
    (await quorate('usage', '--node', `127.0.0.1:${port}`, ...args)).output;
  t.regex(await usage('api:a'), /^Plan: free\nPLAN +UNIT .*\nfree +month +UTC .* 3 +0 +3 +0 +0 +final\n$/);
  t.is(
    await usage('--prefix', 'api:', '--ended', '2027-01-01..2027-02-01'),
    await send('GET', `${JANUARY}&format=csv`),
  );
});

test('a backup restores assignments, closed periods, their holds and the notices of keys', async (t) => {
  const [old, fresh] = [await start(t), await start(t)];
  old.assign('api:a', { plan: 'pro' });
  old.assign('api:unused', { plan: 'pro', zone: 'Europe/Berlin' });
  await old.send('PUT', '/counter/api:a/holds/job?ttl=1h', '5');
  await old.send('POST', '/counter/api:b', '11', { 'Idempotency-Key': 'over' });
  await old.send('PUT', '/counter/api:b/holds/job?ttl=1h', '1');
  await old.send('PUT', '/counter/api:b', '0');
  await old.add('api:b', 2);
  await old.send('PUT', '/counter/api:history/holds/job', '1');
  await old.send('DELETE', '/counter/api:history/holds/job');
  for (const { clock } of [old, fresh]) clock.now = MIDNIGHT + 5 * FINAL_AFTER_MS;
  old.service.cluster.settle();
  const records = await recordsIn(await old.send('GET', '/export'));
  t.deepEqual(await recordsIn(await old.send('GET', '/export?consistency=local')), records);
  const backup = { counters: records.filter((one) => !isEntry(one)), entries: records.filter(isEntry) };
  const restore = async (overwrite = false) => {
    const { counters } = JSON.parse(
      await fresh.send('POST', '/import', JSON.stringify({ ...backup, overwrite })),
    );
    return counters.map((one: { outcome: string }) => ('existing' in one ? 'differs' : one.outcome)).join();
  };
  t.is(await restore(), 'created,created,created,created');
  t.deepEqual(await recordsIn(await fresh.send('GET', '/export')), records);
  t.like(backup.entries.find(({ response }) => response)?.response?.notices, { isOverLimit: true });
  t.is(await restore(), 'skipped,skipped,skipped,skipped');
  for (const { send } of [old, fresh]) await send('POST', '/counter/api:a/holds/job/commit', '4');
  t.deepEqual(await fresh.rows(JANUARY), await old.rows(JANUARY));

  fresh.assign('api:unused', { plan: 'free' });
  fresh.assign('api:b', { plan: 'pro' });
  const plans = async () => [(await fresh.usage('api:unused')).plan, (await fresh.usage('api:b')).plan];
  t.regex(await restore(), /,differs$/);
  t.deepEqual(await plans(), ['free', 'pro']);
  t.regex(await restore(true), /,overwritten$/);
  t.deepEqual(await plans(), ['pro', 'free']);
});

test('a counter with only an assignment or history is not purged, and reaches a lagging node and a new one', async (t) => {
  const cluster = TestCluster.led();
  cluster.setTime(MIDNIGHT - 1);
  const { assign, add, send } = await start(t, { cluster, node: 'a' });
  cluster.isolate('c');
  assign('api:assigned', { plan: 'pro' });
  await send('PUT', '/counter/api:history/holds/job', '1');
  await send('DELETE', '/counter/api:history/holds/job');
  await add('expired?expire=1m', 1);
  cluster.connectAll();
  cluster.setTime(Date.UTC(2027, 2, 1));
  cluster.tick(1_500);
  cluster.change('a', ['a', 'b', 'c', 'd']);
  cluster.connectAll();
  cluster.settle();
  for (const { disk } of cluster.nodes.values())
    t.deepEqual([...disk.counters.keys()].sort(), ['api:assigned', 'api:history', 'first']);
});

test('a backup restores the refunds that holds and all-or-nothing requests make under a policy', async (t) => {
  const [old, fresh] = [await start(t), await start(t)];
  old.assign('api:a', { plan: 'free', rate: '100/1d' });
  await old.add('api:a', 9);
  await old.send('PUT', '/counter/api:a/holds/refund?min=0', '-2');
  await old.send('POST', '/counters?all', '{"counters": [{"name": "api:a", "amount": -3, "min": 0}]}');
  const records = await recordsIn(await old.send('GET', '/export'));
  const backup = { counters: records.filter((one) => !isEntry(one)), entries: records.filter(isEntry) };
  await fresh.send('POST', '/import', JSON.stringify(backup));
  await fresh.send('POST', '/counter/api:a/holds/refund/commit');
  t.like(await fresh.usage('api:a'), { periods: [{ used: '4', held: '0' }] });
});

for (const path of ['/usage', '/counter/api:acme/usage']) {
  test(`GET ${path} closes the time by which it reports a period as final`, async (t) => {
    const { service, clock, send, add } = await start(t);
    await add('api:acme', 1);
    clock.now = MIDNIGHT + FINAL_AFTER_MS;
    await send('GET', path);
    t.deepEqual(service.node.core?.status.closed, [{ era: 0, time: MIDNIGHT }]);
  });
}
