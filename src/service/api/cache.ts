import { ownString } from './names.ts';

const MAX_CACHED = 256;

/** Caches the results of `parse`, because most clients send the same few queries, headers and UUIDs. Errors are not cached. */
export function cached<T>(parse: (text: string) => T): (text: string) => T {
  const results = new Map<string, T>();
  return (text) => {
    const known = results.get(text);
    if (known !== undefined) return known;
    const copy = ownString(text);
    // Only text with one character per byte can be copied.
    if (copy !== text) return parse(text);
    const result = parse(copy);
    if (results.size >= MAX_CACHED) results.clear();
    results.set(copy, result);
    return result;
  };
}
