import { MAX_NAME_BYTES } from '../limits.ts';

/** Throws unless `name` can be a key: 1 to MAX_NAME_BYTES bytes in UTF-8, without lone surrogates. */
export function assertValidName(name: string): string {
  const isShort = 3 * name.length <= MAX_NAME_BYTES || Buffer.byteLength(name) <= MAX_NAME_BYTES;
  if (name !== '' && isShort && name.isWellFormed()) return name;
  const found = JSON.stringify(name);
  throw new RangeError(`name of a counter: expected 1 to ${MAX_NAME_BYTES} bytes of UTF-8, found ${found}`);
}
