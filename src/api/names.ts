/** Validates and decodes the counter names that clients send. */
import { MAX_NAME_BYTES } from '../limits.ts';
import { quote } from './quote.ts';

/** Its message is sent to the client. */
export class InvalidName extends Error {
  override readonly name = 'InvalidName';
  readonly isTooLong: boolean;

  constructor(message: string, isTooLong: boolean, cause?: unknown) {
    super(message, { cause });
    this.isTooLong = isTooLong;
  }
}

/** A cache of recent names, indexed by their hash. */
const cache = new Array<string>(65_536).fill('');
/** Longer names are not cached. */
const MAX_CACHED_LENGTH = 64;
const ASCII = /^[\0-\x7f]*$/;
const utf8 = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true });

/**
 * Decodes a counter name from `text`, which has one character per byte. Throws an InvalidName.
 *
 * A short ASCII name usually comes back as the same string object as last time. That makes later Map lookups cheaper,
 * because V8 has already hashed it and can compare it by identity.
 */
export function nameFromBytes(text: string): string {
  if (text.length > MAX_CACHED_LENGTH) return decoded(text);
  const index = hash(text) % cache.length;
  const cached = cache[index];
  if (cached === text && text !== '') return cached;
  const name = decoded(text);
  if (name === text) cache[index] = name;
  return name;
}

/** Copies a string. V8 keeps the whole received text alive as long as a slice of it is in use. */
export function ownString(text: string): string {
  return Buffer.from(text, 'latin1').toString('latin1');
}

/** FNV-1a over the character codes. */
function hash(text: string): number {
  let value = 0x811c_9dc5;
  for (let index = 0; index < text.length; index += 1) {
    value = Math.imul(value ^ text.charCodeAt(index), 0x0100_0193);
  }
  return value >>> 0;
}

function decoded(text: string): string {
  if (text === '') throw new InvalidName("a counter's name must have at least one character", false);
  if (text.length > MAX_NAME_BYTES) {
    const limit = `a counter's name may have at most ${MAX_NAME_BYTES} bytes`;
    throw new InvalidName(`${limit}; this one has ${text.length}`, true);
  }
  if (ASCII.test(text)) return ownString(text);
  try {
    return utf8.decode(Buffer.from(text, 'latin1'));
  } catch (cause) {
    throw new InvalidName(`a counter's name must be UTF-8; got ${quote(text)}`, false, cause);
  }
}
