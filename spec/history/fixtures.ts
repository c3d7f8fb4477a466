import type { Operation } from './operation.ts';

/** Builds an operation on node `a` for tests. By convention, the increments are 0o1, 0o10, 0o100 and so on. */
export function observed(
  kind: Operation['kind'],
  [start, end]: readonly [number, number],
  outcome: Operation['outcome'],
  value: bigint,
  rest: Partial<Pick<Operation, 'node' | 'amount' | 'unresponsive'>> = {},
): Operation {
  return {
    kind,
    node: 'a',
    counter: 'hits',
    amount: 0n,
    unresponsive: [],
    start,
    end,
    outcome,
    value,
    ...rest,
  };
}
