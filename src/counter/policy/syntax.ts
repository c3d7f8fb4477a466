/** The syntax of integers, durations and times, which requests, the policy file, assignments and the command share. */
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
/** Commas must set off groups of three, so that neither `1,5` nor `0,500` is taken for an integer. */
const INTEGER = /^[\t-\r ]*([+-]?(?:[0-9]+(?:_[0-9]+)*|[1-9][0-9]{0,2}(?:,[0-9]{3})+))[\t-\r ]*$/;
const DURATION = /^\s*([1-9][0-9,_]{0,15}) ?([a-z]+)\s*$/i;
const MS = { ms: 1, s: 1_000, m: 60_000, h: 3_600_000, d: 86_400_000 };
const MS_BY_UNIT = new Map([
  ...Object.entries(MS),
  ['w', 7 * MS.d],
  ...Object.entries({
    millisecond: MS.ms,
    sec: MS.s,
    second: MS.s,
    min: MS.m,
    minute: MS.m,
    hr: MS.h,
    hour: MS.h,
    day: MS.d,
    week: 7 * MS.d,
  }).flatMap(([word, length]) => [[word, length] as const, [`${word}s`, length] as const]),
]);

/** These describe the forms that nodes write, and that programs should send. */
export const DURATION_PATTERN = '[1-9][0-9]{0,11}(ms|s|m|h|d)';
export const AMOUNT_PATTERN = `[0-9]{1,${MAX_OPERATION_DIGITS}}`;
export const DURATION_SCHEMA = { type: 'string', pattern: `^${DURATION_PATTERN}$` };
export const INTEGER_SCHEMA = { type: 'string', pattern: `^[+-]?${AMOUNT_PATTERN}$` };

/** The sign and the digits of an integer like `-42`, `10,000` or `1_000`, or undefined if the text is not one. */
export function digitsIn(text: string): string | undefined {
  return INTEGER.exec(text)?.[1]?.replace(/[,_]/g, '');
}

/** The value of an integer that has no sign and is exact as a number, or NaN if the text is not one. */
export function countIn(text: string): number {
  const digits = digitsIn(text) ?? '';
  return /^[0-9]/.test(digits) && Number.isSafeInteger(Number(digits)) ? Number(digits) : Number.NaN;
}

/** Parses a signed integer of at most MAX_OPERATION_DIGITS digits. `what` names it in error messages. */
export function integer(text: string, what: string): bigint {
  if (SHORT_INTEGER.test(text)) return BigInt(Number(text));
  const digits = digitsIn(text);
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

/** Whether `text` is the keyword `word`, in any capitalization. */
export function isWord(text: string, word: string): boolean {
  return text.trim().toLowerCase() === word;
}

/** The milliseconds in a duration like `60s` or `1 day`, or NaN if the text is not a duration. */
export function millisecondsIn(text: string): number {
  const [, count = '', unit = ''] = DURATION.exec(text) ?? [];
  // A capital M often means months.
  const length = unit === 'M' ? undefined : MS_BY_UNIT.get(unit.toLowerCase());
  return countIn(count) * (length ?? Number.NaN);
}

/** Parses a duration into milliseconds. `what` names it in error messages. */
export function duration(text: string, what: string): number {
  const milliseconds = millisecondsIn(text);
  if (milliseconds <= MAX_WINDOW_MS) return milliseconds;
  const advice = /(?:M|[Mm]onths?|[Yy]ears?)$/.test(text)
    ? '. Months and years vary in length, so count days'
    : '';
  throw new InvalidBounds(
    `${what} must be a duration of at most ${spanOf(MAX_WINDOW_MS)}, like 500ms, 60s, 5m, 1h or 1d; got ${quote(text)}${advice}`,
  );
}

const LARGEST_UNIT_FIRST = Object.entries(MS).toReversed();

/** Formats a duration in the syntax of the parameters. For example, 60 seconds is `1m`. */
export function spanOf(milliseconds: number): string {
  const [unit, size] = LARGEST_UNIT_FIRST.find(([, one]) => milliseconds % one === 0) ?? ['ms', 1];
  return `${milliseconds / size}${unit}`;
}

/** Later times have no form in RFC 3339. */
export const YEAR_10000 = Date.UTC(10_000, 0);

/**
 * The Unix time in milliseconds of an RFC 3339 time, or of a date, which means midnight UTC. NaN for any other text. The seconds
 * are optional. The offset is not, because machines differ in their zones.
 */
export function timeIn(text: string): number {
  const time = text
    .trim()
    .replace(/^\d{4}-\d\d-\d\d$/, '$&T00:00Z')
    .replace(/ UTC$/, 'Z')
    // A query decodes the plus sign of an offset as a space.
    .replace(/(?<=:\d\d(?:\.\d+)?) (?=\d\d:\d\d$)/, '+');
  try {
    return Temporal.Instant.from(time).epochMilliseconds;
  } catch {
    return Number.NaN;
  }
}

/** Like `timeIn`, for a time from 1970 to 9999. `others` names the other forms that the field has. */
export function parseInstant(given: unknown, what: string, others: string): number {
  const time = typeof given === 'string' ? timeIn(given) : Number.NaN;
  if (time >= 0 && time < YEAR_10000) return time;
  const got = typeof given === 'string' ? `; got ${quote(given)}` : '';
  throw new InvalidBounds(
    `${what} must be ${others}, a date, or a time with an offset like 2027-02-01T00:00:00Z${got}`,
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
