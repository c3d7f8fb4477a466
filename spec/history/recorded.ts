import { isWithin } from './digits.ts';
import { describe, InvariantViolation, type Operation, type Operations } from './operation.ts';

/** Checks that a consistent read includes every earlier 202 of each node that it reached (see docs/internals/protocol.md). */
export function recorded({ operations }: Operations): void {
  for (const ofOne of Map.groupBy(operations, ({ counter }) => counter).values()) {
    const promised = ofOne
      .filter(({ kind, outcome }) => kind === 'increment' && outcome === 'recorded')
      .sort((a, b) => a.end - b.end);
    for (const read of ofOne) if (read.kind === 'read' && read.outcome === 'read') check(read, promised);
  }
}

function check(read: Operation, promised: readonly Operation[]): void {
  for (const increment of promised) {
    if (increment.end >= read.start) return;
    if (read.unresponsive.includes(increment.node) || isWithin(increment.amount, read.value)) continue;
    throw new InvariantViolation(`${describe(read)} misses ${describe(increment)}`);
  }
}
