import { responding } from '../../app/node/test-service.ts';
import { START, testBothPaths } from './both-paths.ts';

const HOLD = '/counter/c/holds/a';

testBothPaths('a hold reserves an amount until its commit counts a part of it', async (t, { send, json }) => {
  await send('POST /counter/c', '900');
  const placed = await json(`PUT ${HOLD}?max=1000&ttl=10s`, '40');
  const expiresAt = new Date(START + 10_000).toISOString();
  t.like(placed.json, {
    name: 'c',
    value: '900',
    held: '40',
    id: 'a',
    status: 'held',
    amount: '40',
    expiresAt,
  });
  t.like(placed.headers, {
    'counter-outcome': 'counted',
    'counter-held': '40',
    'hold-status': 'held',
    'hold-ttl-ms': '10000',
  });
  t.like(await json('POST /counter/c?max=1000', '70'), {
    status: 409,
    json: {
      code: 'out-of-bounds',
      detail: 'the value is 900, and holds reserve 40: adding 70 would exceed max=1000; nothing was changed',
      held: '40',
    },
  });
  for (const read of ['GET /counter/c', 'GET /counter/c/consistent_value'])
    t.like(await json(read), { json: { value: '900', held: '40' }, headers: { 'counter-held': '40' } });
  t.like(await send(`GET ${HOLD}`, '', { Accept: 'text/plain' }), {
    text: 'held',
    headers: { 'counter-outcome': undefined },
  });

  const headers = { 'counter-outcome': 'counted', 'counter-held': '0', 'hold-status': 'committed' };
  for (const attempt of ['first', 'retry'])
    t.like(await send(`POST ${HOLD}/commit`, '32'), { status: 200, text: '932', headers }, attempt);
  t.like(await json(`GET ${HOLD}`), {
    json: { status: 'committed', amount: '32', held: '0' },
    headers: { 'hold-ttl-ms': undefined },
  });
});

testBothPaths('a commit without a body counts the whole hold, and one of 0 nothing', async (t, { send }) => {
  for (const [id, body] of Object.entries({ a: '', b: '0' })) {
    await send(`PUT /counter/c/holds/${id}`, '7');
    t.like(await send(`POST /counter/c/holds/${id}/commit`, body), {
      text: '7',
      headers: { 'counter-held': '0' },
    });
  }
});

testBothPaths('a rejected hold stores nothing, so its ID can be used again', async (t, { send, json }) => {
  await send('PUT /counter/c/holds/other?limit=10/1m', '8');
  t.like(await json(`PUT ${HOLD}?limit=10/1m`, '3'), {
    status: 409,
    json: {
      code: 'quota-exceeded',
      detail: '0 of 10 in 1m are used, holds reserve 8, and this adds 3; nothing was changed',
      id: 'a',
      holdStatus: undefined,
    },
    headers: {
      'counter-outcome': 'refused',
      'counter-held': '8',
      'retry-after': '60',
      ratelimit: '"1m";r=2;t=60;a=2;w=60',
    },
  });
  t.like(await json(`GET ${HOLD}`), { status: 404, json: { code: 'hold-not-found' } });
  t.like(await send(`PUT ${HOLD}?limit=10/1m`, '2'), {
    status: 200,
    headers: { ratelimit: '"1m";r=0;t=60;a=0;w=60' },
  });
});

testBothPaths('a negative hold reserves stock above min', async (t, { send, json }) => {
  await send('PUT /counter/c', '5');
  t.like(await send(`PUT ${HOLD}?min=0`, '-4'), { text: '5', headers: { 'counter-held': '-4' } });
  t.is(
    (await send('POST /counter/c?min=0', '-2')).text,
    'the value is 5, and holds reserve -4: adding -2 would go below min=0; nothing was changed\n',
  );
  const wrongSign = await json(`POST ${HOLD}/commit`, '4');
  t.like(wrongSign, { status: 422, json: { code: 'hold-mismatch', holdStatus: 'held' } });
  t.regex(wrongSign.json.detail, /opposite sign/);
  t.is((await send(`POST ${HOLD}/commit`)).text, '1');
});

testBothPaths(
  'a retried hold succeeds only while it is live and has the same amount',
  async (t, { send, json, clock }) => {
    const place = `PUT ${HOLD}?limit=9/day&ttl=10s`;
    await send(place, '4');
    clock.now += 3_000;
    t.like(await send(place, '4', { 'Idempotency-Key': 'ignored', 'Idempotency-TTL': '1h' }), {
      status: 200,
      headers: { 'counter-held': '4', 'hold-ttl-ms': '7000' },
    });
    t.like(await json(place, '5'), { status: 422, json: { code: 'hold-mismatch' } });
    clock.now += 13 * 3_600_000;
    t.like(await json(place, '4'), {
      status: 409,
      json: { code: 'hold-ended', holdStatus: 'expired', held: '0' },
      headers: { 'hold-status': 'expired', 'counter-outcome': 'refused' },
    });
  },
);

testBothPaths(
  'a hold that has ended rejects the requests that contradict its status',
  async (t, { send, json }) => {
    for (const [id, ending, holdStatus, contradiction] of [
      ['a', 'POST /counter/c/holds/a/commit', 'committed', 'DELETE /counter/c/holds/a'],
      ['b', 'DELETE /counter/c/holds/b', 'voided', 'POST /counter/c/holds/b/commit'],
    ] as const) {
      const path = `/counter/c/holds/${id}`;
      await send(`PUT ${path}`, '4');
      for (const attempt of ['first', 'retry'])
        t.like(await send(ending), { status: 200, headers: { 'hold-status': holdStatus } }, attempt);
      const ended = { status: 409, json: { code: 'hold-ended', holdStatus, value: '4', held: '0' } };
      t.like(await json(contradiction), ended);
      t.like(await json(`POST ${path}/extend`), ended);
      t.like(await json(`PUT ${path}`, '4'), ended);
    }
    t.like(await json(`POST ${HOLD}/commit`, '3'), {
      status: 422,
      json: { holdStatus: 'committed', amount: '4' },
    });
  },
);

testBothPaths('a void or a commit that arrives first rejects the delayed hold', async (t, { send, json }) => {
  t.like(await json(`DELETE ${HOLD}`), { status: 200, json: { status: 'rejected', expiresAt: null } });
  const notFound = {
    status: 404,
    json: { code: 'hold-not-found' },
    headers: { 'counter-outcome': 'refused' },
  };
  t.like(await json('POST /counter/c/holds/b/commit'), notFound);
  for (const id of ['a', 'b'])
    t.like(await json(`PUT /counter/c/holds/${id}`, '1'), { status: 409, json: { holdStatus: 'rejected' } });
  t.like(await json('POST /counter/c/holds/c/extend'), notFound);
  t.is((await send('PUT /counter/c/holds/c', '1')).status, 200, 'an extension stores nothing');
});

testBothPaths('extending a hold never shortens it', async (t, { send, json, clock }) => {
  t.like(await send(`PUT ${HOLD}`, '1'), { headers: { 'hold-ttl-ms': '60000' } });
  clock.now += 56_000;
  t.like(await send(`POST ${HOLD}/extend?ttl=10s`), { headers: { 'hold-ttl-ms': '10000' } });
  t.like(await send(`POST ${HOLD}/extend?ttl=1s`), { status: 200, headers: { 'hold-ttl-ms': '10000' } });
  clock.now += 9_999;
  t.is((await json(`GET ${HOLD}`)).json.status, 'held');
  clock.now += 1;
  t.like(await send(`POST ${HOLD}/extend`), { status: 409, headers: { 'hold-status': 'expired' } });
});

testBothPaths(
  'the unreserved part of a commit must fit, unless it is forced',
  async (t, { send, json, clock }) => {
    await send(`PUT ${HOLD}?limit=10/1h`, '4');
    await send('PUT /counter/c/holds/late?limit=10/1h&ttl=1s', '4');
    clock.now += 1_000;
    await send('POST /counter/c?limit=10/1h', '5');
    for (const [id, holdStatus, reason] of [
      ['a', 'held', /reserves 4: commit at most that, or use \?force/],
      ['late', 'expired', /has expired or was ended by a delete: use \?force to count 6 anyway/],
    ] as const) {
      const rejected = await json(`POST /counter/c/holds/${id}/commit`, '6');
      // Waiting would not help: from now on, only a reserved or forced commit counts.
      const headers = { 'retry-after': undefined, 'counter-outcome': 'refused' };
      t.like(rejected, { status: 409, json: { code: 'out-of-bounds', holdStatus, held: '4' }, headers });
      t.regex(rejected.json.detail, reason);
    }
    t.is((await send(`POST ${HOLD}/commit`, '4')).text, '9');
    t.is((await send('POST /counter/c/holds/late/commit?force', '6')).text, '15');
  },
);

testBothPaths('errors name a delete as a possible cause of an expired hold', async (t, { send }) => {
  await send(`PUT ${HOLD}?max=10`, '4');
  await send('DELETE /counter/c');
  await send('POST /counter/c', '9');
  for (const request of [`POST ${HOLD}/commit`, `POST ${HOLD}/extend`])
    t.regex((await send(request)).text, /the hold "a" has expired or was ended by a delete/);
});

testBothPaths(
  'Idempotency-TTL shortens the time for which a hold is remembered',
  async (t, { send, json, clock }) => {
    await send(`PUT ${HOLD}?ttl=1s`, '1', { 'Idempotency-TTL': '2m' });
    await send('PUT /counter/c/holds/b?ttl=1s', '1');
    clock.now += 120_999;
    t.is((await json(`GET ${HOLD}`)).json.status, 'expired');
    clock.now += 1;
    t.is((await send(`GET ${HOLD}`)).status, 404);
    t.is((await json('GET /counter/c/holds/b')).json.status, 'expired');
  },
);

testBothPaths('an ID is any percent-encoded text, apart from idempotency keys', async (t, { send, json }) => {
  await send('POST /counter/c', '1', { 'Idempotency-Key': 'commit' });
  for (const id of ['commit', 'a/b c?%', `${'é'.repeat(127)}x`]) {
    t.like(await json(`PUT /counter/c/holds/${encodeURIComponent(id)}`, '1'), { status: 200, json: { id } });
    t.is((await send(`POST /counter/c/holds/${encodeURIComponent(id)}/commit`)).status, 200);
  }
  t.is((await json('GET /counter/%63/holds/%63ommit')).json.status, 'committed');
  t.is((await send('GET /counter/d/holds/commit')).status, 404, 'an ID belongs to one counter');
});

const BAD_REQUESTS = [
  [`PUT ${HOLD}`, '0', /^the amount in the body must not be 0/],
  [`PUT ${HOLD}`, '', /^the body must be an integer/],
  [`PUT ${HOLD}`, '9'.repeat(31), /^the body may have at most 30 digits/],
  [`PUT ${HOLD}`, '-1', /^a negative amount requires a lower bound, like \?min=0/],
  [`PUT ${HOLD}?min=0&limit=5/1m`, '-1', /^limit does not allow a hold with a negative amount/],
  [`PUT ${HOLD}?min=0&rate=5/1m`, '-1', /^rate does not allow a negative amount/],
  [`PUT ${HOLD}?max=5&saturate`, '1', /^unknown query parameter "saturate"/],
  [`PUT ${HOLD}?ttl=999ms`, '1', /^ttl must be a duration from 1s to 1d/],
  [`PUT ${HOLD}?ttl=86401s`, '1', /^ttl must be a duration from 1s to 1d/],
  [`PUT ${HOLD}?ttl=60`, '1', /^ttl must be a duration/],
  [`PUT ${HOLD}?ttl=1s&ttl=2s`, '1', /^ttl may be given only once/],
  ['PUT /counter/c/holds/', '1', /^a hold's ID must have 1 to 255 bytes; this one has 0/],
  [
    `PUT /counter/c/holds/${'%C3%A9'.repeat(128)}`,
    '1',
    /^a hold's ID must have 1 to 255 bytes; this one has 256/,
  ],
  ['PUT /counter/c/holds/%ff', '1', /^a hold's ID must be UTF-8/],
  ['PUT /counter/c/holds/100%', '1', /^a hold's ID must be UTF-8, percent-encoded/],
  [`POST ${HOLD}/commit`, '1.5', /^the body must be an integer/],
  [`POST ${HOLD}/commit?force=false`, '', /^force takes no value/],
  [`POST ${HOLD}/commit?max=5`, '', /^unknown query parameter "max"; expected force/],
  [`POST ${HOLD}/extend?ttl=2d`, '', /^ttl must be a duration from 1s to 1d/],
  [`POST ${HOLD}/extend`, '5m', /^the body must be empty/],
  [`DELETE ${HOLD}`, '1', /^the body must be empty/],
  [`DELETE ${HOLD}?force`, '', /^unknown query parameter "force"/],
] as const;

testBothPaths(
  'an invalid request for a hold gets a 400 that names the parameter',
  async (t, { send, service }) => {
    for (const [request, body, message] of BAD_REQUESTS) {
      const { status, text, headers } = await send(request, body);
      t.deepEqual([status, headers['counter-outcome']], [400, 'not-counted'], request);
      t.regex(text, message);
    }
    t.regex((await send(`PUT ${HOLD}`, '1', { 'Idempotency-TTL': '1m' })).text, /^Idempotency-TTL must be/);
    t.like(await send(`POST ${HOLD}`, '1'), { status: 405, headers: { allow: 'PUT, HEAD, GET, DELETE' } });
    t.deepEqual(service.calls, []);
  },
);

testBothPaths(
  'a failed write to a hold has the outcome unknown, and a failed read is a 503',
  async (t, { send }) => {
    for (const [name, status] of Object.entries({ unavailable: 503, unknown: 520 })) {
      const path = `/counter/${name}/holds/a`;
      const failed = { status, headers: { 'counter-outcome': 'unknown' } };
      t.like(await send(`PUT ${path}`, '1'), failed);
      for (const request of [`POST ${path}/commit`, `POST ${path}/extend`, `DELETE ${path}`])
        t.like(await send(request), failed, request);
      t.like(await send(`GET ${path}`), { status: 503, headers: { 'counter-outcome': undefined } });
    }
  },
  {
    intercept: responding(({ counter }) =>
      counter === 'unknown' ? { type: 'unknown' } : { type: 'unavailable', reason: 'no majority' },
    ),
  },
);

testBothPaths(
  'holds count toward a max that happens to be the largest 64-bit integer',
  async (t, { send }) => {
    const max = 2n ** 63n - 1n;
    await send(`PUT ${HOLD}?max=${max}`, `${max}`);
    t.like(await send(`POST /counter/c?max=${max}`, '1'), { status: 409 });
  },
);

testBothPaths(
  'if only holds are in the way, Retry-After is no later than their expiry',
  async (t, { send }) => {
    const waitFor = async (request: string, amount: string) => {
      const { status, headers } = await send(request, amount);
      t.is(status, 409);
      return headers['retry-after'];
    };
    for (const [at, bounds] of ['limit=10/1h', 'max=10&expire=1h', 'max=10&window=1h'].entries()) {
      const counter = `/counter/c${at}`;
      await send(`POST ${counter}?${bounds}`, '2');
      await send(`PUT ${counter}/holds/a?${bounds}&ttl=4s`, '3');
      await send(`PUT ${counter}/holds/b?${bounds}&ttl=8s`, '4');
      t.is(await waitFor(`POST ${counter}?${bounds}`, '8'), '8', bounds);
      t.is(await waitFor(`PUT ${counter}/holds/c?${bounds}`, '8'), '8', bounds);
      t.is(await waitFor(`POST ${counter}?${bounds}`, '9'), '3600', bounds);
      await send(`POST ${counter}/holds/b/commit`);
      t.is(await waitFor(`POST ${counter}?${bounds}`, '8'), '3600', bounds);
    }
    await send('PUT /counter/brief/holds/a?limit=1/2s&ttl=8s', '1');
    t.is(await waitFor('POST /counter/brief?limit=1/2s', '1'), '2');
  },
);

testBothPaths(
  'if holds and a shorter limit are in the way, Retry-After is the later of their ends',
  async (t, { send }) => {
    const cases = [
      ['limit=10/1h&rate=1/1s&burst=10', '8'],
      ['limit=10/1h&rate=1/10s&burst=10', '70'],
      ['limit=10/1h&limit=8/20s', '20'],
      ['max=10&expire=1h&limit=8/20s', '20'],
    ];
    for (const [at, [bounds, wait]] of cases.entries()) {
      await send(`POST /counter/c${at}?${bounds}`, '2');
      await send(`PUT /counter/c${at}/holds/a?${bounds}&ttl=8s`, bounds?.includes('rate') ? '8' : '6');
      const reply = await send(`POST /counter/c${at}?${bounds}`, '7');
      t.like(reply, { status: 409, headers: { 'retry-after': wait } }, bounds);
    }
  },
);

testBothPaths(
  'if holds fill a bound of a counter without a TTL, Retry-After is their expiry',
  async (t, { send }) => {
    for (const [bounds, sign] of [
      ['max=10', ''],
      ['min=-10', '-'],
    ]) {
      const counter = `/counter/c${sign}`;
      const rejection = async (request: string, amount: number) => {
        const { status, headers } = await send(`${request}?${bounds}`, `${sign}${amount}`);
        return [status, headers['quorate-error'], headers['retry-after']];
      };
      await send(`POST ${counter}?${bounds}`, `${sign}2`);
      await send(`PUT ${counter}/holds/a?${bounds}&ttl=8s`, `${sign}7`);
      t.deepEqual(await rejection(`POST ${counter}`, 8), [409, 'out-of-bounds', '8'], bounds);
      t.deepEqual(await rejection(`PUT ${counter}/holds/b`, 8), [409, 'out-of-bounds', '8'], bounds);
      t.deepEqual(await rejection(`POST ${counter}`, 9), [409, 'out-of-bounds', undefined], bounds);
    }
  },
);

testBothPaths("a replayed rejection doesn't wait for holds that aren't in its way", async (t, { send }) => {
  await send('PUT /counter/c/holds/large?max=10&ttl=8s', '7');
  await send('PUT /counter/c/holds/small?max=10&ttl=8s', '1');
  const rejection = async () => {
    const body = JSON.stringify({ counters: [{ name: 'c', amount: 5, max: 10 }] });
    const { status, headers } = await send('POST /counters?all&hold=cart&ttl=8s', body);
    return [status, headers['retry-after']];
  };
  t.deepEqual(await rejection(), [409, '8']);
  await send('DELETE /counter/c/holds/large');
  t.deepEqual(await rejection(), [409, undefined]);
});
