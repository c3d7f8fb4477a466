/** Calendar limits, token buckets and the quota route. */
import { START, testBothPaths } from './both-paths.ts';

const [HOUR, DAY] = [3_600, 86_400];

testBothPaths(
  'a calendar limit resets at the start of the period in its time zone',
  async (t, { send, clock }) => {
    const request = 'POST /counter/c?limit=10/month&zone=Europe/Berlin';
    const reset = Date.parse('2026-02-01T00:00:00+01:00');
    const seconds = (reset - START) / 1_000;
    t.like(await send(request, '8'), {
      status: 200,
      headers: {
        'ratelimit-policy': `"month";q=10;w=${31 * DAY}`,
        ratelimit: `"month";r=2;t=${seconds};a=2;w=${seconds}`,
      },
    });
    clock.now = reset - 1;
    t.like(await send(request, '3'), {
      status: 409,
      text: '8 of 10 in the current month are used, and this adds 3; nothing was changed\n',
      headers: {
        'quorate-error': 'quota-exceeded',
        'retry-after': '1',
        ratelimit: '"month";r=2;t=1;a=2;w=1',
      },
    });
    clock.now = reset;
    t.like(await send(request, '3'), {
      text: '11',
      headers: { ratelimit: `"month";r=7;t=${28 * DAY};a=7;w=${28 * DAY}` },
    });
  },
);

testBothPaths(
  'a repeated query gets the current period, wherever the clock has moved',
  async (t, { send, clock }) => {
    for (const [at, days] of [0, 3, 400, -9].entries()) {
      clock.now = START + days * DAY * 1_000;
      const headers = { ratelimit: `"day";r=0;t=${12 * HOUR};a=0;w=${12 * HOUR}` };
      t.like(await send(`POST /counter/c${at}?limit=1/day`, '1'), { status: 200, headers });
      t.like(await send(`PUT /counter/h${at}/holds/a?limit=1/day`, '1'), { status: 200, headers });
    }
  },
);

testBothPaths('each calendar period ends at the expected time', async (t, { json, clock }) => {
  for (const [query, now, ends] of [
    ['limit=1/hour&zone=Asia/Kolkata', '2026-01-15T12:00Z', '2026-01-15T12:30Z'],
    // Daylight saving time makes these days 23 and 25 hours long.
    ['limit=1/day&zone=America/New_York', '2026-03-08T05:00Z', '2026-03-09T04:00Z'],
    ['limit=1/day&zone=America%2FNew_York', '2026-11-01T04:00Z', '2026-11-02T05:00Z'],
    ['limit=1/day&zone=Etc/GMT+5', '2026-01-15T12:00Z', '2026-01-16T05:00Z'],
    ['limit=1/week', '2026-01-15T12:00Z', '2026-01-19T00:00Z'],
    ['limit=1/week&anchor=sun', '2026-01-15T12:00Z', '2026-01-18T00:00Z'],
    ['limit=1/month&anchor=31', '2026-01-31T00:00Z', '2026-02-28T00:00Z'],
    ['limit=1/month&anchor=31', '2026-02-28T00:00Z', '2026-03-31T00:00Z'],
    ['limit=1/month&anchor=31', '2028-02-28T00:00Z', '2028-02-29T00:00Z'],
    ['limit=1/month&limit=1/week&anchor=fri&anchor=20', '2026-01-15T12:00Z', '2026-01-20T00:00Z'],
    ['limit=1/week&limit=1/month&anchor=fri&anchor=20', '2026-01-15T12:00Z', '2026-01-16T00:00Z'],
    ['limit=1/year&zone=asia/tokyo', '2026-01-15T12:00Z', '2026-12-31T15:00Z'],
  ] as const) {
    clock.now = Date.parse(now);
    const { limits } = (await json(`GET /counter/c/quota?${query}`)).json;
    t.is(limits[0].resetsInMs, Date.parse(ends) - clock.now, `${query} at ${now}`);
  }
});

testBothPaths('a changed limit applies to what the period has already used', async (t, { send }) => {
  await send('POST /counter/c?limit=10/day', '10');
  const untilMidnight = 12 * HOUR;
  t.like(await send('POST /counter/c?limit=15/day', '2'), {
    headers: { ratelimit: `"day";r=3;t=${untilMidnight};a=3;w=${untilMidnight}` },
  });
  t.like(await send('POST /counter/c?limit=5/day', '1'), {
    status: 409,
    text: '12 of 5 in the current day are used, and this adds 1; nothing was changed\n',
    headers: { ratelimit: `"day";r=0;t=${untilMidnight};a=0;w=${untilMidnight}` },
  });
  t.is((await send('POST /counter/c?limit=5/day&zone=utc', '1')).status, 409, 'the default zone is UTC');
  t.is((await send('POST /counter/c?limit=5/day&zone=Asia/Tokyo', '1')).status, 200, 'another window');
});

testBothPaths('a token bucket admits its burst, and then refills at its rate', async (t, { send, clock }) => {
  const request = 'POST /counter/c?rate=1/10s&burst=3';
  t.like(await send(request, '3'), {
    status: 200,
    headers: { 'ratelimit-policy': '"rate";q=3;w=30', ratelimit: '"rate";r=0;t=10;a=0;w=10' },
  });
  clock.now += 14_000;
  t.like(await send(request, '3'), {
    status: 409,
    text: '2 of 3 in the token bucket are used, and this adds 3; nothing was changed\n',
    headers: { 'quorate-error': 'quota-exceeded', 'retry-after': '16', ratelimit: '"rate";r=1;t=6;a=1;w=6' },
  });
  t.like(await send(request, '4'), {
    headers: { 'quorate-error': 'out-of-bounds', 'retry-after': undefined },
  });
  t.like(await send(request, '1'), { status: 200, text: '4' }, 'the rejections consumed nothing');
});

testBothPaths(
  'burst defaults to the count, and changing either does not refill the bucket',
  async (t, { send }) => {
    t.like(await send('POST /counter/c?rate=5/1m', '5'), {
      headers: { 'ratelimit-policy': '"rate";q=5;w=60' },
    });
    t.like(await send('POST /counter/c?rate=60/1m&burst=5', '1'), {
      status: 409,
      headers: { 'retry-after': '1' },
    });
    t.like(await send('POST /counter/c?rate=5/1m&burst=2', '1'), {
      status: 409,
      headers: { 'retry-after': '48', ratelimit: '"rate";r=0;t=48;a=0;w=48' },
    });
    t.like(await send('POST /counter/c?rate=5/1m&burst=7', '1'), {
      headers: { ratelimit: '"rate";r=1;t=12;a=1;w=12' },
    });
  },
);

testBothPaths('clamping a value down to max does not refund tokens', async (t, { send }) => {
  await send('POST /counter/c?rate=5/1m&expire=1h', '5');
  t.is((await send('POST /counter/c?rate=5/1m&max=1&saturate', '1')).headers['counter-applied'], '-4');
  t.is((await send('GET /counter/c/quota?rate=5/1m')).text, '0');
});

testBothPaths('Retry-After is the longest wait of all limits that reject a request', async (t, { send }) => {
  const request = 'POST /counter/c?limit=2/1m&limit=2/hour&limit=9/day&rate=2/1s';
  await send(request, '2');
  t.like(await send(request, '1'), {
    headers: {
      'retry-after': `${HOUR}`,
      ratelimit: `"1m";r=0;t=60;a=0;w=60, "hour";r=0;t=${HOUR};a=0;w=${HOUR}, "day";r=7;t=${12 * HOUR};a=7;w=${12 * HOUR}, "rate";r=0;t=1;a=0;w=1`,
    },
  });
});

testBothPaths('a retry in a later period gets the first result', async (t, { send, clock }) => {
  const retry = async (key: string) => {
    const { status, text, headers } = await send('POST /counter/c?limit=5/day', '4', {
      'Idempotency-Key': key,
    });
    return {
      status,
      text,
      headers: { ...headers, date: undefined, 'counter-slot': undefined, 'idempotent-replayed': undefined },
    };
  };
  const first = [await retry('a'), await retry('b')];
  t.like(first, [{ status: 200 }, { status: 409 }]);
  clock.now += 13 * HOUR * 1_000;
  t.deepEqual(await retry('a'), first[0]);
  t.like(await retry('b'), {
    status: 409,
    headers: { 'quorate-error': 'quota-exceeded', 'retry-after': undefined },
  });
  t.is((await send('GET /counter/c')).text, '4');
});

testBothPaths(
  'the quota route reports every limit and spends nothing',
  async (t, { send, json, clock, service }) => {
    const query = 'max=100&window=1d&limit=50/1m&limit=70/day&rate=1/1s&burst=60';
    t.like(await send(`GET /counter/c/quota?${query}`), {
      text: '50',
      headers: { 'counter-exists': 'false' },
    });
    t.deepEqual(service.calls, ['consistentValue c']);
    await send(`POST /counter/c?${query}`, '10');
    await send(`PUT /counter/c/holds/a?${query}`, '5');
    clock.now += 4_000;
    const reply = await json(`GET /counter/c/quota?${query}`);
    t.like(reply.json, { name: 'c', value: '10', held: '5', remaining: '35' });
    t.deepEqual(reply.json.limits, [
      { policy: '1d', max: '100', used: '10', held: '5', remaining: '85', resetsInMs: 86_396_000 },
      { policy: '1m', max: '50', used: '10', held: '5', remaining: '35', resetsInMs: 56_000 },
      { policy: 'day', max: '70', used: '10', held: '5', remaining: '55', resetsInMs: 43_196_000 },
      { policy: 'rate', max: '60', used: '6', held: '5', remaining: '49', resetsInMs: 11_000 },
    ]);
    t.is(
      reply.headers.ratelimit,
      '"1d";r=85;t=86396;a=85;w=86396, "1m";r=35;t=56;a=35;w=56, "day";r=55;t=43196;a=55;w=43196, "rate";r=49;t=1;a=49;w=1',
    );
  },
);

testBothPaths(
  'the remaining quota is exactly the largest amount that is admitted',
  async (t, { send, clock }) => {
    const queries = [
      'max=30',
      'min=0&max=30&window=1m',
      'limit=30/1m',
      'limit=30/week',
      'rate=7/3s&burst=30',
    ];
    for (const [at, query] of queries.entries()) {
      await send(`POST /counter/c${at}?${query}`, '11');
      await send(`PUT /counter/c${at}/holds/a?${query}`, '6');
      clock.now += 1_000;
      const remaining = Number((await send(`GET /counter/c${at}/quota?${query}`)).text);
      t.is((await send(`POST /counter/c${at}?${query}`, `${remaining + 1}`)).status, 409, query);
      t.is((await send(`POST /counter/c${at}?${query}`, `${remaining}`)).status, 200, query);
      t.is((await send(`GET /counter/c${at}/quota?${query}`)).text, '0', query);
    }
  },
);

testBothPaths(
  'the remaining quota is 0 above max, and does not depend on other windows',
  async (t, { send }) => {
    await send('POST /counter/c?limit=9/1s&limit=9/2s&limit=9/3s&limit=9/4s', '5');
    t.is((await send('GET /counter/c/quota?max=2')).text, '0');
    t.is((await send('GET /counter/c/quota?limit=9/5s')).text, '9');
    t.is((await send('POST /counter/c?rate=9/4s', '1')).status, 200);
  },
);

const BAD_QUERIES = [
  ['limit=5/fortnight', /^limit must be .* hour, day, week, month, year; got "5\/fortnight"/],
  ['limit=-5/month', /^limit must be/],
  ['limit=5/month/1', /^limit must be/],
  ['limit=5/day&limit=6/day', /^each limit must have a different window/],
  ['limit=5/month&window=30d', /^a limit must not be longer than window/],
  ['zone=UTC&max=5', /^zone requires a calendar limit/],
  ['limit=5/1d&zone=UTC', /^zone requires a calendar limit/],
  ['limit=5/day&zone=Mars/Olympus', /^zone must be an IANA time zone/],
  ['limit=5/day&zone=%2B01:00', /^zone must be an IANA time zone/],
  ['limit=5/day&zone=', /^zone must be an IANA time zone/],
  ['limit=5/day&zone=UTC&zone=UTC', /^zone may be given only once/],
  ['limit=5/month&anchor=0', /^anchor must be a day of the month from 1 to 31/],
  ['limit=5/month&anchor=32', /^anchor must be/],
  ['limit=5/month&anchor=', /^anchor must be/],
  ['limit=5/week&anchor=monday', /^anchor must be/],
  ['limit=5/month&anchor=mon', /^anchor mon is a day of the week/],
  ['limit=5/week&anchor=3', /^anchor 3 is a day of the month/],
  ['limit=5/year&anchor=3', /^anchor 3 is a day of the month/],
  ['max=5&anchor=3', /^anchor 3 is a day of the month/],
  ['limit=5/month&anchor=3&anchor=4', /^anchor may be given only once/],
  ['burst=5', /^burst requires rate/],
  ['rate=0/1s', /^rate must be an amount of at least 1/],
  ['rate=-1/1s', /^rate must be/],
  ['rate=1.5/1s', /^rate must be/],
  ['rate=5', /^rate must be/],
  [`rate=${'9'.repeat(31)}/1s`, /^rate may have at most 30 digits/],
  ['rate=5/0s', /^the period of rate must be a duration/],
  ['rate=5/month', /^the period of rate must be a duration/],
  ['rate=5/1h&window=1m', /^the period of rate must not be longer than window/],
  ['rate=5/1s&rate=6/1m', /^rate may be given only once/],
  ['rate=5/1s&burst=0', /^burst must be at least 1/],
  ['rate=5/1s&burst=x', /^burst must be an integer/],
  ['rate=5/1s&limit=1/1s&limit=1/2s&limit=1/3s&limit=1/day', /^limit and rate may be given at most 4 times/],
] as const;

testBothPaths('an invalid limit gets a 400 that names the parameter', async (t, { send, service }) => {
  for (const [query, message] of BAD_QUERIES) {
    for (const route of ['POST /counter/c', 'PUT /counter/c/holds/a', 'GET /counter/c/quota']) {
      const { status, text } = await send(`${route}?${query}`, route.startsWith('GET') ? '' : '1');
      t.is(status, 400, `${route}?${query}`);
      t.regex(text, message);
    }
  }
  t.regex(
    (await send('POST /counter/c?rate=5/1s&min=0', '-1')).text,
    /^rate does not allow a negative amount/,
  );
  for (const query of ['', '?min=0', '?window=1m'])
    t.regex((await send(`GET /counter/c/quota${query}`)).text, /^a quota requires max, limit or rate/);
  t.deepEqual(service.calls, []);
});

const AS_JSON = { accept: 'application/json' };

testBothPaths('an increment and a hold report the remaining quota in JSON', async (t, { send }) => {
  const json = async (request: string, body?: string) =>
    JSON.parse((await send(request, body, AS_JSON)).text);
  t.like(await json('POST /counter/c?limit=10/1m&max=8', '3'), {
    remaining: '5',
    limits: [{ policy: '1m', max: '10', used: '3', held: '0', remaining: '7', resetsInMs: 60_000 }],
  });
  const { remaining, limits } = await json('PUT /counter/c/holds/h?limit=10/1m&ttl=5s', '4');
  t.is(remaining, '3');
  t.like(await json('GET /counter/c/quota?limit=10/1m'), { remaining, limits });
  t.like(await json('POST /counter/c?max=9', '1'), { remaining: '1', limits: [] });
  t.like(await json('POST /counter/c?min=0', '1'), { value: '5', remaining: undefined });
});

testBothPaths('a spent quota names the policies that have no room', async (t, { send }) => {
  for (const [at, [query, expected]] of (
    [
      ['limit=5/1m&limit=9/day&rate=5/1s', ['1m', 'rate']],
      ['max=5&window=1h&limit=9/1m', ['1h']],
      ['max=6&saturate&limit=5/1m&limit=6/day', ['1m']],
      ['max=5', undefined],
    ] as const
  ).entries()) {
    await send(`POST /counter/c${at}?${query}`, '4');
    const { status, text } = await send(`POST /counter/c${at}?${query}`, '4', AS_JSON);
    t.deepEqual([status, JSON.parse(text)['violated-policies']], [409, expected], query);
  }
});
