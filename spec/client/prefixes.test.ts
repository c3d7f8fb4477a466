/** How the JavaScript client joins the pages of `sum`, `rank` and `deletePrefix`. spec/app/cli/prefixes.system.test.ts uses real nodes. */
import test from 'ava';
import { NotCounted, QuorateError, Unknown } from '../../clients/js/src/quorate.ts';
import { scripted } from './scripted.ts';

const afterIn = (url: string) => new URL(url).searchParams.get('after') ?? '';

function ranked(next: string | null, values: Record<string, bigint>) {
  const counters = Object.entries(values).map(([name, value]) => ({
    name,
    value: `${value}`,
    held: '0',
    available: `${value}`,
  }));
  return Response.json({ counters, scanned: 5, next });
}

const deleted = (next: string | null) =>
  Response.json(
    { matched: 3, customers: 1, examples: ['a', 'b', 'c'], next },
    { headers: { 'Counter-Outcome': 'counted' } },
  );
const failed = (status: number, code: string) =>
  Response.json(
    { detail: code },
    { status, headers: { 'Quorate-Error': code, 'Counter-Outcome': 'unknown' } },
  );

test('a ranking merges its pages exactly, and continues on another node', async (t) => {
  const { quorate, sent } = scripted(({ url }) => {
    if (afterIn(url) === '') return ranked('b', { b: 10n ** 400n, a: 9n });
    return sent.length === 2 ? failed(503, 'unavailable') : ranked(null, { d: 10n ** 400n + 1n, c: 9n });
  });
  const progress: number[] = [];
  const leaders = await quorate.rank({ limit: 3, onProgress: (scanned) => progress.push(scanned) });
  t.deepEqual(
    [leaders.map(({ name }) => name), progress],
    [
      ['d', 'b', 'a'],
      [5, 10],
    ],
  );
  t.deepEqual(
    sent.map(({ url }) => afterIn(url)),
    ['', 'b', 'b'],
  );
  await t.throwsAsync(scripted(() => new Response('<html>')).quorate.rank(), { code: 'bad-response' });
});

test('a sum is a series of short requests, so that a long one outlasts the timeout of an attempt', async (t) => {
  const { quorate, sent } = scripted(({ url }) =>
    Response.json({ sum: '21', next: afterIn(url) === '' ? 'b' : null }),
  );
  t.is(await quorate.sum({ prefix: 'v:' }), 42n);
  t.true(sent.every(({ url }) => new URL(url).searchParams.has('paged')));
});

test('a deletion sends one key with all its pages and retries, and adds up the pages', async (t) => {
  const { quorate, sent } = scripted(({ url }) =>
    sent.length === 2 ? failed(520, 'outcome-unknown') : deleted(afterIn(url) === '' ? 'c' : null),
  );
  t.deepEqual(await quorate.deletePrefix('v:'), {
    matched: 6,
    customers: 2,
    examples: ['a', 'b', 'c', 'a', 'b'],
  });
  await quorate.deletePrefix('v:');
  const keys = sent.map(({ key }) => key);
  t.deepEqual(
    keys.map((key) => keys.indexOf(key)),
    [0, 0, 0, 3, 3],
  );
});

test('a deletion is not counted only if it has deleted nothing', async (t) => {
  const denied = failed.bind(null, 403, 'not-allowed');
  await t.throwsAsync(scripted(denied).quorate.deletePrefix('v:'), { instanceOf: NotCounted });
  const { quorate } = scripted(({ url }) => (afterIn(url) === '' ? deleted('c') : denied()));
  const error = await t.throwsAsync(quorate.deletePrefix('v:'), {
    instanceOf: Unknown,
    message: /stopped after 3 counters/,
  });
  t.like(error.cause, { code: 'not-allowed' });
  t.is((await t.throwsAsync(quorate.deletePrefix('v:', { dryRun: true }))).constructor, QuorateError);
});

test('a deletion with a mistaken argument sends nothing', async (t) => {
  const { quorate, sent } = scripted(() => deleted(null));
  for (const [prefix, options] of [
    ['', {}],
    [undefined, {}],
    [{ prefix: 'v:' }, {}],
    ['v:', { dryrun: true }],
    ['v:', { erase: 'false' }],
    ['v:', { key: null }],
  ])
    await t.throwsAsync(quorate.deletePrefix(prefix as never, options as never), {
      code: 'invalid-argument',
    });
  t.is(sent.length, 0);
});
