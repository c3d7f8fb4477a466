/** A policy whose assignments spell out their own terms, and amounts that show which writes a line contains. */
import { boundsAt, UNBOUNDED, withTerms } from '../../../../src/counter/limits/bounds.ts';
import { CALENDAR_MS, type Calendar } from '../../../../src/counter/limits/calendar.ts';
import type { Assignment, Policy } from '../../../../src/counter/limits/policy.ts';

export const HALF_HOUR = 1_800_000;
/** In periods, which is longer than a run. */
export const HISTORY = 12;

/** The billing periods of a run. */
export interface Cycle {
  readonly unit: 'hour' | 'week';
  readonly length: number;
  /** All periods end at multiples of this. */
  readonly step: number;
  /** The first is the default. */
  readonly calendars: readonly [Calendar, ...Calendar[]];
}

/** The periods of its zones overlap by half an hour. */
export const HOURLY: Cycle = {
  unit: 'hour',
  length: 2 * HALF_HOUR,
  step: HALF_HOUR,
  calendars: ['hour/1/UTC', 'hour/1/UTC', 'hour/1/Asia/Kolkata'],
};

/** Its anchors are a day, a past instant and a future one. They give the same weeks, so a change must continue the open one. */
export const WEEKLY: Cycle = {
  unit: 'week',
  length: CALENDAR_MS.week,
  step: CALENDAR_MS.week,
  calendars: ['week/4/UTC', 'week/@0/UTC', `week/@${3_000 * CALENDAR_MS.week}/UTC`],
};

/** Allowances, in units. */
export const SIZES = [5, 0, 0, 2, 3, 9, 9, 64];

/** A counter and its policy. */
export interface Customer {
  readonly name: string;
  readonly mode: 'enforce' | 'soft';
  readonly hasDefault: boolean;
  readonly expires: boolean;
  readonly cycle: Cycle;
  /** The allowances of its plans. The first is the default. */
  readonly sizes: readonly number[];
  readonly overages: readonly number[];
  readonly lowersBy: 'reset' | 'refund' | 'erase' | null;
  readonly credits: 'lasting' | 'expiring' | 'revoked' | null;
}

/** Each write adds or subtracts this and a lower bit of its own. A sum then has the number of its writes, and their bits. */
export const UNIT = 2n ** 88n;

export interface Terms {
  readonly allowance: bigint;
  readonly overage: bigint;
  readonly isBlocked: boolean;
  readonly calendar: Calendar;
}

/**
 * A plan is named `SIZE CALENDAR ID [OVERAGE [blocked]]`. The calendar is a position in the cycle's, and the ID tells equal plans apart.
 * An assignment is such a name,
 * optionally followed by `>UNTIL>SIZE`, as for a trial or an override. From that time on, the plan has the second size, isn't
 * blocked, and has this at the end of its name.
 */
const LATER = '>';

export function untilOf(assignment: Assignment): number {
  return Number(assignment.split(LATER)[1] ?? Infinity);
}

export function isLater(plan: string): boolean {
  return plan.endsWith(LATER);
}

export function assignmentOf(plan: string): Assignment {
  return isLater(plan) ? plan.slice(0, -1) : plan;
}

export function termsOf(
  { hasDefault, sizes, cycle }: Customer,
  plan: string,
): Terms | 'no plan' | 'plan unknown' {
  if (plan === '' && !hasDefault) return 'no plan';
  const [first = '', , later] = plan.split(LATER);
  const [size, position = 0, , overage = 0, blocked] = (first || `${sizes[0]}`).split(' ');
  if (size === 'unknown' && !isLater(plan)) return 'plan unknown';
  const allowance = BigInt((isLater(plan) ? later : size) as string) * UNIT;
  const isBlocked = blocked !== undefined && !isLater(plan);
  return {
    allowance,
    overage: BigInt(overage) * UNIT,
    isBlocked,
    calendar: cycle.calendars[Number(position)] as Calendar,
  };
}

/** Each plan is named after its assignment, so a reply or a line shows which one it used. */
export function policyOf(customer: Customer): Policy {
  const {
    name,
    mode,
    expires,
    cycle: { unit },
  } = customer;
  const expiry = expires ? ({ type: 'idle', time: 300 } as const) : ({ type: 'never' } as const);
  const boundsOf = (plan: string, now: number) => {
    const terms = termsOf(customer, plan);
    const { overage = 0n, isBlocked = false } = typeof terms === 'string' ? {} : terms;
    const billing = { plan, unit, history: HISTORY, overage, lowBalance: 0n } as const;
    const planned = { isBlocked, hasMax: false, billing: terms === 'no plan' ? null : billing };
    if (typeof terms === 'string') return withTerms({ ...UNBOUNDED, expiry, mode: terms }, planned);
    const { allowance: max, calendar } = terms;
    const limit = { type: 'calendar', max, calendar, ends: [0, 0], history: HISTORY } as const;
    const bounds = { ...UNBOUNDED, limits: [limit], expiry, mode: mode === 'enforce' ? undefined : mode };
    return withTerms(boundsAt(bounds, now), planned);
  };
  const resolve: Policy['resolve'] = (assignment, now) => {
    const end = untilOf(assignment);
    const [plan, since, until] = now < end ? [assignment, 0, end] : [assignment + LATER, end, Infinity];
    return { policy: name, name: plan, bounds: boundsOf(plan, now), since, until, later: () => [] };
  };
  return { name, mode, expiry, billingUnit: unit, resolve };
}
