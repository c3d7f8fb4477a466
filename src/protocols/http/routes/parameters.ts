/**
 * The parameters and amounts that several routes share. Every function throws an `HttpProblem` with status 400 or an
 * `InvalidBounds` that names the parameter if its input is invalid.
 */

import {
  DEFAULT_HOLD_TTL_MS,
  MAX_DIGITS,
  MAX_HOLD_TTL_MS,
  MAX_KEY_BYTES,
  MAX_NOTE_BYTES,
  MIN_HOLD_TTL_MS,
} from '../../../base/limits.ts';
import { quote } from '../../../base/observe/quote.ts';
import type { Authored } from '../../../counter/entries/change.ts';
import { type Bounds, boundsAt } from '../../../counter/limits/bounds.ts';
import { boundsFrom } from '../../../counter/policy/bounds.ts';
import { QUERY_FIELDS } from '../../../counter/policy/fields.ts';
import {
  DURATION_SCHEMA,
  integer,
  millisecondsIn,
  SHORT_INTEGER,
  spanOf,
  timeIn,
} from '../../../counter/policy/syntax.ts';
import { badRequest, type HttpProblem, invalid, rejection } from '../errors.ts';
import { type Arguments, flag, type Parameter } from '../query.ts';
import { checkedId } from '../target.ts';
import { textOf } from '../wire/body.ts';

/** Like `integer`, for a body with one character per byte, or for the JSON `field` that takes its place. */
export function bodyInteger(body: string, field: string | undefined): bigint {
  if (SHORT_INTEGER.test(body)) return BigInt(Number(body));
  return integer(textOf(Buffer.from(body, 'latin1'), 'expected an integer'), field ?? 'the body');
}

/** An RFC 3339 time or a date, as Unix time in milliseconds. `others` names the other forms that the parameter has. */
export function parseTime(text: string, name: string, others = 'or a date'): number {
  const time = timeIn(text);
  if (!Number.isNaN(time)) return time;
  throw invalid(`${name} needs a time like 2027-01-01T00:00:00Z, ${others}; got ${quote(text)}`);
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

/** The parameters that `boundsOf` reads. */
export const BOUND_PARAMETERS: readonly Parameter[] = QUERY_FIELDS.map((one) => ({ ...one, ...one.query }));
export const EXPIRE = BOUND_PARAMETERS.find(({ name }) => name === 'expire') as Parameter;
/** Those that concern neither the counter's value nor its TTL. */
export const LIMIT_PARAMETERS = BOUND_PARAMETERS.filter(
  ({ name }) => !['min', 'max', 'window', 'expire'].includes(name),
);

export const SATURATE = flag(
  'saturate',
  'Clamps the result to `min` or `max` instead of rejecting the request. Under a policy with `history`, it is still rejected if ' +
    'that would enlarge or reverse the amount.',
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

export const REVISION: Parameter<number> = {
  name: 'revision',
  parse(text) {
    if (/^[1-9][0-9]*$/.test(text) && Number.isSafeInteger(Number(text))) return Number(text);
    throw invalid(`revision must be a number from 1 to ${Number.MAX_SAFE_INTEGER}; got ${quote(text)}`);
  },
  description:
    "Required, as a query parameter or a field. It must be higher than the hold's `revision`, which starts at 0. A retry repeats it.",
  schema: { type: 'integer', minimum: 1, maximum: Number.MAX_SAFE_INTEGER },
  example: 1,
};

export const NOTE: Parameter<string> = {
  name: 'note',
  parse(text) {
    const bytes = Buffer.byteLength(text);
    if (bytes <= MAX_NOTE_BYTES && text.isWellFormed()) return text;
    throw invalid(`note may have at most ${MAX_NOTE_BYTES} bytes of UTF-8; this one has ${bytes}`);
  },
  description: `Why the change was made, for the customer's activity. At most ${MAX_NOTE_BYTES} bytes.`,
  schema: { type: 'string', maxLength: MAX_NOTE_BYTES },
};

/** `operation` with the request's NOTE. `Governor` adds the token. */
export function noted<O extends object>(operation: O, args: Arguments): O & Authored {
  const note = args.get(NOTE);
  return note ? { ...operation, author: { token: null, note } } : operation;
}

export const ALL = flag('all', 'Makes the request all or nothing, with a JSON body.');

export const HOLD_ID: Parameter<string> = {
  name: 'hold',
  parse: (text) => checkedId(text, 'hold'),
  description:
    'With `all`: places a hold with this ID on each counter instead of adding. 200 means that all are live. The ' +
    'client commits, extends or voids each one separately. A retry after any of them has ended gets 409 and voids nothing.',
  schema: { type: 'string', minLength: 1, maxLength: MAX_KEY_BYTES },
};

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
interface CurrentTime {
  readonly now: number;
}

/** Checks the `BOUND_PARAMETERS` against each other. Calendar limits get their current periods. */
export function boundsOf(args: Arguments, clock: CurrentTime): Bounds {
  const latest = args.derive(boundsWithoutPeriods);
  if (latest.bounds.limits.some(({ type }) => type === 'calendar'))
    latest.bounds = boundsAt(latest.bounds, clock.now);
  return latest.bounds;
}

/** `boundsOf` stores the periods in the result, so that the requests with the same query share them. */
function boundsWithoutPeriods(args: Arguments): { bounds: Bounds } {
  const fields: Record<string, unknown> = {};
  for (const one of BOUND_PARAMETERS)
    if (args.has(one)) fields[one.name] = one.maxItems === undefined ? args.get(one) : args.all(one);
  return { bounds: boundsFrom(fields) };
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
