/** Calendar limits, token buckets, and the TTLs that follow them (docs/internals/state-machine.md, "Limits"). */
import test from 'ava';
import { periodEnds } from '../../src/counter/limits/calendar.ts';
import type { Limit } from '../../src/counter/limits/meters.ts';
import { CLOCK_SET_BACK_MS } from '../../src/counter/limits/meters.ts';
import { applyOperation } from '../../src/counter/operation.ts';
import { zero } from '../../src/counter/state/state.ts';
import { type Expiry, NOTHING, type Value, visibleValue } from '../../src/counter/value.ts';
import { run } from './batches.ts';
import { add, commit, hold, rate, voidHold } from './operations.ts';

const DAY = 86_400_000;
const MIDNIGHT = 20_000 * DAY;
const IDLE: Expiry = { type: 'idle', time: 10_000 };

const spend = (value: Value, now: number, amount: bigint, ...limits: Limit[]) =>
  applyOperation(value, { ...add(amount), limits }, now);

/** A daily limit, as an origin whose time is `now` sends it. */
function daily(max: bigint, now: number, calendar = 'day/1/UTC'): Limit {
  return { type: 'calendar', max, calendar, ends: periodEnds(calendar, now) ?? [0, 0] };
}

test('a calendar limit resets at the end of its period, however late its first request came', (t) => {
  const now = MIDNIGHT - 5;
  const { value } = spend(NOTHING, now, 3n, daily(3n, now));
  t.like(spend(value, MIDNIGHT - 1, 1n, daily(3n, now)), { type: 'out of bounds', retryAt: MIDNIGHT });
  t.like(
    spend(value, MIDNIGHT, 3n, daily(3n, now)).value,
    { total: 6n, meters: [{ used: 3n, ends: MIDNIGHT + DAY }] },
    "even if the origin's clock is behind",
  );
  t.is(spend(value, MIDNIGHT + DAY, 1n, daily(3n, now)).type, 'period ended');
});

test('a changed calendar limit keeps its usage, and another zone has a meter of its own', (t) => {
  const now = MIDNIGHT;
  const { value } = spend(NOTHING, now, 5n, daily(5n, now));
  const typeWith = (amount: bigint, limit: Limit) => spend(value, now, amount, limit).type;
  t.deepEqual(
    [typeWith(3n, daily(8n, now)), typeWith(4n, daily(8n, now)), typeWith(1n, daily(4n, now))],
    ['counted', 'out of bounds', 'out of bounds'],
  );
  t.is(typeWith(5n, daily(5n, now, 'day/1/Asia/Tokyo')), 'counted');
});

test('a calendar window keeps its end when the clock steps back a little, but does not outlast a period after a jump', (t) => {
  const { value } = spend(NOTHING, MIDNIGHT, 1n, daily(5n, MIDNIGHT));
  t.is(visibleValue(value, MIDNIGHT - CLOCK_SET_BACK_MS).meters[0]?.ends, MIDNIGHT + DAY);
  t.is(visibleValue(value, MIDNIGHT - 9 * DAY).meters[0]?.ends, MIDNIGHT - 8 * DAY);
});

test('the unreserved part of a commit is charged to the calendar period in which it arrives', (t) => {
  const placed = run(zero, MIDNIGHT - 1_000, hold('h', 4n, { limits: [daily(5n, MIDNIGHT - 1_000)] })).state;
  t.like(run(placed, MIDNIGHT, commit('h', 9n)).state, {
    total: 9n,
    meters: [{ used: 5n, ends: MIDNIGHT + DAY }],
  });
  t.like(run(placed, MIDNIGHT + DAY / 2, commit('h')).state, { total: 4n, meters: [{ used: 4n }] });
});

test('a bucket loses no fraction of a token, however often it is asked', (t) => {
  for (const [count, length] of [
    [3n, 1_000],
    [7n, 13],
    [1_000n, 7],
  ] as const) {
    const bucket = rate(count, length, 200n);
    let value = { ...NOTHING, exists: true };
    for (let now = 0; now <= 3_000; now += 1) {
      for (let result = spend(value, now, 1n, bucket); ; result = spend(value, now, 1n, bucket)) {
        ({ value } = result);
        if (result.type !== 'counted') break;
      }
      if (value.total > 5_000n || now === 3_000) {
        t.is(value.total, 200n + (BigInt(now) * count) / BigInt(length));
        break;
      }
    }
  }
});

test('a rejected request consumes nothing, and reports the first millisecond at which it fits', (t) => {
  const bucket = rate(3n, 1_000, 5n);
  const { value } = spend(NOTHING, 0, 5n, bucket);
  const rejection = spend(value, 100, 2n, bucket);
  t.like(rejection, { type: 'out of bounds', retryAt: 667 });
  t.deepEqual(
    [666, 667].map((now) => spend(rejection.value, now, 2n, bucket).type),
    ['out of bounds', 'counted'],
  );
});

test('an idle bucket holds no more than its burst', (t) => {
  const bucket = rate(3n, 1_000, 5n);
  const { value } = spend(NOTHING, 0, 5n, bucket);
  t.deepEqual(
    [5n, 6n].map((amount) => spend(value, DAY, amount, bucket).type),
    ['counted', 'out of bounds'],
  );
});

test("changing a bucket's count or burst does not refill it", (t) => {
  const { value } = spend(NOTHING, 0, 10n, rate(10n, 1_000));
  t.is(spend(value, 0, 1n, rate(1_000n, 1_000, 10n)).type, 'out of bounds');
  t.deepEqual(
    [2n, 3n].map((amount) => spend(value, 0, amount, rate(10n, 1_000, 12n)).type),
    ['counted', 'out of bounds'],
  );
  t.like(spend(value, 0, 1n, rate(10n, 1_000, 5n)), { type: 'out of bounds', retryAt: 600 });
  t.like(spend(value, 100, 1n, rate(100n, 1_000, 10n)).value.meters, [{ ends: 200 }]);
});

test('a pure token bucket expires with its total once it is full, unless another kind of write came', (t) => {
  const { value } = spend(NOTHING, 1_000, 5n, rate(10n, 1_000));
  t.deepEqual(
    [1_499, 1_500].map((now) => visibleValue(value, now).total),
    [5n, 0n],
  );
  const written = applyOperation(value, add(1n), 1_100).value;
  t.is(visibleValue(spend(written, 1_200, 1n, rate(10n, 1_000)).value, DAY).total, 7n);
});

test('a hold extends an idle TTL only for as long as it is live', (t) => {
  const counted = run(zero, MIDNIGHT, { ...add(5n), expiry: IDLE }).state;
  const { state } = run(counted, MIDNIGHT, hold('h', 1n, { ttl: DAY }));
  t.is(visibleValue(state, MIDNIGHT + DAY - 1).total, 5n);
  for (const release of [voidHold('h'), commit('h')])
    t.is(run(state, MIDNIGHT + 1_000, release).state.ttl?.ends, MIDNIGHT + 10_000);
});

test("a proposer whose clock is slightly behind doesn't let an idle TTL cut a calendar limit short", (t) => {
  const now = MIDNIGHT - 60_000;
  const limited = { ...add(5n), limits: [daily(5n, now)], expiry: IDLE };
  const behind = applyOperation(applyOperation(NOTHING, limited, now).value, limited, now - 500);
  t.is(behind.type, 'out of bounds');
  t.deepEqual(
    [MIDNIGHT - 1, MIDNIGHT].map((time) => applyOperation(behind.value, limited, time).type),
    ['out of bounds', 'counted'],
  );
});
