/** Closed periods, modes and thresholds in the state machine. */

import test from 'ava';
import { FINAL_AFTER_MS, MAX_CLOSED_PERIODS, PURGE_DELAY_MS } from '../../src/base/limits.ts';
import { periodStart } from '../../src/counter/limits/calendar.ts';
import { usageOf } from '../../src/counter/limits/usage.ts';
import { DELETE } from '../../src/counter/ops/delete.ts';
import { ERASE } from '../../src/counter/ops/erase.ts';
import { deadAt } from '../../src/counter/state/state.ts';
import { encodeState } from '../../src/counter/state/state-format.ts';
import { keyed, loaded } from './batches.ts';
import { Customer, charge, DAY, expireIn, FEB, HOUR, JAN, MAR, month, RESET } from './billed-customer.ts';
import { add, commit, extend, hold, rate } from './operations.ts';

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
