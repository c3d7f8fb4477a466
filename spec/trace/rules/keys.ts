/** Idempotency keys: every response for a key agrees with the result that a chosen state stores for it. */
import { type BatchedOperation, type KeyVerdict, NO_KEYS, verdictOn } from '../../../src/counter/keys.ts';
import { amountOf } from '../names.ts';
import type { CounterSpec } from '../state.ts';
import { demand } from '../violation.ts';

/** Checks a 200 or 409 response to `operation`. */
export function keyAnswered(
  spec: CounterSpec,
  operation: BatchedOperation,
  status: number,
  value: string,
): void {
  const verdict = chosenVerdict(spec, operation);
  // Since the response, the stored result may have been replaced by that of a later number, or evicted.
  if (verdict === null || verdict.type === 'superseded' || verdict.type === 'too old') return;
  demand(
    verdict.type === 'duplicate' &&
      verdict.result.value.total === amountOf(value) &&
      (verdict.result.type === 'counted') === (status === 200),
    'a retry gets the original result',
    () =>
      verdict.type === 'duplicate'
        ? `expected ${verdict.result.type} at ${verdict.result.value.total}`
        : verdict.type,
  );
}

/** Looks up the key in the highest chosen state. Null without a key, or if the checker lacks that state. */
export function chosenVerdict({ chosen }: CounterSpec, operation: BatchedOperation): KeyVerdict | null {
  const state = chosen?.state ?? null;
  if (state === null || operation.key === undefined) return null;
  const verdict = verdictOn(state.ops?.keys ?? NO_KEYS, operation.key, operation);
  demand(verdict !== null, 'a chosen state includes it', () => 'no chosen state has this key');
  return verdict;
}

/** Whether a batch may consist only of retries, in which case no state records it. */
export function areAllKeyed(operations: readonly BatchedOperation[]): boolean {
  return operations.every(({ key }) => key !== undefined);
}
