/** Converts between the fields of a request or a plan and the bounds that a counter enforces. */
import type { Bounds } from '../counter/limits/bounds.ts';
import type { Calendar, CalendarUnit } from '../counter/limits/calendar.ts';
import type { Limit } from '../counter/limits/meters.ts';
import { MAX_LIMITS } from '../limits.ts';
import { dayOf, type Fields, fieldsFrom, fieldsJson, lengthOf, PLAN_FIELDS, valuesOf } from './fields.ts';
import { InvalidBounds, spanOf } from './syntax.ts';

/** Checks the fields against each other. Calendar limits have no periods yet, which `boundsAt` gives them. */
export function boundsFrom(fields: Fields): Bounds {
  const { min = null, max = null, window, expire = null, warn } = fields;
  if (min !== null && max !== null && min > max)
    throw new InvalidBounds(`min must not be greater than max; got ${min} and ${max}`);
  if (window !== undefined && expire !== null)
    throw new InvalidBounds('window and expire cannot be combined, because both set the TTL');
  if (window !== undefined && fields.history !== undefined)
    throw new InvalidBounds(
      'window and history cannot be combined, because the end of the window would erase the history',
    );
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

function limitsOf({
  limit: limits = [],
  anchor: anchors = [],
  zone,
  history,
  window = Infinity,
}: Fields): Limit[] {
  const periods = limits.map(({ period }) => period);
  if (periods.some((period, at) => periods.indexOf(period) < at))
    throw new InvalidBounds('each limit must have a different window', 'limit');
  if (limits.some((limit) => lengthOf(limit) > window))
    throw new InvalidBounds(
      'a limit must not be longer than window, which resets all limits when it ends; use two limits instead',
    );
  const anchorOf = (unit: CalendarUnit) => anchors.find((one) => one.unit === unit);
  for (const anchor of anchors) {
    const { unit } = anchor;
    if (!periods.includes(unit))
      throw new InvalidBounds(
        `anchor ${dayOf(anchor)} is a day of the ${unit}, so it requires a limit like 1000/${unit}`,
        'anchor',
      );
    if (anchorOf(unit) !== anchor)
      throw new InvalidBounds(`anchor may be given only once for the ${unit}`, 'anchor');
  }
  if ((zone ?? history) !== undefined && periods.every((period) => typeof period === 'number')) {
    const name = zone === undefined ? 'history' : 'zone';
    throw new InvalidBounds(`${name} requires a calendar limit, like 1000/month`, name);
  }
  return limits.map(({ max, period }): Limit => {
    if (typeof period === 'number') return { type: 'window', max, length: period };
    const calendar: Calendar = [period, anchorOf(period)?.day ?? 1, zone ?? 'UTC'].join('/');
    const limit = { type: 'calendar', max, calendar, ends: [0, 0] } as const;
    return history === undefined ? limit : { ...limit, history };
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

/** The fields that are in effect in a plan's bounds, and its policy's `expire`. */
export function boundsJson(bounds: Bounds): Record<string, unknown> {
  const { expiry } = bounds;
  return {
    ...fieldsJson(fieldsFrom(PLAN_FIELDS, ({ plan }) => valuesOf(plan(bounds)))),
    ...(expiry && { expire: expiry.type === 'idle' ? spanOf(expiry.time) : 'never' }),
  };
}
