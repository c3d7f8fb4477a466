/** The arguments of a change, and their form in a request. */
import { NotCounted } from './errors.ts';
import { MAX_NAME_BYTES } from './limits.ts';

export type Integer = bigint | number;

/** A number of milliseconds, or a text like `500ms`, `60s`, `5m`, `1h` or `1d`. */
export type Duration = number | string;

export interface AddOptions {
  /** The change is refused if the value would be below it. A negative amount needs it. */
  readonly min?: Integer | undefined;
  /** The change is refused if the value would be above it. */
  readonly max?: Integer | undefined;
  /** Adds what `min` and `max` leave room for, instead of nothing. */
  readonly saturate?: boolean | undefined;
  /** The value is 0 again so long after the first change. */
  readonly window?: Duration | undefined;
  /** Each is the most that may be added within a time. All have to leave room for the amount. */
  readonly limits?: readonly { readonly max: Integer; readonly window: Duration }[] | undefined;
}

export interface SetOptions {
  /** The counter expires after this duration. Without it, the counter never expires, even if it had a TTL. */
  readonly ttl?: Duration | undefined;
}

const OPTIONS = ['min', 'max', 'saturate', 'window', 'limits'];

/** The query of a request, with its question mark; empty without bounds. The node checks its values. */
export function queryOf(options: AddOptions): string {
  checkOptions(options, OPTIONS);
  const { min, max, saturate = false, window, limits = [] } = options;
  const parts = [
    ...(min === undefined ? [] : [`min=${integerOf('min', min)}`]),
    ...(max === undefined ? [] : [`max=${integerOf('max', max)}`]),
    ...(saturate ? ['saturate'] : []),
    ...(window === undefined ? [] : [`window=${durationOf(window)}`]),
    ...limits.map((limit) => `limit=${integerOf('max of a limit', limit.max)}/${durationOf(limit.window)}`),
  ];
  return parts.length === 0 ? '' : `?${parts.join('&')}`;
}

/** The query of a PUT, with its question mark; empty without a TTL. */
export function setQueryOf(options: SetOptions): string {
  checkOptions(options, ['ttl']);
  return options.ttl === undefined ? '' : `?ttl=${durationOf(options.ttl)}`;
}

/** Ignoring a misspelled option would silently drop a bound or a TTL. */
function checkOptions(options: object, known: readonly string[]): void {
  // In `set(name, value, 60)`, the number has no keys.
  if (typeof options !== 'object')
    throw new NotCounted('invalid-argument', `options must be an object; got ${show(options)}`);
  const unknown = Object.keys(options).find((name) => !known.includes(name));
  if (unknown !== undefined)
    throw new NotCounted('invalid-argument', `there is no option ${show(unknown)}, only ${known.join(', ')}`);
}

export function integerOf(what: string, value: Integer): bigint {
  if (typeof value === 'bigint' || Number.isSafeInteger(value)) return BigInt(value);
  throw new NotCounted(
    'invalid-argument',
    `${what} must be a bigint, or a number that is an exact integer; got ${show(value)}`,
  );
}

function durationOf(duration: Duration): string {
  return encodeURIComponent(typeof duration === 'string' ? duration : `${duration}ms`);
}

/** The path of a counter. */
export function pathOf(name: string): string {
  if (typeof name !== 'string')
    throw new NotCounted('invalid-argument', `a counter's name must be a string; got ${show(name)}`);
  const bytes = new TextEncoder().encode(name).length;
  if (bytes === 0 || bytes > MAX_NAME_BYTES)
    throw new NotCounted(
      'invalid-argument',
      `a counter's name must have 1 to ${MAX_NAME_BYTES} bytes; this one has ${bytes}`,
    );
  // URLs have no such segments: `fetch` would ask for another path.
  if (name === '.' || name === '..')
    throw new NotCounted('invalid-argument', `a counter's name cannot be ${show(name)} in a URL`);
  try {
    return `/counter/${encodeURIComponent(name)}`;
  } catch {
    throw new NotCounted(
      'invalid-argument',
      `a counter's name must be well-formed Unicode; got ${show(name)}`,
    );
  }
}

export function show(value: unknown): string {
  return typeof value === 'string' ? JSON.stringify(value.slice(0, 48)) : String(value);
}
