/** A policy whose assignments spell out their own terms, and amounts that show which writes a line contains. */
import { boundsAt, UNBOUNDED, withTerms } from '../../../src/counter/limits/bounds.ts';
import type { Calendar } from '../../../src/counter/limits/calendar.ts';
import type { Assignment, Policy } from '../../../src/counter/limits/policy.ts';

export const HALF_HOUR = 1_800_000;
/** In hours, which is longer than a run. */
export const HISTORY = 12;
/** Their periods overlap by half an hour. */
export const CALENDARS = ['hour/1/UTC', 'hour/1/Asia/Kolkata'] as const;
/** Allowances, in units. */
export const SIZES = [5, 0, 0, 2, 3, 9, 9, 64];

/** A counter and its policy. */
export interface Customer {
  readonly name: string;
  readonly mode: 'enforce' | 'soft';
  readonly hasDefault: boolean;
  readonly expires: boolean;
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

/** An assignment is `SIZE CALENDAR ID [OVERAGE [blocked]]`. The ID tells equal plans apart. */
export function termsOf(
  { hasDefault, sizes }: Customer,
  assignment: Assignment,
): Terms | 'no plan' | 'plan unknown' {
  if (assignment === '' && !hasDefault) return 'no plan';
  const [size, calendar = CALENDARS[0], , overage = 0, blocked] = (assignment || `${sizes[0]}`).split(' ');
  if (size === 'unknown') return 'plan unknown';
  const allowance = BigInt(size as string) * UNIT;
  return { allowance, overage: BigInt(overage) * UNIT, isBlocked: blocked !== undefined, calendar };
}

/** Each plan is named after its assignment, so a reply or a line shows which one it used. */
export function policyOf(customer: Customer): Policy {
  const { name, mode, expires } = customer;
  const expiry = expires ? ({ type: 'idle', time: 300 } as const) : ({ type: 'never' } as const);
  const boundsOf = (assignment: Assignment, now: number) => {
    const terms = termsOf(customer, assignment);
    const { overage = 0n, isBlocked = false } = typeof terms === 'string' ? {} : terms;
    const billing = { plan: assignment, unit: 'hour', history: HISTORY, overage } as const;
    const planned = { isBlocked, hasMax: false, billing: terms === 'no plan' ? null : billing };
    if (typeof terms === 'string') return withTerms({ ...UNBOUNDED, expiry, mode: terms }, planned);
    const { allowance: max, calendar } = terms;
    const limit = { type: 'calendar', max, calendar, ends: [0, 0], history: HISTORY } as const;
    const bounds = { ...UNBOUNDED, limits: [limit], expiry, mode: mode === 'enforce' ? undefined : mode };
    return withTerms(boundsAt(bounds, now), planned);
  };
  const resolve: Policy['resolve'] = (assignment, now) => ({
    policy: name,
    name: assignment,
    bounds: boundsOf(assignment, now),
  });
  return { name, mode, expiry, billingUnit: 'hour', resolve };
}
