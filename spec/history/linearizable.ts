import { hasDoubled, isWithin, positionsOf } from './digits.ts';
import { describe, InvariantViolation, isLinearized, type Operation, type Operations } from './operation.ts';
import { firstDecrease } from './order.ts';

/**
 * Checks that consistent reads and increment results are linearizable (Herlihy and Wing, 1990). Each total identifies
 * the increments in it, so it is enough that the totals form a chain, that the chain respects real time, and that no
 * increment is seen before it was sent.
 */
export function linearizable({ operations }: Operations): void {
  for (const ofOne of Map.groupBy(operations, ({ counter }) => counter).values()) {
    const results = ofOne.filter(isLinearized).sort((a, b) => compare(a.value, b.value));
    checkChain(results);
    checkRealTime(results);
    checkCausality(results, ofOne);
  }
}

function checkChain(results: readonly Operation[]): void {
  for (const one of results) {
    if (hasDoubled(one.value)) fail([one], 'contains an increment twice');
    if (one.outcome === 'counted' && !isWithin(one.amount, one.value))
      fail([one], 'does not include its own increment');
  }
  results.reduce<Operation | null>((lower, higher) => {
    if (lower !== null && !isWithin(lower.value, higher.value))
      fail([lower, higher], 'are inconsistent with each other');
    const isSame = lower !== null && lower.value === higher.value;
    if (isSame && lower.outcome === 'counted' && higher.outcome === 'counted')
      fail([lower, higher], 'have the same result');
    return higher;
  }, null);
}

/**
 * In a chain, each total includes all smaller ones, so an operation must return at least the total of every operation
 * that finished before it started.
 */
function checkRealTime(results: readonly Operation[]): void {
  const decrease = firstDecrease(results);
  if (decrease !== null) fail([decrease.earlier, decrease.later], 'go back in time');
}

/** An increment must have started before the end of any operation whose total includes it. */
function checkCausality(results: readonly Operation[], operations: readonly Operation[]): void {
  const sent = new Map<number, Operation>();
  for (const operation of operations) {
    if (operation.kind === 'increment') sent.set(operation.amount.toString(8).length - 1, operation);
  }
  const seen = new Map<number, Operation>();
  for (const one of results.toSorted((a, b) => a.end - b.end)) {
    for (const position of positionsOf(one.value)) if (!seen.has(position)) seen.set(position, one);
  }
  for (const [position, first] of seen) {
    const increment = sent.get(position);
    if (increment === undefined) fail([first], `includes 8^${position}, which no client sent`);
    else if (first.end < increment.start) fail([first], `includes the later ${describe(increment)}`);
  }
}

function compare(a: bigint, b: bigint): number {
  return a < b ? -1 : a > b ? 1 : 0;
}

function fail(operations: readonly Operation[], what: string): never {
  throw new InvariantViolation(`${operations.map(describe).join(' and ')} ${what}`);
}
