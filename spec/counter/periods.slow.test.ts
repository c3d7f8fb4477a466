import test from 'ava';
import * as fc from 'fast-check';
import { usageOf } from '../../src/counter/limits/usage.ts';
import { applyOperation, type Operation } from '../../src/counter/operation.ts';
import { DELETE } from '../../src/counter/ops/delete.ts';
import { valueIn, zero } from '../../src/counter/state/state.ts';
import { summaryOf, valueAt } from '../../src/counter/value.ts';
import { loaded } from './batches.ts';
import { Customer, charge, DAY, expireIn, FEB, HOUR, JAN, RESET } from './billed-customer.ts';
import { commit, hold, resize } from './operations.ts';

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
