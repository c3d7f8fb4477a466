import { randomUUID } from 'node:crypto';
import type { OutgoingHttpHeaders } from 'node:http';
import test from 'ava';
import { uuidAt } from '../../../testbed/uuids.ts';
import { responding } from '../../app/node/test-service.ts';
import { FakeCluster } from '../../client/fake-cluster.ts';
import { START_TIME } from '../../fake-clock.ts';
import { START, testBothPaths } from './both-paths.ts';
import { ask, keyError, serve } from './harness.ts';

const now = () => `${uuidAt(START_TIME, 7)}/1`;
const keyed = (key: string | string[]) => ({ 'Idempotency-Key': key });
/** The bytes of `text` in UTF-8, one per character, as they appear in a header. */
const utf8 = (text: string) => Buffer.from(text).toString('latin1');

testBothPaths('any text is a key, and a retry does not count again', async (t, { send }) => {
  const old = uuidAt(START - 30 * 86_400_000, 7);
  // The last byte of "à" is a no-break space in Latin-1, so trimming it would turn these two keys into one.
  const nonAscii = [utf8('à'), utf8('à').slice(0, 1)];
  const keys = ['1', 'order 7/a', 'Order 7/a', randomUUID(), old, 'x'.repeat(255), '"', '"a"b"', ...nonAscii];
  for (const attempt of ['first', 'retry'])
    for (const [at, key] of keys.entries())
      t.is((await send('POST /counter/c', '1', keyed(key))).text, `${at + 1}`, `${attempt}: ${key}`);
  t.like(await send('POST /counter/c', '2', keyed('1')), {
    status: 422,
    headers: { 'quorate-error': 'key-reused', 'counter-outcome': 'unknown' },
  });
  t.is((await send('POST /counter/d', '2', keyed('1'))).text, '2', 'a key belongs to one counter');
});

testBothPaths('quotes, trailing whitespace and the X- prefix do not change a key', async (t, { send }) => {
  for (const headers of [
    keyed('a"b\\'),
    keyed('"a\\"b\\\\"'),
    keyed('a"b\\ \t'),
    { 'X-Idempotency-Key': 'a"b\\' },
    { 'X-Idempotency-Key': 'a"b\\', ...keyed('"a\\"b\\\\"') },
  ])
    t.is((await send('POST /counter/c', '1', headers)).text, '1', JSON.stringify(headers));
});

const numbered = (text: string | string[]) => ({ 'Idempotency-Sequence': text });

testBothPaths('a sequence remembers its last response', async (t, { send }) => {
  const uuid = uuidAt(START, 7);
  const add = (text: string) => send('POST /counter/c', '1', numbered(text));
  t.is((await add(`${uuid}/1`)).text, '1');
  for (const text of [`${uuid}/12`, `${uuid}/12 `, `${uuid.toUpperCase()}/12`])
    t.is((await add(text)).text, '2');
  t.is((await add(`${uuid}/1`)).headers['quorate-error'], 'key-superseded');
  t.is((await add(`${uuidAt(START - 3_600_000, 7)}/1`)).headers['quorate-error'], 'key-too-old');
});

testBothPaths('a key that looks like a sequence is a key', async (t, { send }) => {
  let total = 0;
  for (const age of [0, 3 * 3_600_000, -60_000])
    for (const line of [3, 1, 2]) {
      total += 10;
      for (const _attempt of [1, 2])
        t.is(
          (await send('POST /counter/c', '10', keyed(`${uuidAt(START - age, 7)}/${line}`))).text,
          `${total}`,
        );
    }
});

testBothPaths('an invalid sequence gets 400, and changes nothing', async (t, { send }) => {
  const sequence = `${uuidAt(START, 7)}/1`;
  for (const headers of [
    numbered('order-7/1'),
    numbered(''),
    numbered([sequence, sequence]),
    { ...numbered(sequence), ...keyed('a') },
    { ...numbered(sequence), 'Idempotency-TTL': '1h' },
  ])
    t.is((await send('POST /counter/c', '1', headers)).status, 400, JSON.stringify(headers));
  const all = '{"counters": [{"name": "c", "amount": 1}]}';
  t.is((await send('POST /counters?all', all, numbered(sequence))).status, 400);
  t.is((await send('POST /counter/c', '1', numbered(sequence))).text, '1');
});

testBothPaths(
  "a key is remembered for its Idempotency-TTL, up to the node's retention",
  async (t, { send, clock }) => {
    for (const [name, ttl, retention] of [
      ['default', {}, 3_600_000],
      ['shorter', { 'Idempotency-TTL': '2m' }, 120_000],
      ['longest', { 'Idempotency-TTL': '1h' }, 3_600_000],
    ] as const) {
      await send(`POST /counter/${name}`, '1', { ...keyed('a'), ...ttl });
      clock.now += retention - 1;
      const retry = await send(`POST /counter/${name}`, '1', { ...keyed('a'), 'Idempotency-TTL': '5m' });
      t.is(retry.text, '1', name);
      clock.now += 1;
      t.is((await send(`POST /counter/${name}`, '1', keyed('a'))).text, '2', name);
    }
  },
  { keyRetention: 3_600_000 },
);

testBothPaths(
  'an Idempotency-TTL that the node cannot honor is rejected, and the error names the longest that it can',
  async (t, { send }) => {
    const all = '{"counters": [{"name": "c", "amount": 1}]}';
    const attempt = async (request: string, body: string, key: string, ttl: string) => {
      const sent = { ...keyed(key), 'Idempotency-TTL': ttl, Accept: 'application/json' };
      const { status, headers, text } = await send(request, body, sent);
      return `${status} ${headers['counter-outcome']} ${JSON.parse(text).maxRetention}`;
    };
    for (const [request, body] of [
      ['POST /counter/c', '1'],
      ['PUT /counter/c', '1'],
      ['DELETE /counter/c', ''],
      ['PUT /counter/c/holds/h', '1'],
      ['POST /counter/c/holds/h/commit', ''],
      ['POST /counters', 'c 1'],
      ['POST /counters?all', all],
      ['POST /counters?all&hold=h', all],
    ] as const) {
      // A job's hold may always ask for an hour.
      const [longest, tooLong] = request.includes('hold') ? ['1h', '61m'] : ['2m', '120001ms'];
      t.is(await attempt(request, body, 'a', '3d'), `400 not-counted ${longest}`, request);
      // Another node may have a longer retention.
      t.is(await attempt(request, body, 'a', tooLong), `400 unknown ${longest}`, request);
    }
    t.regex(await attempt('PUT /counter/c/holds/h', '1', 'a', '1h'), /^200 /);
    t.regex(await attempt('POST /counter/c/holds/h/commit', '', 'a', '1h'), /^200 /);
    t.is((await send('POST /counter/c', '1', keyed('a'))).text, '2');
  },
  { keyRetention: 120_000 },
);

testBothPaths('a batch applies its key and Idempotency-TTL to each counter', async (t, { send, clock }) => {
  const batch = async (body: string) =>
    (await send('POST /counters', body, { ...keyed('order 7'), 'Idempotency-TTL': '2m' })).text;
  t.is(await batch('a 1\nb 2\n'), 'a 1\nb 2\n');
  t.is(await batch('a 1\nb 2\nc 3\n'), 'a 1\nb 2\nc 3\n');
  t.regex(await batch('a 5\n'), /^a unknown key-reused /);
  clock.now += 120_000;
  t.is(await batch('a 5\n'), 'a 6\n');
});

testBothPaths('an invalid key gets a 400 that names the header', async (t, { send, service }) => {
  for (const [headers, message] of [
    [keyed(''), /^an Idempotency-Key must have 1 to 255 bytes; this one has 0/],
    [keyed('""'), /^an Idempotency-Key must have 1 to 255 bytes; this one has 0/],
    [keyed(utf8('é'.repeat(128))), /^an Idempotency-Key must have 1 to 255 bytes; this one has 256/],
    [keyed(['a', 'b']), /^Idempotency-Key may be given only once/],
    [keyed(['a', 'a']), /^Idempotency-Key may be given only once/],
    [{ 'X-Idempotency-Key': ['a', 'b'] }, /^X-Idempotency-Key may be given only once/],
    [{ ...keyed('a'), 'X-Idempotency-Key': 'b' }, /^Idempotency-Key and X-Idempotency-Key must not differ/],
    [{ 'Idempotency-TTL': '10m' }, /^Idempotency-TTL requires an Idempotency-Key/],
    ...['119s', '600', '', ['5m', '5m']].map((ttl) => [
      { ...keyed('a'), 'Idempotency-TTL': ttl },
      /^Idempotency-TTL must be a duration of at least 2m/,
    ]),
  ] as [OutgoingHttpHeaders, RegExp][]) {
    for (const request of ['POST /counter/c', 'PUT /counter/c', 'DELETE /counter/c', 'POST /counters']) {
      const body = request.endsWith('s') ? 'c 1' : '1';
      const reply = await send(request, request.startsWith('DELETE') ? '' : body, headers);
      t.like(reply, { status: 400, headers: { 'counter-outcome': 'not-counted' } }, request);
      t.regex(reply.text, message);
    }
  }
  t.deepEqual(service.calls, []);
});

test('a retry at another node gets the same status, body and headers for 24 hours', async (t) => {
  const cluster = await FakeCluster.start(t, 2);
  const send = async (node: number, method: string, query: string, key: string) => {
    const port = Number(new URL(cluster.urls[node] ?? '').port);
    const sent = { body: '5', headers: { 'Idempotency-Key': key } };
    const { status, text, headers } = await ask(port, method, `/counter/c${query}`, sent);
    return {
      status,
      text,
      headers: {
        ...headers,
        date: undefined,
        'counter-slot': undefined,
        'counter-node': undefined,
        'idempotent-replayed': undefined,
      },
    };
  };
  const requests = [
    [
      'POST',
      '?limit=9/1m',
      200,
      { ratelimit: '"1m";r=4;t=60;a=4;w=60', 'ratelimit-policy': '"1m";q=9;w=60' },
    ],
    ['POST', '?limit=9/1m', 409, { ratelimit: '"1m";r=4;t=60;a=4;w=60', 'retry-after': '60' }],
    ['POST', '?max=7&saturate', 200, { 'counter-applied': '2' }],
    ['PUT', '?ttl=30s', 200, { 'counter-ttl-ms': '30000' }],
    ['DELETE', '', 200, {}],
  ] as const;
  const sendAll = async (node: number, time: number) => {
    cluster.now = time;
    const replies = [];
    for (const [at, [method, query]] of requests.entries())
      replies.push(await send(node, method, query, `${at}`));
    return replies;
  };
  const first = await sendAll(0, START);
  t.like(
    first,
    requests.map(([, , status, headers]) => ({ status, headers: { ...headers, date: undefined } })),
  );
  // Only the wait of a rejection changes. See replays.slow.test.ts.
  const lasting = (replies: typeof first) => replies.map((one) => (one.status === 409 ? one.status : one));
  for (const [delay, wait] of [
    [5_000, '55'],
    [86_399_999, undefined],
  ] as const) {
    const replies = await sendAll(1, START + delay);
    t.deepEqual(lasting(replies), lasting(first));
    t.like(replies[1]?.headers, { 'retry-after': wait, 'quorate-error': 'quota-exceeded' });
  }
});

for (const [verdict, status, outcome, type] of [
  ['reused', 422, 'unknown', '/problems/key-reused'],
  ['superseded', 409, 'unknown', '/problems/key-superseded'],
  ['too old', 409, 'unknown', '/problems/key-too-old'],
  ['too many keys', 503, 'unknown', '/problems/too-many-keys'],
] as const) {
  test(`a key with the verdict "${verdict}" returns ${status} and the cluster time`, async (t) => {
    const { port } = await serve(t, {
      intercept: responding(() => keyError(verdict)),
    });
    const headers = { 'Idempotency-Key': now(), Accept: 'application/json' };
    const answer = await ask(port, 'POST', '/counter/c', { body: '5', headers });
    t.is(answer.status, status);
    t.is(answer.headers['counter-outcome'], outcome);
    const problem = JSON.parse(answer.text);
    t.is(problem.type, type);
    t.is(Date.parse(problem.time), START_TIME);
  });
}

test('a sequence from the future returns 400 and the cluster time', async (t) => {
  const { port, service } = await serve(t);
  const headers = { 'Idempotency-Sequence': `${uuidAt(START_TIME + 60_000, 7)}/1` };
  const answer = await ask(port, 'POST', '/counter/c', { body: '5', headers });
  t.is(answer.status, 400);
  t.regex(answer.text, /^the sequence's timestamp is ahead of this node's clock \(20\d\d-/);
  const json = { ...headers, Accept: 'application/json' };
  const problem = JSON.parse((await ask(port, 'POST', '/counter/c', { body: '5', headers: json })).text);
  t.is(problem.type, '/problems/key-ahead');
  t.is(Date.parse(problem.time), START_TIME);
  t.deepEqual(service.calls, []);
});

test('if the horizon is ahead of the clock, keys are checked against it, and key errors report it', async (t) => {
  const keyTime = START_TIME + 48 * 3_600_000;
  const { port, service } = await serve(t);
  service.run({ type: 'horizon', horizon: keyTime - 1 });
  const send = async (time: number) => {
    const headers = { 'Idempotency-Sequence': `${uuidAt(time, 7)}/1`, Accept: 'application/json' };
    return JSON.parse((await ask(port, 'POST', '/counter/c', { body: '5', headers })).text);
  };
  const time = new Date(keyTime).toISOString();
  t.like(await send(keyTime), { value: '5' });
  t.like(await send(service.now), { code: 'key-too-old', time });
  t.like(await send(keyTime + 60_000), { code: 'key-ahead', time });
});

test('a keyed request that was not attempted has outcome unknown, since an earlier attempt may have applied', async (t) => {
  const { port } = await serve(t, {
    intercept: responding(() => ({ type: 'unavailable', reason: 'no majority' })),
  });
  const headers = { 'Idempotency-Sequence': now() };
  for (const method of ['POST', 'PUT', 'DELETE']) {
    const answer = await ask(port, method, '/counter/c', { body: '5', headers });
    t.is(answer.status, 503);
    t.is(answer.headers['counter-outcome'], 'unknown');
  }
  t.is(
    (await ask(port, 'POST', '/counters', { body: 'c 5', headers })).text,
    'c unknown unavailable no majority\n',
  );
  t.is(
    (await ask(port, 'POST', '/counter/c?max=9', { body: '5' })).headers['counter-outcome'],
    'not-counted',
  );
  const ahead = { 'Idempotency-Sequence': `${uuidAt(START_TIME + 60_000, 7)}/1` };
  const rejected = await ask(port, 'POST', '/counter/c', { body: '5', headers: ahead });
  t.is(rejected.headers['counter-outcome'], 'unknown');
});
