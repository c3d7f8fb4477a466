import test from 'ava';
import { Keys } from '../../clients/js/src/keys.ts';
import { Mismatch, NotCounted, OutOfBounds, Unknown } from '../../clients/js/src/quorate.ts';
import { FakeClock, START_TIME } from '../fake-clock.ts';
import { ask } from '../protocols/http/harness.ts';
import { FakeCluster } from './fake-cluster.ts';
import { clientOf } from './idle-clock.ts';
import { failed, respondingWith } from './scripted.ts';

const MINUTE = 60_000;
const HOUR = 60 * MINUTE;

/** A key rejection from a node whose clock is `ahead` milliseconds ahead of the client's. */
const rejected = (type: string, status: number, outcome: string, ahead: number) => () =>
  Response.json(
    { detail: type, time: new Date(START_TIME + ahead).toISOString() },
    { status, headers: { 'Counter-Outcome': outcome, 'Quorate-Error': type } },
  );

for (const [type, status, outcome, ahead] of [
  ['key-too-old', 409, 'unknown', HOUR],
  ['key-ahead', 400, 'not-counted', -HOUR],
] as const) {
  test(`after ${type}, the client creates keys with the node's clock`, async (t) => {
    const { quorate, sent } = respondingWith(rejected(type, status, outcome, ahead));
    t.is((await quorate.add('seats', 1)).value, 7n);
    await quorate.add('other', 1);
    const [first, second, third] = sent.map(({ timestamp }) => timestamp - START_TIME);
    t.true(Math.abs(first ?? HOUR) < HOUR / 2);
    for (const timestamp of [second, third])
      t.true(Math.abs((timestamp ?? 0) - ahead) < HOUR / 2, `${timestamp}`);
  });
}

test('keys are unique UUIDv7s', async (t) => {
  const { quorate, sent } = respondingWith();
  await Promise.all(Array.from({ length: 100 }, () => quorate.add('seats', 1, { max: 100 })));
  for (const { id } of sent)
    t.regex(id, /^[0-9a-f]{8}-[0-9a-f]{4}-7[0-9a-f]{3}-[89ab][0-9a-f]{3}-[0-9a-f]{12}$/);
  t.is(new Set(sent.map(({ id }) => id)).size, 100);
});

test('a write that may have been applied keeps its key, and its outcome is unknown if the key becomes too old', async (t) => {
  const { quorate, sent } = respondingWith(failed('ECONNRESET'), rejected('key-too-old', 409, 'unknown', 0));
  await t.throwsAsync(quorate.add('seats', 1), { instanceOf: Unknown, message: /key-too-old/ });
  t.is(sent.length, 2);
  t.is(sent[0]?.id, sent[1]?.id);
  await quorate.add('seats', 1);
  t.not(sent[2]?.id, sent[0]?.id);
});

for (const [what, ahead, rejections] of [
  ['a day behind', 24 * HOUR, 1],
  ['15 minutes behind', 15 * MINUTE, 0],
  ['5 minutes ahead', -5 * MINUTE, 0],
  ['a day ahead', -24 * HOUR, 1],
] as const) {
  test(`a client whose clock is ${what} counts once, after ${rejections} rejected keys`, async (t) => {
    const cluster = await FakeCluster.start(t, 1);
    cluster.now += ahead;
    let requests = 0;
    const counting: typeof fetch = (...request) => {
      requests += 1;
      return fetch(...request);
    };
    const quorate = clientOf(t, cluster.urls, { fetch: counting });
    for (const expected of [1n, 2n]) t.is((await quorate.add('seats')).value, expected);
    t.is(requests, 2 + rejections);
  });
}

test('concurrent writes succeed although the horizon is two days in the future', async (t) => {
  const cluster = await FakeCluster.start(t, 1, undefined, START_TIME + 48 * HOUR);
  const quorate = clientOf(t, cluster.urls);
  await Promise.all(Array.from({ length: 10 }, () => quorate.add('seats', 1, { max: 100 })));
  t.deepEqual([cluster.value('seats'), cluster.received.length], [10n, 20]);
});

test('one write after another stores one row per counter', async (t) => {
  const cluster = await FakeCluster.start(t, 1);
  const quorate = clientOf(t, cluster.urls);
  for (const name of 'ababab') await quorate.add(name);
  t.deepEqual([cluster.rows('a'), cluster.rows('b'), cluster.value('a')], [1, 1, 3n]);
});

test("every write with a caller's key is applied once, whichever client sends it", async (t) => {
  const cluster = await FakeCluster.start(t, 1);
  const [one, other] = [clientOf(t, cluster.urls), clientOf(t, cluster.urls)];
  await Promise.all([one.add('c', 5, { key: 'a' }), one.add('c', 5, { key: 'a' }), one.add('c', 1)]);
  t.is(cluster.value('c'), 6n);
  for (const quorate of [one, other]) {
    t.is(await quorate.reset('c', { key: 'b' }), 6n);
    t.false(await quorate.delete('c', { key: 'c' }));
    t.is((await quorate.set('c', 9, { key: 'd' })).value, 9n);
    await t.throwsAsync(quorate.add('c', 1, { max: 9, key: 'e' }), { instanceOf: OutOfBounds });
    await quorate.add('c', -1, { min: 0 });
  }
  t.is(cluster.value('c'), 7n);
  await t.throwsAsync(other.add('c', 6, { key: 'a' }), { instanceOf: Mismatch, code: 'key-reused' });
});

test("a caller's key is forgotten after its retention", async (t) => {
  const cluster = await FakeCluster.start(t, 1);
  const add = async () => (await clientOf(t, cluster.urls).add('c', 1, { key: 'k', retention: '5m' })).value;
  t.is(await add(), 1n);
  cluster.now += 5 * MINUTE - 1;
  t.is(await add(), 1n);
  cluster.now += 1;
  t.is(await add(), 2n);
});

test('distinct keys stay distinct, and each is the same key as its UTF-8 bytes from another HTTP client', async (t) => {
  const cluster = await FakeCluster.start(t, 1);
  const quorate = clientOf(t, cluster.urls);
  const bare = [
    'a',
    'order 7',
    'a"b\\c',
    'voilà',
    'Ã ¤',
    '注文-😀',
    '"ä"',
    'ä',
    'k'.repeat(255),
    '"'.repeat(255),
  ];
  for (const key of [...bare, ' a', 'a ', '"a"']) await quorate.add('c', 1, { key });
  const total = BigInt(bare.length + 3);
  t.is(cluster.value('c'), total);
  for (const key of bare) {
    // A Buffer as the body keeps node:http from encoding the headers together with it.
    const request = {
      headers: { 'Idempotency-Key': Buffer.from(key).toString('latin1') },
      body: Buffer.from('1'),
    };
    t.is((await ask(Number(new URL(cluster.urls[0] ?? '').port), 'POST', '/counter/c', request)).status, 200);
  }
  t.is(cluster.value('c'), total);
});

test('a response from a proxy is never mistaken for a successful write', async (t) => {
  const page = (status: number) => () =>
    new Response(status === 200 ? '{"value":"5"}' : 'a page', { status });
  const { quorate, sent } = respondingWith(page(200), page(502), page(504));
  t.is((await quorate.add('seats', 1)).value, 7n);
  t.is(sent.length, 4);
  t.is(new Set(sent.map(({ id, number }) => `${id}/${number}`)).size, 1);
  for (const status of [301, 404])
    await t.throwsAsync(respondingWith(page(status)).quorate.add('seats', 1), {
      instanceOf: NotCounted,
      message: new RegExp(`http://[abc] returned ${status}: a page`),
    });
});

test('a write to a counter that is too large for keys throws NotCounted', async (t) => {
  const tooLarge = () =>
    Response.json({ detail: 'too large' }, { status: 409, headers: { 'Counter-Outcome': 'refused' } });
  const { quorate, sent } = respondingWith(tooLarge);
  await t.throwsAsync(quorate.add('seats', 1), { instanceOf: NotCounted, message: /too large$/ });
  t.is(sent.length, 1);
});

test('a sequence switches to a new UUID after 20 minutes, or when the clock is set back', (t) => {
  const wall = { now: 10 * HOUR };
  const keys = new Keys(new FakeClock(wall));
  const idAt = (time: number) => {
    wall.now = time;
    const key = keys.acquire('c');
    keys.release('c', key);
    return key.id;
  };
  const first = idAt(10 * HOUR);
  t.is(idAt(10 * HOUR + 20 * MINUTE - 1), first);
  const second = idAt(10 * HOUR + 20 * MINUTE);
  t.not(second, first);
  t.not(idAt(9 * HOUR), second);
});
