/** Judges what the clients saw and what was billed. Times are those of the nodes' wall clocks, in milliseconds. */
import { MAX_CLOCK_SKEW_MS } from '../../src/limits.ts';
import type { Invoice } from './job.ts';

/** Each plan's monthly limit. */
export const LIMITS = { suspended: 0, free: 40, starter: 80, pro: 1_000_000, enterprise: 2_000_000 };
export type PlanName = keyof typeof LIMITS;

export interface Span {
  readonly start: number;
  readonly end: number;
}

/** From its first attempt to its 200. */
export interface Change extends Span {
  readonly plan: PlanName;
}

/** An add or a hold. `failed` means that it was not counted, and that no limit of this counter was the reason. */
export interface Write extends Span {
  readonly via: string;
  readonly outcome: 'admitted' | 'rejected' | 'failed' | 'unknown';
  /** The plan that the response named, if any. */
  readonly plan: PlanName | undefined;
  readonly amount: number;
  /** What was acknowledged as counted, which for a hold is its commit. */
  counted: number;
}

export interface Customer {
  readonly name: string;
  /** The plans that it moves between. */
  readonly plans: readonly PlanName[];
  /** They don't overlap. */
  readonly changes: Change[];
  readonly writes: Write[];
}

export const sum = (numbers: readonly number[]) => numbers.reduce((a, b) => a + b, 0);
const highest = (plans: readonly PlanName[]) => Math.max(...plans.map((plan) => LIMITS[plan]));

/** A plan may apply from the start of its change until the next change has returned. */
export function plansDuring({ changes }: Customer, { start, end }: Span): PlanName[] {
  return changes
    .filter((change, index) => change.start <= end && (changes[index + 1]?.end ?? Infinity) >= start)
    .map(({ plan }) => plan);
}

export function oldPlansUsed(customer: Customer): string[] {
  return customer.writes.flatMap((write) => {
    const plans = plansDuring(customer, write);
    // Not every interface names the plan. But one plan admits nothing, and no run reaches the limits of the largest two.
    const explains = (plan: PlanName) =>
      !(write.outcome === 'admitted' && plan === 'suspended') &&
      !(write.outcome === 'rejected' && LIMITS[plan] >= LIMITS.pro);
    // A retry gets its first outcome with the current plan's name, so the two may come from different plans.
    return plans.some(explains) && (write.plan === undefined || plans.includes(write.plan))
      ? []
      : `${customer.name} had the plan ${plans.join(' or ')}: ${JSON.stringify(write)}`;
  });
}

/** Null if the write may have fallen in either of two months. */
function monthOf({ start, end }: Span): string | null {
  const at = (time: number) => new Date(time).toISOString().slice(0, 7);
  return at(start - MAX_CLOCK_SKEW_MS) === at(end + MAX_CLOCK_SKEW_MS) ? at(start) : null;
}

/** Checks each admitted write against what was surely used before it, and each invoice against the highest limit. */
export function limitsExceeded(customer: Customer, invoices: readonly Invoice[]): string[] {
  const violations = invoices
    .filter(({ name, used }) => name === customer.name && Number(used) > highest(customer.plans))
    .map((invoice) => `billed over the limit: ${JSON.stringify(invoice)}`);
  const admitted = customer.writes.filter(({ outcome }) => outcome === 'admitted');
  for (const [month, writes] of Map.groupBy(admitted, monthOf)) {
    for (const write of month === null ? [] : writes) {
      const used = sum(writes.filter(({ end }) => end < write.start).map(({ counted }) => counted));
      if (used + write.amount > highest(plansDuring(customer, write)))
        violations.push(`${customer.name} had used ${used}: ${JSON.stringify(write)}`);
    }
  }
  return violations;
}

export function totalsOf({ name, writes }: Customer, invoices: readonly Invoice[]) {
  return {
    name,
    acknowledged: sum(writes.map(({ counted }) => counted)),
    unknown: sum(writes.filter(({ outcome }) => outcome === 'unknown').map(({ amount }) => amount)),
    billed: sum(invoices.filter((invoice) => invoice.name === name).map(({ used }) => Number(used))),
  };
}
