/** A policy whose assignments spell out their own limit, and amounts that show which writes a period contains. */
import { boundsAt, UNBOUNDED } from '../../../src/counter/limits/bounds.ts';
import type { Calendar } from '../../../src/counter/limits/calendar.ts';
import type { Assignment, Policy } from '../../../src/counter/limits/policy.ts';

export const HALF_HOUR = 1_800_000;
/** In hours, which is longer than a run. */
export const HISTORY = 12;
/** Their periods overlap by half an hour. */
export const CALENDARS = ['hour/1/UTC', 'hour/1/Asia/Kolkata'] as const;
/** The writes that a plan admits per period. */
export const SIZES = [0, 2, 4, 4, 8, 8, 64, 64];

/** A counter and its policy. */
export interface Customer {
  readonly name: string;
  readonly mode: Policy['mode'];
  readonly hasDefault: boolean;
  readonly expires: boolean;
  readonly lowersBy: 'set' | 'refund' | 'delete' | null;
}

/** Each write adds this and a lower bit of its own. A sum then has the number of its writes, and their bits. */
export const UNIT = 2n ** 64n;

interface Terms {
  readonly size: number;
  readonly calendar: Calendar;
}

/** An assignment is `SIZE CALENDAR ID`. The ID tells equal plans apart. */
export function termsOf(
  { hasDefault }: Customer,
  assignment: Assignment,
): Terms | 'no plan' | 'plan unknown' {
  if (assignment === '') return hasDefault ? { size: 4, calendar: CALENDARS[0] } : 'no plan';
  const [size, calendar] = assignment.split(' ');
  return size === 'unknown' ? 'plan unknown' : { size: Number(size), calendar: calendar as Calendar };
}

/** Each plan is named after its assignment, so a reply shows which one it used. */
export function policyOf(customer: Customer): Policy {
  const { name, mode, expires } = customer;
  const expiry = expires ? ({ type: 'idle', time: 300 } as const) : ({ type: 'never' } as const);
  const resolve: Policy['resolve'] = (assignment, now) => {
    const terms = termsOf(customer, assignment);
    const plan = { policy: name, name: assignment };
    if (typeof terms === 'string') return { ...plan, bounds: { ...UNBOUNDED, expiry, mode: terms } };
    const max = BigInt(terms.size + 1) * UNIT - 1n;
    const limit = {
      type: 'calendar',
      max,
      calendar: terms.calendar,
      ends: [0, 0],
      history: HISTORY,
    } as const;
    const bounds = { ...UNBOUNDED, limits: [limit], expiry, mode: mode === 'enforce' ? undefined : mode };
    return { ...plan, bounds: boundsAt(bounds, now) };
  };
  return { name, mode, expiry, billingUnit: 'hour', resolve };
}
