/** Parses RESP commands from strings with one character per byte. */
import { MAX_ARGUMENTS, MAX_COMMAND_BYTES } from '../../base/limits.ts';
import { STRING_BYTES } from '../../base/overload/memory-budget.ts';
import { ByteQueue } from './byte-queue.ts';

/** The limits on a command before AUTH, as in Redis. */
const MAX_UNAUTHENTICATED_BYTES = 16_384;
const MAX_UNAUTHENTICATED_ARGUMENTS = 10;

/** The input can't be split into commands after this error, so the connection must be closed. */
export class ProtocolError extends Error {
  constructor(message: string) {
    super(`Protocol error: ${message}`);
    this.name = 'ProtocolError';
  }
}

const MAX_LENGTH_DIGITS = 10;

/**
 * Splits one connection's input into commands. It takes linear time however the input is fragmented: parsed arguments
 * are kept, and packets are only queued until they complete the next argument or line.
 */
export class CommandReader {
  /** The input being parsed, one character per byte. Arguments are slices of it, and keep all of it alive. */
  #text = '';
  #at = 0;
  /** Where the current or last command starts in `#text`. Negative if it started in an earlier text. */
  #start = 0;
  /** Input that follows `#text`. */
  readonly #queue = new ByteQueue();
  /** The arguments of an incomplete command, and how many are missing. */
  #args: string[] = [];
  #missing = 0;
  /** How many unread bytes it takes to make progress. A newline also does while `#needsNewline` is set. */
  #needed = 1;
  #needsNewline = false;
  /** Bytes of all commands returned or skipped so far. */
  consumed = 0;

  /** Bytes received but not parsed yet. */
  get unread(): number {
    return this.#text.length - this.#at + this.#queue.length;
  }

  /** Whether enough input has arrived for `next` to make progress. */
  get hasInput(): boolean {
    return this.unread >= this.#needed;
  }

  /** Estimated memory in use, in bytes. */
  get bytes(): number {
    const partial = this.#missing > 0 ? STRING_BYTES * this.#args.length - Math.min(0, this.#start) : 0;
    return this.#text.length + this.#queue.capacity + partial;
  }

  /** `text` has one character per byte. */
  push(text: string): void {
    if (this.#needsNewline && text.includes('\n')) this.#needed = 1;
    if (this.unread === 0) this.#replaceText(text);
    else this.#queue.push(text);
  }

  /**
   * Returns the next command, name first, or null if it is incomplete. An empty line yields no arguments and gets no
   * reply. Limits are much lower before authentication, as in Redis. Throws a ProtocolError.
   */
  next(isAuthenticated: boolean): string[] | null {
    while (this.hasInput) {
      if (this.#text.length - this.#at < this.#needed || this.#needsNewline) this.#refill();
      this.#needed = 1;
      this.#needsNewline = false;
      if (this.#missing === 0) this.#start = this.#at;
      const isArray = this.#missing > 0 || this.#text.charCodeAt(this.#at) === ASTERISK;
      const args = isArray ? this.#readArray(isAuthenticated) : this.#readLine(isAuthenticated);
      if (args !== null) {
        this.consumed += this.#at - this.#start;
        this.#releaseText();
        return args;
      }
      if (this.#needsNewline && this.#queue.length > 0) this.#needed = 1;
    }
    return null;
  }

  /** Skips the exact copies of the last command that follow it in the same packet, and returns their number. */
  skipRepeats(): number {
    const text = this.#text;
    const end = this.#at;
    const length = end - this.#start;
    if (this.#start < 0 || end + length > text.length) return 0;
    // Most other keys differ in their last character.
    if (text.charCodeAt(end - 3) !== text.charCodeAt(end + length - 3)) return 0;
    const command = text.slice(this.#start, end);
    // Faster than `startsWith`.
    while (text.slice(this.#at, this.#at + length) === command) this.#at += length;
    this.#start = this.#at - length;
    const skipped = this.#at - end;
    this.consumed += skipped;
    this.#releaseText();
    return skipped / length;
  }

  /** Discards all input. */
  clear(): void {
    this.#replaceText('');
    this.#queue.clear();
    this.#args = [];
    this.#missing = 0;
  }

  #refill(): void {
    let text = this.#text.slice(this.#at);
    for (let chunk = this.#queue.shift(); chunk !== null; chunk = this.#queue.shift())
      text += chunk.toString('latin1');
    this.#replaceText(text);
  }

  /** Otherwise an idle connection would keep its last packet alive. */
  #releaseText(): void {
    if (this.#at === this.#text.length) this.#replaceText('');
  }

  #replaceText(text: string): void {
    this.#start -= this.#at;
    this.#text = text;
    this.#at = 0;
  }

  #readArray(isAuthenticated: boolean): string[] | null {
    const text = this.#text;
    if (this.#missing === 0) {
      const count = this.#readLength('invalid multibulk length');
      if (count === null) return null;
      if (count > MAX_ARGUMENTS) throw new ProtocolError('invalid multibulk length');
      if (!isAuthenticated && count > MAX_UNAUTHENTICATED_ARGUMENTS)
        throw new ProtocolError('unauthenticated multibulk length');
      this.#missing = Math.max(0, count);
    }
    const args = this.#args;
    for (; this.#missing > 0; this.#missing -= 1) {
      const at = this.#at;
      if (at === text.length) return null;
      if (text.charCodeAt(at) !== DOLLAR) throw new ProtocolError(`expected '$', got '${text[at]}'`);
      const length = this.#readLength('invalid bulk length');
      if (length === null) return null;
      if (length < 0 || length > MAX_COMMAND_BYTES) throw new ProtocolError('invalid bulk length');
      const begin = this.#at;
      const end = begin + length + 2;
      checkSize(end - this.#start, isAuthenticated, 'bulk');
      if (end > text.length) {
        this.#at = at;
        this.#needed = end - at;
        return null;
      }
      if (text.charCodeAt(end - 2) !== CR || text.charCodeAt(end - 1) !== LF)
        throw new ProtocolError('invalid CRLF in request');
      args.push(text.slice(begin, begin + length));
      this.#at = end;
    }
    this.#args = [];
    return args;
  }

  /** Consumes a line like `$12` and returns its number, or null if the line is incomplete. */
  #readLength(problem: string): number | null {
    const text = this.#text;
    const isNegative = this.#at + 1 < text.length && text.charCodeAt(this.#at + 1) === MINUS;
    const first = this.#at + (isNegative ? 2 : 1);
    let value = 0;
    for (let at = first; at + 1 < text.length; at += 1) {
      const code = text.charCodeAt(at);
      if (code === CR && at > first && text.charCodeAt(at + 1) === LF) {
        this.#at = at + 2;
        return isNegative ? -value : value;
      }
      if (code < ZERO || code > ZERO + 9 || at - first === MAX_LENGTH_DIGITS)
        throw new ProtocolError(problem);
      value = 10 * value + (code - ZERO);
    }
    this.#needed = text.length - this.#at + 1;
    return null;
  }

  /** An inline command, as a person types it: words or quoted strings. */
  #readLine(isAuthenticated: boolean): string[] | null {
    const text = this.#text;
    const end = text.indexOf('\n', this.#at);
    checkSize((end < 0 ? text.length : end + 1) - this.#at, isAuthenticated, 'inline');
    if (end < 0) {
      this.#needed = 1 + (isAuthenticated ? MAX_COMMAND_BYTES : MAX_UNAUTHENTICATED_BYTES);
      this.#needsNewline = true;
      return null;
    }
    const line = text.slice(this.#at, text[end - 1] === '\r' ? end - 1 : end);
    // Any web page can make a browser send an HTTP request to this port, with commands in its body.
    if (HTTP.test(line)) throw new ProtocolError('this port does not serve HTTP');
    this.#at = end + 1;
    return wordsOf(line, isAuthenticated ? MAX_ARGUMENTS : MAX_UNAUTHENTICATED_ARGUMENTS);
  }
}

function checkSize(bytes: number, isAuthenticated: boolean, kind: 'bulk' | 'inline'): void {
  if (bytes <= MAX_UNAUTHENTICATED_BYTES) return;
  if (!isAuthenticated) throw new ProtocolError(`unauthenticated ${kind} length`);
  if (bytes > MAX_COMMAND_BYTES)
    throw new ProtocolError(`a command may have at most ${MAX_COMMAND_BYTES} bytes`);
}

const HTTP = /^(?:[A-Z]+ .* HTTP\/1\.[01]|Host:.*)$/i;
const DOLLAR = 0x24;
const ASTERISK = 0x2a;
const MINUS = 0x2d;
const ZERO = 0x30;
const CR = 0x0d;
const LF = 0x0a;

const WORD = /[ \t\r]*(?:"((?:[^"\\]|\\.)*)"|'((?:[^'\\]|\\.)*)'|([^ \t\r"']+))(?=[ \t\r]|$)/y;
const ESCAPED = /\\(?:x([0-9a-f]{2})|(.))/gi;
const ESCAPES: Readonly<Record<string, string>> = { n: '\n', r: '\r', t: '\t', b: '\b', a: '\x07' };

function wordsOf(line: string, limit: number): string[] {
  const words: string[] = [];
  WORD.lastIndex = 0;
  const end = line.trimEnd().length;
  while (WORD.lastIndex < end) {
    if (words.length === limit) throw new ProtocolError('too many arguments in inline request');
    const [word, quoted, literal, bare = ''] = WORD.exec(line) ?? [];
    if (word === undefined) throw new ProtocolError('unbalanced quotes in request');
    words.push(quoted === undefined ? (literal?.replace(/\\'/g, "'") ?? bare) : unescaped(quoted));
  }
  return words;
}

function unescaped(text: string): string {
  return text.replace(ESCAPED, (_, hex: string | undefined, character = '') =>
    hex === undefined ? (ESCAPES[character] ?? character) : String.fromCharCode(Number.parseInt(hex, 16)),
  );
}
