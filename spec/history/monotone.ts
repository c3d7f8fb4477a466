import { describe, InvariantViolation, type Operations } from './operation.ts';
import { firstDecrease } from './order.ts';

/**
 * Checks that non-overlapping local reads on one node never go backward, even across restarts (see docs/internals/protocol.md).
 */
export function monotone({ operations }: Operations): void {
  const values = operations.filter(({ kind, outcome }) => kind === 'value' && outcome === 'read');
  for (const ofOne of Map.groupBy(values, ({ node, counter }) => `${node} ${counter}`).values()) {
    const decrease = firstDecrease(ofOne);
    if (decrease !== null)
      throw new InvariantViolation(
        `${describe(decrease.later)} is lower than the earlier ${describe(decrease.earlier)}`,
      );
  }
}
