import test from 'ava';
import * as fc from 'fast-check';
import { isMeterOf } from '../../src/counter/limits/meters.ts';
import { applyOperation, type Operation } from '../../src/counter/operation.ts';
import { DELETE } from '../../src/counter/ops/delete.ts';
import { apply, zero } from '../../src/counter/state/state.ts';
import { NOTHING, type Value, visibleValue } from '../../src/counter/value.ts';
import { at, keyed, opsBatch, run, sumBatch } from './batches.ts';
import { anyOperation, changingLeaders, limit, PLAIN, resetAfter } from './operations.ts';
import { compareWithRedis } from './redis.ts';

const of = (total: bigint): Value => ({ ...NOTHING, total, exists: true });

for (const [what, before, operation, type, total, applied] of [
  ['up to the bound', 8n, { amount: 2n, max: 10n }, 'counted', 10n, 2n],
  ['past the upper bound', 8n, { amount: 3n, max: 10n }, 'out of bounds', 8n, 0n],
  ['down to the lower bound', 2n, { amount: -2n, min: 0n }, 'counted', 0n, -2n],
  ['below the lower bound', 2n, { amount: -3n, min: 0n }, 'out of bounds', 2n, 0n],
  ['toward a bound that is already exceeded', 15n, { amount: -1n, max: 10n }, 'out of bounds', 15n, 0n],
  ['that saturates at the upper bound', 8n, { amount: 5n, max: 10n, saturates: true }, 'counted', 10n, 2n],
  [
    'that saturates against the sign of its amount',
    15n,
    { amount: 1n, max: 10n, saturates: true },
    'counted',
    10n,
    -5n,
  ],
] as const) {
  test(`an addition ${what} is ${type}`, (t) => {
    const result = applyOperation(of(before), { ...PLAIN, ...operation }, 0);
    t.is(result.type, type);
    t.is(result.value.total, total);
    if (result.type === 'counted') t.is(result.applied, applied);
  });
}

test('a window starts with the first successful addition, and the value is 0 when it ends', (t) => {
  const operation = { ...PLAIN, max: 2n, expiry: resetAfter(100) };
  const first = applyOperation(NOTHING, operation, 1_000);
  t.deepEqual(first.value.ttl, { from: 1_000, ends: 1_100 });
  const second = applyOperation(first.value, operation, 1_050);
  t.deepEqual(second.value.ttl, { from: 1_000, ends: 1_100 });
  t.like(applyOperation(second.value, operation, 1_099), { type: 'out of bounds', retryAt: 1_100 });
  const next = applyOperation(second.value, operation, 1_100);
  t.like(next, { type: 'counted', value: { total: 1n, ttl: { from: 1_100, ends: 1_200 } } });
  t.deepEqual(
    applyOperation(NOTHING, { ...operation, amount: 3n }, 0).value,
    NOTHING,
    'a rejected addition starts no window',
  );
});

test('a rejection by min or max starts the window of an existing counter that has no TTL', (t) => {
  const started = { from: 1_000, ends: 1_100 };
  for (const [total, bounds] of [
    [5n, { max: 5n }],
    [9n, { max: 5n }],
    [-5n, { amount: -1n, min: -5n }],
  ] as const) {
    const result = applyOperation(of(total), { ...PLAIN, ...bounds, expiry: resetAfter(100) }, 1_000);
    t.like(result, { type: 'out of bounds', retryAt: 1_100, value: { total, ttl: started } });
  }
});

test('a rejection does not start a window if waiting would not help, or if the expiry is a Redis TTL', (t) => {
  const operation = { ...PLAIN, max: 5n, expiry: resetAfter(100) };
  for (const other of [
    { amount: 6n },
    { amount: -6n, min: 0n },
    { amount: 3n, limits: [limit(2n, 10)] },
    { expiry: { type: 'in', time: 100, keepsFirst: true } },
  ] as const) {
    const result = applyOperation(of(5n), { ...operation, ...other }, 1_000);
    t.deepEqual(result, { type: 'out of bounds', before: 5n, value: of(5n), retryAt: null });
  }
});

test('a rejection with an idempotency key starts the window, and a retry reports the same end', (t) => {
  const operation = { ...PLAIN, max: 5n, expiry: resetAfter(100) };
  const withKey = keyed(operation, 'key');
  const { state } = run(apply(zero, sumBatch('a', 1, 5n), at(0)), 1_000, withKey);
  t.deepEqual(state.ttl, { from: 1_000, ends: 1_100 });
  t.like(run(state, 1_050, withKey).results, [{ type: 'out of bounds', retryAt: 1_100 }]);
});

test('a window that starts in the future is moved to the present and keeps its length', (t) => {
  const value = { ...of(1n), ttl: { from: 1_000, ends: 1_100 } };
  t.deepEqual(visibleValue(value, 400), { ...value, ttl: { from: 400, ends: 500 } });
});

test('an addition must fit in all of its rate limits, and a negative amount frees quota', (t) => {
  const limits = [limit(5n, 10), limit(7n, 100)];
  const add = (amount: bigint, value: Value, now: number) =>
    applyOperation(value, { ...PLAIN, amount, limits }, now);
  const first = add(5n, NOTHING, 0);
  t.like(add(1n, first.value, 5), { type: 'out of bounds', retryAt: 10 });
  const second = add(2n, first.value, 10);
  t.deepEqual(
    second.value.meters.map(({ used }) => used),
    [2n, 7n],
  );
  t.like(add(1n, second.value, 20), { type: 'out of bounds', retryAt: 100 });
  const third = add(-3n, second.value, 20);
  t.is(third.value.total, 4n);
  t.is(add(3n, third.value, 21).type, 'counted');
  t.is(add(-9n, third.value, 21).value.meters[1]?.used, 0n, 'never below 0');
});

test('a delete clears the TTL and all windows', (t) => {
  const { value } = applyOperation(NOTHING, { ...PLAIN, expiry: resetAfter(10), limits: [limit(1n, 5)] }, 0);
  t.deepEqual(applyOperation(value, DELETE, 1), {
    type: 'counted',
    before: 1n,
    value: NOTHING,
    applied: -1n,
  });
});

test('bounds and rate limits hold after every successful addition, and a rejected operation changes nothing', async (t) => {
  const moments = fc.array(fc.tuple(anyOperation, fc.nat(15)), { maxLength: 30 });
  await fc.assert(
    fc.property(moments, (all) => {
      let value = NOTHING;
      let now = 0;
      for (const [one, later] of all) {
        now += later;
        const before = visibleValue(value, now);
        const result = applyOperation(value, one, now);
        ({ value } = result);
        if (result.type !== 'counted') {
          const maySetTtl =
            one.type === 'add' && (one.expiry?.type === 'lifetime' || one.expiry?.type === 'idle');
          t.deepEqual(
            maySetTtl && before.exists && before.ttl === null ? { ...value, ttl: null } : value,
            before,
          );
          continue;
        }
        t.is(value.total, before.total + result.applied);
        if (one.type !== 'add') continue;
        t.true((one.min ?? value.total) <= value.total);
        // The generator also produces a lower bound above the upper one.
        t.true(
          (one.max ?? value.total) >= value.total || (one.saturates && (one.min ?? 0n) > (one.max ?? 0n)),
        );
        if (one.expiry?.type === 'idle')
          t.is(value.ttl?.ends, Math.max(now + one.expiry.time, ...value.meters.map(({ ends }) => ends)));
        if (!one.saturates) t.is(result.applied, one.amount);
        for (const each of one.limits) {
          const meter = value.meters.find((other) => isMeterOf(other, each));
          t.true(result.applied <= 0n || (meter?.used ?? 0n) <= each.max);
        }
      }
    }),
  );
});

test('an origin replays the same results that the proposer computed, across leader changes and clock skew', (t) => {
  for (let seed = 0; seed < 2_000; seed += 1) t.notThrows(() => changingLeaders(seed), `seed ${seed}`);
});

test('a counter gives the same replies and holds the same value as a model of Redis', (t) => {
  for (let seed = 0; seed < 500; seed += 1) t.notThrows(() => compareWithRedis(seed), `seed ${seed}`);
});

test("an absolute expiry does not move, regardless of the next leader's clock", (t) => {
  const operation: Operation = {
    type: 'set',
    total: 1n,
    expiry: { type: 'at', time: 1_000, keepsFirst: false },
    only: [],
  };
  const { value } = applyOperation(NOTHING, operation, 900);
  t.deepEqual(visibleValue(value, 100), value);
  t.deepEqual(visibleValue(value, 1_000), NOTHING);
  const over = applyOperation(value, operation, 1_100);
  t.is(over.value.total, 1n, 'the result has the value from just before it expires');
  t.deepEqual(visibleValue(over.value, 0), value, 'a clock that is behind');
});

test('a sum adds to the current value, or to 0 if that has expired', (t) => {
  const first = opsBatch('a', 1, { ...PLAIN, expiry: resetAfter(10) });
  const plain = sumBatch('a', 2, 5n);
  const begun = apply(zero, first, at(0));
  t.is(visibleValue(begun, 9).total, 1n);
  t.is(visibleValue(begun, 10).total, 0n);
  t.is(apply(begun, plain, at(9)).total, 6n);
  t.is(apply(begun, plain, at(10)).total, 5n);
  t.is(apply(apply(begun, plain, at(9)), plain, at(20)).total, 6n, 'once');
});

test('an addition with a repeat count has the same effect as that many separate additions', async (t) => {
  const small = fc.bigInt(-20n, 20n);
  const bound = fc.option(small, { nil: null });
  await fc.assert(
    fc.property(
      small,
      fc.bigInt(-4n, 4n),
      bound,
      bound,
      fc.integer({ min: 2, max: 9 }),
      (total, amount, min, max, times) => {
        const operation: Operation = {
          type: 'add',
          amount,
          min,
          max,
          saturates: false,
          limits: [],
          expiry: null,
          only: [],
        };
        const value = { ...NOTHING, total, exists: true };
        t.deepEqual(
          applyOperation(value, { ...operation, times }, 0).value,
          Array<Operation>(times)
            .fill(operation)
            .reduce((last, one) => applyOperation(last, one, 0).value, value),
        );
      },
    ),
  );
});
