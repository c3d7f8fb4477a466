import { boundsAt } from '../../src/counter/limits/bounds.ts';
import type { Limit } from '../../src/counter/limits/meters.ts';
import { usageOf } from '../../src/counter/limits/usage.ts';
import { decodeState } from '../../src/counter/machine.ts';
import type { BatchedOperation, Operation } from '../../src/counter/operation.ts';
import { zero } from '../../src/counter/state/state.ts';
import { encodeState } from '../../src/counter/state/state-format.ts';
import { FakeRows, loaded, runOn } from './batches.ts';
import { add } from './operations.ts';

export const [HOUR, DAY] = [3_600_000, 86_400_000];
export const month = (index: number) => Date.UTC(2027, index);
export const [JAN, FEB, MAR] = [month(0), month(1), month(2)];
export const RESET: Operation = { type: 'set', total: 0n, expiry: null, only: [] };
export const expireIn = (time: number): Operation => ({
  type: 'expire',
  expiry: { type: 'in', time, keepsFirst: false },
  only: [],
});

export function charge(amount: bigint, now: number, calendar = 'month/1/UTC', history = 12) {
  const limit: Limit = { type: 'calendar', max: 100n, calendar, ends: [0, 0], history };
  return boundsAt({ ...add(amount), limits: [limit] }, now);
}

export class Customer {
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
