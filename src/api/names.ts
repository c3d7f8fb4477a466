/** Names of counters, as clients send them. */
import { MAX_NAME_BYTES } from '../limits.ts';
import { quote } from './quote.ts';

/** The message is for the client. */
export class InvalidName extends Error {
  readonly isTooLong: boolean;

  constructor(message: string, isTooLong: boolean, cause?: unknown) {
    super(message, { cause });
    this.name = 'InvalidName';
    this.isTooLong = isTooLong;
  }
}

/** A cache of recent names, indexed by their hash. */
const lately = new Array<string>(65_536).fill('');
/** The cache holds names of up to this many characters. */
const SHORT_NAME = 64;
const ASCII = /^[\0-\x7f]*$/;
const utf8 = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true });

/**
 * The name of a counter from its bytes: `text` has a character for each. A short ASCII name is mostly the same string
 * object as last time: V8 looks up each new string among all others, for every Map. Throws an InvalidName.
 */
export function nameFromBytes(text: string): string {
  if (text.length > SHORT_NAME) return decoded(text);
  const place = hash(text) % lately.length;
  const known = lately[place];
  if (known === text && text !== '') return known;
  const name = decoded(text);
  if (name === text) lately[place] = name;
  return name;
}

/** Copies a string. V8 keeps the whole received text alive as long as a slice of it is in use. */
export function ownString(text: string): string {
  return Buffer.from(text, 'latin1').toString('latin1');
}

/** FNV-1a (Fowler, Noll and Vo), of characters. */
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
    const most = `a counter's name may have at most ${MAX_NAME_BYTES} bytes`;
    throw new InvalidName(`${most}; this one has ${text.length}`, true);
  }
  if (ASCII.test(text)) return ownString(text);
  try {
    return utf8.decode(Buffer.from(text, 'latin1'));
  } catch (cause) {
    throw new InvalidName(`a counter's name must be UTF-8; got ${quote(text)}`, false, cause);
  }
}
