/** `GET /top`, `GET /status/history` and `GET /counter/NAME/details`. */
import test from 'ava';
import { pastPeriodRows, verdictOf } from '../../../dashboard/plan.ts';
import { parsePolicies } from '../../../src/counter/policy/file.ts';
import { Authenticator } from '../../../src/service/auth/authenticator.ts';
import { Metrics } from '../../../src/service/statistics/metrics.ts';
import { FakeClock } from '../../fake-clock.ts';
import { ALL, tokensOf } from '../../service/auth/access.ts';
import { ask, serve } from './harness.ts';

const NOON = Date.UTC(2026, 11, 1, 12);
const HOUR = 3_600_000;

async function getJson(port: number, path: string, token = '') {
  const { text } = await ask(port, 'GET', path, { headers: { Authorization: `Bearer ${token}` } });
  return JSON.parse(text);
}

test('/top ranks counters by writes and by rejections', async (t) => {
  const { port } = await serve(t, { metrics: new Metrics(new FakeClock()) });
  for (const path of ['a', 'b', 'b', 'b', 'c?max=1', 'c?max=1'])
    await ask(port, 'POST', `/counter/${path}`, { body: '1' });
  t.deepEqual(await getJson(port, '/top?limit=2'), {
    node: '10.0.0.1',
    windowMs: 60_000,
    hottest: [
      { name: 'b', count: 3, error: 0 },
      { name: 'c', count: 2, error: 0 },
    ],
    rejected: [{ name: 'c', count: 1, error: 0 }],
    unlisted: { hottest: 1, rejected: 0 },
    prefixes: [''],
  });
  for (const query of ['limit=0', 'limit=501', 'limit=x', 'scope=cluster'])
    t.is((await ask(port, 'GET', `/top?${query}`)).status, 400, query);
});

test('/top and details reveal only the counters that the token may read', async (t) => {
  const metrics = new Metrics(new FakeClock());
  const { port } = await serve(t, { metrics, authenticator: new Authenticator(tokensOf(ALL)) });
  metrics.activity.record('secret', 9, 9, null);
  metrics.activity.record('shop/a', 1, 1, null);
  const visible = { shop: ['shop/a'], reader: ['secret'], ops: ['secret'], adder: [], prometheus: [] };
  for (const [token, names] of Object.entries(visible)) {
    const { hottest, rejected } = await getJson(port, '/top?limit=1', token);
    for (const list of [hottest, rejected])
      t.deepEqual(
        list.map(({ name }: { name: string }) => name),
        names,
        token,
      );
  }
  t.deepEqual((await getJson(port, '/top', 'shop')).unlisted, { hottest: 0, rejected: 0 });
  t.deepEqual((await getJson(port, '/top', 'shop')).prefixes, ['shop/']);
  t.is((await ask(port, 'GET', '/top')).status, 401);
  const headers = { Authorization: 'Bearer shop' };
  t.is((await ask(port, 'GET', '/counter/secret/details', { headers })).status, 403);
  t.is((await ask(port, 'GET', '/counter/shop%2Fa/details', { headers })).status, 200);
});

test("a token's responses don't depend on the names, values or limits of other counters", async (t) => {
  const responsesAfter = async (otherWrites: readonly string[]) => {
    const authenticator = new Authenticator(tokensOf(ALL));
    const { port } = await serve(t, {
      metrics: new Metrics(new FakeClock()),
      authenticator,
      clock: { now: NOON },
    });
    const headers = { Authorization: 'Bearer ops' };
    for (const path of ['shop%2Fa?max=1', 'shop%2Fa?max=1', 'shop%2Fb', ...otherWrites])
      await ask(port, 'POST', `/counter/${path}`, { body: '1', headers });
    const details = ['shop%2Fa', 'shop', 'secret'].flatMap((name) => [
      `/counter/${name}/details`,
      `/dashboard/details/${name}`,
    ]);
    const paths = ['/top', '/top?limit=1', '/dashboard/top', ...details];
    return Promise.all(
      ['shop', 'adder', 'prometheus'].flatMap((token) =>
        paths.map(async (path) => {
          const { status, text } = await ask(port, 'GET', path, {
            headers: { Authorization: `Bearer ${token}` },
          });
          return { token, path, status, text };
        }),
      ),
    );
  };
  const alone = await responsesAfter([]);
  t.deepEqual(await responsesAfter(['shop', 'Shop%2Fa', ...Array(5).fill('secret?max=2')]), alone);
  t.deepEqual(
    alone.filter(({ token }) => token === 'shop').map(({ status }) => status),
    [200, 200, 200, 200, 200, 403, 403, 403, 403],
  );
});

test('/status reports the disk space, and /status/history the samples', async (t) => {
  const metrics = new Metrics(new FakeClock());
  const { port } = await serve(t, { metrics });
  metrics.disk = { used: 1_000, free: 2_000 };
  await ask(port, 'GET', '/counter/a');
  metrics.sample(5_000);
  t.deepEqual((await getJson(port, '/status')).disk, { ...metrics.disk, isFull: false });
  t.deepEqual(await getJson(port, '/status/history'), {
    intervalMs: 2_000,
    samples: [{ time: 5_000, counted: 0, pending: 0, rejected: 0, failed: 0, reads: 1, latencyMs: null }],
  });
});

test('details report the TTL, the holds and the usage of each limit', async (t) => {
  const clock = { now: NOON };
  const { port } = await serve(t, { metrics: new Metrics(new FakeClock()), clock });
  const query = 'max=500&limit=100/60s&limit=1000/day&rate=1/1h&burst=50&expire=1d';
  await ask(port, 'POST', `/counter/a?${query}`, { body: '5' });
  for (const id of ['h', 'i']) await ask(port, 'PUT', `/counter/a/holds/${id}?${query}`, { body: '20' });
  clock.now += 1_000;
  const usage = { used: '5', held: '40' };
  const ttlMs = 45 * HOUR - 1_000;
  t.deepEqual(await getJson(port, '/counter/a/details'), {
    name: 'a',
    value: '5',
    exists: true,
    ttlMs,
    held: '40',
    holds: { count: 2 },
    plan: null,
    periods: [
      {
        unit: 'day',
        zone: 'UTC',
        plan: null,
        included: '5',
        credited: '0',
        over: '0',
        start: '2026-12-01T00:00:00.000Z',
        end: '2026-12-02T00:00:00.000Z',
        ...usage,
        open: true,
        final: false,
      },
    ],
    meters: [
      { type: 'max', policy: 'total', ...usage, resetsInMs: ttlMs, max: '500', remaining: '455' },
      { type: 'window', policy: '1m', ...usage, resetsInMs: 59_000, max: '100', remaining: '55' },
      {
        type: 'calendar',
        policy: 'day',
        ...usage,
        resetsInMs: 12 * HOUR - 1_000,
        max: '1000',
        remaining: '955',
      },
      { type: 'bucket', policy: 'rate', ...usage, resetsInMs: ttlMs, max: '50', remaining: '5' },
    ],
  });
});

test('details have no max for a limit that this node has not seen', async (t) => {
  // Without metrics, the writes are not recorded, as if another node had received them.
  const { port } = await serve(t, { clock: { now: NOON } });
  await ask(port, 'POST', '/counter/a?max=9&limit=100/60s', { body: '5' });
  t.deepEqual((await getJson(port, '/counter/a/details')).meters, [
    { type: 'window', policy: '1m', used: '5', held: '0', resetsInMs: 60_000, max: null, remaining: null },
  ]);
});

test('details show a max with its window, and nothing once the counter has expired', async (t) => {
  const clock = { now: NOON };
  const { port } = await serve(t, { metrics: new Metrics(new FakeClock()), clock });
  await ask(port, 'POST', '/counter/a?max=9&window=10s', { body: '5' });
  t.deepEqual((await getJson(port, '/counter/a/details')).meters, [
    { type: 'max', policy: '10s', used: '5', held: '0', resetsInMs: 10_000, max: '9', remaining: '4' },
  ]);
  clock.now += 10_000;
  t.deepEqual(await getJson(port, '/counter/a/details'), {
    name: 'a',
    plan: null,
    periods: [],
    value: '0',
    exists: false,
    ttlMs: null,
    held: '0',
    holds: { count: 0 },
    meters: [],
  });
});

test('details show the plan of a counter without a value, and closed periods apart from the windows', async (t) => {
  const clock = { now: NOON };
  const { port, service } = await serve(t, { metrics: new Metrics(new FakeClock()), clock });
  service.policies = parsePolicies(
    'policies: { api: { prefix: a, expire: never, history: 2, plans: { pro: { limit: [5/day, unlimited/month] } } } }',
  );
  const details = () => getJson(port, '/counter/a/details');
  const verdict = async () => {
    const { plan, meters, periods } = await details();
    return verdictOf(plan, meters, periods, clock.now).text;
  };
  t.regex(await verdict(), /^Calls are rejected: no plan/);
  const inShadow = { ...(await details()).plan, mode: 'shadow' };
  t.regex(verdictOf(inShadow, [], [], clock.now).text, /^Calls would be rejected \(shadow mode\): no plan/);
  await ask(port, 'PUT', '/counter/a/plan', { body: '{"plan": "pro", "max": 9}' });
  t.like(await details(), {
    exists: false,
    plan: await getJson(port, '/counter/a/plan'),
    meters: [{ max: '9' }, { max: '5', used: '0', inPlan: true }, { max: null, unlimited: true }],
  });
  for (const body of ['5', '1']) await ask(port, 'POST', '/counter/a', { body });
  t.is(
    await verdict(),
    'Calls are rejected: the limit of 5/day is used up until 2026-12-02 00:00:00 UTC (in 12 h).',
  );
  t.deepEqual((await getJson(port, '/status')).decisions, [
    { policy: 'api', mode: 'enforce', admitted: 1, rejected: 1, 'over-limit': 0, unjudged: 0, conflicts: 0 },
  ]);
  clock.now += 24 * HOUR;
  t.is(await verdict(), 'Calls are accepted: the plan has room for 4 more now.');
  const { meters, periods } = await details();
  t.is(meters.length, 3);
  t.deepEqual(pastPeriodRows(periods), [
    ['day', '2026-12-01 00:00', '2026-12-02 00:00', 'UTC', '–', '5', '0', '0', '0', 'yes'],
  ]);
});
