/**
 * The fields of requests, plans, subscriptions and overrides, with one record each. The query string, the policy file, the
 * CLI's options and the OpenAPI document all follow from `FIELDS`. bounds.ts turns the fields into what a counter enforces.
 */

import { MAX_HISTORY, MAX_LIMITS, MAX_THRESHOLDS, MAX_WINDOW_MS, UNLIMITED } from '../../base/limits.ts';
import { quote } from '../../base/observe/quote.ts';
import type { Bounds } from '../limits/bounds.ts';
import {
  CALENDAR_MS,
  CALENDAR_UNITS,
  type CalendarUnit,
  calendarOf,
  lastAnchorOf,
  partsOf,
} from '../limits/calendar.ts';
import type { Policy } from '../limits/policy.ts';
import type { Expiry } from '../value.ts';
import {
  AMOUNT_PATTERN,
  checkCount,
  DURATION_PATTERN,
  DURATION_SCHEMA,
  digitsIn,
  duration,
  INTEGER_SCHEMA,
  InvalidBounds,
  integer,
  isWord,
  millisecondsIn,
  parseInstant,
  type Syntax,
  spanOf,
  timeJson,
} from './syntax.ts';

type Scalar = string | number | boolean;
type Schema = Readonly<Record<string, unknown>>;

/** `T` is one parsed value. `query`, `plan` and `subscription` each allow the field in one more place. */
export interface Field<T = unknown> extends Omit<Syntax<T>, 'name'> {
  /** The JSON type of a formatted value, by default `string`. A `bigint` is a string of digits. */
  readonly type?: 'bigint' | 'integer' | 'boolean';
  /** The inverse of `parse`. Only a value that is neither a scalar nor a bigint needs it. */
  format?(value: T): Scalar;
  /** A request can have it. `help` is for the CLI, and the rest for its `Parameter`. */
  readonly query?: {
    readonly help: string;
    readonly description: string;
    readonly schema: Schema;
    readonly example?: unknown;
  };
  /** A plan in the policy file can have it. Returns what is in effect in `bounds`, or nothing if that is the default. */
  plan?(bounds: Bounds): T | readonly T[] | undefined;
  /** A subscription can replace the plan's. */
  readonly subscription?: {
    readonly help: string;
    /** For the OpenAPI document. `schema` is that of one value, if a subscription accepts more than `type` says. */
    readonly description?: string;
    readonly schema?: Schema;
    /** It stays when it is omitted, and holds before and after `until`. */
    readonly isCycle?: true;
    /** An override can raise or cap it. */
    readonly isSize?: true;
    /** A value that has nothing to apply to is ignored. */
    appliesTo?(plan: TargetPlan, value: T): boolean;
    /** These two define the stored form, which must never change: the order of a list, and a replacement for `format`. */
    compare?(a: T, b: T): number;
    format?(value: T): Scalar;
  };
}

interface TargetPlan {
  readonly mode: Policy['mode'];
  /** Those of its limits. */
  readonly periods: readonly ParsedLimit['period'][];
  readonly hasRate: boolean;
  readonly hasHistory: boolean;
}

interface ParsedLimit {
  readonly max: bigint;
  /** A calendar unit, or a length in milliseconds. */
  readonly period: CalendarUnit | number;
}

/** The first day of one unit, or the Unix time in milliseconds from which weeks, months and years count. */
type Anchor = { readonly unit: CalendarUnit; readonly day: number } | number;

interface Rate {
  readonly count: bigint;
  readonly length: number;
}

const AMOUNT_PER_PERIOD = /^ *([0-9][0-9,_.]*|unlimited)(?: ?\/ ?| per )([^/]*)$/i;
const UNIT_BY_WORD = new Map<string, CalendarUnit>([
  ...CALENDAR_UNITS.flatMap((unit) => [[unit, unit] as const, [`${unit}s`, unit] as const]),
  ['hr', 'hour'],
  ['mo', 'month'],
  ['yr', 'year'],
]);
const WEEKDAYS = ['mon', 'tue', 'wed', 'thu', 'fri', 'sat', 'sun'];
const ANCHOR_HELP =
  'start of the billing cycle: a time such as 2027-03-15T18:30:00Z, a day of the month (1 to 31), or a weekday (mon to sun)';
const WARN_HELP = 'report the write that reaches this share of a limit, such as 80% (repeatable)';

/** Stored assignments and the digest of a policy file have their fields in this order, so don't change it. */
export const FIELDS = {
  min: field('<value>', {
    parse: integer,
    type: 'bigint',
    query: {
      help: 'lowest value that the counter may reach',
      description:
        'Rejects the request if the result would be below this value. Required for a negative amount.',
      schema: INTEGER_SCHEMA,
      example: '0',
    },
  }),
  max: field('<value>', {
    parse: parseSize,
    type: 'bigint',
    format: formatSize,
    query: {
      help: 'highest value that the counter may reach',
      description: 'Rejects the request if the result would be above this value.',
      schema: INTEGER_SCHEMA,
      example: '300',
    },
    plan: ({ max }) => max ?? undefined,
    subscription: {
      help: "highest value that the counter may reach, or 'unlimited'",
      description: 'The highest value that the counter may reach, or `unlimited`.',
      isSize: true,
      appliesTo: ({ mode }) => mode === 'enforce',
    },
  }),
  window: field('<duration>', {
    parse: duration,
    query: {
      help: 'reset the counter to 0 this long after the first write, such as 60s',
      description:
        `Resets the counter to 0 this long after its first write. At most \`${spanOf(MAX_WINDOW_MS)}\`, and no shorter ` +
        'than any `limit`. If the counter is full and has no TTL, a rejected request also starts the window.',
      schema: DURATION_SCHEMA,
      example: '30d',
    },
  }),
  expire: field('<duration>', {
    parse: (text, name): Expiry =>
      isWord(text, 'never') ? { type: 'never' } : { type: 'idle', time: duration(text, name) },
    query: {
      help: "reset the counter's TTL to this duration, or remove it with 'never'",
      description:
        `Resets the TTL to this duration, at most \`${spanOf(MAX_WINDOW_MS)}\`, or removes it with \`never\`. The counter also ` +
        'stays until its limits have reset and its holds have ended. A rejected request sets the TTL only if the ' +
        'counter has none. Cannot be combined with `window`.',
      schema: { type: 'string', pattern: `^(${DURATION_PATTERN}|never)$` },
    },
  }),
  limit: list('<amount/period>', MAX_LIMITS, {
    parse(text, name): ParsedLimit {
      const [, max, per = ''] = AMOUNT_PER_PERIOD.exec(text) ?? [];
      const unit = UNIT_BY_WORD.get(per.trim().toLowerCase());
      const isUnknown =
        unit === undefined && Number.isNaN(millisecondsIn(counted(per))) && /^[a-z]+$|month|year/i.test(per);
      if (max === undefined || isUnknown)
        throw new InvalidBounds(
          `limit must be an amount and a duration, like 100/60s, or an amount per ${CALENDAR_UNITS.join(', ')}; got ${quote(text)}`,
        );
      return {
        max: parseSize(max, name),
        period: unit ?? duration(counted(per), 'the window of a limit'),
      };
    },
    format: ({ max, period }) =>
      `${max === UNLIMITED ? 'unlimited' : max}/${typeof period === 'number' ? spanOf(period) : period}`,
    // The JavaScript client takes objects for limits and rates, so its users are likely to send one.
    shape: 'a string like "100/60s", or a list of them',
    query: {
      help: 'limit per duration or calendar period, such as 100/60s, 1000/month or unlimited/month (repeatable)',
      description:
        'A rate limit: the maximum amount that may be added per window or per calendar period. Repeat it for up to ' +
        `${MAX_LIMITS} limits, including \`rate\`, with different windows. The request must fit within all of them. ` +
        '`unlimited/month` counts without limiting.',
      schema: {
        type: 'string',
        pattern: `^(${AMOUNT_PATTERN}|unlimited)/(${DURATION_PATTERN}|${CALENDAR_UNITS.join('|')})$`,
      },
      example: ['100/60s', '5000/week'],
    },
    plan: ({ limits }) =>
      limits
        .filter((one) => one.type !== 'bucket')
        .map((one) => ({
          max: one.max,
          period: one.type === 'window' ? one.length : partsOf(one.calendar).unit,
        })),
    subscription: {
      help: 'replace or add a limit, such as 5000/month or unlimited/month (repeatable)',
      isSize: true,
      description: "Replaces the plan's limit with the same period, or adds one.",
      compare: (a, b) => lengthOf(a) - lengthOf(b) || (typeof a.period === 'number' ? -1 : 1),
    },
  }),
  zone: field('<zone>', {
    parse: parseZone,
    query: {
      help: 'time zone of calendar limits, such as Europe/Berlin (default: UTC)',
      description: 'The IANA time zone of the calendar limits.',
      schema: { type: 'string', default: 'UTC' },
      example: 'Europe/Berlin',
    },
    plan: (bounds) => calendarsIn(bounds).find(({ zone }) => zone !== 'UTC')?.zone,
    subscription: {
      help: 'time zone of calendar limits, such as Europe/Berlin',
      isCycle: true,
      appliesTo: ({ periods }) => periods.some((period) => typeof period === 'string'),
    },
  }),
  anchor: list('<day or time>', 2, {
    // A number is the anchor of the monthly limit, and a weekday that of the weekly one.
    parse(text): Anchor {
      const unit = /^[0-9]{1,2}$/.test(text) ? 'month' : 'week';
      const day = unit === 'month' ? Number(text) : WEEKDAYS.indexOf(text.toLowerCase()) + 1;
      if (day >= 1 && day <= lastAnchorOf(unit)) return { unit, day };
      return parseInstant(text, 'anchor', `a day of the month from 1 to 31, one of ${WEEKDAYS.join(', ')}`);
    },
    format: (anchor) => `${anchorJson(anchor)}`,
    query: {
      help: ANCHOR_HELP,
      description:
        'The day on which a period starts: 1 to 31 for a monthly limit, where a shorter month uses its last day, and ' +
        '`mon` to `sun` for a weekly limit. The defaults are 1 and `mon`. With an RFC 3339 time instead, weeks, months and years count from it, in UTC.',
      schema: { type: 'string', pattern: `^(0?[1-9]|[12][0-9]|3[01]|${WEEKDAYS.join('|')}|[0-9]{4}-.+)$` },
      example: ['sun'],
    },
    plan: (bounds) => [
      ...new Set(
        calendarsIn(bounds).flatMap(({ unit, anchor, isInstant }): Anchor[] =>
          isInstant ? [anchor] : anchor > 1 ? [{ unit, day: anchor }] : [],
        ),
      ),
    ],
    subscription: {
      help: ANCHOR_HELP,
      schema: { type: ['integer', 'string'] },
      isCycle: true,
      appliesTo: ({ periods }, anchor) => typeof anchor === 'number' || periods.includes(anchor.unit),
      compare: (a) => (typeof a === 'object' && a.unit === 'month' ? -1 : 1),
      format: anchorJson,
    },
  }),
  rate: field('<amount/period>', {
    parse(text, name): Rate {
      const [, amount, per = ''] = AMOUNT_PER_PERIOD.exec(text) ?? [];
      const count = amount === undefined || isWord(amount, 'unlimited') ? 0n : integer(amount, name);
      if (count >= 1n) return { count, length: duration(counted(per), 'the period of rate') };
      throw new InvalidBounds(
        `rate must be an amount of at least 1 and a duration, like 10/1s; got ${quote(text)}`,
      );
    },
    format: ({ count, length }) => `${count}/${spanOf(length)}`,
    shape: 'a string like "10/1s"',
    query: {
      help: 'refill rate of a token bucket, such as 10/1s',
      description:
        'A token bucket that gains this many tokens per duration. The amount is taken from it, and must not be negative.',
      schema: { type: 'string', pattern: `^${AMOUNT_PATTERN}/${DURATION_PATTERN}$` },
      example: '10/1s',
    },
    plan: ({ limits }) => limits.find((one) => one.type === 'bucket'),
    subscription: { help: 'refill rate of the token bucket, such as 10/1s', isSize: true },
  }),
  burst: field('<amount>', {
    parse(text, name): bigint {
      const burst = integer(text, name);
      if (burst >= 1n) return burst;
      throw new InvalidBounds(`burst must be at least 1; got ${burst}`);
    },
    type: 'bigint',
    query: {
      help: 'size of the token bucket (default: the amount of --rate)',
      description:
        'The capacity of the token bucket, at least 1. Defaults to the number of tokens in `rate`.',
      schema: { type: 'string', pattern: `^${AMOUNT_PATTERN}$` },
      example: '20',
    },
    plan: ({ limits }) => limits.find((one) => one.type === 'bucket' && one.max !== one.count)?.max,
    subscription: { help: 'size of the token bucket', isSize: true, appliesTo: ({ hasRate }) => hasRate },
  }),
  history: field('<count>', {
    parse(text): number {
      if (/^[1-9][0-9]?$/.test(text) && Number(text) <= MAX_HISTORY) return Number(text);
      throw new InvalidBounds(
        `history must be a number of months from 1 to ${MAX_HISTORY}; got ${quote(text)}`,
      );
    },
    type: 'integer',
    plan: ({ limits }) => limits.find((one) => one.type === 'calendar')?.history,
  }),
  warn: list('<percentage>', MAX_THRESHOLDS, {
    parse(text): number {
      if (/^([1-9][0-9]?|100)%?$/.test(text)) return Number.parseInt(text, 10);
      throw new InvalidBounds(
        `warn must be a whole percentage from 1% to 100%, like 80%; got ${quote(text)}`,
      );
    },
    format: (percent) => `${percent}%`,
    shape: 'a string like "80%", or a list of them',
    isPercentage: true,
    query: {
      help: WARN_HELP,
      description:
        'Marks the write that takes the usage of a `limit` to this percentage or beyond, with `Counter-Threshold`. Repeat it for ' +
        `up to ${MAX_THRESHOLDS} percentages.`,
      schema: { type: 'string', pattern: '^([1-9][0-9]?|100)%?$' },
    },
    plan: ({ warn }) => warn,
    subscription: {
      help: WARN_HELP,
      appliesTo: ({ periods }) => periods.length > 0,
      compare: (a, b) => a - b,
    },
  }),
  overage: field('<amount>', {
    parse(text, name): bigint {
      if (isWord(text, 'unlimited') || /^[0-9]/.test(digitsIn(text) ?? '')) return parseSize(text, name);
      throw new InvalidBounds(`overage must be an amount of at least 0, or unlimited; got ${quote(text)}`);
    },
    type: 'bigint',
    format: formatSize,
    plan: ({ terms }) => terms?.billing?.overage || undefined,
    subscription: {
      isSize: true,
      help: "what a period may use after its allowance and credits: an amount, or 'unlimited'",
      description: 'What a period may use after its allowance and credits: an amount, or `unlimited`.',
      appliesTo: ({ hasHistory }) => hasHistory,
    },
  }),
  lowBalance: field('<amount>', {
    parse(text, name): bigint {
      if (/^0*[1-9]/.test(digitsIn(text) ?? '')) return integer(text, name);
      throw new InvalidBounds(`lowBalance must be an amount of at least 1; got ${quote(text)}`);
    },
    type: 'bigint',
    plan: ({ terms }) => terms?.billing?.lowBalance || undefined,
    subscription: {
      help: 'report the write that takes the allowance plus the credits below this amount',
      description:
        'Marks the write that takes the allowance plus the credits below this amount, with `Counter-Low-Balance`.',
      appliesTo: ({ hasHistory }) => hasHistory,
    },
  }),
  blocked: field('<boolean>', {
    parse(text): boolean {
      if (isWord(text, 'true') || isWord(text, 'false')) return isWord(text, 'true');
      throw new InvalidBounds(`blocked must be true or false; got ${quote(text)}`);
    },
    type: 'boolean',
    shape: 'true or false',
    plan: ({ terms }) => terms?.isBlocked || undefined,
    subscription: {
      help: 'reject all new usage (true), or lift the block of the plan (false)',
      description: 'Rejects all new usage, whatever is left of the limits and credits.',
    },
  }),
};

/** `placeholder` is what the CLI's help calls the value. */
function field<T>(placeholder: string, record: Field<T>) {
  return { ...record, placeholder };
}

function list<T>(placeholder: string, maxItems: number, record: Field<T>) {
  return { ...record, placeholder, maxItems };
}

type ValueOf<F> = F extends Field<infer T> ? (F extends { maxItems: number } ? readonly T[] : T) : never;

/** Parsed fields that are each valid, but have not been checked against each other. */
export type Fields = { readonly [Name in keyof typeof FIELDS]?: ValueOf<(typeof FIELDS)[Name]> | undefined };
export type NamedField = Field & { readonly name: keyof Fields; readonly placeholder: string };

const NAMED = Object.entries(FIELDS).map(([name, record]) => ({ name, ...record }) as NamedField);
const having = <Part extends keyof Field>(part: Part) =>
  NAMED.filter((one): one is NamedField & Required<Pick<Field, Part>> => part in one);

export const QUERY_FIELDS = having('query');
export const PLAN_FIELDS = having('plan');
export const SUBSCRIPTION_FIELDS = having('subscription');
export const CYCLE = SUBSCRIPTION_FIELDS.filter(({ subscription }) => subscription.isCycle);
export const PHASE_FIELDS = SUBSCRIPTION_FIELDS.filter((one) => !CYCLE.includes(one));
export const SIZES = SUBSCRIPTION_FIELDS.filter(({ subscription }) => subscription.isSize);

function parseSize(text: string, name: string): bigint {
  return isWord(text, 'unlimited') ? UNLIMITED : integer(text, name);
}

/** In `10/s`, the period is one second. */
function counted(period: string): string {
  return /^[a-z]/i.test(period) ? `1${period}` : period;
}

function formatSize(amount: bigint): string {
  return amount === UNLIMITED ? 'unlimited' : `${amount}`;
}

function calendarsIn({ limits }: Bounds) {
  return limits.flatMap((one) => (one.type === 'calendar' ? partsOf(one.calendar) : []));
}

/** In milliseconds. */
export function lengthOf({ period }: ParsedLimit): number {
  return typeof period === 'number' ? period : CALENDAR_MS[period];
}

export function anchorJson(anchor: Anchor): string | number {
  if (typeof anchor === 'number') return timeJson(anchor);
  return anchor.unit === 'week' ? (WEEKDAYS[anchor.day - 1] as string) : anchor.day;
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

/** Parses the members of a JSON or YAML object that are among `known`. */
export function parseFields(json: Readonly<Record<string, unknown>>, known: readonly NamedField[]): Fields {
  return fieldsFrom(known, (one) => {
    const given = json[one.name];
    if (given === undefined) return [];
    const items: unknown[] = one.maxItems !== undefined && Array.isArray(given) ? given : [given];
    checkCount(one, items.length);
    return items.map((item, at) => parseItem(one, item, at));
  });
}

function parseItem(known: NamedField, item: unknown, at: number): unknown {
  const { name, parse, type, shape = 'a string or an integer' } = known;
  if (typeof item !== 'string' && !(type === 'boolean' ? typeof item === type : Number.isSafeInteger(item)))
    throw new InvalidBounds(`${name} must be ${shape}`, name, at);
  try {
    return parse(`${item}`, name);
  } catch (error) {
    throw error instanceof InvalidBounds ? new InvalidBounds(error.message, name, at) : error;
  }
}

/** Collects the fields for which `values` returns any. */
export function fieldsFrom<F extends Syntax>(known: readonly F[], values: (field: F) => readonly unknown[]) {
  const fields: Record<string, unknown> = {};
  for (const one of known) {
    const all = values(one);
    if (all.length > 0) fields[one.name] = one.maxItems === undefined ? all[0] : all;
  }
  return fields;
}

/** A field's values as a list, whether it can have several or not. */
export function valuesOf(value: unknown): readonly unknown[] {
  return Array.isArray(value) ? value : value === undefined ? [] : [value];
}

export function formatValue({ format }: Field, value: unknown): Scalar {
  return format?.(value) ?? (typeof value === 'bigint' ? `${value}` : (value as Scalar));
}

/** The inverse of `parseFields`, for the fields of a plan. */
export function fieldsJson(fields: Fields): Record<string, unknown> {
  return fieldsFrom(PLAN_FIELDS, (one) => valuesOf(fields[one.name]).map((item) => formatValue(one, item)));
}
