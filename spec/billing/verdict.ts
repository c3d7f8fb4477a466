/** Judges what the clients saw and what was billed. Times are those of the nodes' wall clocks, in milliseconds. */
import { MAX_CLOCK_SKEW_MS } from '../../src/base/limits.ts';

/** Each plan's monthly limit. */
export const LIMITS = {
  suspended: 0,
  prepaid: 1,
  metered: 20,
  free: 40,
  starter: 80,
  pro: 1_000_000,
  enterprise: 2_000_000,
};
export type PlanName = keyof typeof LIMITS;
export const OVERAGE = 30;
export const OTHER_FIELDS: Partial<Record<PlanName, string>> = {
  suspended: 'blocked: true',
  metered: `overage: ${OVERAGE}`,
};

/** A row of the last report. */
export type Line = Readonly<Record<'name' | 'plan' | 'start' | 'end' | 'used' | 'credited' | 'over', string>>;

export type Listed = Readonly<Record<'amount' | 'used' | 'expired' | 'revoked' | 'left', string>>;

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
  /** What else support does to it. */
  readonly actions: readonly ('reset' | 'refund' | 'grant' | 'revoke')[];
  /** By ID: what was granted, and the highest total that was revoked. */
  readonly grants: Map<string, { readonly amount: number; revoked: number }>;
  /** By ID: how each grant was last listed. */
  readonly listed: Map<string, Listed>;
  /** The note of each acknowledged request, and whether it has certainly changed something. */
  readonly notes: Map<string, boolean>;
  activity: readonly { readonly note: string }[];
  readonly totals: Record<'refunded' | 'resets', number>;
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
export function limitsExceeded(customer: Customer, invoices: readonly Line[]): string[] {
  if (customer.actions.length > 0) return [];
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

/** Checks that each grant adds up, and that together they have paid for what the lines call credited. */
export function grantErrors({ name, grants, listed }: Customer, all: readonly Line[]): string[] {
  const errors = [...grants].flatMap(([id, { amount, revoked }]) => {
    const one = listed.get(id);
    const parts = one ? [one.used, one.expired, one.revoked, one.left].map(Number) : [];
    const isRight = sum(parts) === amount && Math.min(...parts) >= 0 && Number(one?.revoked) <= revoked;
    return isRight ? [] : `${name} lists ${id} of ${amount}, less ${revoked}, as ${JSON.stringify(one)}`;
  });
  const credited = sum(all.filter((line) => line.name === name).map((line) => Number(line.credited)));
  const used = sum([...listed.values()].map((one) => Number(one.used)));
  return used === credited ? errors : [...errors, `${name}'s grants have paid ${used} of ${credited}`];
}

/** Checks that each acknowledged change is in the activity once, and that nothing else is. */
export function activityErrors({ name, notes, activity }: Customer): string[] {
  const found = Map.groupBy(activity, ({ note }) => note);
  return [...new Set([...notes.keys(), ...found.keys()])].flatMap((note) => {
    const times = found.get(note)?.length ?? 0;
    const isRight = Number(notes.get(note) ?? false) <= times && times <= Number(notes.has(note));
    return isRight ? [] : `${name} has the change ${note} ${times} times`;
  });
}

/** Checks that nothing is over its cap, and that a plan's lines have what was surely written under it. */
export function accountErrors(customer: Customer, all: readonly Line[]): string[] {
  const { name, plans, writes, totals, actions } = customer;
  const lines = all.filter((line) => line.name === name);
  const errors: string[] = [];
  // A revocation or a downgrade can leave a live hold with nothing else.
  const cap = plans.length > 1 || actions.length > 1 ? Infinity : plans.includes('metered') ? OVERAGE : 0;
  for (const line of lines) if (Number(line.over) > cap) errors.push(`over its cap: ${JSON.stringify(line)}`);
  for (const plan of plans) {
    const own = writes.filter((write) => plansDuring(customer, write).every((one) => one === plan));
    const least = sum(own.map(({ counted }) => counted)) - totals.refunded;
    const billed = sum(lines.filter((line) => line.plan === plan).map(({ used }) => Number(used)));
    if (billed < least)
      errors.push(`${name} wrote at least ${least} under ${plan}, whose lines have ${billed}`);
  }
  return errors;
}

export function totalsOf({ name, writes, totals }: Customer, invoices: readonly Line[]) {
  return {
    name,
    acknowledged: sum(writes.map(({ counted }) => counted)) - totals.refunded,
    unknown: sum(writes.filter(({ outcome }) => outcome === 'unknown').map(({ amount }) => amount)),
    billed: sum(invoices.filter((invoice) => invoice.name === name).map(({ used }) => Number(used))),
  };
}
