/** The syntax and the rules of bounds, which query parameters, the policy file and assignments share. */
import type { Bounds } from '../counter/limits/bounds.ts';
import {
  CALENDAR_MS,
  CALENDAR_UNITS,
  type Calendar,
  type CalendarUnit,
  calendarOf,
  lastAnchorOf,
  partsOf,
} from '../counter/limits/calendar.ts';
import { type Limit, UNLIMITED } from '../counter/limits/meters.ts';
import type { Expiry } from '../counter/value.ts';
import { MAX_HISTORY, MAX_LIMITS, MAX_OPERATION_DIGITS, MAX_THRESHOLDS, MAX_WINDOW_MS } from '../limits.ts';
import { quote } from '../observe/quote.ts';

/** A validation error, whose message is shown to the user. */
export class InvalidBounds extends Error {
  override readonly name = 'InvalidBounds';
  /** The field that is at fault, if known, followed by the index in its list. */
  readonly path: readonly (string | number)[];

  constructor(message: string, ...path: (string | number)[]) {
    super(message);
    this.path = path;
  }
}

export const SHORT_INTEGER = /^-?[0-9]{1,15}$/;
const INTEGER = /^[\t-\r ]*([+-]?[0-9]+)[\t-\r ]*$/;
const DURATION = /^([1-9][0-9]{0,11})(ms|s|m|h|d)$/;
const AMOUNT_PER_PERIOD = /^([0-9]+|unlimited)\/([^/]*)$/;
const MS = { ms: 1, s: 1_000, m: 60_000, h: 3_600_000, d: 86_400_000 };
export const WEEKDAYS = ['mon', 'tue', 'wed', 'thu', 'fri', 'sat', 'sun'];

/** Parses a signed integer of at most MAX_OPERATION_DIGITS digits. `what` names it in error messages. */
export function integer(text: string, what: string): bigint {
  if (SHORT_INTEGER.test(text)) return BigInt(Number(text));
  const digits = INTEGER.exec(text)?.[1];
  if (digits === undefined) {
    const got = text === '' ? 'nothing' : quote(text);
    throw new InvalidBounds(`${what} must be an integer in decimal digits, like 42 or -42; got ${got}`);
  }
  const { length } = digits.replace(/^[+-]/, '');
  if (length > MAX_OPERATION_DIGITS)
    throw new InvalidBounds(
      `${what} may have at most ${MAX_OPERATION_DIGITS} digits with a bound, a key or PUT; this has ${length}`,
    );
  return BigInt(digits.startsWith('+') ? digits.slice(1) : digits);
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
  throw new InvalidBounds(
    `${what} must be a duration of at most ${spanOf(MAX_WINDOW_MS)}, like 500ms, 60s, 5m, 1h or 1d; got ${quote(text)}`,
  );
}

const LARGEST_UNIT_FIRST = Object.entries(MS).toReversed();

/** Formats a duration in the syntax of the parameters. For example, 60 seconds is `1m`. */
export function spanOf(milliseconds: number): string {
  const [unit, size] = LARGEST_UNIT_FIRST.find(([, one]) => milliseconds % one === 0) ?? ['ms', 1];
  return `${milliseconds / size}${unit}`;
}

interface ParsedLimit {
  readonly max: bigint;
  /** A calendar unit, or a length in milliseconds. */
  readonly period: CalendarUnit | number;
}

interface Anchor {
  readonly unit: CalendarUnit;
  readonly day: number;
}

interface Rate {
  readonly count: bigint;
  readonly length: number;
}

/** Fields that are each valid, but have not been checked against each other. */
export interface Fields {
  readonly min?: bigint | undefined;
  readonly max?: bigint | undefined;
  readonly window?: number | undefined;
  readonly expire?: Expiry | undefined;
  readonly limit?: readonly ParsedLimit[] | undefined;
  readonly zone?: string | undefined;
  readonly anchor?: readonly Anchor[] | undefined;
  readonly rate?: Rate | undefined;
  readonly burst?: bigint | undefined;
  readonly history?: number | undefined;
  readonly warn?: readonly number[] | undefined;
}

export interface Field<T = unknown> {
  readonly name: string;
  /** Gets one decoded value and the field's name. Throws if the value is malformed. */
  readonly parse: (text: string, name: string) => T;
  /** Set if the field can be repeated in a query, and be a list in JSON. */
  readonly maxItems?: number;
  /** What a JSON value of the wrong type should have been. */
  readonly shape?: string;
}

export const FIELDS = {
  min: { name: 'min', parse: integer },
  max: { name: 'max', parse: integer },
  window: { name: 'window', parse: duration },
  expire: { name: 'expire', parse: parseExpire },
  // The JavaScript client takes objects for limits and rates, so its users are likely to send one.
  limit: {
    name: 'limit',
    parse: parseLimit,
    maxItems: MAX_LIMITS,
    shape: 'a string like "100/60s", or a list of them',
  },
  zone: { name: 'zone', parse: parseZone },
  anchor: { name: 'anchor', parse: parseAnchor, maxItems: 2 },
  rate: { name: 'rate', parse: parseRate, shape: 'a string like "10/1s"' },
  burst: { name: 'burst', parse: parseBurst },
  history: { name: 'history', parse: parseHistory },
  warn: {
    name: 'warn',
    parse: parseWarn,
    maxItems: MAX_THRESHOLDS,
    shape: 'a string like "80%", or a list of them',
  },
} satisfies Record<keyof Fields, Field>;

function parseExpire(text: string, name: string): Expiry {
  return text === 'never' ? { type: 'never' } : { type: 'idle', time: duration(text, name) };
}

function parseLimit(text: string, name: string): ParsedLimit {
  const [, max, per = ''] = AMOUNT_PER_PERIOD.exec(text) ?? [];
  const unit = CALENDAR_UNITS.find((one) => one === per);
  if (max === undefined || (unit === undefined && /^[a-z]+$/i.test(per)))
    throw new InvalidBounds(
      `limit must be an amount and a duration, like 100/60s, or an amount per ${CALENDAR_UNITS.join(', ')}; got ${quote(text)}`,
    );
  return {
    max: max === 'unlimited' ? UNLIMITED : integer(max, name),
    period: unit ?? duration(per, 'the window of a limit'),
  };
}

/** Looking up a time zone takes longer than the rest of a request. There are about 600, but each has many spellings. */
const zones = new Map<string, string>();
const MAX_CACHED_ZONES = 2_048;

/** Returns the zone in its standard capitalization. */
function parseZone(text: string): string {
  // A query decodes the plus sign of a name like Etc/GMT+5 as a space.
  const written = text.replace(' ', '+');
  const known = zones.get(written);
  if (known !== undefined) return known;
  const calendar = calendarOf({ unit: 'day', anchor: 1, zone: written });
  if (calendar === null)
    throw new InvalidBounds(
      `zone must be an IANA time zone, like Europe/Berlin or UTC; got ${quote(written)}`,
    );
  const { zone } = partsOf(calendar);
  if (zones.size >= MAX_CACHED_ZONES) zones.clear();
  // A slice of a request would keep the whole request in memory.
  zones.set(structuredClone(written), zone);
  return zone;
}

/** A number is the anchor of the monthly limit, and a weekday that of the weekly one. */
function parseAnchor(text: string): Anchor {
  const unit = /^[0-9]{1,2}$/.test(text) ? 'month' : 'week';
  const day = unit === 'month' ? Number(text) : WEEKDAYS.indexOf(text.toLowerCase()) + 1;
  if (day >= 1 && day <= lastAnchorOf(unit)) return { unit, day };
  throw new InvalidBounds(
    `anchor must be a day of the month from 1 to 31, or one of ${WEEKDAYS.join(', ')}; got ${quote(text)}`,
  );
}

function parseRate(text: string, name: string): Rate {
  const [, amount, per = ''] = AMOUNT_PER_PERIOD.exec(text) ?? [];
  const count = amount === undefined || amount === 'unlimited' ? 0n : integer(amount, name);
  if (count >= 1n) return { count, length: duration(per, 'the period of rate') };
  throw new InvalidBounds(
    `rate must be an amount of at least 1 and a duration, like 10/1s; got ${quote(text)}`,
  );
}

function parseBurst(text: string, name: string): bigint {
  const burst = integer(text, name);
  if (burst >= 1n) return burst;
  throw new InvalidBounds(`burst must be at least 1; got ${burst}`);
}

function parseHistory(text: string): number {
  if (/^[1-9][0-9]?$/.test(text) && Number(text) <= MAX_HISTORY) return Number(text);
  throw new InvalidBounds(`history must be a number of periods from 1 to ${MAX_HISTORY}; got ${quote(text)}`);
}

function parseWarn(text: string): number {
  if (/^([1-9][0-9]?|100)%?$/.test(text)) return Number.parseInt(text, 10);
  throw new InvalidBounds(`warn must be a whole percentage from 1% to 100%, like 80%; got ${quote(text)}`);
}

/** Checks that a field may have `count` values. */
export function checkCount({ name, maxItems = 1 }: Field, count: number): void {
  if (count <= maxItems) return;
  throw new InvalidBounds(
    `${name} may be given ${maxItems === 1 ? 'only once' : `at most ${maxItems} times`}; got ${count}`,
    name,
  );
}

/** Parses the members `names` of a JSON or YAML object. */
export function parseFields(
  json: Readonly<Record<string, unknown>>,
  names: readonly (keyof Fields)[],
): Fields {
  const fields: Record<string, unknown> = {};
  for (const name of names) {
    const given = json[name];
    if (given === undefined) continue;
    const field: Field = FIELDS[name];
    const isList = field.maxItems !== undefined;
    const items: unknown[] = isList && Array.isArray(given) ? given : [given];
    checkCount(field, items.length);
    const values = items.map((item, at) => parseItem(field, item, at));
    if (values.length > 0) fields[name] = isList ? values : values[0];
  }
  return fields as Fields;
}

function parseItem(
  { name, parse, shape = 'a string or an integer' }: Field,
  item: unknown,
  at: number,
): unknown {
  if (typeof item !== 'string' && !Number.isSafeInteger(item))
    throw new InvalidBounds(`${name} must be ${shape}`, name, at);
  try {
    return parse(`${item}`, name);
  } catch (error) {
    throw error instanceof InvalidBounds ? new InvalidBounds(error.message, name, at) : error;
  }
}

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
    expiry: window === undefined ? expire : { type: 'reset', time: window },
  };
  if (warn === undefined) return bounds;
  if (fields.limit === undefined)
    throw new InvalidBounds('warn requires a limit, like limit=1000/month', 'warn');
  if (new Set(warn).size < warn.length)
    throw new InvalidBounds('each percentage in warn must be different', 'warn');
  return { ...bounds, warn: warn.toSorted((a, b) => a - b) };
}

/** In milliseconds. */
export function lengthOf({ period }: ParsedLimit): number {
  return typeof period === 'number' ? period : CALENDAR_MS[period];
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
        `anchor=${anchorJson(anchor)} is a day of the ${unit}, so it requires a limit like 1000/${unit}`,
        'anchor',
      );
    if (anchorOf(unit) !== anchor)
      throw new InvalidBounds(`anchor may be given only once for the ${unit}`, 'anchor');
  }
  if ((zone ?? history) !== undefined && periods.every((period) => typeof period === 'number')) {
    const name = zone === undefined ? 'history' : 'zone';
    throw new InvalidBounds(`${name} requires a calendar limit, like limit=1000/month`, name);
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
    throw new InvalidBounds('burst requires rate, like rate=10/1s&burst=20', 'burst');
  if (rate === undefined) return [];
  const { count, length } = rate;
  if (length > window)
    throw new InvalidBounds(
      'the period of rate must not be longer than window, which refills the bucket when it ends',
    );
  return [{ type: 'bucket', max: burst ?? count, length, count }];
}

/** The fields of a plan in the syntax of the parameters. */
export type BoundsJson = {
  readonly max?: string;
  readonly limit?: string[];
  readonly zone?: string;
  readonly anchor?: string[];
  readonly rate?: string;
  readonly burst?: string;
  readonly history?: number;
  readonly warn?: string[];
  readonly expire?: string;
};

/** The inverse of `parseFields`, for the fields that a policy can have. */
export function fieldsJson({
  max,
  limit = [],
  zone,
  anchor = [],
  rate,
  burst,
  history,
  warn = [],
  expire,
}: Fields): BoundsJson {
  return {
    ...(max !== undefined && { max: `${max}` }),
    ...(limit.length > 0 && { limit: limit.map(limitJson) }),
    ...(zone !== undefined && { zone }),
    ...(anchor.length > 0 && { anchor: anchor.map(anchorJson) }),
    ...(rate !== undefined && { rate: `${rate.count}/${spanOf(rate.length)}` }),
    ...(burst !== undefined && { burst: `${burst}` }),
    ...(history !== undefined && { history }),
    ...(warn.length > 0 && { warn: warn.map((percent) => `${percent}%`) }),
    ...(expire !== undefined && { expire: expire.type === 'idle' ? spanOf(expire.time) : 'never' }),
  };
}

function limitJson({ max, period }: ParsedLimit): string {
  return `${max === UNLIMITED ? 'unlimited' : max}/${typeof period === 'number' ? spanOf(period) : period}`;
}

function anchorJson({ unit, day }: Anchor): string {
  return unit === 'week' ? (WEEKDAYS[day - 1] as string) : `${day}`;
}

/** Like `fieldsJson`. It omits a `zone`, `anchor` or `burst` that is the default. */
export function boundsJson({ max, limits, expiry, warn }: Bounds): BoundsJson {
  const calendars = limits.filter((one) => one.type === 'calendar');
  const parts = calendars.map(({ calendar }) => partsOf(calendar));
  const bucket = limits.find((one) => one.type === 'bucket');
  return fieldsJson({
    max: max ?? undefined,
    limit: limits
      .filter((one) => one.type !== 'bucket')
      .map((one) => ({
        max: one.max,
        period: one.type === 'calendar' ? partsOf(one.calendar).unit : one.length,
      })),
    zone: parts.find(({ zone }) => zone !== 'UTC')?.zone,
    anchor: parts.filter(({ anchor }) => anchor > 1).map(({ unit, anchor }) => ({ unit, day: anchor })),
    rate: bucket,
    burst: bucket?.max === bucket?.count ? undefined : bucket?.max,
    history: calendars[0]?.history,
    warn,
    expire: expiry?.type === 'never' || expiry?.type === 'idle' ? expiry : undefined,
  });
}
