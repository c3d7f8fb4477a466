import test from 'ava';
import type { PageRequest } from '../../src/api/execute.ts';
import { COUNTERS_PER_READ, MAX_NAME_BYTES } from '../../src/limits.ts';
import { ask, plain, serve } from './harness.ts';

const APPLES = { name: 'apples', value: '5' };

test('an export has one line per counter and a final line with the cursor', async (t) => {
  const { port, service } = await serve(t, {
    page: (_, done) =>
      done({
        type: 'page',
        values: [
          ['a "b"', plain(7n)],
          ['ü', plain(10n ** 30n)],
        ],
        next: 'ü',
        size: 5,
        unresponsive: ['10.0.0.3'],
      }),
  });
  const { status, text, headers } = await ask(port, 'GET', '/export?after=a%2B%20b&limit=2');
  t.is(status, 200);
  const [first, second, last, ...rest] = text.split('\n');
  t.is(first, '{"name":"a \\"b\\"","value":"7"}');
  t.is(second, `{"name":"ü","value":"1${'0'.repeat(30)}"}`);
  t.is(last, '{"next":"ü","size":5}');
  t.deepEqual(rest, ['']);
  t.is(headers['counter-consistency'], 'linearizable');
  t.is(headers['counter-unreachable'], '10.0.0.3');
  const local = await ask(port, 'GET', '/export?consistency=local');
  t.is(local.headers['counter-consistency'], 'local');
  const requests: readonly PageRequest[] = [
    { type: 'page', after: 'a+ b', limit: 2, isLocal: false },
    { type: 'page', after: null, limit: COUNTERS_PER_READ, isLocal: true },
  ];
  t.deepEqual(
    service.calls,
    requests.map((request) => `page ${JSON.stringify(request)}`),
  );
});

test('an export with an invalid parameter returns 400 and says what is expected', async (t) => {
  const { port, service } = await serve(t);
  const rejections: readonly (readonly [string, RegExp])[] = [
    ['limit=0', /limit must be a number from 1 to 1024; got "0"/],
    ['limit=1025', /limit must be/],
    ['consistency=none', /consistency must be linearizable or local; got "none"/],
    [`after=${'a'.repeat(MAX_NAME_BYTES + 1)}`, /after must be a counter name of at most 512 bytes/],
  ];
  for (const [query, reason] of rejections) {
    const { status, text } = await ask(port, 'GET', `/export?${query}`);
    t.is(status, 400, query);
    t.regex(text, reason);
  }
  t.deepEqual(service.calls, []);
});

test('an import rejects an invalid record by its path, and restores none of the others', async (t) => {
  const { port, service } = await serve(t);
  const limit = { window: 1_000, used: '1', resetsAt: 2_000 };
  const record = (fields: object) => ({ counters: [APPLES, { name: 'b', value: '5', ...fields }] });
  const invalid: readonly (readonly [unknown, RegExp])[] = [
    [null, /expected a JSON object like/],
    [{ import: 'x', from: 0, counters: [APPLES] }, /^unknown field "import"/],
    [{ counters: [APPLES], overwrite: 'false' }, /^overwrite: /],
    [{ counters: new Array(1_001).fill(APPLES) }, /^counters: expected an array of up to 1000/],
    [record(APPLES), /^counters\.1\.name: "apples" is a duplicate/],
    [record({ name: '' }), /^counters\.1\.name: /],
    [record({ name: '\ud800' }), /^counters\.1\.name: /],
    [record({ name: 'ü'.repeat(257) }), /^counters\.1\.name: /],
    [record({ value: '5x' }), /^counters\.1\.value: /],
    [record({ value: '1'.repeat(1_021) }), /^counters\.1\.value: expected up to 1020 decimal digits/],
    [record({ expiresAt: 2 ** 52 }), /^counters\.1\.expiresAt: /],
    [record({ expiresAt: 1.5 }), /^counters\.1\.expiresAt: /],
    [record({ ttl: 5 }), /^counters\.1: unknown field "ttl"/],
    [record({ limits: [limit, limit] }), /^counters\.1\.limits: expected no duplicate windows/],
    [record({ limits: [1, 2, 3, 4, 5].map((window) => ({ ...limit, window })) }), /limits: .* up to 4/],
    [record({ limits: [{ ...limit, window: 0 }] }), /limits\.0\.window: /],
    [record({ limits: [{ ...limit, used: '-1' }] }), /limits\.0\.used: /],
    [record({ limits: [{ ...limit, used: '1'.repeat(31) }] }), /limits\.0\.used: /],
    [record({ limits: [{ ...limit, resetsAt: 999 }] }), /limits\.0: /],
  ];
  for (const [body, reason] of invalid) {
    const { status, text } = await ask(port, 'POST', '/import', { body: JSON.stringify(body) });
    t.is(status, 400);
    t.regex(text, reason);
  }
  t.deepEqual(service.calls, []);
});

test('a restored limit window ends within its length, even if the backup says later', async (t) => {
  const now = 1_000_000;
  const { port, service } = await serve(t, { now });
  const counters = [{ ...APPLES, limits: [{ window: 1_000, used: '5', resetsAt: 2 ** 51 }] }];
  t.is((await ask(port, 'POST', '/import', { body: JSON.stringify({ counters }) })).status, 200);
  t.regex(service.calls.join(), /"ends":1001000,"from":1000000/);
});
