import { hasDoubled, isWithin } from './digits.ts';
import { describe, InvariantViolation, type Operation, type Operations } from './operation.ts';

/**
 * Checks that every 200 and 202 was applied exactly once, every rejected increment never, and every other at most once
 * (see docs/internals/protocol.md). `finals` are the totals after all faults have healed.
 */
export function kept({ operations }: Operations, finals: ReadonlyMap<string, bigint>): void {
  for (const [counter, total] of finals) {
    if (hasDoubled(total))
      throw new InvariantViolation(`${counter} counts an increment twice: 0o${total.toString(8)}`);
  }
  for (const operation of operations) {
    if (operation.kind !== 'increment') continue;
    const isCounted = isWithin(operation.amount, finals.get(operation.counter) ?? 0n);
    if (mustCount(operation) && !isCounted) throw new InvariantViolation(`${describe(operation)}, is lost`);
    if ((operation.outcome === 'rejected' || operation.outcome === 'out of bounds') && isCounted)
      throw new InvariantViolation(`${describe(operation)}, is counted`);
  }
  foreign(operations, finals);
}

/** Checks that the totals contain only increments that a client sent. */
function foreign(operations: readonly Operation[], finals: ReadonlyMap<string, bigint>): void {
  const sent = new Map<string, bigint>();
  for (const { kind, counter, amount } of operations) {
    if (kind === 'increment') sent.set(counter, (sent.get(counter) ?? 0n) | amount);
  }
  for (const [counter, total] of finals) {
    if (!isWithin(total, sent.get(counter) ?? 0n))
      throw new InvariantViolation(
        `${counter} contains an increment that no client sent: 0o${total.toString(8)}`,
      );
  }
}

function mustCount({ outcome }: Operation): boolean {
  return outcome === 'counted' || outcome === 'recorded';
}
