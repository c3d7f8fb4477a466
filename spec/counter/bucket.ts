import type { BatchedOperation } from '../../src/counter/operation.ts';
import { zero } from '../../src/counter/state/state.ts';
import { visibleValue } from '../../src/counter/value.ts';
import { quotaOf, remainingIn } from '../../src/service/api/quotas.ts';
import { FakeRows, runOn } from './batches.ts';
import { rate } from './operations.ts';

/** Holds 100 tokens, and gains one every 10 ms. */
export const BUCKET = rate(100n, 1_000);
export const limits = [BUCKET];

export function setUp() {
  const stored = new FakeRows();
  let state = zero;
  const send = (now: number, operation: BatchedOperation) => {
    const next = runOn(stored, state, now, operation);
    ({ state } = next);
    return next.results[0]?.type === 'counted';
  };
  const tokensAt = (now: number) => remainingIn(quotaOf(BUCKET, visibleValue(state, now), now));
  return { stored, send, tokensAt };
}
