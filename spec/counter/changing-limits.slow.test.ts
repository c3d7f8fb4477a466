/** What happens to a counter when its plan, or the time zone data of its nodes, changes (docs/internals/state-machine.md, "Limits"). */

import test from 'ava';
import * as fc from 'fast-check';
import { PURGE_DELAY_MS } from '../../src/base/limits.ts';
import { boundsAt } from '../../src/counter/limits/bounds.ts';
import type { Limit } from '../../src/counter/limits/meters.ts';
import { decodeState } from '../../src/counter/machine.ts';
import { applyOperation } from '../../src/counter/operation.ts';
import { apply, deadAt, isDead, zero } from '../../src/counter/state/state.ts';
import { encodeState } from '../../src/counter/state/state-format.ts';
import { type Expiry, NOTHING, visibleValue } from '../../src/counter/value.ts';
import { rejectionResponse } from '../../src/protocols/http/routes/quotas.ts';
import { endless } from '../endless.ts';
import { at, FakeRows, run, runOn, sumBatch } from './batches.ts';
import { add, commit, hold, limit, PLAIN, rate, resetAfter } from './operations.ts';

const [HOUR, DAY] = [3_600_000, 86_400_000];
const START = 20_000 * DAY;
const IDLE: Expiry = { type: 'idle', time: 10_000 };
const ALL_ACKED = { isAcknowledged: () => true };

const spend = (amount: bigint, ...limits: Limit[]) => ({ ...add(amount), limits });
const plan = (...days: number[]) => days.map((length) => limit(5n, length * DAY));

test('an old and a new plan keep their usage side by side', (t) => {
  const both = [spend(5n, ...plan(1, 2, 3, 4)), spend(5n, ...plan(5, 6, 7, 8))];
  const { state } = run(zero, START, ...both);
  t.is(state.total, 10n);
  for (const one of plan(1, 2, 3, 4, 5, 6, 7, 8)) t.is(run(state, START, spend(1n, one)).state.total, 10n);
});

test('a third plan drops the unnamed windows that end first, and the shares of holds in them', (t) => {
  const both = run(
    zero,
    START,
    spend(1n, ...plan(8, 7, 3, 5)),
    hold('old', 2n, { limits: plan(6, 4, 2, 1) }),
  ).state;
  t.deepEqual(run(both, START, spend(6n, ...plan(9))).state.meters, both.meters, 'unless it is rejected');
  const third = run(both, START, hold('new', 1n, { limits: plan(1, 9, 10) })).state;
  t.deepEqual(decodeState(encodeState(third)), third);
  t.deepEqual(
    third.meters.map(({ id }) => Number(id) / DAY),
    [4, 5, 6, 7, 8, 1, 9, 10],
  );
  const { state } = run(third, START, spend(5n, ...plan(2)), commit('old'));
  t.is(state.total, 8n);
  t.is(state.meters.find(({ id }) => id === 2 * DAY)?.used, 5n);
});

test('a rejected request raises the rate of a bucket, but never lowers it', (t) => {
  const [slow, fast] = [rate(1n, HOUR, 20n), rate(3_600n, HOUR, 20n)];
  const { state, results } = run(zero, 0, spend(20n, slow), spend(1n, fast), spend(1n, slow));
  t.like(results[1], { type: 'out of bounds', retryAt: 1_000 });
  t.like(run(state, 1_000, spend(1n, fast), spend(1n, fast)).results, [
    { type: 'counted' },
    { retryAt: 2_000 },
  ]);
});

const size = fc.bigInt(1n, 9n);
const anyLimit: fc.Arbitrary<Limit> = fc.oneof(
  fc.tuple(size, fc.integer({ min: 1, max: 12 })).map(([max, minutes]) => limit(max, 60_000 * minutes)),
  fc.tuple(fc.constantFrom(1n, 7n, 3_600n), fc.constantFrom(1_000, HOUR), size).map((all) => rate(...all)),
  fc.record({
    type: fc.constant('calendar'),
    max: size,
    calendar: fc.constantFrom('hour/1/UTC', 'day/1/Europe/Berlin'),
    ends: fc.constant([0, 0]),
  }),
);
const anyRequest = fc.record({
  amount: fc.bigInt(-1n, 6n),
  min: fc.constantFrom(null, 0n),
  max: fc.constantFrom(null, 12n),
  limits: fc.uniqueArray(anyLimit, {
    maxLength: 4,
    selector: (one) => (one.type === 'calendar' ? one.calendar : one.length),
  }),
  expiry: fc.constantFrom(null, null, IDLE, resetAfter(DAY)),
});

test('with no other writer, a request that waits out its Retry-After is admitted, whatever limits came before', async (t) => {
  let waits = 0;
  const steps = fc.array(fc.tuple(anyRequest, fc.nat(2_000), fc.boolean()), { minLength: 20 });
  const property = fc.property(steps, (all) => {
    let [state, now] = [zero, START];
    for (const [id, [bounds, pause, isHold]] of all.entries()) {
      now += pause;
      const send = (time: number) => {
        const current = boundsAt(bounds, time);
        return run(
          state,
          time,
          isHold && bounds.amount > 0n ? hold(`${id}`, bounds.amount, current) : { ...PLAIN, ...current },
        );
      };
      const first = send(now);
      const [result] = first.results;
      ({ state } = first);
      if (result === undefined || !('retryAt' in result)) continue;
      const seconds = rejectionResponse('a', bounds, result, { time: now }).headers['Retry-After'];
      if (seconds === undefined) continue;
      waits += 1;
      if (send(now + 1_000 * Number(seconds)).results[0]?.type !== 'counted') return false;
    }
    return true;
  });
  await fc.assert(property, { numRuns: 200 });
  t.true(waits > 200, `${waits}`);
});

test('a saturated amount that exceeds a whole limit has no Retry-After', (t) => {
  const waits = [3n, 9n].map((max) => {
    const request = { ...spend(50n, limit(5n, HOUR)), max: 5n + max, saturates: true };
    const result = applyOperation(run(zero, 0, spend(5n, limit(5n, HOUR))).state, request, 0);
    return (
      result.type !== 'counted' && rejectionResponse('a', request, result, { time: 0 }).headers['Retry-After']
    );
  });
  t.deepEqual(waits, ['3600', undefined]);
});

const LENGTHS = { day: DAY, week: 7 * DAY, month: 30 * DAY };

/** A limit of 1, from an origin whose time zone data puts the boundaries `shift` milliseconds later. */
function zoned(unit: keyof typeof LENGTHS, now: number, shift: number): Limit {
  const end = START + shift + LENGTHS[unit] * (1 + Math.floor((now - START - shift) / LENGTHS[unit]));
  return {
    type: 'calendar',
    max: 1n,
    calendar: `${unit}/1/America/Vancouver`,
    ends: [end, end + LENGTHS[unit]],
  };
}

test('each period has one quota, however the origins disagree about its boundaries', async (t) => {
  const runs = fc.record({
    unit: fc.constantFrom('day', 'week', 'month'),
    expiry: fc.constantFrom(null, IDLE),
    hasSums: fc.boolean(),
    shifts: endless(fc.constantFrom(-HOUR, 0, HOUR / 2, HOUR, 3 * HOUR)),
  });
  const property = fc.property(runs, ({ unit, expiry, hasSums, shifts }) => {
    const around = (period: number) =>
      [-2, -0.5, 0, 0.2, 0.7, 2, 4].map((hours) => START + period * LENGTHS[unit] + hours * HOUR);
    const stored = new FakeRows();
    let [state, admitted] = [zero, 0];
    for (const [step, now] of [1, 2, 3].flatMap(around).entries()) {
      if (isDead(state, now, ALL_ACKED, null)) state = zero;
      if (hasSums) state = apply(state, sumBatch('b', step, 1n), at(now, stored));
      const next = runOn(stored, state, now, { ...spend(1n, zoned(unit, now, shifts.next().value)), expiry });
      state = decodeState(encodeState(next.state));
      if (next.results[0]?.type === 'counted') admitted += 1;
    }
    return admitted === 4;
  });
  await t.notThrowsAsync(fc.assert(property));
});

test('a stored end never moves, and a write between the old and the new boundary counts toward the next period', (t) => {
  const end = START + LENGTHS.month;
  const { state } = run(zero, START, spend(1n, zoned('month', START, 0)));
  const later = (now: number) => run(state, now, spend(1n, zoned('month', now, HOUR)));
  t.like(later(end - 1).results, [{ type: 'out of bounds', retryAt: end }]);
  t.like(later(end).state.meters, [{ used: 1n, ends: end + LENGTHS.month + HOUR }]);
});

test('a closed period delays the purge of an idle counter, but not its expiry', (t) => {
  const end = START + LENGTHS.month;
  const { state } = run(zero, START, { ...spend(1n, zoned('month', START, 0)), expiry: IDLE });
  t.deepEqual(visibleValue(state, end), NOTHING);
  t.is(run(state, end, spend(1n, rate(1n, 1_000))).state.ttl?.kind, 'bucket');
  t.is(deadAt(state), end + DAY + PURGE_DELAY_MS);
  t.true(isDead(state, end + DAY + PURGE_DELAY_MS, ALL_ACKED, null));
});
