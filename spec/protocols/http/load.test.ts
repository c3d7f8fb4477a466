/** `POST /load`. */
import test from 'ava';
import { BULK_WRITES_AT_ONCE, LOAD_RETENTION_MS, LOAD_ROWS } from '../../../src/base/limits.ts';
import { parsePolicies } from '../../../src/counter/policy/file.ts';
import { Authenticator } from '../../../src/service/auth/authenticator.ts';
import { type Call, delayedWrites } from '../../app/node/test-service.ts';
import { TestCluster } from '../../consensus/engine/test-cluster.ts';
import { START_TIME } from '../../fake-clock.ts';
import { tokensOf } from '../../service/auth/access.ts';
import { ask, serve } from './harness.ts';
import { load, rowsOf } from './loads.ts';

const DAY = 86_400_000;
const POLICIES = parsePolicies(`policies:
  api: { prefix: "api:", expire: never, default: free, plans: { free: { limit: 10/month }, pro: { limit: 1000/month } } }
`);

async function listed(port: number) {
  const { counters } = JSON.parse((await ask(port, 'GET', '/counters')).text);
  return counters.map(({ name, value }: Record<string, string>) => `${name} ${value}`).join();
}

const read = (port: number, name: string) => ask(port, 'GET', `/counter/${name}/consistent_value`);
const totalOf = async (port: number, name: string) => (await read(port, name)).text;

test('a source is added under only one ID', async (t) => {
  const { port } = await serve(t);
  const rows = [{ name: 'a', amount: 1 }];
  t.like(await load(port, rows, { source: 'east', id: 'check', dryRun: true }), { status: 200 });
  t.like(await load(port, rows, { source: 'east' }), { loaded: 1 });
  t.like(await load(port, rows, { source: 'east', id: 'two' }), { status: 422, code: 'key-reused' });
  t.like(await load(port, rows, { source: 'west', id: 'two' }), { loaded: 1 });
  t.like(await load(port, rows, { source: 'east', id: 'two' }), { status: 422 });
  t.like(await load(port, rows, { source: 'restarted' }), { skipped: 1 });
  t.is(await listed(port), 'a 2');
});

test('a load adds to each counter once, and leaves nothing else in a list', async (t) => {
  const { port } = await serve(t);
  await ask(port, 'POST', '/counter/a', { body: '1' });
  const body =
    '{"id":"one","mode":"add","rows":[{"name":"a","amount":9007199254740993},{"name":"b","amount":"-2"}]}';
  for (const expected of [
    { loaded: 2, skipped: 0 },
    { loaded: 0, skipped: 2 },
  ])
    t.deepEqual(JSON.parse((await ask(port, 'POST', '/load', { body })).text), { ...expected, rejected: [] });
  t.is(await listed(port), 'a 9007199254740994,b -2');
  t.like(await load(port, [{ name: 'b', amount: 5 }], { id: 'two' }), { loaded: 1 });
  t.is(await totalOf(port, 'b'), '3');
});

test('a load continues long after keys have expired, in any order, and is then rejected forever', async (t) => {
  const clock = { now: Date.UTC(2027, 0) };
  const cluster = new TestCluster(['10.0.0.1'], { clock });
  // Each server has to learn the load's start from the cluster.
  const later = async (time: number) => {
    clock.now += time;
    cluster.settle();
    return (await serve(t, { cluster })).port;
  };
  const rows = rowsOf(4);
  t.like(await load(await later(0), rows.slice(0, 2)), { loaded: 2 });
  t.like(await load(await later(8 * DAY), rows.slice(0, 3).toReversed()), { loaded: 1, skipped: 2 });
  t.like(await load(await later(LOAD_RETENTION_MS - 8 * DAY - 1), rows.slice(0, 3)), { skipped: 3 });
  for (const time of [1, 3_650 * DAY])
    t.like(await load(await later(time), rows), {
      status: 409,
      code: 'key-too-old',
      time: '2027-01-01T00:00:00.000Z',
    });
  t.is(await listed(await later(0)), 'c0 1,c1 2,c2 3');
});

test('a row that is delayed past the end of its load does not count again', async (t) => {
  const clock = { now: Date.UTC(2027, 0) };
  let isDelayed = false;
  const intercept = (call: Call) => {
    if (isDelayed) clock.now += LOAD_RETENTION_MS;
    isDelayed = false;
    call.proceed();
  };
  const { port } = await serve(t, { clock, intercept });
  await load(port, rowsOf(1));
  isDelayed = true;
  t.like(await load(port, rowsOf(1)), { code: 'key-too-old' });
  t.is(await totalOf(port, 'c0'), '1');
});

test('another amount for a loaded counter is reported, and not applied', async (t) => {
  const { port } = await serve(t);
  for (const mode of ['add', 'set']) {
    await load(port, [{ name: mode, amount: 5 }], { mode });
    await ask(port, 'POST', `/counter/${mode}`, { body: '1' });
    t.like(await load(port, [{ name: mode, amount: 5 }], { mode }), { skipped: 1 });
    t.like(await load(port, [{ name: mode, amount: 7 }], { mode }), {
      rejected: [{ row: 0, name: mode, code: 'key-reused' }],
    });
    t.is(await totalOf(port, mode), '6');
  }
});

test('adding keeps an existing TTL, and setting replaces or removes it', async (t) => {
  const { port } = await serve(t);
  const ttls = () =>
    Promise.all(['a', 'b'].map(async (name) => (await read(port, name)).headers['counter-ttl-ms']));
  await ask(port, 'POST', '/counter/a?window=1s', { body: '1' });
  await load(
    port,
    ['a', 'b'].map((name) => ({ name, amount: 1, ttl: '1m' })),
  );
  t.deepEqual(await ttls(), ['1000', '60000']);
  await load(
    port,
    [
      { name: 'a', amount: 1, ttl: '1h' },
      { name: 'b', amount: 1 },
    ],
    { mode: 'set' },
  );
  t.deepEqual(await ttls(), ['3600000', undefined]);
});

test('a plan comes before its amount, and a rejected row is tried again until it counts', async (t) => {
  const { port, service } = await serve(t);
  service.policies = POLICIES;
  const rows = [
    { name: 'api:a', amount: 500, plan: 'pro' },
    { name: 'api:b', amount: 500 },
  ];
  const rejected = [{ row: 1, name: 'api:b' }];
  t.like(await load(port, rows), { loaded: 1, rejected });
  const again = await load(port, rows);
  t.like(again, { skipped: 1, rejected });
  t.regex(again.rejected[0].detail, /month/);
  await ask(port, 'PUT', '/counter/api:b/plan', { body: '{"plan":"pro"}' });
  await ask(port, 'PUT', '/counter/api:a/plan', { body: '{"plan":"free"}' });
  t.like(await load(port, rows), { loaded: 1, skipped: 1 });
  t.like(await load(port, rows), { loaded: 0, skipped: 2 });
  t.is(await totalOf(port, 'api:b'), '500');
  t.like(JSON.parse((await ask(port, 'GET', '/counter/api:a/plan')).text), { plan: 'free' });
});

test('an invalid or forbidden row is named, and its request changes nothing', async (t) => {
  const authenticator = new Authenticator(
    tokensOf({ shop: { add: ['shop/', 'api:'] }, ops: { admin: true } }),
  );
  const { port, service } = await serve(t, { authenticator });
  service.policies = POLICIES;
  const first = { name: 'shop/a', amount: 1 };
  for (const [row, code, token = 'ops', mode = 'add'] of [
    [first, 'bad-request'],
    [{ name: '' }, 'bad-request'],
    [{ name: 'é'.repeat(257) }, 'bad-request'],
    [{ name: '\u{10ffff}load:one' }, 'bad-request'],
    [{ name: ' api:a' }, 'bad-request'],
    [{ amount: 1.5 }, 'bad-request'],
    [{ amount: null }, 'bad-request'],
    [{ amount: '1'.repeat(31) }, 'bad-request'],
    [{ ttl: '60' }, 'bad-request'],
    [{ name: 'api:a', plan: 'gold' }, 'bad-request'],
    [{ name: 'api:a', ttl: '1h' }, 'policy-conflict'],
    [{ plan: 'pro' }, 'no-policy'],
    [{ name: 'other' }, 'not-allowed', 'shop'],
    [{ name: 'api:a', plan: 'pro' }, 'not-allowed', 'shop'],
    [{ name: 'api:a', amount: -1 }, 'not-allowed', 'shop'],
    [{ name: 'api:a' }, 'not-allowed', 'shop', 'set'],
  ] as [object, string, string?, string?][])
    for (const dryRun of [true, false])
      t.like(
        await load(port, [first, { name: 'shop/b', amount: 1, ...row }], { mode, dryRun }, token),
        { code, row: 1 },
        JSON.stringify(row),
      );
  t.like(await load(port, rowsOf(LOAD_ROWS + 1), {}, 'ops'), { status: 400 });
  t.like(await load(port, [first], { dryRun: true }, 'shop'), { status: 200, loaded: 0 });
  t.deepEqual(service.calls, []);
  t.like(await load(port, [first], {}, 'shop'), { loaded: 1 });
});

test('a load leaves the last keys to live traffic, but still recognizes its rows', async (t) => {
  const cluster = new TestCluster(['10.0.0.1'], { clock: { now: START_TIME } });
  await load((await serve(t, { cluster })).port, rowsOf(1));
  const { port } = await serve(t, { cluster, keyUsage: 0.9 });
  t.like(await load(port, rowsOf(1)), { skipped: 1 });
  t.like(await load(port, rowsOf(2)), { status: 503, code: 'too-many-keys' });
});

test('a live write never waits for more than one slice, however many loads there are', async (t) => {
  const writes = delayedWrites();
  const { port, service } = await serve(t, { intercept: writes.intercept });
  const loads = ['one', 'two', 'three'].map((id) =>
    load(port, rowsOf(2 * BULK_WRITES_AT_ONCE), { id, mode: 'set' }),
  );
  await writes.arrived(BULK_WRITES_AT_ONCE);
  const live = ask(port, 'POST', '/counter/live', { body: '1' });
  await writes.arrived(BULK_WRITES_AT_ONCE + 1);
  t.is(service.calls.at(-1), 'increment live 1');
  for (let count = 1; count <= 6 * BULK_WRITES_AT_ONCE + 1; count += 1) {
    await writes.arrived(count);
    t.true(service.calls.length - count <= BULK_WRITES_AT_ONCE);
    writes.release();
  }
  t.is((await live).text, '1');
  for (const result of await Promise.all(loads)) t.like(result, { loaded: 2 * BULK_WRITES_AT_ONCE });
});
