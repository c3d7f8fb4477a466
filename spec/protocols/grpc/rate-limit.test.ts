import { once } from 'node:events';
import test, { type ExecutionContext } from 'ava';
import { usageOf } from '../../../src/counter/limits/usage.ts';
import { parsePolicies } from '../../../src/counter/policy/file.ts';
import { visibleValue } from '../../../src/counter/value.ts';
import { SHOULD_RATE_LIMIT } from '../../../src/protocols/grpc/methods.ts';
import { framed } from '../../../testbed/grpc-client.ts';
import { delayedWrites, responding, type TestServiceOptions } from '../../app/node/test-service.ts';
import { assignmentOf } from '../../counter/policy/assigned.ts';
import { tokensOf } from '../../service/auth/access.ts';
import { descriptor, rateLimitClient } from './rate-limit-client.ts';
import { serveGrpc } from './serve.ts';

const POLICIES = `policies:
  user: { prefix: "edge/user=", expire: never, limit: 5/1h }
  paid: { prefix: "edge/paid=", expire: never, plans: { gold: { limit: 10/day }, suspended: { limit: 0/day } } }
  soft: { prefix: "edge/soft=", expire: never, mode: soft, limit: 1000/day }
  shadow: { prefix: "edge/shadow=", expire: never, mode: shadow, limit: 1/day }
  both: { prefix: "edge/both=", expire: never, limit: [3/10s, 5/day] }
  bucket: { prefix: "edge/bucket=", expire: never, rate: 6/1m, burst: 10 }
  jobs: { prefix: "edge/jobs=", expire: never, max: 2 }
  huge: { prefix: "edge/huge=", expire: never, limit: 99999999999999999999/day }
  metered: { prefix: "edge/metered=", expire: never, limit: unlimited/day }
  billed: { prefix: "edge/billed=", expire: never, history: 1, limit: 1000/day }
`;

async function start(
  t: ExecutionContext,
  options: TestServiceOptions = {},
  tokens?: Parameters<typeof tokensOf>[0],
) {
  // A Monday, 5,400 s before midnight.
  const clock = { now: Date.parse('2027-11-01T22:30:00Z') };
  const events: string[] = [];
  const { service, port, connect } = await serveGrpc(
    t,
    { clock, ...options },
    { log: (_, event) => events.push(event), ...(tokens && { access: tokensOf(tokens) }) },
  );
  service.policies = parsePolicies(POLICIES);
  const call = rateLimitClient(t, `127.0.0.1:${port}`);
  return {
    service,
    clock,
    events,
    call,
    connect,
    /** The status of a single descriptor, or the error. */
    async hit(...args: Parameters<typeof descriptor>) {
      const { code, statuses } = await call([descriptor(...args)]);
      return statuses[0] ?? code;
    },
    /** Null if the counter doesn't exist. */
    total(entry: string) {
      const read = service.run({ type: 'local read', counter: `edge/${entry}` });
      if (read.type !== 'read') throw new Error(read.reason);
      const { exists, total } = visibleValue(read.state, clock.now);
      return exists ? total : null;
    },
    assign(entry: string, fields: object) {
      const counter = `edge/${entry}`;
      const assignment = assignmentOf(service.policyOf(counter), fields);
      service.run({ type: 'operations', counter, operations: [{ type: 'assign', assignment }] });
    },
  };
}

const NO_RETRY = { 'X-Should-Retry': 'false' };

test('a policy limits a descriptor, in place of its own limit', async (t) => {
  const { call, hit, total } = await start(t);
  const headers = { 'RateLimit-Policy': '"1h";q=5;w=3600', RateLimit: '"1h";r=1;t=3600;a=1;w=3600' };
  t.deepEqual(await call([descriptor('user=a', 4)]), {
    code: 'OK',
    statuses: ['OK 1 of 5/HOUR (1h) 3600s'],
    headers,
  });
  t.deepEqual(await call([descriptor('user=a', 2, '100/DAY')]), {
    code: 'OVER_LIMIT',
    statuses: ['OVER_LIMIT 1 of 5/HOUR (1h) 3600s'],
    headers: { ...headers, 'Retry-After': '3600', ...NO_RETRY },
  });
  t.deepEqual(
    (await call([descriptor('user=a', 6)])).headers,
    { ...headers, ...NO_RETRY },
    'waiting would not help',
  );
  t.is(await hit('user=a', 1, '0/UNKNOWN'), 'OK 0 of 5/HOUR (1h) 3600s');
  t.is(total('user=a'), 5n);
});

test('a throttle or a block with until reports no later reset', async (t) => {
  const { call, assign } = await start(t);
  for (const throttle of [{ limit: '0/day' }, { limit: '0/1s' }, { max: 0 }, { blocked: true }]) {
    assign('paid=a', { plan: 'gold', ...throttle, until: '2027-11-01T22:30:40Z', then: { plan: 'gold' } });
    const { statuses, headers } = await call([descriptor('paid=a')]);
    t.regex(`${statuses[0]}`, /^OVER_LIMIT 0 of .* 40s$/);
    t.like(headers, { 'Retry-After': '40', 'X-Should-Retry': undefined });
  }
});

test("the amount is the descriptor's, or else the request's, where 0 means 1", async (t) => {
  const { call, total } = await start(t);
  await call([descriptor('user=a')]);
  await call([descriptor('user=b'), descriptor('user=c', 2), descriptor('user=d', 0)], { hitsAddend: 3 });
  t.deepEqual(['user=a', 'user=b', 'user=c', 'user=d'].map(total), [1n, 3n, 2n, null]);
});

test("without a policy, a descriptor's own limit applies in every unit, and its counter expires", async (t) => {
  const { hit, total, clock } = await start(t);
  const days = (count: number) => 5_400 + count * 86_400;
  for (const [unit, name, seconds] of [
    ['SECOND', '1s', 1],
    ['MINUTE', '1m', 60],
    ['HOUR', 'hour', 1_800],
    ['DAY', 'day', days(0)],
    ['WEEK', 'week', days(6)],
    ['MONTH', 'month', days(29)],
    ['YEAR', 'year', days(60)],
  ]) {
    const limit = `0 of 1/${unit} (${name}) ${seconds}s`;
    t.is(await hit(`own=${unit}`, 1, `1/${unit}`), `OK ${limit}`);
    for (const amount of [1, 0]) t.is(await hit(`own=${unit}`, amount, `1/${unit}`), `OVER_LIMIT ${limit}`);
  }
  t.is(await hit('own=zero', 1, '0/DAY'), 'OVER_LIMIT 0 of 0/DAY (day) 5400s');
  clock.now += 61_000;
  t.deepEqual(['own=SECOND', 'own=HOUR'].map(total), [null, 1n]);
});

test('a descriptor with neither a policy nor a limit is OK, and reaches no counter', async (t) => {
  const { call, service } = await start(t);
  t.deepEqual(await call([...[1, 0, -1].map((amount) => descriptor('other=a', amount)), {}]), {
    code: 'OK',
    statuses: ['OK', 'OK', 'OK', 'OK'],
    headers: {},
  });
  t.deepEqual(service.calls, []);
});

test('a soft policy limits a gateway that checks with 0 and reports the cost afterward', async (t) => {
  const { call, hit, total, events, service } = await start(t);
  t.is(await hit('soft=a', 0), 'OK 1000 of 1000/DAY (day) 5400s');
  t.true(service.calls.every((one) => one.startsWith('consistentValue')));
  await hit('soft=a', 900);
  t.is(await hit('soft=a', 0), 'OK 100 of 1000/DAY (day) 5400s');
  t.is(await hit('soft=a', 200), 'OVER_LIMIT 0 of 1000/DAY (day) 5400s');
  t.like(await call([descriptor('soft=a', 0)]), { code: 'OVER_LIMIT', headers: { 'Retry-After': '5400' } });
  t.is(total('soft=a'), 1_100n);
  t.deepEqual(events, []);
});

test('an amount of 0 under an enforced policy logs one warning', async (t) => {
  const { hit, events } = await start(t);
  t.is(await hit('user=a', 0), 'OK 5 of 5/HOUR (1h)');
  await hit('user=b', 0);
  t.deepEqual(events, ['enforced limit checked']);
});

test("a shadow policy admits every amount and shows no limit, but a descriptor's own limit stays enforced", async (t) => {
  const { call, hit, total } = await start(t);
  for (const amount of [0, 1, 1, 0])
    t.deepEqual(await call([descriptor('shadow=a', amount)]), { code: 'OK', statuses: ['OK'], headers: {} });
  t.is(total('shadow=a'), null);
  t.is(await hit('shadow=b', 2, '2/MINUTE'), 'OK 0 of 2/MINUTE (1m) 60s');
  for (const amount of [1, 0])
    t.is(await hit('shadow=b', amount, '2/MINUTE'), 'OVER_LIMIT 0 of 2/MINUTE (1m) 60s');
});

test('charges and checks follow the assigned plan, and a missing or unknown plan admits nothing', async (t) => {
  const { hit, total, assign, service, events } = await start(t);
  const expect = async (status: string) =>
    t.deepEqual([await hit('paid=a', 1), await hit('paid=a', 0)], [status, status]);
  await expect('OVER_LIMIT');
  t.is(await hit('paid=a', -1), 'OK');
  t.is(total('paid=a'), null);
  assign('paid=a', { plan: 'suspended' });
  await expect('OVER_LIMIT 0 of 0/DAY (day) 5400s');
  assign('paid=a', { plan: 'gold', limit: '20/day' });
  await expect('OK 19 of 20/DAY (day) 5400s');
  service.policies = parsePolicies(POLICIES.replace('gold', 'silver'));
  await expect('UNAVAILABLE');
  t.true(events.includes('plan unknown'));
});

test('negative hits refund windows down to 0, and are OK even over the limit', async (t) => {
  const { hit, total } = await start(t);
  await hit('soft=a', 1_200);
  t.is(await hit('soft=a', -100), 'OK 0 of 1000/DAY (day) 5400s');
  t.is(await hit('soft=a', -5_000), 'OK 1000 of 1000/DAY (day) 5400s');
  t.is(total('soft=a'), 0n);
  await hit('own=a', 3, '3/DAY');
  t.is(await hit('own=a', -2, '3/DAY'), 'OK 2 of 3/DAY (day) 5400s');
  await hit('bucket=a', 4);
  t.is(await hit('bucket=a', -4), 'OK 6 of 6/MINUTE (rate) 10s');
});

for (const [what, total] of [
  ['was reset', 0n],
  ['is negative', -500n],
] as const)
  test(`negative hits are taken off the invoice in full, even if the value ${what}`, async (t) => {
    const { hit, service, clock } = await start(t);
    const counter = 'edge/billed=a';
    await hit('billed=a', 1_000);
    service.run({
      type: 'operations',
      counter,
      operations: [{ type: 'set', total, expiry: null, only: [] }],
    });
    t.regex(await hit('billed=a', -800), /^OK/);
    const read = service.run({ type: 'local read', counter });
    t.like(read.type === 'read' && usageOf(read.state, clock.now), [{ used: 200n }]);
  });

test('a status reports the tightest limit, or the rejecting one with the longest wait', async (t) => {
  const { hit, clock } = await start(t);
  t.is(await hit('both=a', 3), 'OK 0 of 3/UNKNOWN (10s) 10s');
  t.is(await hit('both=a', 1), 'OVER_LIMIT 0 of 3/UNKNOWN (10s) 10s');
  t.is(await hit('both=a', 3), 'OVER_LIMIT 2 of 5/DAY (day) 5400s');
  clock.now += 10_500;
  t.is(await hit('both=a', 1), 'OK 1 of 5/DAY (day) 5390s');
  t.is(await hit('bucket=a', 9), 'OK 1 of 6/MINUTE (rate) 10s');
  t.is(await hit('bucket=a', 4), 'OVER_LIMIT 1 of 6/MINUTE (rate) 30s');
  t.is(await hit('jobs=a', 2), 'OK 0 of 2/UNKNOWN (max)');
  t.is(await hit('jobs=a', 0), 'OVER_LIMIT 0 of 2/UNKNOWN (max)');
  for (const amount of [1, 0]) t.is(await hit('metered=a', amount), 'OK');
});

test('amounts are exact in 64 bits, and statuses are clamped to 32', async (t) => {
  const { hit, total } = await start(t);
  t.is(await hit('huge=a', 2n ** 64n - 1n), 'OK 4294967295 of 4294967295/DAY (day) 5400s');
  t.is(total('huge=a'), 2n ** 64n - 1n);
});

test('descriptors without history are charged independently, even repeated ones, and share one set of headers', async (t) => {
  const { call } = await start(t);
  const admitted = await call([descriptor('user=a'), descriptor('user=b', 3), descriptor('soft=a')]);
  t.is(admitted.headers.RateLimit, '"1h";r=2;t=3600;a=2;w=3600, "day";r=999;t=5400;a=999;w=5400');
  t.like(
    await call([
      descriptor('user=a', 3),
      descriptor('user=a', 3),
      descriptor('other=a'),
      descriptor('soft=a'),
    ]),
    {
      code: 'OVER_LIMIT',
      statuses: [
        'OK 1 of 5/HOUR (1h) 3600s',
        'OVER_LIMIT 1 of 5/HOUR (1h) 3600s',
        'OK',
        'OK 998 of 1000/DAY (day) 5400s',
      ],
      headers: { RateLimit: '"1h";r=1;t=3600;a=1;w=3600', 'Retry-After': '3600', ...NO_RETRY },
    },
  );
  t.is((await call([descriptor('user=a', 3), descriptor('soft=a', 999)])).headers['Retry-After'], '5400');
});

test('SDKs may retry only if every rejected descriptor has room within a minute', async (t) => {
  const { call } = await start(t);
  const short = descriptor('other=a', 1, '1/MINUTE');
  await call([short]);
  t.like((await call([short])).headers, { 'Retry-After': '60', 'X-Should-Retry': undefined });
  t.like((await call([short, descriptor('user=a', 6)])).headers, NO_RETRY);
});

test('64 descriptors are in flight at once', async (t) => {
  const { intercept, arrived, release } = delayedWrites();
  const { call } = await start(t, { intercept });
  const all = Array.from({ length: 64 }, (_, index) => descriptor(`user=${index}`));
  const reply = call(all);
  await arrived(64);
  all.forEach(release);
  t.is((await reply).statuses.length, 64);
});

test('any value gets a limit of its own', async (t) => {
  const { call } = await start(t);
  const all = ['', '\0', '\r\n', '\xff', '\xfe', '\xef\xbb\xbf', '../', 'x'.repeat(60_000)].map((value) =>
    descriptor(`user=${value}`, 5),
  );
  for (const code of ['OK', 'OVER_LIMIT'])
    t.deepEqual(
      (await call(all)).statuses,
      all.map(() => `${code} 0 of 5/HOUR (1h) 3600s`),
    );
});

test('an invalid call charges nothing', async (t) => {
  const { call, service } = await start(t);
  const valid = descriptor('user=a');
  t.is((await call([valid], { domain: '' })).code, 'INVALID_ARGUMENT');
  for (const descriptors of [[], Array(65).fill(valid), [valid, descriptor('own=a', 1, '5/UNKNOWN')]])
    t.is((await call(descriptors)).code, 'INVALID_ARGUMENT');
  t.deepEqual(service.calls, []);
});

test('a call needs permission for every descriptor before any is charged', async (t) => {
  const add = ['edge/user=', 'edge/own='];
  const { call, total } = await start(
    t,
    {},
    { envoy: { add }, reader: { read: add }, billing: { add, assign: add } },
  );
  const as = async (token: string, ...descriptors: object[]) => (await call(descriptors, { token })).code;
  const one = descriptor('user=a');
  t.is(await as('wrong', one), 'UNAUTHENTICATED');
  t.is(await as('reader', one), 'PERMISSION_DENIED');
  for (const other of [
    descriptor('soft=a'),
    descriptor('soft=a', 0),
    descriptor('other=a'),
    descriptor('user=b', -1),
  ])
    t.is(await as('envoy', one, other), 'PERMISSION_DENIED');
  t.is(total('user=a'), null);
  t.is(await as('envoy', one, descriptor('user=a', 0), descriptor('own=a', -1, '5/DAY')), 'OK');
  t.is(await as('reader', descriptor('user=a', 0)), 'OK');
  t.is(await as('billing', descriptor('user=a', -1)), 'OK');
  t.is(total('user=a'), 0n);
});

test("using up the token's new counters is a rejection, so that it can't make Envoy fail open", async (t) => {
  const { call, events } = await start(t, {}, { envoy: { add: ['*'], newCounters: 1 } });
  const { statuses } = await call([descriptor('user=a'), descriptor('user=b')], { token: 'envoy' });
  t.deepEqual(statuses, ['OK 4 of 5/HOUR (1h) 3600s', 'OVER_LIMIT']);
  t.deepEqual(events, ['gateway request rejected']);
});

for (const type of ['unavailable', 'unknown'] as const)
  test(`an ${type} result is UNAVAILABLE, unless another descriptor is over its limit`, async (t) => {
    const intercept = responding(({ counter }) =>
      counter.endsWith('bad') ? { type, reason: 'injected' } : null,
    );
    const { call, connect } = await start(t, { intercept });
    for (const bad of [descriptor('user=bad'), descriptor('user=bad', 0)]) {
      t.is((await call([bad, descriptor('user=a')])).code, 'UNAVAILABLE');
      t.like(await call([bad, descriptor('paid=a')]), {
        code: 'OVER_LIMIT',
        statuses: ['UNKNOWN', 'OVER_LIMIT'],
      });
    }
    const { stream } = connect().open();
    stream.end(
      framed(
        SHOULD_RATE_LIMIT.requestSerialize({
          domain: Buffer.from('edge'),
          descriptors: [descriptor('user=bad')],
        }),
      ),
    );
    t.like(
      (await once(stream, 'response'))[0],
      { 'grpc-status': '14' },
      'Envoy never retries on a status in the trailers',
    );
  });

test('a node without a majority fails at once, instead of waiting for a read', async (t) => {
  const { hit, service } = await start(t, { isolation: () => ({ reason: 'no majority', isLasting: false }) });
  t.deepEqual(
    [await hit('user=a', 0), await hit('user=a'), await hit('other=a')],
    // The other nodes may have got a policy for the last one.
    ['UNAVAILABLE', 'UNAVAILABLE', 'UNAVAILABLE'],
  );
  t.deepEqual(service.calls, []);
});
