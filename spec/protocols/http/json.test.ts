/** JSON request bodies. Each is another spelling of a request with query parameters and a plain body. */
import test from 'ava';
import { COUNTERS_PER_BATCH, MAX_DIGITS, MAX_OPERATION_DIGITS } from '../../../src/base/limits.ts';
import { JSON_TOKENS_PER_COUNTER } from '../../../src/protocols/http/json.ts';
import { BOUNDS_PER_TURN } from '../../../src/protocols/http/routes/batches.ts';
import { testBothPaths } from './both-paths.ts';
import { ask, serve } from './harness.ts';

const HOLD = '/counter/c/holds/h';
const BIG = '9007199254740993';

/** A request, its query and plain body, and the same as JSON. */
const SPELLINGS = [
  ['POST /counter/c', '', '5', '{"amount":5}'],
  ['POST /counter/c', '', '5', '\n { "amount": "5", "saturate": false, "limit": [] }\n'],
  ['POST /counter/c', 'min=-9&max=9&saturate', '-2', '{"saturate":true,"max":"9","min":-9,"amount":-2}'],
  [
    'POST /counter/c',
    'limit=9/1m&limit=99/month&anchor=15&zone=Etc/GMT%2B5&rate=5/1s&burst=7&expire=1h',
    '1',
    '{"amount":1,"limit":["9/1m","99/month"],"anchor":15,"zone":"Etc/GMT+5","rate":"5/1s","burst":7,"expire":"1h"}',
  ],
  ['PUT /counter/c', 'ttl=1m&ifeq=0', '7', '{"value":7,"ttl":"1m","ifeq":0}'],
  [`PUT ${HOLD}`, 'max=9&window=1h&ttl=5m', '4', '{"amount":4,"max":9,"window":"1h","ttl":"5m"}'],
  [`POST ${HOLD}/commit`, 'force', '6', '{"amount":6,"force":true}'],
  [`POST ${HOLD}/commit`, '', '', '{}'],
  [`POST ${HOLD}/extend`, 'ttl=1h', '', '{"ttl":"1h"}'],
  [`DELETE ${HOLD}`, '', '', '{}'],
  ['POST /counters', 'expire=1h', 'c 5', '{"counters":[{"name":"c","amount":5}],"expire":"1h"}'],
] as const;

testBothPaths('a JSON body produces the same operation as a query', async (t, { send, service }) => {
  for (const [request, query, plain, json] of SPELLINGS) {
    service.calls.length = 0;
    await send(`${request}?${query}`, plain);
    const { headers } = await send(request, json);
    t.is(service.calls.length, 2, json);
    t.is(service.calls[1], service.calls[0], json);
    t.regex(`${headers['content-type']}`, /json$/, json);
  }
});

testBothPaths('a retry may use another spelling', async (t, { json }) => {
  const key = { 'Idempotency-Key': 'k' };
  const counted = { status: 200, json: { value: '5' } };
  t.like(await json('POST /counter/c?max=9', '5', key), counted);
  t.like(await json('POST /counter/c', '{"max": "9", "amount": 5}', key), counted);
  t.like(await json('POST /counter/c?max=9', '{"amount": "5"}', key), counted);
  const batch = await json('POST /counters', '{"counters": [{"name": "c", "amount": 5, "max": 9}]}', key);
  t.like(batch.json.counters, [{ outcome: 'counted', value: '5' }]);
  t.is((await json('POST /counter/c', '{"amount": 6, "max": 10}', key)).status, 422);
});

testBothPaths('integers beyond 2^53 are exact', async (t, { json }) => {
  t.is((await json('POST /counter/a', `{"amount": ${BIG}}`)).json.value, BIG);
  t.is((await json('POST /counter/b', `{"amount": "${BIG}", "max": ${BIG}}`)).json.value, BIG);
  t.is((await json('POST /counter/c', `{"amount": ${BIG}, "max": 9007199254740992}`)).status, 409);
  t.is((await json('POST /counter/d', `{"amount": ${'9'.repeat(1_000)}}`)).json.value, '9'.repeat(1_000));
  for (const [name, query] of [
    ['e', ''],
    ['f', 'all'],
  ]) {
    const reply = await json(
      `POST /counters?${query}`,
      `{"counters": [{"name": "${name}", "amount": ${BIG}}]}`,
    );
    t.like(reply.json.counters, [{ value: BIG }]);
  }
});

testBothPaths('the body decides the format, unless Accept has a preference', async (t, { send }) => {
  const type = { 'Content-Type': 'application/json' };
  t.is((await send('POST /counter/c', '5', type)).text, '5');
  t.is((await send('GET /counter/c/value', '', type)).text, '5');
  t.is((await send('GET /counter/c/consistent_value', '', type)).text, '5');
  t.is((await send('POST /counter/c', '{"amount": 1}', { ...type, Accept: 'text/plain' })).text, '6');
  for (const Accept of ['*/*', 'text/html, */*;q=0.8']) {
    const { text } = await send('POST /counter/c', '{"amount": 0}', { 'Content-Type': 'text/plain', Accept });
    t.like(JSON.parse(text), { name: 'c', value: '6' });
  }
});

const TOO_LONG = '9'.repeat(MAX_OPERATION_DIGITS + 1);

const INVALID = [
  ['POST /counter/c', '{"amount": -0}', /^amount must be a non-negative integer .*; got "-0"/],
  ['POST /counter/c', '{"amount": "+5"}', /^amount must be a non-negative integer .*; got "\+5"/],
  ['POST /counter/c', `{"amount": ${'9'.repeat(MAX_DIGITS + 1)}}`, /^amount may have at most/],
  ['POST /counter/c', `{"amount": ${TOO_LONG}, "min": 0}`, /^amount may have at most/],
  ['PUT /counter/c', `{"value": ${TOO_LONG}}`, /^value may have at most/],
  [`PUT ${HOLD}`, `{"amount": ${TOO_LONG}}`, /^amount may have at most/],
  [`PUT ${HOLD}`, '{"amount": 0}', /^amount must not be 0/],
  [`POST ${HOLD}/commit`, `{"amount": ${TOO_LONG}}`, /^amount may have at most/],
  ['POST /counters', '{"counters": [{"name": "a", "amount": -0}]}', /^counters\[0\]: amount must be/],
  [
    'POST /counters',
    `{"counters": [{"name": "a", "amount": ${TOO_LONG}, "min": 0}]}`,
    /^counters\[0\]: amount may have at most/,
  ],
  [
    'POST /counters?expire=1h',
    `{"counters": [{"name": "a", "amount": ${TOO_LONG}}]}`,
    /^amount may have at most/,
  ],
  ['POST /counter/c', '{"amount": 1, "max": "\\u00e9"}', /^max must be an integer .*; got "\\u00e9"/],
  ['POST /counter/c', '{}', /^amount is required/],
  ['POST /counter/c', '{"amount": 5', /^the body is not JSON: .*; expected a JSON object like \{"amount": 5/],
  ['POST /counter/c', '{"amount": 5, "most": 9}', /^unknown field "most"; expected amount, min, max,/],
  ['POST /counter/c', '{"amount": 5, "__proto__": {"max": 9}}', /^unknown field "__proto__"/],
  ['POST /counter/c', '{"amount": 5, "max": 1, "m\\u0061x": 9}', /^the field "max" may be given only once/],
  [
    'POST /counter/c?max=9',
    '{"amount": 5, "max": 9}',
    /^max is given both as a query parameter and as a field/,
  ],
  [
    'POST /counter/c',
    '{"amount": 5, "window": "1s", "expire": "1s"}',
    /^window and expire cannot be combined/,
  ],
  ['POST /counter/c', '{"amount": -1}', /^a negative amount requires a lower bound, .*"min": 0 in JSON/],
  ['POST /counter/c', '{"amount": 5, "max": null}', /^max must be a string or an integer/],
  ['POST /counter/c', '{"amount": 5, "max": [9]}', /^max must be a string or an integer/],
  ['POST /counter/c', '{"amount": 5, "limit": [{"max": 9}]}', /^limit must be a string like "100\/60s"/],
  ['POST /counter/c', '{"amount": 5, "rate": {"count": 9}}', /^rate must be a string like "10\/1s"/],
  ['POST /counter/c', '{"amount": 5, "max": 9.5}', /^max must be an integer/],
  ['POST /counter/c', '{"amount": 5, "max": 9, "saturate": "no"}', /^saturate must be true or false/],
  ['POST /counter/c', '{"amount": 5, "max": "9&saturate"}', /^max must be an integer/],
  ['POST /counter/c', '{"amount": 1e3}', /^amount must be an integer .*; got "1e3"/],
  ['PUT /counter/c', '{"amount": 5}', /^unknown field "amount"; expected value, ttl, ifeq/],
  [`PUT ${HOLD}`, '{"amount": 5, "ttl": 60}', /^ttl must be a duration/],
  [`POST ${HOLD}/commit`, '{"amount": ""}', /^amount must be an integer/],
  [`DELETE ${HOLD}`, '{"amount": 5}', /^unknown field "amount"; expected none/],
  ['POST /counters', '{"counters": []}', /^counters must be a list of 1 to 1000/],
  [
    'POST /counters',
    '[{"name": "a", "amount": 1}]',
    /^the body is a list; expected a JSON object like \{"counters"/,
  ],
  ['POST /counters', '{}', /^counters must be a list of 1 to 1000/],
  ['POST /counters', '{"items": [{"name": "a", "amount": 1}]}', /^unknown field "items"; expected counters/],
  ['POST /counters', '{"counters": [5]}', /^counters\[0\]: a counter is a number; expected/],
  ['POST /counters', '{"counters": [], "max": 1}', /^unknown field "max"/],
  ['POST /counters', '{"counters": [], "hold": "h"}', /^hold requires all/],
  ['POST /counters?all', '{"counters": [], "all": false}', /^all is given both/],
  [
    'POST /counters',
    '{"counters": [{"name": "a", "amount": 1}, {"name": "a", "amount": -1}]}',
    /^counters\[1\]: a negative amount requires a lower bound/,
  ],
  [
    'POST /counters',
    `{"counters": [{"name": "a", "amount": 1, "max": "1${' '.repeat(5_000)}"}]}`,
    /^counters\[0\]: max may have at most/,
  ],
  [
    'POST /counters',
    `{"counters": [${'1,'.repeat(COUNTERS_PER_BATCH * JSON_TOKENS_PER_COUNTER)}1]}`,
    /^the body may have at most/,
  ],
] as const;

testBothPaths(
  'an invalid field is a 400 that names it, and changes nothing',
  async (t, { send, service }) => {
    for (const [request, body, says] of INVALID) {
      const { status, headers, text } = await send(request, body);
      t.deepEqual([status, headers['counter-outcome']], [400, 'not-counted'], body);
      t.regex(JSON.parse(text).detail, says);
      t.is(text.split('nothing was changed').length, 2, text);
    }
    t.deepEqual(service.calls, []);
  },
);

async function batch(port: number, body: object, headers = {}) {
  return JSON.parse((await ask(port, 'POST', '/counters', { body: JSON.stringify(body), headers })).text);
}

test('each counter in a batch has its own bounds and its own outcome', async (t) => {
  const { port } = await serve(t);
  const counters = [
    { name: 'a/é', amount: 5 },
    { name: 'b', amount: 5, max: 4 },
    { name: 'c', amount: 5, max: 4, saturate: true },
    { name: 'd', amount: 5, limit: '4/day' },
    { name: 'e', amount: -5, min: -5 },
  ];
  t.like((await batch(port, { counters })).counters, [
    { name: 'a/é', outcome: 'counted', value: '5' },
    { name: 'b', outcome: 'refused', code: 'out-of-bounds' },
    { name: 'c', outcome: 'counted', value: '4', applied: '4' },
    { name: 'd', outcome: 'refused' },
    { name: 'e', outcome: 'counted', value: '-5' },
  ]);
});

test('with a key, a counter with bounds may appear only once in a batch', async (t) => {
  const { port, service } = await serve(t);
  const counters = [
    { name: 'a', amount: 1 },
    { name: 'a', amount: 1, max: 1 },
  ];
  for (const order of [counters, counters.toReversed()])
    t.regex((await batch(port, { counters: order }, { 'Idempotency-Key': 'k' })).detail, /got "a" twice/);
  t.deepEqual(service.calls, []);
});

test('a full batch can have every field, and is parsed over many turns', async (t) => {
  let turn = 0;
  let immediate = setImmediate(function next() {
    turn += 1;
    immediate = setImmediate(next);
  });
  t.teardown(() => clearImmediate(immediate));
  const turns = new Set<number>();
  let isParsing = true;
  const clock = {
    get now() {
      if (isParsing) turns.add(turn);
      return 1_800_000_000_000;
    },
  };
  const { port } = await serve(t, {
    clock,
    intercept({ proceed }) {
      isParsing = false;
      proceed();
    },
  });
  const limits = {
    limit: ['9/1s', '9/week', '9/month'],
    anchor: [2, 'sun'],
    zone: 'UTC',
    rate: '9/1s',
    burst: 9,
  };
  const fields = { amount: 1, min: 0, max: 9, expire: '1h', saturate: true, ...limits };
  const counters = Array.from({ length: COUNTERS_PER_BATCH }, (_, at) => ({ name: `${at}`, ...fields }));
  t.like((await batch(port, { counters })).counters.at(-1), { outcome: 'counted', value: '1' });
  t.true(turns.size >= COUNTERS_PER_BATCH / BOUNDS_PER_TURN);
});

test('all, hold and ttl can be fields of a batch', async (t) => {
  const { port } = await serve(t);
  const body = { all: true, hold: 'cart +é', ttl: '5m', counters: [{ name: 'a', amount: 2, max: 2 }] };
  t.like((await batch(port, body)).counters, [{ id: 'cart +é', status: 'held', held: '2' }]);
});
