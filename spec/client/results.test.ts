import test, { type ExecutionContext } from 'ava';
import {
  HoldEnded,
  jsonReplacer,
  NotCounted,
  OutOfBounds,
  QuorateError,
  Unknown,
} from '../../clients/js/src/quorate.ts';
import { FakeCluster } from './fake-cluster.ts';
import { clientOf } from './idle-clock.ts';
import { scripted } from './scripted.ts';

async function start(t: ExecutionContext) {
  return clientOf(t, (await FakeCluster.start(t, 1)).urls);
}

const roundTrip = (result: unknown) => JSON.parse(JSON.stringify(result));
const limits = [{ max: 10, window: '1m' }];

test('every result can be serialized as JSON, with exact integers', async (t) => {
  const quorate = await start(t);
  const large = { value: '9007199254740993', ttlMs: null };
  t.deepEqual(roundTrip(await quorate.set('large', 2n ** 53n + 1n)), { ...large, replayed: false });
  t.deepEqual(roundTrip({ nested: await quorate.get('large') }), { nested: large });
  t.like(roundTrip(await quorate.add('plain', 2)), { value: '2', applied: '2', remaining: null });
  t.like(roundTrip(await quorate.add('c', 2, { limits })), { remaining: '8', limits: [{ max: '10' }] });
  t.like(roundTrip(await quorate.quota('c', { limits })), { remaining: '8', limits: [{ used: '2' }] });

  const hold = await quorate.hold('c', 3, { limits });
  t.like(roundTrip(hold), { amount: '3', remaining: '5', expiresAt: hold.expiresAt?.toISOString() });
  t.like(roundTrip(await quorate.commit(roundTrip(hold))), { value: '5' });
  t.like(roundTrip(await quorate.addAll([{ name: 'a', amount: 1 }])), [{ name: 'a', value: '1' }]);
  t.like(roundTrip(await quorate.holdAll([{ name: 'a', amount: 1 }])), [{ held: '1' }]);

  const watch = quorate.watch('plain');
  t.like(roundTrip((await watch.next()).value), { value: '2' });
  await watch.return(undefined);
  const listing = scripted(() =>
    Response.json({ counters: [{ name: 'a', value: '1' }], next: null }),
  ).quorate;
  t.deepEqual(roundTrip(await Array.fromAsync(listing.list())), [{ name: 'a', value: '1' }]);
});

test('errors that contain integers can be serialized as JSON', async (t) => {
  const quorate = await start(t);
  const rejected = await t.throwsAsync(quorate.add('c', 11, { limits }), { instanceOf: OutOfBounds });
  t.like(roundTrip(rejected), { name: 'OutOfBounds', counter: 'c', value: '0', remaining: '10' });
});

test('every error keeps its message in JSON', (t) => {
  for (const error of [
    new QuorateError('bad-response', 'why'),
    new NotCounted('no-majority', 'why'),
    new OutOfBounds('out-of-bounds', 'why', 'c', 1n, null),
    new HoldEnded('why', 'voided'),
    new Unknown('why', 'k'),
  ])
    t.like(roundTrip(error), { name: error.name, code: error.code, message: 'why' });
});

test('jsonReplacer serializes a bare bigint', (t) => {
  t.is(
    JSON.stringify({ value: -(2n ** 64n), n: 1 }, jsonReplacer),
    '{"value":"-18446744073709551616","n":1}',
  );
});

test('a write reports what remains of each limit, whether or not it is admitted', async (t) => {
  const quorate = await start(t);
  const bounds = { limits, rate: { count: 1, period: '1h', burst: 7 } };
  const expected = {
    remaining: 3n,
    limits: [
      { policy: '1m', max: 10n, remaining: 6n, resetAfter: 60 },
      { policy: 'rate', max: 7n, remaining: 3n, resetAfter: 3_600 },
    ],
  };
  t.like(await quorate.add('c', 4, bounds), expected);
  t.like(await t.throwsAsync(quorate.add('c', 4, bounds), { instanceOf: OutOfBounds }), expected);
  t.like(await quorate.add('d', 4, { max: 5, window: '1m' }), { remaining: 1n, limits: [{ policy: '1m' }] });
});

test('the remaining quota accounts for max and for holds', async (t) => {
  const quorate = await start(t);
  t.like(await quorate.hold('c', 3, { max: 9 }), { remaining: 6n });
  t.like(await quorate.add('c', 2, { max: 9, limits }), { remaining: 4n, limits: [{ remaining: 8n }] });
  t.like(await t.throwsAsync(quorate.add('c', 5, { max: 9 })), { remaining: 4n });
  t.like(await t.throwsAsync(quorate.add('c', 1, { max: 1 })), { remaining: 0n });
  t.like(await quorate.add('c', -1, { min: 0 }), { remaining: null });

  await quorate.set('stock', 5);
  t.like(await quorate.hold('stock', -2, { min: 0, max: 9 }), { remaining: 4n });
});
