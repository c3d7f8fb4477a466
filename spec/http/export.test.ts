import test from 'ava';
import type { PageRequest } from '../../src/api/service.ts';
import { COUNTERS_A_READ, MAX_NAME_BYTES } from '../../src/limits.ts';
import { ask, serve } from './harness.ts';

test('an export is a line for each counter, and one that says where to go on', async (t) => {
  const { port, service } = await serve(t, {
    page: (_, done) =>
      done({
        type: 'page',
        values: [
          ['a "b"', 7n],
          ['ü', 10n ** 30n],
        ],
        next: 'ü',
        size: 5,
        unheard: ['10.0.0.3'],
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
    { after: 'a+ b', limit: 2, isLocal: false },
    { after: null, limit: COUNTERS_A_READ, isLocal: true },
  ];
  t.deepEqual(
    service.calls,
    requests.map((request) => `page ${JSON.stringify(request)}`),
  );
});

test('an export that asks for something else is told what is expected', async (t) => {
  const { port, service } = await serve(t);
  const refusals: readonly (readonly [string, RegExp])[] = [
    ['limit=0', /limit must be a number from 1 to 1024; got "0"/],
    ['limit=1025', /limit must be/],
    ['consistency=none', /consistency must be linearizable or local; got "none"/],
    [`after=${'a'.repeat(MAX_NAME_BYTES + 1)}`, /after must be the name of a counter, of at most 512 bytes/],
  ];
  for (const [query, reason] of refusals) {
    const { status, text } = await ask(port, 'GET', `/export?${query}`);
    t.is(status, 400, query);
    t.regex(text, reason);
  }
  t.deepEqual(service.calls, []);
});

test('an import names what is wrong with it, and takes nothing then', async (t) => {
  const { port, service } = await serve(t);
  const post = (body: unknown) => ask(port, 'POST', '/import', { body: JSON.stringify(body) });
  const page = { import: 'file', from: 3, counters: [{ name: 'a', value: '5' }] };
  t.is((await post(page)).text, '{"lines":4}\n');
  const refusals: readonly (readonly [object, RegExp])[] = [
    [{ import: 'a b' }, /^import: expected 1 to 64 letters/],
    [{ from: -1 }, /^from: /],
    [{ counters: [{ name: '', value: '5' }] }, /^counters\.0\.name: expected the name of a counter/],
    [{ counters: [{ name: 'a', value: '5x' }] }, /^counters\.0\.value: expected up to 1020 decimal digits/],
    [{ counters: new Array(1_001).fill({ name: 'a', value: '5' }) }, /^counters: /],
  ];
  for (const [wrong, reason] of refusals) {
    const { status, text } = await post({ ...page, ...wrong });
    t.is(status, 400);
    t.regex(text, reason);
    t.regex(text, /expected a JSON object like/);
  }
  t.deepEqual(service.calls, ['import file from 3: a,5']);
});
