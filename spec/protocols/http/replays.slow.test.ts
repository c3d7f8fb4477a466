/** What identifies a request with a key or a hold's ID, and what its retry gets. */
import { uuidAt } from '../../../testbed/uuids.ts';
import { START, testBothPaths } from './both-paths.ts';

const KEY = { 'Idempotency-Key': 'order 7' };
const FIRST = { headers: { 'idempotent-replayed': undefined }, json: { replayed: undefined } };
const REPLAY = { headers: { 'idempotent-replayed': 'true' }, json: { replayed: true } };
const MISMATCH = { status: 422, headers: { 'counter-outcome': 'unknown', 'idempotent-replayed': undefined } };

const PLANS = [
  'limit=10/1m&limit=100/month',
  'limit=100/month&limit=10/1m',
  'limit=1000/month&zone=Europe/Berlin',
  'rate=10/1s&expire=1h',
  'max=9&window=1m',
  '',
];

const allOf = (limit: string, second = 'b', amount = 5) =>
  JSON.stringify({
    counters: [
      { name: 'a', amount: 5, limit },
      { name: second, amount },
    ],
  });

testBothPaths('a retry with other bounds, limits or expiry is a replay', async (t, { json }) => {
  for (const [method, path, headers, state] of [
    ['POST', 'key', KEY, { value: '5' }],
    ['POST', 'sequence', { 'Idempotency-Sequence': `${uuidAt(START, 7)}/1` }, { value: '5' }],
    ['PUT', 'stock/holds/cart', {}, { held: '5' }],
  ] as const) {
    for (const [at, first] of PLANS.entries()) {
      const send = (plan: string, amount = '5') =>
        json(`${method} /counter/${at}${path}?${plan}`, amount, headers);
      t.like(await send(first), { status: 200, ...FIRST });
      for (const plan of [...PLANS, 'max=1'])
        t.like(await send(plan), { ...REPLAY, status: 200, json: { ...REPLAY.json, ...state } }, plan);
      t.like(await send(first, '6'), MISMATCH);
    }
  }
});

testBothPaths('a key identifies the operation and its condition, but not its TTL', async (t, { json }) => {
  t.like(await json('PUT /counter/c?ttl=1m', '5', KEY), FIRST);
  t.like(await json('PUT /counter/c?ttl=1h', '5', KEY), {
    status: 200,
    headers: { 'counter-ttl-ms': '60000' },
  });
  t.like(await json('PUT /counter/c?ifeq=5', '5', KEY), MISMATCH);
  t.like(await json('POST /counter/c', '5', KEY), MISMATCH);
  t.like(await json('DELETE /counter/c', '', KEY), MISMATCH);
});

testBothPaths("a replay's old value never has a greater slot than a newer value", async (t, { json }) => {
  for (const [method, body] of [
    ['POST', '5'],
    ['PUT', '5'],
    ['DELETE', ''],
  ]) {
    const first = await json(`${method} /counter/${method}`, body, KEY);
    await json(`POST /counter/${method}`, '1');
    const retry = await json(`${method} /counter/${method}`, body, KEY);
    t.true(retry.json.slot <= first.json.slot);
    t.deepEqual(retry.json, { ...first.json, slot: retry.headers['counter-slot'], replayed: true });
  }
});

testBothPaths('a replay reports a saturated amount, even without saturate', async (t, { json }) => {
  await json('POST /counter/c?max=3&saturate', '5', KEY);
  t.like(await json('POST /counter/c', '5', KEY), {
    headers: { 'counter-applied': '3' },
    json: { applied: '3' },
  });
});

testBothPaths('a replayed rejection does not blame limits that have room', async (t, { json }) => {
  await json('POST /counter/c?limit=10/1m', '8');
  const first = await json('POST /counter/c?limit=10/1m', '5', KEY);
  t.deepEqual((await json('POST /counter/c?limit=10/1m', '5', KEY)).json, { ...first.json, replayed: true });
  for (const plan of ['limit=100/1m', 'limit=100/month', 'max=10&saturate', '']) {
    const retry = await json(`POST /counter/c?${plan}`, '5', KEY);
    t.like(retry, { status: 409, ...REPLAY });
    t.regex(
      retry.json.detail,
      /^an earlier attempt with this Idempotency-Key was rejected, so use a new one/,
    );
  }
});

testBothPaths(
  'a repeated commit or void is a replay with the current value and slot',
  async (t, { json }) => {
    for (const id of 'ab') await json(`PUT /counter/c/holds/${id}?ttl=1m`, '5');
    t.like(await json('PUT /counter/c/holds/a?ttl=1h', '5'), {
      status: 200,
      headers: { 'hold-ttl-ms': '60000' },
    });
    for (const request of ['POST /counter/c/holds/a/commit', 'DELETE /counter/c/holds/b']) {
      t.like(await json(request), FIRST);
      const { value, slot } = (await json('POST /counter/c?max=99', '1')).json;
      const retry = await json(request);
      t.like(retry, REPLAY);
      t.true(retry.json.value === value && retry.json.slot > slot);
    }
    t.like(await json('POST /counter/c/holds/a/commit', '4'), MISMATCH);
    t.like(await json('GET /counter/c/holds/a'), FIRST);
  },
);

testBothPaths('a batch marks each replay, and is one if all of its results are', async (t, { json }) => {
  t.like(await json('POST /counters', 'a 1', KEY), FIRST);
  const mixed = await json('POST /counters?expire=1h', 'a 1\nb 2', KEY);
  t.like(mixed, FIRST);
  t.like(mixed.json.counters, [REPLAY.json, FIRST.json]);
  t.like(await json('POST /counters', 'b 2\na 1', KEY), REPLAY);
  t.like((await json('POST /counters', 'a 2', KEY)).json.counters, [{ outcome: 'unknown' }]);
});

for (const query of ['all', 'all&hold=cart']) {
  const request = `POST /counters?${query}`;

  testBothPaths(`?${query} is identified by its names and amounts`, async (t, { json }) => {
    t.like(await json(request, allOf('10/1m'), KEY), { status: 200, ...FIRST });
    t.like(await json(request, allOf('10/1m', 'c'), KEY), MISMATCH);
    t.like(await json(request, allOf('10/1m', 'b', 6), KEY), MISMATCH);
    t.like(await json(request, allOf('99/day'), KEY), { status: 200, ...REPLAY });
  });

  testBothPaths(`?${query} replays a rejection after a plan upgrade`, async (t, { json }) => {
    t.like(await json(request, allOf('1/1m'), KEY), { status: 409, ...FIRST });
    const retry = await json(request, allOf('10/1m'), KEY);
    t.like(retry, { status: 409, ...REPLAY });
    t.regex(retry.json.detail, /an earlier attempt/);
  });
}

const FULL = 'limit=1/6s';
const ALL = JSON.stringify({ counters: [{ name: 'c', amount: 1, limit: '1/6s' }] });
const NEW_KEY = /an earlier attempt with this Idempotency-Key was rejected.*, so use a new one/;

/** Each request whose rejection is stored, and what its replay asks for once the wait is over. */
const STORED_REJECTIONS = {
  'an add': [`POST /counter/c?${FULL}`, '1', KEY, NEW_KEY],
  'an add with a JSON body': ['POST /counter/c', '{"amount": 1, "limit": "1/6s"}', KEY, NEW_KEY],
  'an add with a sequence': [
    `POST /counter/c?${FULL}`,
    '1',
    { 'Idempotency-Sequence': `${uuidAt(START, 7)}/1` },
    NEW_KEY,
  ],
  'an all-or-nothing add': ['POST /counters?all', ALL, KEY, NEW_KEY],
  'an all-or-nothing hold': ['POST /counters?all&hold=cart', ALL, {}, /this hold ID was rejected.*a new one/],
  "a gateway's check": ['GET /gateway/c', '', { 'Quorate-Limit': `${FULL}&request=r7` }, /rate limit/],
} as const;

for (const [kind, [request, body, headers, advice]] of Object.entries(STORED_REJECTIONS))
  testBothPaths(`the Retry-After of ${kind} counts down in replays, and ends`, async (t, { json, clock }) => {
    const at = (elapsed: number) => {
      clock.now = START + elapsed;
      return json(request, body, headers);
    };
    await json(`POST /counter/c?${FULL}`, '1');
    for (const [elapsed, seconds] of [
      [500, '6'],
      [2_000, '4'],
      [5_999, '1'],
    ] as const) {
      const { headers } = await at(elapsed);
      t.is(headers['retry-after'], seconds);
      t.regex(`${headers.ratelimit}`, new RegExp(`;t=${seconds};`));
    }
    const over = await at(6_000);
    t.like(over.headers, { ...REPLAY.headers, 'retry-after': undefined, 'x-should-retry': undefined });
    t.notRegex(`${over.headers.ratelimit}`, /;t=/);
    t.regex(over.json.detail, advice);

    // Another request fills the next window, which must not start another wait for this key.
    t.like(await json(`POST /counter/c?${FULL}`, '1'), { status: 200 });
    const later = await at(7_000);
    t.like(later.headers, { ...REPLAY.headers, 'retry-after': undefined });
    t.regex(later.json.detail, advice);
  });

testBothPaths('the replay of a rejection in a batch counts down too', async (t, { json, clock }) => {
  const requests = [{ method: 'POST', path: `/counter/c?${FULL}`, body: '1', key: 'a' }];
  const batched = async () => (await json('POST /counters/batch', JSON.stringify({ requests }))).json;
  const listed = async () => (await json('POST /counters', ALL, KEY)).json.counters[0];
  await json(`POST /counter/c?${FULL}`, '1');
  await Promise.all([batched(), listed()]);
  clock.now += 2_000;
  t.is((await batched()).headers['Retry-After'], '4');
  clock.now += 4_000;
  const { headers, body } = await batched();
  t.is(headers['Retry-After'], undefined);
  for (const { detail } of [body, await listed()]) t.regex(detail, NEW_KEY);
});

testBothPaths('the Retry-After of a rejected resize ends', async (t, { json, clock }) => {
  const resize = () => json('POST /counter/c/holds/a/resize?revision=1', '2');
  await json('POST /counter/c?limit=2/6s', '1');
  await json('PUT /counter/c/holds/a?limit=2/6s', '1');
  t.is((await resize()).headers['retry-after'], '6');
  clock.now += 2_000;
  t.is((await resize()).headers['retry-after'], '4');
  clock.now += 4_000;
  const over = await resize();
  t.like(over.headers, { ...REPLAY.headers, 'retry-after': undefined });
  t.regex(over.json.detail, /use a higher one/);
});

testBothPaths('later holds do not prolong the wait of a stored rejection', async (t, { json, clock }) => {
  const all = JSON.stringify({ counters: [{ name: 'c', amount: 1, max: 1 }] });
  const attempts = async () => [
    await json('POST /counter/c?max=1', '1', { 'Idempotency-Key': 'single' }),
    await json('POST /counters?all', all, KEY),
  ];
  await json('PUT /counter/c/holds/a?max=1&ttl=6s', '1');
  for (const { headers } of await attempts()) t.truthy(headers['retry-after']);
  clock.now += 10_000;
  t.like(await json('PUT /counter/c/holds/b?max=1&ttl=6s', '1'), { status: 200 });
  for (const { headers, json: problem } of await attempts()) {
    t.is(headers['retry-after'], undefined);
    t.regex(problem.detail, NEW_KEY);
  }
});

for (const [field, bound, code] of [
  ['limit', '1/1h', 'quota-exceeded'],
  ['max', '1', 'out-of-bounds'],
] as const)
  for (const ending of ['expires', 'is committed'])
    testBothPaths(
      `under a ${field}, the replay of ?all counts down to the expiry of a hold that ${ending}`,
      async (t, { json, clock }) => {
        const all = JSON.stringify({ counters: [{ name: 'c', amount: 1, [field]: bound }] });
        const attempt = async () => {
          const { headers } = await json('POST /counters?all', all, KEY);
          t.is(headers['quorate-error'], code);
          return headers['retry-after'];
        };
        await json(`PUT /counter/c/holds/a?${field}=${bound}&ttl=6s`, '1');
        const seconds = Number(await attempt());
        t.true(seconds === 6 || seconds === 7);
        if (ending === 'is committed') await json('POST /counter/c/holds/a/commit');
        clock.now += 2_000;
        t.is(await attempt(), `${seconds - 2}`);
        clock.now += 5_000;
        t.is(await attempt(), undefined);
      },
    );
