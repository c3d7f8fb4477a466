/** Closed periods, modes and thresholds in the state machine. */

import test from 'ava';
import * as fc from 'fast-check';
import { FINAL_AFTER_MS, MAX_CLOSED_PERIODS, PURGE_DELAY_MS } from '../../src/base/limits.ts';
import { boundsAt } from '../../src/counter/limits/bounds.ts';
import { periodStart } from '../../src/counter/limits/calendar.ts';
import type { Limit } from '../../src/counter/limits/meters.ts';
import { usageOf } from '../../src/counter/limits/usage.ts';
import { decodeState } from '../../src/counter/machine.ts';
import { applyOperation, type BatchedOperation, type Operation } from '../../src/counter/operation.ts';
import { DELETE } from '../../src/counter/ops/delete.ts';
import { ERASE } from '../../src/counter/ops/erase.ts';
import { deadAt, valueIn, zero } from '../../src/counter/state/state.ts';
import { encodeState } from '../../src/counter/state/state-format.ts';
import { summaryOf, valueAt } from '../../src/counter/value.ts';
import { FakeRows, keyed, loaded, runOn } from './batches.ts';
import { add, commit, extend, hold, rate, resize } from './operations.ts';

const [HOUR, DAY] = [3_600_000, 86_400_000];
const month = (index: number) => Date.UTC(2027, index);
const [JAN, FEB, MAR] = [month(0), month(1), month(2)];
const RESET: Operation = { type: 'set', total: 0n, expiry: null, only: [] };
const expireIn = (time: number): Operation => ({
  type: 'expire',
  expiry: { type: 'in', time, keepsFirst: false },
  only: [],
});

function charge(amount: bigint, now: number, calendar = 'month/1/UTC', history = 12) {
  const limit: Limit = { type: 'calendar', max: 100n, calendar, ends: [0, 0], history };
  return boundsAt({ ...add(amount), limits: [limit] }, now);
}

class Customer {
  state = zero;
  readonly stored = new FakeRows();

  run(now: number, ...operations: BatchedOperation[]) {
    const { state, results } = runOn(this.stored, this.state, now, ...operations);
    this.state = decodeState(encodeState(state));
    return results;
  }

  add(now: number, amount: bigint) {
    return this.run(now, charge(amount, now));
  }

  rows(now: number) {
    return usageOf(loaded(this.state, this.stored), now).map(({ start, end, used }) => [start, end, used]);
  }

  /** The sum of the rows of the period that starts at `from`. */
  billed(from: number, now: number) {
    return usageOf(loaded(this.state, this.stored), now).reduce(
      (sum, { start, used }) => (start === from ? sum + used : sum),
      0n,
    );
  }
}

test('a period starts at its boundary, wherever its first write falls', (t) => {
  t.is(periodStart('month/31/UTC', MAR), MAR - DAY);
  t.is(periodStart('month/1/UTC', MAR), MAR);
  t.is(periodStart('day/1/Europe/Berlin', Date.UTC(2027, 2, 28, 12)), Date.UTC(2027, 2, 27, 23));
});

test('a period closes without a write, becomes final, and is dropped with its abandoned counter', (t) => {
  const customer = new Customer();
  customer.run(JAN + DAY, { ...charge(7n, JAN), expiry: { type: 'idle', time: 1_000 } });
  t.like(usageOf(customer.state, FEB), [{ start: JAN, end: FEB, used: 7n, isOpen: false, isFinal: false }]);
  const dropped = FEB + FINAL_AFTER_MS + 12 * 31 * DAY;
  t.like(usageOf(customer.state, dropped - 1), [{ used: 7n, isFinal: true }]);
  t.deepEqual(customer.rows(dropped), []);
  t.is(deadAt(customer.state), dropped + PURGE_DELAY_MS);
});

test('a commit charges its reserved part to the period of its hold, and a refund only the open period', (t) => {
  const customer = new Customer();
  customer.run(FEB - 1, hold('job', 10n, { limits: charge(0n, JAN).limits, ttl: HOUR }));
  t.like(customer.run(FEB + 1, extend('job', DAY)), [{ type: 'hold too long' }]);
  t.like(usageOf(customer.state, FEB + FINAL_AFTER_MS), [{ held: 10n, isFinal: false }]);
  customer.run(FEB + FINAL_AFTER_MS, commit('job', 13n));
  t.deepEqual(customer.rows(FEB + HOUR), [
    [JAN, FEB, 10n],
    [FEB, MAR, 3n],
  ]);
  customer.add(FEB + HOUR, -5n);
  t.deepEqual(customer.rows(FEB + HOUR), [
    [JAN, FEB, 10n],
    [FEB, MAR, 0n],
  ]);
});

test("a proposer whose clock is behind doesn't reopen a period", (t) => {
  const customer = new Customer();
  customer.add(JAN, 100n);
  customer.run(FEB, add(0n));
  customer.add(FEB - 100, 5n);
  t.deepEqual(customer.rows(FEB), [
    [JAN, FEB, 100n],
    [FEB, MAR, 5n],
  ]);
});

test("a fixed TTL closes the period early, but a set doesn't, and only an erase removes it", (t) => {
  const customer = new Customer();
  customer.run(JAN, charge(100n, JAN), RESET, charge(3n, JAN));
  customer.run(JAN, expireIn(HOUR));
  customer.add(JAN + 2 * HOUR, 1n);
  t.deepEqual(customer.rows(MAR), [
    [JAN, FEB, 103n],
    [JAN, FEB, 1n],
  ]);
  customer.run(MAR, DELETE);
  t.is(customer.rows(MAR).length, 2);
  customer.run(MAR, ERASE);
  t.deepEqual(customer.rows(MAR), []);
});

test('beyond the maximum, the oldest totals of a unit are dropped, and holds keep theirs', (t) => {
  const customer = new Customer();
  customer.add(JAN, 99n);
  let now = FEB;
  for (let amount = 1n; amount <= 70n; amount += 2n, now += HOUR)
    customer.run(
      now,
      charge(amount, now, 'hour/1/UTC', 36),
      charge(amount + 1n, now, 'hour/1/Asia/Tokyo', 36),
    );
  customer.run(now, hold('job', 5n, { limits: charge(0n, FEB).limits }));
  const periods = usageOf(loaded(customer.state, customer.stored), now);
  t.is(periods.length, MAX_CLOSED_PERIODS + 2);
  t.like([periods[0], periods[1], periods.at(-1)], [{ used: 99n }, { used: 7n }, { held: 5n }]);
});

test('many sets in one period lose no usage, and push out no earlier period', (t) => {
  const customer = new Customer();
  const sets = (now: number) => Array.from({ length: 70 }, () => [charge(1n, now), RESET]).flat();
  customer.add(JAN, 99n);
  for (const operation of sets(FEB)) customer.run(FEB, operation);
  customer.run(FEB, hold('job', 5n, { limits: charge(0n, FEB).limits }));
  customer.run(FEB, ...sets(FEB));
  customer.run(FEB, commit('job'));
  customer.run(MAR, ...sets(MAR));
  t.deepEqual(
    [JAN, FEB, MAR].map((from) => customer.billed(from, MAR)),
    [99n, 145n, 70n],
  );
  t.is(customer.rows(MAR).length, 3);
});

test('after a fixed TTL ends, a commit still counts in the period of its hold', (t) => {
  const customer = new Customer();
  const bounds = { limits: charge(0n, JAN).limits, ttl: DAY };
  for (const write of [charge(1n, JAN), hold('job', 5n, bounds), expireIn(1_000)])
    customer.run(FEB - HOUR, write);
  const now = FEB + HOUR;
  t.like(usageOf(customer.state, now), [{ used: 1n, held: 5n, isFinal: false }]);
  t.like(customer.run(now, commit('job')), [{ type: 'counted', value: { total: 5n } }]);
  t.like(usageOf(customer.state, now), [{ used: 6n, held: 0n, isFinal: true }]);
});

test('history adds up to what was counted, whatever resets the counter', async (t) => {
  const writes = {
    add: (_id: string, now: number) => [charge(3n, now)],
    hold: (id: string, now: number) => [hold(id, 5n, { limits: charge(0n, now).limits, ttl: 12 * HOUR })],
    resize: (id: string) => [resize(id, 7n, 1)],
    set: () => [RESET],
    delete: () => [DELETE],
    expire: () => [expireIn(1_000)],
  };
  const kind = fc.constantFrom(...(Object.keys(writes) as (keyof typeof writes)[]), 'commit', 'commit');
  const step = fc.tuple(kind, fc.nat(7), fc.constantFrom(0, 0, 0, 2_000, 2_000, HOUR, 9 * HOUR));
  const property = fc.property(fc.array(step, { minLength: 200, maxLength: 400 }), (steps) => {
    const customer = new Customer();
    const committed = new Set<string>();
    let [now, counted] = [FEB - DAY, 0n];
    for (const [kind, job, elapsed] of steps) {
      now += elapsed;
      // An ID is remembered for a day. These change at noon, so that holds cross the end of the month.
      const id = `${Math.round(now / DAY)}.${job}`;
      const [result] = customer.run(now, ...(kind === 'commit' ? [commit(id, 6n)] : writes[kind](id, now)));
      if (result?.type !== 'counted') continue;
      if (kind === 'add') counted += 3n;
      if (kind === 'commit') committed.add(id);
    }
    const billed = usageOf(loaded(customer.state, customer.stored), now).reduce(
      (sum, { used }) => sum + used,
      0n,
    );
    t.is(billed, counted + 6n * BigInt(committed.size));
  });
  await fc.assert(property, { numRuns: 20, endOnFailure: true });
});

test('a year of monthly history adds less than 150 bytes to a state', (t) => {
  const customer = new Customer();
  customer.add(JAN, 1n);
  customer.add(JAN, 98n);
  const before = encodeState(customer.state).length;
  for (let at = 1; at <= 12; at += 1) customer.add(month(at), 99n);
  customer.add(month(12), 1n);
  t.is(customer.rows(month(12)).length, 13);
  const added = encodeState(customer.state).length - before;
  t.true(added < 150, `${added}`);
});

test('over a limit, soft mode charges the amount', (t) => {
  const customer = new Customer();
  const write = { ...charge(60n, JAN), mode: 'soft' as const };
  const results = customer.run(JAN, write, keyed(write, 'key'));
  t.like(results, [{ notices: undefined }, { value: { total: 120n }, notices: { isOverLimit: true } }]);
  t.deepEqual(customer.rows(JAN), [[JAN, FEB, 120n]]);
});

test('only the write or the commit that reaches a threshold reports it', (t) => {
  const customer = new Customer();
  const bounds = { limits: [...charge(0n, JAN).limits, rate(100n, DAY)], warn: [50, 80] };
  const reached = (percent: number) => ({ notices: { thresholds: [{ window: 'month/1/UTC', percent }] } });
  const none = { notices: undefined };
  const writes = [49n, 1n, 1n].map((amount) => ({ ...add(amount), ...bounds }));
  t.like(customer.run(JAN, ...writes), [none, reached(50), none]);
  t.like(customer.run(JAN, hold('job', 30n, bounds), commit('job')), [none, reached(80)]);
});

test("an origin gets the proposer's results from a summary of the closed periods", async (t) => {
  const calendar = fc.constantFrom('hour/1/UTC', 'day/1/UTC', 'day/1/Asia/Kolkata');
  const step = fc.tuple(fc.constantFrom(0, -100, HOUR, DAY), fc.bigInt(-20n, 110n), calendar, fc.nat(3));
  const property = fc.property(fc.array(step, { minLength: 20 }), (steps) => {
    let [now, value] = [JAN, valueIn(zero)];
    for (const [elapsed, amount, name, history] of steps) {
      now += elapsed;
      const operation: Operation =
        history === 0 ? RESET : { ...charge(amount, now, name, history), expiry: { type: 'idle', time: 1 } };
      const full = applyOperation(value, operation, now);
      const replayed = applyOperation(summaryOf(valueAt(value, now), now), operation, now);
      t.deepEqual(
        { ...replayed, value: summaryOf(replayed.value, now, true) },
        { ...full, value: summaryOf(full.value, now, true) },
      );
      value = full.value;
    }
  });
  await fc.assert(property, { numRuns: 30 });
});
