/** Commands of the Redis serialization protocol, from text that has a character for each byte. */
import { MAX_ARGUMENTS, MAX_COMMAND_BYTES } from '../limits.ts';

/** After this, the end of a command cannot be told: the connection has to be closed. */
export class ProtocolError extends Error {
  constructor(message: string) {
    super(`Protocol error: ${message}`);
    this.name = 'ProtocolError';
  }
}

export interface ParsedCommand {
  /** The command's name first. Empty for an empty line, which is not answered. */
  readonly args: readonly string[];
  /** Where the next command begins. */
  readonly end: number;
}

/** The command that begins at `at`. Null: its end has not arrived. Throws a ProtocolError. */
export function parseCommand(text: string, at: number): ParsedCommand | null {
  const command = text.startsWith('*', at) ? parseArray(text, at) : parseLine(text, at);
  const length = (command?.end ?? text.length) - at;
  if (length > MAX_COMMAND_BYTES) throw new ProtocolError(`a command has at most ${MAX_COMMAND_BYTES} bytes`);
  return command;
}

function parseArray(text: string, at: number): ParsedCommand | null {
  let end = text.indexOf('\r\n', at);
  if (end < 0) return null;
  const count = lengthIn(text, at, end);
  if (count === null || count > MAX_ARGUMENTS) throw new ProtocolError('invalid multibulk length');
  end += 2;
  const args: string[] = [];
  while (args.length < count) {
    if (end === text.length) return null;
    if (!text.startsWith('$', end)) throw new ProtocolError(`expected '$', got '${text[end]}'`);
    const begin = text.indexOf('\r\n', end) + 2;
    if (begin === 1) return null;
    const length = lengthIn(text, end, begin - 2);
    if (length === null || length < 0 || length > MAX_COMMAND_BYTES)
      throw new ProtocolError('invalid bulk length');
    end = begin + length + 2;
    if (end > text.length) return null;
    if (text.charCodeAt(end - 2) !== CR || text.charCodeAt(end - 1) !== LF)
      throw new ProtocolError('invalid CRLF in request');
    args.push(text.slice(begin, begin + length));
  }
  return { args, end };
}

/** The number between the type at `at` and `end`; null if there is none. */
function lengthIn(text: string, at: number, end: number): number | null {
  const digit = text.charCodeAt(at + 1) - ZERO;
  if (end === at + 2 && digit >= 0 && digit <= 9) return digit;
  const digits = text.slice(at + 1, end);
  return /^-?[0-9]{1,10}$/.test(digits) ? Number(digits) : null;
}

const HTTP = /^(?:[A-Z]+ .* HTTP\/1\.[01]|Host:.*)$/i;
const ZERO = 0x30;
const CR = 0x0d;
const LF = 0x0a;

/** A command as a person types it: words, or quoted strings. */
function parseLine(text: string, at: number): ParsedCommand | null {
  const end = text.indexOf('\n', at);
  if (end < 0) return null;
  const line = text.slice(at, text[end - 1] === '\r' ? end - 1 : end);
  // Any page in a browser can send a request to this port, with commands in its body.
  if (HTTP.test(line)) throw new ProtocolError('this port does not serve HTTP');
  return { args: wordsOf(line), end: end + 1 };
}

const WORD = /[ \t\r]*(?:"((?:[^"\\]|\\.)*)"|'((?:[^'\\]|\\.)*)'|([^ \t\r"']+))(?=[ \t\r]|$)/y;
const ESCAPED = /\\(?:x([0-9a-f]{2})|(.))/gi;
const ESCAPES: Readonly<Record<string, string>> = { n: '\n', r: '\r', t: '\t', b: '\b', a: '\x07' };

function wordsOf(line: string): string[] {
  const words: string[] = [];
  WORD.lastIndex = 0;
  while (line.slice(WORD.lastIndex).trim() !== '') {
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
