import { InvariantViolation } from '../../history/operation.ts';
import type { History } from '../history.ts';

/** A local read must return the total of a chosen vote. */
export function shown({ operations, chosen }: History): void {
  for (const { kind, outcome, node, counter, value, end } of operations) {
    if (kind !== 'value' || outcome !== 'read' || value === 0n) continue;
    if (chosen.get(counter)?.some(({ state }) => state.total === value)) continue;
    throw new InvariantViolation(`value at ${node}, ${Math.round(end)} ms, was never chosen`);
  }
}
