/**
 * The parameters and amounts that several routes share. Every function throws an `HttpProblem` with status 400 that names the
 * parameter if its input is invalid.
 */

import { quote } from '../../api/quote.ts';
import { type Bounds, boundsAt } from '../../counter/bounds.ts';
import {
  CALENDAR_MS,
  CALENDAR_UNITS,
  type Calendar,
  type CalendarUnit,
  calendarOf,
  lastAnchorOf,
  partsOf,
} from '../../counter/calendar.ts';
import type { Limit } from '../../counter/meters.ts';
import type { Expiry } from '../../counter/value.ts';
import {
  DEFAULT_HOLD_TTL_MS,
  MAX_DIGITS,
  MAX_HOLD_TTL_MS,
  MAX_KEY_BYTES,
  MAX_LIMITS,
  MAX_OPERATION_DIGITS,
  MAX_WINDOW_MS,
  MIN_HOLD_TTL_MS,
} from '../../limits.ts';
import { cached } from '../cache.ts';
import { badRequest, type HttpProblem, invalid, rejection } from '../errors.ts';
import { type Arguments, flag, type Parameter } from '../query.ts';
import { checkedHoldId } from '../target.ts';

const SHORT_INTEGER = /^-?[0-9]{1,15}$/;
const INTEGER = /^[\t-\r ]*([+-]?[0-9]+)[\t-\r ]*$/;
const DURATION = /^([1-9][0-9]{0,11})(ms|s|m|h|d)$/;
const AMOUNT_PER_PERIOD = /^([0-9]+)\/([^/]*)$/;
const MS = { ms: 1, s: 1_000, m: 60_000, h: 3_600_000, d: 86_400_000 };
const WEEKDAYS = ['mon', 'tue', 'wed', 'thu', 'fri', 'sat', 'sun'];

/** Parses a signed integer of at most MAX_OPERATION_DIGITS digits. `what` names it in error messages. */
export function integer(text: string, what: string): bigint {
  if (SHORT_INTEGER.test(text)) return BigInt(Number(text));
  const digits = INTEGER.exec(text)?.[1];
  if (digits === undefined) {
    const got = text === '' ? 'nothing' : quote(text);
    throw invalid(`${what} must be an integer in decimal digits, like 42 or -42; got ${got}`);
  }
  const { length } = digits.replace(/^[+-]/, '');
  if (length > MAX_OPERATION_DIGITS)
    throw invalid(
      `${what} may have at most ${MAX_OPERATION_DIGITS} digits with a bound, a key or PUT; this has ${length}`,
    );
  return BigInt(digits.startsWith('+') ? digits.slice(1) : digits);
}

/** Like `integer`, for a body with one character per byte, or for the JSON `field` that takes its place. */
export function bodyInteger(body: string, field: string | undefined): bigint {
  if (SHORT_INTEGER.test(body)) return BigInt(Number(body));
  return integer(Buffer.from(body, 'latin1').toString(), field ?? 'the body');
}

/** Short enough to be exact as a JavaScript number. */
const SHORT_AMOUNT = /^[0-9]{1,15}$/;
const AMOUNT = /^[\t-\r ]*([0-9]+)[\t-\r ]*$/;
const NEGATIVE_AMOUNT = /^[\t-\r ]*-0*[1-9][0-9]*[\t-\r ]*$/;
const LEADING_ZEROS = /^0+(?=[0-9])/;

/**
 * Parses the amount of an increment: decimal digits with optional ASCII whitespace around them. Leading zeros
 * don't count toward the digit limit. `body` has one character per byte. `field` names it if it is only a part of the body.
 */
export function parseAmount(body: string, field?: string): bigint {
  if (SHORT_AMOUNT.test(body)) return BigInt(Number(body));
  const digits = AMOUNT.exec(body)?.[1];
  if (digits === undefined) {
    if (NEGATIVE_AMOUNT.test(body)) throw minRequired(quote(body.trim()));
    const got = body === '' ? 'an empty body' : quote(Buffer.from(body, 'latin1').toString());
    const rule = `must be a non-negative integer in decimal digits, like 42; got ${got}`;
    throw field === undefined ? badRequest(`the body ${rule}`) : invalid(`${field} ${rule}`);
  }
  const significant = digits.replace(LEADING_ZEROS, '').length;
  if (significant > MAX_DIGITS) {
    const rule = `may have at most ${MAX_DIGITS} digits; this one has ${significant}`;
    throw field === undefined ? badRequest(`an increment ${rule}`) : invalid(`${field} ${rule}`);
  }
  return BigInt(digits);
}

/** The milliseconds in a duration like `60s`, or NaN if the text is not a duration. */
export function millisecondsIn(text: string): number {
  const [, count, unit] = DURATION.exec(text) ?? [];
  return Number(count) * (MS[unit as keyof typeof MS] ?? Number.NaN);
}

/** Parses a duration into milliseconds. `what` names it in error messages. */
export function duration(text: string, what: string): number {
  const milliseconds = millisecondsIn(text);
  if (milliseconds <= MAX_WINDOW_MS) return milliseconds;
  throw invalid(
    `${what} must be a duration of at most ${spanOf(MAX_WINDOW_MS)}, like 500ms, 60s, 5m, 1h or 1d; got ${quote(text)}`,
  );
}

const LARGEST_UNIT_FIRST = Object.entries(MS).toReversed();

/** Formats a duration in the syntax of the parameters. For example, 60 seconds is `1m`. */
export function spanOf(milliseconds: number): string {
  const [unit, size] = LARGEST_UNIT_FIRST.find(([, one]) => milliseconds % one === 0) ?? ['ms', 1];
  return `${milliseconds / size}${unit}`;
}

const DURATION_PATTERN = '[1-9][0-9]{0,11}(ms|s|m|h|d)';
const AMOUNT_PATTERN = `[0-9]{1,${MAX_OPERATION_DIGITS}}`;
export const DURATION_SCHEMA = { type: 'string', pattern: `^${DURATION_PATTERN}$` };
export const INTEGER_SCHEMA = { type: 'string', pattern: `^[+-]?${AMOUNT_PATTERN}$` };

const MIN: Parameter<bigint> = {
  name: 'min',
  parse: integer,
  description: 'Rejects the request if the result would be below this value. Required for a negative amount.',
  schema: INTEGER_SCHEMA,
  example: '0',
};

const MAX: Parameter<bigint> = {
  name: 'max',
  parse: integer,
  description: 'Rejects the request if the result would be above this value.',
  schema: INTEGER_SCHEMA,
  example: '300',
};

const WINDOW: Parameter<number> = {
  name: 'window',
  parse: duration,
  description:
    `Resets the counter to 0 this long after its first write. At most \`${spanOf(MAX_WINDOW_MS)}\`, and no shorter ` +
    'than any `limit`. If the counter is full and has no TTL, a rejected request also starts the window.',
  schema: DURATION_SCHEMA,
  example: '30d',
};

export const EXPIRE: Parameter<Expiry> = {
  name: 'expire',
  parse: (text, name) =>
    text === 'never' ? { type: 'never' } : { type: 'idle', time: duration(text, name) },
  description:
    `Resets the TTL to this duration, at most \`${spanOf(MAX_WINDOW_MS)}\`, or removes it with \`never\`. The counter also ` +
    'stays until its limits have reset and its holds have ended. A rejected request sets the TTL only if the ' +
    'counter has none. Cannot be combined with `window`.',
  schema: { type: 'string', pattern: `^(${DURATION_PATTERN}|never)$` },
};

/** A calendar unit, or a length in milliseconds. */
type LimitPeriod = CalendarUnit | number;

const LIMIT: Parameter<{ readonly max: bigint; readonly period: LimitPeriod }> = {
  name: 'limit',
  parse(text, name) {
    const [, max, per = ''] = AMOUNT_PER_PERIOD.exec(text) ?? [];
    const unit = CALENDAR_UNITS.find((one) => one === per);
    if (max === undefined || (unit === undefined && /^[a-z]+$/i.test(per)))
      throw invalid(
        `limit must be an amount and a duration, like 100/60s, or an amount per ${CALENDAR_UNITS.join(', ')}; got ${quote(text)}`,
      );
    return { max: integer(max, name), period: unit ?? duration(per, 'the window of a limit') };
  },
  maxItems: MAX_LIMITS,
  // The JavaScript client takes objects for limits and rates, so its users are likely to send one.
  shape: 'a string like "100/60s", or a list of them',
  description:
    'A rate limit: the maximum amount that may be added per window or per calendar period. Repeat it for up to ' +
    `${MAX_LIMITS} limits, including \`rate\`, with different windows. The request must fit within all of them.`,
  schema: {
    type: 'string',
    pattern: `^${AMOUNT_PATTERN}/(${DURATION_PATTERN}|${CALENDAR_UNITS.join('|')})$`,
  },
  example: ['100/60s', '5000/week'],
};

/** Looking up a time zone takes longer than the rest of a request. */
const calendarNamed = cached((name) => calendarOf(partsOf(name as Calendar)));

const ZONE: Parameter<string> = {
  name: 'zone',
  parse(text) {
    // A query decodes the plus sign of a name like Etc/GMT+5 as a space.
    const zone = text.replace(' ', '+');
    if (calendarNamed(`day/1/${zone}`) !== null) return zone;
    throw invalid(`zone must be an IANA time zone, like Europe/Berlin or UTC; got ${quote(zone)}`);
  },
  description: 'The IANA time zone of the calendar limits.',
  schema: { type: 'string', default: 'UTC' },
  example: 'Europe/Berlin',
};

/** A number is the anchor of the monthly limit, and a weekday that of the weekly one. */
const ANCHOR: Parameter<{ readonly unit: CalendarUnit; readonly day: number; readonly text: string }> = {
  name: 'anchor',
  parse(text) {
    const unit = /^[0-9]{1,2}$/.test(text) ? 'month' : 'week';
    const day = unit === 'month' ? Number(text) : WEEKDAYS.indexOf(text.toLowerCase()) + 1;
    if (day >= 1 && day <= lastAnchorOf(unit)) return { unit, day, text };
    throw invalid(
      `anchor must be a day of the month from 1 to 31, or one of ${WEEKDAYS.join(', ')}; got ${quote(text)}`,
    );
  },
  maxItems: 2,
  description:
    'The day on which a period starts: 1 to 31 for a monthly limit, where a shorter month uses its last day, and ' +
    '`mon` to `sun` for a weekly limit. The defaults are 1 and `mon`.',
  schema: { type: 'string', pattern: `^(0?[1-9]|[12][0-9]|3[01]|${WEEKDAYS.join('|')})$` },
  example: ['sun'],
};

const RATE: Parameter<{ readonly count: bigint; readonly length: number }> = {
  name: 'rate',
  parse(text, name) {
    const [, amount, per = ''] = AMOUNT_PER_PERIOD.exec(text) ?? [];
    const count = amount === undefined ? 0n : integer(amount, name);
    if (count >= 1n) return { count, length: duration(per, 'the period of rate') };
    throw invalid(`rate must be an amount of at least 1 and a duration, like 10/1s; got ${quote(text)}`);
  },
  shape: 'a string like "10/1s"',
  description:
    'A token bucket that gains this many tokens per duration. The amount is taken from it, and must not be negative.',
  schema: { type: 'string', pattern: `^${AMOUNT_PATTERN}/${DURATION_PATTERN}$` },
  example: '10/1s',
};

const BURST: Parameter<bigint> = {
  name: 'burst',
  parse(text, name) {
    const burst = integer(text, name);
    if (burst >= 1n) return burst;
    throw invalid(`burst must be at least 1; got ${burst}`);
  },
  description: 'The capacity of the token bucket, at least 1. Defaults to the number of tokens in `rate`.',
  schema: { type: 'string', pattern: `^${AMOUNT_PATTERN}$` },
  example: '20',
};

export const SATURATE = flag(
  'saturate',
  'Clamps the result to `min` or `max` instead of rejecting the request.',
);

export const HOLD_TTL: Parameter<number> = {
  name: 'ttl',
  parse(text) {
    const ttl = millisecondsIn(text);
    if (ttl >= MIN_HOLD_TTL_MS && ttl <= MAX_HOLD_TTL_MS) return ttl;
    const range = `${spanOf(MIN_HOLD_TTL_MS)} to ${spanOf(MAX_HOLD_TTL_MS)}`;
    throw invalid(`ttl must be a duration from ${range}, like 60s or 5m; got ${quote(text)}`);
  },
  description:
    `The hold expires after this duration, from \`${spanOf(MIN_HOLD_TTL_MS)}\` to \`${spanOf(MAX_HOLD_TTL_MS)}\`. The ` +
    'expiry is rounded up by less than a second or an eighth of the TTL, whichever is more.',
  schema: { ...DURATION_SCHEMA, default: spanOf(DEFAULT_HOLD_TTL_MS) },
  example: '60s',
};

export const ALL = flag('all', 'Makes the request all or nothing, with a JSON body.');

export const HOLD_ID: Parameter<string> = {
  name: 'hold',
  parse: checkedHoldId,
  description:
    'With `all`: places a hold with this ID on each counter instead of adding. 200 means that all are live. The ' +
    'client commits, extends or voids each one separately. A retry after any of them has ended gets 409 and voids nothing.',
  schema: { type: 'string', minLength: 1, maxLength: MAX_KEY_BYTES },
};

export const LIMIT_PARAMETERS = [LIMIT, ZONE, ANCHOR, RATE, BURST];
/** The parameters that `boundsOf` reads. */
export const BOUND_PARAMETERS = [MIN, MAX, WINDOW, EXPIRE, ...LIMIT_PARAMETERS];
export const ADD_PARAMETERS = [...BOUND_PARAMETERS, SATURATE];
export const BATCH_PARAMETERS = [
  { ...EXPIRE, example: '10m' },
  ALL,
  HOLD_ID,
  // A generated client would send a default even without `hold`.
  {
    ...HOLD_TTL,
    description: `Requires \`hold\`. ${HOLD_TTL.description}`,
    schema: DURATION_SCHEMA,
    example: undefined,
  },
];

/** The cluster time, as Unix time in milliseconds. It is read only when needed, because that takes a system call. */
export interface Clock {
  readonly now: number;
}

/** Checks the `BOUND_PARAMETERS` against each other. Calendar limits get their current periods. */
export function boundsOf(args: Arguments, clock: Clock): Bounds {
  const bounds = args.derive(boundsWithoutPeriods);
  return bounds.limits.some(({ type }) => type === 'calendar') ? boundsAt(bounds, clock.now) : bounds;
}

function boundsWithoutPeriods(args: Arguments): Bounds {
  const [min, max, window] = [args.get(MIN), args.get(MAX), args.get(WINDOW)];
  if (min !== null && max !== null && min > max)
    throw invalid(`min must not be greater than max; got ${min} and ${max}`);
  if (window !== null && args.has(EXPIRE))
    throw invalid('window and expire cannot be combined, because both set the TTL');
  const limits = [...limitsOf(args, window ?? Infinity), ...bucketOf(args, window ?? Infinity)];
  if (limits.length > MAX_LIMITS)
    throw invalid(`limit and rate may be given at most ${MAX_LIMITS} times together; got ${limits.length}`);
  return { min, max, limits, expiry: window === null ? args.get(EXPIRE) : { type: 'window', time: window } };
}

/** No limit may be longer than `window` milliseconds. */
function limitsOf(args: Arguments, window: number): Limit[] {
  const [limits, anchors, zone] = [args.all(LIMIT), args.all(ANCHOR), args.get(ZONE)];
  const periods = limits.map(({ period }) => period);
  if (periods.some((period, at) => periods.indexOf(period) < at))
    throw invalid('each limit must have a different window');
  if (periods.some((period) => (typeof period === 'number' ? period : CALENDAR_MS[period]) > window))
    throw invalid(
      'a limit must not be longer than window, which resets all limits when it ends; use two limits instead',
    );
  const anchorOf = (unit: CalendarUnit) => anchors.find((one) => one.unit === unit);
  for (const anchor of anchors) {
    const { unit, text } = anchor;
    if (!periods.includes(unit))
      throw invalid(`anchor=${text} is a day of the ${unit}, so it requires a limit like 1000/${unit}`);
    if (anchorOf(unit) !== anchor) throw invalid(`anchor may be given only once for the ${unit}`);
  }
  if (zone !== null && periods.every((period) => typeof period === 'number'))
    throw invalid('zone requires a calendar limit, like limit=1000/month');
  return limits.map(({ max, period }) => {
    if (typeof period === 'number') return { type: 'window', max, length: period };
    const calendar = calendarNamed(`${period}/${anchorOf(period)?.day ?? 1}/${zone ?? 'UTC'}`) as Calendar;
    return { type: 'calendar', max, calendar, ends: [0, 0] };
  });
}

/** Turns `rate` and `burst` into at most one token bucket. */
function bucketOf(args: Arguments, window: number): Limit[] {
  const [rate, burst] = [args.get(RATE), args.get(BURST)];
  if (rate === null && burst !== null) throw invalid('burst requires rate, like rate=10/1s&burst=20');
  if (rate === null) return [];
  const { count, length } = rate;
  if (length > window)
    throw invalid('the period of rate must not be longer than window, which refills the bucket when it ends');
  return [{ type: 'bucket', max: burst ?? count, length, count }];
}

/** Checks that an addition of `amount` makes sense with these bounds. */
export function checkAmount(amount: bigint, { min, limits }: Bounds): void {
  if (amount >= 0n) return;
  if (limits.some(({ type }) => type === 'bucket'))
    throw invalid(
      `rate does not allow a negative amount, because a token bucket has no refunds; got ${amount}`,
    );
  if (min === null) throw minRequired(`${amount}`);
}

function minRequired(amount: string): HttpProblem {
  const detail = `a negative amount requires a lower bound, like ?min=0, or "min": 0 in JSON; got ${amount}`;
  return rejection('min-required', detail);
}

/** Checks that a hold of `amount` makes sense with these bounds. `what` names the amount in error messages. */
export function checkHoldAmount(what: string, amount: bigint, bounds: Bounds): void {
  if (amount === 0n) throw invalid(`${what} must not be 0, because a hold must reserve an amount`);
  checkAmount(amount, bounds);
  if (amount < 0n && bounds.limits.length > 0)
    throw invalid(`limit does not allow a hold with a negative amount; got ${amount}`);
}

/** In milliseconds. */
export function holdTtlOf(args: Arguments): number {
  return args.get(HOLD_TTL) ?? DEFAULT_HOLD_TTL_MS;
}
