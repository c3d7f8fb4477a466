/** Converts between the fields of a request or a plan and the bounds that a counter enforces. */

import { MAX_LIMITS, UNLIMITED } from '../../base/limits.ts';
import { isAllowance } from '../accounts/account.ts';
import type { Bounds } from '../limits/bounds.ts';
import { anchoredCalendar, CALENDAR_MS, type CalendarUnit, unitIn } from '../limits/calendar.ts';
import type { Limit } from '../limits/meters.ts';
import {
  anchorJson,
  type Fields,
  fieldsFrom,
  fieldsJson,
  lengthOf,
  PLAN_FIELDS,
  valuesOf,
} from './fields.ts';
import { InvalidBounds, spanOf } from './syntax.ts';

/** Checks the fields against each other. Calendar limits have no periods yet, which `boundsAt` gives them. */
export function boundsFrom(fields: Fields): Bounds {
  const { min = null, window, expire = null, warn } = fields;
  const max = fields.max === UNLIMITED ? null : (fields.max ?? null);
  if (min !== null && max !== null && min > max)
    throw new InvalidBounds(`min must not be greater than max; got ${min} and ${max}`);
  if (window !== undefined && expire !== null)
    throw new InvalidBounds('window and expire cannot be combined, because both set the TTL');
  const limits = [...limitsOf(fields), ...bucketOf(fields)];
  if (limits.length > MAX_LIMITS)
    throw new InvalidBounds(
      `limit and rate may be given at most ${MAX_LIMITS} times together; got ${limits.length}`,
      'limit',
    );
  const bounds: Bounds = {
    min,
    max,
    limits,
    expiry: window === undefined ? expire : { type: 'lifetime', time: window },
  };
  if (warn === undefined) return bounds;
  if (fields.limit === undefined) throw new InvalidBounds('warn requires a limit, like 1000/month', 'warn');
  if (new Set(warn).size < warn.length)
    throw new InvalidBounds('each percentage in warn must be different', 'warn');
  return { ...bounds, warn: warn.toSorted((a, b) => a - b) };
}

export function checkLimits({ limit = [] }: Fields): void {
  if (new Set(limit.map(({ period }) => period)).size < limit.length)
    throw new InvalidBounds('each limit must have a different window', 'limit');
}

export function checkAnchors({ anchor: [first, second] = [] }: Fields): void {
  if (first === undefined || second === undefined) return;
  if (typeof first === 'number' || typeof second === 'number')
    throw new InvalidBounds(
      'an anchor that is a time applies to all limits, so it must be the only one',
      'anchor',
    );
  if (first.unit === second.unit)
    throw new InvalidBounds(`anchor may be given only once for the ${first.unit}`, 'anchor');
}

/** Ends the errors about a limit that doesn't fit the billing unit. */
export const HOW_TO_SELL_A_YEAR =
  "To sell a year's pool, use a policy with bill: year, or beside monthly plans, a grant that expires in a year on a plan of 0/month";

export function checkLongestLimit({ limit = [] }: Fields, billingUnit: CalendarUnit | null): void {
  if (billingUnit === null || limit.every((one) => lengthOf(one) <= CALENDAR_MS[billingUnit])) return;
  throw new InvalidBounds(
    `a limit must not be longer than the billing unit, which is the ${billingUnit}, because credits could not extend it. ${HOW_TO_SELL_A_YEAR}`,
    'limit',
  );
}

/** Null unless a plan's `bounds` have an unlimited allowance, which always pays before credits do. `subject` starts the sentence. */
export function unlimitedAllowanceWarning(subject: string, { limits, terms }: Bounds): string | null {
  const billing = terms?.billing;
  if (!billing || !limits.some((limit) => limit.max === UNLIMITED && isAllowance(limit, billing)))
    return null;
  return (
    `${subject} has an allowance of unlimited/${billing.unit}, so credits are never spent, and all usage is reported as included. ` +
    `For a metered plan, in which credits pay first, use limit: 0/${billing.unit} with overage: unlimited.`
  );
}

function limitsOf(fields: Fields): Limit[] {
  const { limit: limits = [], anchor: anchors = [], zone, history, window = Infinity } = fields;
  const periods = limits.map(({ period }) => period);
  checkLimits(fields);
  checkAnchors(fields);
  if (limits.some((limit) => lengthOf(limit) > window))
    throw new InvalidBounds(
      'a limit must not be longer than window, which resets all limits when it ends; use two limits instead',
    );
  const days = anchors.filter((one) => typeof one === 'object');
  for (const anchor of days) {
    const { unit } = anchor;
    if (!periods.includes(unit))
      throw new InvalidBounds(
        `anchor ${anchorJson(anchor)} is a day of the ${unit}, so it requires a limit like 1000/${unit}`,
        'anchor',
      );
  }
  if ((zone ?? history) !== undefined && periods.every((period) => typeof period === 'number')) {
    const name = zone === undefined ? 'history' : 'zone';
    throw new InvalidBounds(`${name} requires a calendar limit, like 1000/month`, name);
  }
  const all = limits.map(({ max, period }): Limit => {
    if (typeof period === 'number') return { type: 'window', max, length: period };
    const calendar = [period, days.find(({ unit }) => unit === period)?.day ?? 1, zone ?? 'UTC'].join('/');
    const limit = { type: 'calendar', max, calendar, ends: [0, 0] } as const;
    return history === undefined ? limit : { ...limit, history };
  });
  return typeof anchors[0] === 'number' ? anchoredAt(all, anchors[0]) : all;
}

/** `limits`, with weeks, months and years counted from `instant`, a Unix time in milliseconds. */
export function anchoredAt(limits: readonly Limit[], instant: number): Limit[] {
  return limits.map((limit) => {
    if (limit.type !== 'calendar') return limit;
    return { ...limit, calendar: anchoredCalendar(unitIn(limit.calendar), instant) ?? limit.calendar };
  });
}

/** Turns `rate` and `burst` into at most one token bucket. */
function bucketOf({ rate, burst, window = Infinity }: Fields): Limit[] {
  if (rate === undefined && burst !== undefined)
    throw new InvalidBounds('burst requires rate, like 10/1s', 'burst');
  if (rate === undefined) return [];
  const { count, length } = rate;
  if (length > window)
    throw new InvalidBounds(
      'the period of rate must not be longer than window, which refills the bucket when it ends',
    );
  return [{ type: 'bucket', max: burst ?? count, length, count }];
}

/** The fields that are in effect in a plan's bounds, and its policy's `expire` and `history`. */
export function boundsJson(bounds: Bounds, history: number | undefined): Record<string, unknown> {
  const { expiry } = bounds;
  const fields: Fields = fieldsFrom(PLAN_FIELDS, ({ plan }) => valuesOf(plan(bounds)));
  return {
    // Limits count their history in periods, and not in months as the file does.
    ...fieldsJson({ ...fields, history: fields.history && history }),
    ...(expiry && { expire: expiry.type === 'idle' ? spanOf(expiry.time) : 'never' }),
  };
}
