/**
 * Parses the parameters of counter requests. Every function throws an `HttpProblem` with status 400 that names the
 * parameter if its input is invalid.
 */
import { ownString } from '../api/names.ts';
import { quote } from '../api/quote.ts';
import { type Bounds, boundsAt } from '../counter/bounds.ts';
import { CALENDAR_UNITS, type CalendarUnit, calendarOf, lastAnchorOf } from '../counter/calendar.ts';
import type { Limit } from '../counter/meters.ts';
import type { Expiry } from '../counter/value.ts';
import type { ErrorCode } from '../error-codes.ts';
import {
  DEFAULT_HOLD_TTL_MS,
  MAX_HOLD_TTL_MS,
  MAX_KEY_BYTES,
  MAX_LIMITS,
  MAX_OPERATION_DIGITS,
  MAX_WINDOW_MS,
  MIN_HOLD_TTL_MS,
} from '../limits.ts';
import { type HttpProblem, rejection } from './errors.ts';

/** The parameters that `boundsOf` reads. */
export const BOUND_PARAMETERS = [
  'min',
  'max',
  'window',
  'expire',
  'limit',
  'zone',
  'anchor',
  'rate',
  'burst',
];

const SHORT_INTEGER = /^-?[0-9]{1,15}$/;
const INTEGER = /^[\t-\r ]*([+-]?[0-9]+)[\t-\r ]*$/;
const DURATION = /^([1-9][0-9]{0,11})(ms|s|m|h|d)$/;
const AMOUNT_PER_PERIOD = /^([0-9]+)\/([^/]*)$/;
const MS = { ms: 1, s: 1_000, m: 60_000, h: 3_600_000, d: 86_400_000 };
const WEEKDAYS = ['mon', 'tue', 'wed', 'thu', 'fri', 'sat', 'sun'];

/** The longest period of each unit in milliseconds, apart from daylight saving time. */
export const CALENDAR_MS: Readonly<Record<CalendarUnit, number>> = {
  hour: MS.h,
  day: MS.d,
  week: 7 * MS.d,
  month: 31 * MS.d,
  year: 366 * MS.d,
};

export function invalid(detail: string, code: ErrorCode = 'bad-request'): HttpProblem {
  return rejection(code, detail);
}

/** An unknown parameter might be a misspelled bound, which must not be silently ignored. */
export function parametersOf(query: string, known: readonly string[]): URLSearchParams {
  const parameters = new URLSearchParams(query);
  const unknown = [...parameters.keys()].find((name) => !known.includes(name));
  if (unknown === undefined) return parameters;
  const expected = known.length === 0 ? 'none' : known.join(', ');
  throw invalid(`unknown query parameter ${quote(unknown)}; expected ${expected}`);
}

/** The value of a parameter that may be given once, or null if it is absent. */
export function only(parameters: URLSearchParams, name: string): string | null {
  const values = parameters.getAll(name);
  if (values.length > 1) throw invalid(`${name} may be given only once; got ${values.length}`);
  return values[0] ?? null;
}

/** Whether a parameter without a value, such as `?force`, is present. */
export function flag(parameters: URLSearchParams, name: string): boolean {
  const text = only(parameters, name);
  if (text !== null && text !== '') throw invalid(`${name} takes no value`);
  return text !== null;
}

export function optionalInteger(parameters: URLSearchParams, name: string): bigint | null {
  const text = only(parameters, name);
  return text === null ? null : integer(name, text);
}

/** Parses a signed integer of at most MAX_OPERATION_DIGITS digits. `what` names it in error messages. */
export function integer(what: string, text: string): bigint {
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
  return integer(field ?? 'the body', Buffer.from(body, 'latin1').toString());
}

/** The milliseconds in a duration like `60s`, or NaN if the text is not a duration. */
export function millisecondsIn(text: string): number {
  const [, count, unit] = DURATION.exec(text) ?? [];
  return Number(count) * (MS[unit as keyof typeof MS] ?? Number.NaN);
}

/** Parses a duration into milliseconds. `what` names it in error messages. */
export function duration(what: string, text: string): number {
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

/**
 * Parses the `BOUND_PARAMETERS` and ignores all others. Calendar limits get the periods of `now`, which is Unix time in
 * milliseconds, so the result must not be cached without `boundsAt`.
 */
export function boundsOf(parameters: URLSearchParams, now: number): Bounds {
  const [min, max] = [optionalInteger(parameters, 'min'), optionalInteger(parameters, 'max')];
  if (min !== null && max !== null && min > max)
    throw invalid(`min must not be greater than max; got ${min} and ${max}`);
  const expiry = expiryOf(parameters);
  const window = expiry?.type === 'window' ? expiry.time : Infinity;
  const limits = [...limitsOf(parameters, window), ...bucketOf(parameters, window)];
  if (limits.length > MAX_LIMITS)
    throw invalid(`limit and rate may be given at most ${MAX_LIMITS} times together; got ${limits.length}`);
  return boundsAt({ min, max, limits, expiry }, now);
}

/** Parses `window` and `expire`. */
export function expiryOf(parameters: URLSearchParams): Expiry | null {
  const [window, expire] = [only(parameters, 'window'), only(parameters, 'expire')];
  if (window !== null && expire !== null)
    throw invalid('window and expire cannot be combined, because both set the TTL');
  if (window !== null) return { type: 'window', time: duration('window', window) };
  if (expire === null) return null;
  return expire === 'never' ? { type: 'never' } : { type: 'idle', time: duration('expire', expire) };
}

/** Parses limits like `100/60s` and `1000/month`. None may be longer than `window` milliseconds. */
function limitsOf(parameters: URLSearchParams, window: number): Limit[] {
  const texts = parameters.getAll('limit');
  if (texts.length > MAX_LIMITS)
    throw invalid(`limit may be given at most ${MAX_LIMITS} times; got ${texts.length}`);
  const parsed = texts.map(limitOf);
  const periods = parsed.map(({ period }) => period);
  if (new Set(periods).size < periods.length) throw invalid('each limit must have a different window');
  if (periods.some((period) => (typeof period === 'number' ? period : CALENDAR_MS[period]) > window))
    throw invalid(
      'a limit must not be longer than window, which resets all limits when it ends; use two limits instead',
    );
  const anchors = anchorsOf(parameters, periods);
  const zone = only(parameters, 'zone');
  if (zone !== null && periods.every((period) => typeof period === 'number'))
    throw invalid('zone requires a calendar limit, like limit=1000/month');
  return parsed.map(({ max, period }) => {
    if (typeof period === 'number') return { type: 'window', max, length: period };
    // A query decodes the plus sign of a name like Etc/GMT+5 as a space.
    const name = zone?.replace(' ', '+') ?? 'UTC';
    const calendar = calendarOf({ unit: period, anchor: anchors.get(period) ?? 1, zone: name });
    if (calendar === null)
      throw invalid(`zone must be an IANA time zone, like Europe/Berlin or UTC; got ${quote(name)}`);
    return { type: 'calendar', max, calendar, ends: [0, 0] };
  });
}

/** A calendar unit, or a length in milliseconds. */
type LimitPeriod = CalendarUnit | number;

function limitOf(text: string): { readonly max: bigint; readonly period: LimitPeriod } {
  const [, max, per = ''] = AMOUNT_PER_PERIOD.exec(text) ?? [];
  const unit = CALENDAR_UNITS.find((one) => one === per);
  if (max === undefined || (unit === undefined && /^[a-z]+$/i.test(per)))
    throw invalid(
      `limit must be an amount and a duration, like 100/60s, or an amount per ${CALENDAR_UNITS.join(', ')}; got ${quote(text)}`,
    );
  return { max: integer('limit', max), period: unit ?? duration('the window of a limit', per) };
}

/** A number is the anchor of the monthly limit, and a weekday that of the weekly one. */
function anchorsOf(parameters: URLSearchParams, periods: readonly LimitPeriod[]): Map<CalendarUnit, number> {
  const anchors = new Map<CalendarUnit, number>();
  for (const text of parameters.getAll('anchor')) {
    const unit = /^[0-9]{1,2}$/.test(text) ? 'month' : 'week';
    const anchor = unit === 'month' ? Number(text) : WEEKDAYS.indexOf(text.toLowerCase()) + 1;
    if (anchor < 1 || anchor > lastAnchorOf(unit))
      throw invalid(
        `anchor must be a day of the month from 1 to 31, or one of ${WEEKDAYS.join(', ')}; got ${quote(text)}`,
      );
    if (!periods.includes(unit))
      throw invalid(`anchor=${text} is a day of the ${unit}, so it requires a limit like 1000/${unit}`);
    if (anchors.has(unit)) throw invalid(`anchor may be given only once for the ${unit}`);
    anchors.set(unit, anchor);
  }
  return anchors;
}

/** Parses `rate` and `burst` into at most one token bucket. */
function bucketOf(parameters: URLSearchParams, window: number): Limit[] {
  const [rate, burst] = [only(parameters, 'rate'), optionalInteger(parameters, 'burst')];
  if (rate === null && burst !== null) throw invalid('burst requires rate, like rate=10/1s&burst=20');
  if (rate === null) return [];
  const [, amount, per = ''] = AMOUNT_PER_PERIOD.exec(rate) ?? [];
  const count = amount === undefined ? 0n : integer('rate', amount);
  if (count < 1n)
    throw invalid(`rate must be an amount of at least 1 and a duration, like 10/1s; got ${quote(rate)}`);
  const length = duration('the period of rate', per);
  if (length > window)
    throw invalid('the period of rate must not be longer than window, which refills the bucket when it ends');
  if (burst !== null && burst < 1n) throw invalid(`burst must be at least 1; got ${burst}`);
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

export function minRequired(amount: string): HttpProblem {
  const detail = `a negative amount requires a lower bound, like ?min=0, or "min": 0 in JSON; got ${amount}`;
  return invalid(detail, 'min-required');
}

/** Checks that a hold of `amount` makes sense with these bounds. `what` names the amount in error messages. */
export function checkHoldAmount(what: string, amount: bigint, bounds: Bounds): void {
  if (amount === 0n) throw invalid(`${what} must not be 0, because a hold must reserve an amount`);
  checkAmount(amount, bounds);
  if (amount < 0n && bounds.limits.length > 0)
    throw invalid(`limit does not allow a hold with a negative amount; got ${amount}`);
}

/** Parses the `ttl` of a hold into milliseconds. */
export function holdTtlOf(parameters: URLSearchParams): number {
  const text = only(parameters, 'ttl');
  if (text === null) return DEFAULT_HOLD_TTL_MS;
  const ttl = millisecondsIn(text);
  if (ttl >= MIN_HOLD_TTL_MS && ttl <= MAX_HOLD_TTL_MS) return ttl;
  const range = `${spanOf(MIN_HOLD_TTL_MS)} to ${spanOf(MAX_HOLD_TTL_MS)}`;
  throw invalid(`ttl must be a duration from ${range}, like 60s or 5m; got ${quote(text)}`);
}

/** Checks the length of a hold's decoded ID. `what` names it in error messages. */
export function checkHoldId(what: string, id: string): void {
  const bytes = Buffer.byteLength(id);
  if (bytes === 0 || bytes > MAX_KEY_BYTES)
    throw invalid(`${what} must have 1 to ${MAX_KEY_BYTES} bytes; this one has ${bytes}`);
}

/** The cluster time, as Unix time in milliseconds. It is read only when needed, because that takes a system call. */
export interface Clock {
  readonly now: number;
}

const MAX_CACHED = 256;

/** Caches the results of `parse`, because most clients send the same few queries. Calendar periods are never cached. */
export function cachingParser<T extends Bounds>(
  parse: (query: string, now: number) => T,
): (query: string, clock: Clock) => T {
  const cache = new Map<string, { readonly parsed: T; readonly hasCalendar: boolean }>();
  return (query, clock) => {
    const known = cache.get(query);
    if (known !== undefined) return known.hasCalendar ? boundsAt(known.parsed, clock.now) : known.parsed;
    const parsed = parse(query, clock.now);
    if (cache.size >= MAX_CACHED) cache.clear();
    const hasCalendar = parsed.limits.some(({ type }) => type === 'calendar');
    cache.set(ownString(query), { parsed, hasCalendar });
    return parsed;
  };
}
