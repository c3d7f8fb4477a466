import { isWithin } from '../history/digits.ts';
import type { Operation } from '../history/operation.ts';

/** A period of a scenario in which connectivity does not change. Times use the same clock as the operations. */
export interface Phase {
  readonly name: string;
  readonly start: number;
  readonly end: number;
  readonly sides: readonly Side[];
}

export interface Side {
  readonly name: string;
  readonly nodes: readonly string[];
}

/** The availability that the clients of one side saw in one phase. Durations are in milliseconds. */
export interface Availability {
  readonly phase: string;
  readonly side: string;
  readonly seconds: number;
  /**
   * Counts only operations that started and finished in the phase, since an earlier one may have been decided before
   * the fault.
   */
  readonly outcomes: Readonly<Record<string, number>>;
  /** The longest time without a 200, and without a 200 or 202. */
  readonly gap: { readonly counted: number; readonly accepted: number };
  /** The latency of 200 and 202 responses. */
  readonly counted: Waits;
  readonly recorded: Waits;
}

export interface Waits {
  readonly p50: number;
  readonly p99: number;
  readonly max: number;
}

export function availability(operations: readonly Operation[], phase: Phase): Availability[] {
  const within = operations.filter(({ end }) => end >= phase.start && end < phase.end);
  return phase.sides.map(({ name, nodes }) => {
    const ofSide = within.filter(({ node }) => nodes.includes(node));
    const counted = ofSide.filter(({ outcome }) => outcome === 'counted');
    const recorded = ofSide.filter(({ outcome }) => outcome === 'recorded');
    const outcomes: Record<string, number> = {};
    for (const { kind, outcome, start } of ofSide) {
      if (start < phase.start) continue;
      const key = kind === 'increment' ? outcome : `${kind} ${outcome}`;
      outcomes[key] = (outcomes[key] ?? 0) + 1;
    }
    return {
      phase: phase.name,
      side: name,
      seconds: (phase.end - phase.start) / 1_000,
      outcomes,
      gap: { counted: longestGap(counted, phase), accepted: longestGap([...counted, ...recorded], phase) },
      counted: waits(counted),
      recorded: waits(recorded),
    };
  });
}

/** The longest time without a success, including the start and the end of the phase. */
function longestGap(successes: readonly Operation[], { start, end }: Phase): number {
  const moments = [start, ...successes.map((operation) => operation.end).sort((a, b) => a - b), end];
  return moments
    .slice(1)
    .reduce((longest, moment, i) => Math.max(longest, moment - (moments[i] ?? start)), 0);
}

export function waits(operations: readonly Pick<Operation, 'start' | 'end'>[]): Waits {
  const sorted = operations.map(({ start, end }) => end - start).sort((a, b) => a - b);
  const at = (share: number) => sorted[Math.min(sorted.length - 1, Math.floor(sorted.length * share))] ?? 0;
  return { p50: at(0.5), p99: at(0.99), max: at(1) };
}

/** The sum of the increments that were acknowledged before `moment`, per counter. */
export function acknowledged(operations: readonly Operation[], moment: number): Map<string, bigint> {
  const totals = new Map<string, bigint>();
  for (const { counter, amount, outcome, end } of operations) {
    if ((outcome !== 'counted' && outcome !== 'recorded') || end > moment) continue;
    totals.set(counter, (totals.get(counter) ?? 0n) | amount);
  }
  return totals;
}

export function includes(total: string, amounts: bigint): boolean {
  return isWithin(amounts, BigInt(total));
}

/** For each node, the milliseconds from `moment` to its next 200, or null if there was none. */
export function firstCounted(
  operations: readonly Operation[],
  nodes: readonly string[],
  moment: number,
): (number | null)[] {
  return nodes.map((node) => {
    const ends = operations
      .filter((one) => one.node === node && one.outcome === 'counted' && one.end > moment)
      .map(({ end }) => end);
    return ends.length === 0 ? null : Math.min(...ends) - moment;
  });
}
