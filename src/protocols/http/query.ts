/**
 * The one checker for parameters, whether they come from a query string, from the fields of a JSON body or from a gateway's
 * header. One that is unknown, repeated or malformed throws an error that names it, and results in status 400.
 */

import { quote } from '../../base/observe/quote.ts';
import { checkCount, countIn, type Syntax } from '../../counter/policy/syntax.ts';
import { type HttpProblem, invalid } from './errors.ts';
import { type JsonObject, scalarOf } from './json.ts';
import { percentDecoded } from './target.ts';

export interface Parameter<T = unknown> extends Syntax<T> {
  /** A flag takes no value in a query, and is a boolean in JSON. */
  readonly isFlag?: true;
  readonly description: string;
  /** The JSON Schema of one value. */
  readonly schema: JsonObject;
  /** API explorers fill in every example, so those of one route must work together. */
  readonly example?: unknown;
}

/** The parsed parameters of a request. */
export class Arguments {
  readonly #values: ReadonlyMap<string, readonly unknown[]>;
  #derived: { readonly by: unknown; readonly value: unknown } | null = null;

  constructor(values: ReadonlyMap<string, readonly unknown[]>) {
    this.#values = values;
  }

  get isEmpty(): boolean {
    return this.#values.size === 0;
  }

  has({ name }: Parameter): boolean {
    return this.#values.has(name);
  }

  /** Null if the parameter is absent. */
  get<T>({ name }: Parameter<T>): T | null {
    return (this.#values.get(name)?.[0] ?? null) as T | null;
  }

  all<T>({ name }: Parameter<T>): readonly T[] {
    return (this.#values.get(name) ?? []) as readonly T[];
  }

  /** Calls the pure function `by` only once for a query that is cached. */
  derive<T>(by: (args: Arguments) => T): T {
    if (this.#derived?.by !== by) this.#derived = { by, value: by(this) };
    return this.#derived.value as T;
  }

  /** Adds the fields of `json`, except for `others`, which the caller reads. Returns `this` if that adds nothing. */
  withFields(json: JsonObject, parameters: readonly Parameter[], others: readonly string[]): Arguments {
    let values: Map<string, readonly unknown[]> | null = null;
    for (const name of Object.keys(json)) {
      if (others.includes(name)) continue;
      const parameter = parameters.find((one) => one.name === name);
      if (parameter === undefined) throw unknown('field', name, parameters, others);
      if (this.has(parameter)) throw invalid(`${name} is given both as a query parameter and as a field`);
      const texts = textsOf(parameter, json[name]);
      if (texts.length === 0) continue;
      values ??= new Map(this.#values);
      values.set(name, parseAll(parameter, texts));
    }
    return values === null ? this : new Arguments(values);
  }
}

export const NO_ARGUMENTS = new Arguments(new Map());

/** Whether an unknown parameter is harmless. Its value is not decoded. */
export type Ignores = (name: string, value: string) => boolean;

/** `query` is still percent-encoded, and has no question mark. */
export function parseQuery(query: string, parameters: readonly Parameter[], ignores?: Ignores): Arguments {
  let given: Map<Parameter, string[]> | null = null;
  for (const pair of query.includes('&') ? query.split('&') : [query]) {
    if (pair === '') continue;
    const mark = pair.indexOf('=');
    const key = mark === -1 ? pair : pair.slice(0, mark);
    const value = pair.slice(key.length + 1);
    const name = decode(key) ?? key;
    const parameter = parameters.find((one) => one.name === name);
    if (parameter === undefined) {
      if (ignores?.(name, value)) continue;
      throw unknown('query parameter', name, parameters);
    }
    const text = decode(parameter.isPercentage && value.endsWith('%') ? `${value}25` : value);
    if (text === null) throw invalid(`${name} must be UTF-8, percent-encoded; got ${quote(value)}`);
    given ??= new Map();
    const texts = given.get(parameter);
    if (texts === undefined) given.set(parameter, [text]);
    else texts.push(text);
  }
  if (given === null) return NO_ARGUMENTS;
  const values = new Map<string, readonly unknown[]>();
  for (const [parameter, texts] of given) values.set(parameter.name, parseAll(parameter, texts));
  return new Arguments(values);
}

/** Null if the encoding is invalid. URLSearchParams would turn different invalid values into the same one. */
function decode(text: string): string | null {
  return percentDecoded(text.includes('+') ? text.replaceAll('+', ' ') : text);
}

/** It might be a misspelled bound, or one from a newer version, which must not be silently ignored. */
function unknown(
  what: string,
  name: string,
  parameters: readonly Parameter[],
  others: readonly string[] = [],
): HttpProblem {
  const known = [...others, ...parameters.map((one) => one.name)];
  return invalid(`unknown ${what} ${quote(name)}; expected ${known.join(', ') || 'none'}`);
}

function parseAll(parameter: Parameter, texts: readonly string[]): unknown[] {
  checkCount(parameter, texts.length);
  return texts.map((text) => parameter.parse(text, parameter.name));
}

function textsOf({ name, isFlag, maxItems, shape }: Parameter, field: unknown): string[] {
  if (isFlag) {
    if (typeof field !== 'boolean') throw invalid(`${name} must be true or false`);
    return field ? [''] : [];
  }
  return (maxItems !== undefined && Array.isArray(field) ? field : [field]).map((one) =>
    scalarOf(name, one, shape),
  );
}

/** A parameter without a value, like `?force`. */
export function flag(name: string, description: string): Parameter<true> {
  const parse = (text: string): true => {
    if (text === '') return true;
    throw invalid(`${name} takes no value; got ${quote(text)}`);
  };
  return { name, parse, isFlag: true, description, schema: { const: '' } };
}

/** A parameter that is one of `choices`. */
export function choice<const T extends string>(
  name: string,
  choices: readonly T[],
  description: string,
): Parameter<T> {
  const parse = (text: string) => {
    const chosen = choices.find((one) => one === text);
    if (chosen !== undefined) return chosen;
    throw invalid(`${name} must be ${choices.join(' or ')}; got ${quote(text)}`);
  };
  return { name, parse, description, schema: { enum: choices }, example: choices.at(-1) };
}

/** The `limit` of a route that returns a list. The route applies `fallback` if it is absent. */
export function pageLimit(maximum: number, fallback: number, description: string): Parameter<number> {
  const parse = (text: string) => {
    const count = text.startsWith('0') ? 0 : countIn(text);
    if (count >= 1 && count <= maximum) return count;
    throw invalid(`limit must be a number from 1 to ${maximum}; got ${quote(text)}`);
  };
  const schema = { type: 'integer', minimum: 1, maximum, default: fallback };
  return { name: 'limit', parse, description, schema, example: 10 };
}
