/**
 * The types of durations and periods. Each method infers `S` from the strings that it is given, which lets TypeScript reject a
 * mistyped literal and still accept a `string`, such as one from a configuration file. With `never`, as in `Bounds<never>`, only
 * valid literals are accepted.
 */

/** The members of `S` that aren't literals, so that only the node can validate them. */
export type Dynamic<S extends string> = S extends unknown
  ? Record<never, never> extends Record<S, 0>
    ? S
    : never
  : never;

export type DurationLiteral = `${bigint}${'ms' | 's' | 'm' | 'h' | 'd'}`;

export type CalendarUnit = 'hour' | 'day' | 'week' | 'month' | 'year';

/** A number of milliseconds, or a string such as `500ms`, `60s`, `5m`, `1h` or `1d`. */
export type Duration<S extends string = string> = number | DurationLiteral | Dynamic<S>;
