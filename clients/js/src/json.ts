/** Integers in JSON. They travel as decimal strings, and `JSON.stringify` throws on a bigint. */

export function isInteger(field: unknown): boolean {
  return /^-?[0-9]+$/.test(String(field));
}

/**
 * A replacer for `JSON.stringify` that writes each bigint as a decimal string, as the HTTP API does. A JSON number would be
 * rounded above 2^53. The client's result objects don't need it, but a bigint that you take out of one does.
 */
export function jsonReplacer(_key: string, value: unknown): unknown {
  return typeof value === 'bigint' ? `${value}` : value;
}

/** Adds a `toJSON` for the object's own fields. It isn't enumerable, so the object still prints and compares as plain data. */
export function serializable<T extends object>(result: T): T {
  return Object.defineProperty(result, 'toJSON', { value: toJSON });
}

function toJSON(this: object): object {
  return jsonFields(this);
}

/** The object's own enumerable fields, with each bigint as a string. */
export function jsonFields(object: object): Record<string, unknown> {
  return Object.fromEntries(Object.entries(object).map(([key, value]) => [key, jsonReplacer(key, value)]));
}
