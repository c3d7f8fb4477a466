/** The syntax of integers, durations and times, which query parameters, the policy file and assignments share. */
import * as z from 'zod';
import { MAX_OPERATION_DIGITS, MAX_WINDOW_MS } from '../../base/limits.ts';
import { quote } from '../../base/observe/quote.ts';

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
const MS = { ms: 1, s: 1_000, m: 60_000, h: 3_600_000, d: 86_400_000 };

export const DURATION_PATTERN = '[1-9][0-9]{0,11}(ms|s|m|h|d)';
export const AMOUNT_PATTERN = `[0-9]{1,${MAX_OPERATION_DIGITS}}`;
export const DURATION_SCHEMA = { type: 'string', pattern: `^${DURATION_PATTERN}$` };
export const INTEGER_SCHEMA = { type: 'string', pattern: `^[+-]?${AMOUNT_PATTERN}$` };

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

const TIME = z.iso.datetime({ offset: true });
/** Later times have no form in RFC 3339. */
export const YEAR_10000 = Date.UTC(10_000, 0);

/** An RFC 3339 time, as Unix time in milliseconds. `others` names the other forms that the field has. */
export function parseInstant(given: unknown, what: string, others: string): number {
  const time = Date.parse(TIME.safeParse(given).data ?? '');
  if (time >= 0 && time < YEAR_10000) return time;
  const got = typeof given === 'string' ? `; got ${quote(given)}` : '';
  throw new InvalidBounds(
    `${what} must be ${others}, or a time with an offset like 2027-02-01T00:00:00Z${got}`,
  );
}

export function timeJson(time: number): string {
  return new Date(time).toISOString().replace('.000', '');
}

/** How to read a named value. */
export interface Syntax<T = unknown> {
  readonly name: string;
  /** Gets one decoded value and its name. Throws if the value is malformed. */
  readonly parse: (text: string, name: string) => T;
  /** Set if the value can be repeated in a query, and be a list in JSON. */
  readonly maxItems?: number;
  /** What a JSON value of the wrong type should have been. */
  readonly shape?: string;
  /** In a query, it may end in a percent sign that is not encoded, as in `80%`. */
  readonly isPercentage?: true;
}

/** Checks that a field may have `count` values. */
export function checkCount({ name, maxItems = 1 }: Syntax, count: number): void {
  if (count <= maxItems) return;
  throw new InvalidBounds(
    `${name} may be given ${maxItems === 1 ? 'only once' : `at most ${maxItems} times`}; got ${count}`,
    name,
  );
}
