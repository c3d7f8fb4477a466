import test from 'ava';
import { Keys } from '../../client/src/keys.ts';
import { NotCounted, Unknown } from '../../client/src/quorate.ts';
import { counted, failed, type Responder, scripted } from './scripted.ts';

const HOUR = 3_600_000;

/** Each answer once, and then 200. */
function respondingWith(...responses: Responder[]) {
  return scripted((sent) => (responses.shift() ?? counted)(sent), { timeout: 60_000 });
}

/** What a node says whose clock is an hour ahead or behind. */
const rejected = (type: string, status: number, outcome: string, ahead: number) => () =>
  Response.json(
    { detail: type, time: new Date(Date.now() + ahead).toISOString() },
    { status, headers: { 'Counter-Outcome': outcome, 'Quorate-Error': type } },
  );

for (const [type, status, outcome, ahead] of [
  ['key-too-old', 409, 'unknown', HOUR],
  ['key-ahead', 400, 'not-counted', -HOUR],
] as const) {
  test(`${type}: the client makes its keys by the clock of the node`, async (t) => {
    const { quorate, sent } = respondingWith(rejected(type, status, outcome, ahead));
    t.is((await quorate.add('seats', 1)).value, 7n);
    await quorate.add('other', 1);
    const [first, second, third] = sent.map(({ timestamp }) => timestamp - Date.now());
    t.true(Math.abs(first ?? HOUR) < HOUR / 2);
    for (const timestamp of [second, third])
      t.true(Math.abs((timestamp ?? 0) - ahead) < HOUR / 2, `${timestamp}`);
    t.is(new Set(sent.map(({ id }) => id)).size, 3);
  });
}

test('keys are UUIDs of version 7, each another one', async (t) => {
  const { quorate, sent } = respondingWith();
  await Promise.all(Array.from({ length: 100 }, (_, index) => quorate.add(`counter ${index}`)));
  for (const { id } of sent)
    t.regex(id, /^[0-9a-f]{8}-[0-9a-f]{4}-7[0-9a-f]{3}-[89ab][0-9a-f]{3}-[0-9a-f]{12}$/);
  t.is(new Set(sent.map(({ id }) => id)).size, 100);
});

test('a change that may be counted keeps its key: if that is too old then, the outcome is unknown', async (t) => {
  const { quorate, sent } = respondingWith(failed('ECONNRESET'), rejected('key-too-old', 409, 'unknown', 0));
  await t.throwsAsync(quorate.add('seats', 1), { instanceOf: Unknown, message: /key-too-old/ });
  t.is(sent.length, 2);
  t.is(sent[0]?.id, sent[1]?.id);
  await quorate.add('seats', 1);
  t.not(sent[2]?.id, sent[0]?.id);
});

test('the keys of the counters that were used last are kept', (t) => {
  const keys = new Keys();
  const names = Array.from({ length: 10_001 }, (_, index) => `counter ${index}`);
  for (const name of names) keys.release(name, keys.acquire(name));
  t.is(keys.acquire('counter 0').number, 1);
  t.is(keys.acquire('counter 1').number, 2);
});

test('what a proxy answers is never taken for a count', async (t) => {
  const page = (status: number) => () =>
    new Response(status === 200 ? '{"value":"5"}' : 'a page', { status });
  const { quorate, sent } = respondingWith(page(200), page(502), page(504));
  t.is((await quorate.add('seats', 1)).value, 7n);
  t.is(sent.length, 4);
  t.is(new Set(sent.map(({ id, number }) => `${id}/${number}`)).size, 1);
  for (const status of [301, 404])
    await t.throwsAsync(respondingWith(page(status)).quorate.add('seats', 1), {
      instanceOf: NotCounted,
      message: new RegExp(`http://[abc] answered ${status}: a page`),
    });
});

test('a counter that takes no keys changes nothing', async (t) => {
  const tooLarge = () =>
    Response.json({ detail: 'too large' }, { status: 409, headers: { 'Counter-Outcome': 'refused' } });
  const { quorate, sent } = respondingWith(tooLarge);
  await t.throwsAsync(quorate.add('seats', 1), { instanceOf: NotCounted, message: /too large$/ });
  t.is(sent.length, 1);
});
