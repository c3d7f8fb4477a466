/** The parser for all JSON bodies. Every function throws an `HttpProblem` with status 400 if its input is invalid. */

import { JSON_TOKENS_PER_COUNTER, MAX_URL_BYTES } from '../limits.ts';
import { quote } from '../observe/quote.ts';
import { invalid } from './errors.ts';

export type JsonObject = Readonly<Record<string, unknown>>;

const OBJECT_START = /^[\t\n\r ]*\{/;
const OPENING_BRACE = 0x7b;
const SPACE = 0x20;

/** The body decides, not the Content-Type: clients send plain integers as application/json, and JSON as a form. */
export function isJson(body: string): boolean {
  if (body === '') return false;
  const first = body.charCodeAt(0);
  return first === OPENING_BRACE || (first <= SPACE && OBJECT_START.test(body));
}

export interface JsonFormat {
  /** A valid object, which error messages show. */
  readonly example: string;
  /** Bounds the work of parsing. Without it, only the size of the body does. */
  readonly maxTokens?: number;
  /** Whether a number in this field is returned as a string, because a JavaScript number would round it above 2^53. */
  readonly isExact?: (field: string) => boolean;
}

/** The format of a write to up to `counters` counters. A name is left as it is, so that a number can't pass for one. */
export function writeFormat(example: string, counters = 1): JsonFormat {
  return { example, maxTokens: counters * JSON_TOKENS_PER_COUNTER, isExact: (field) => field !== 'name' };
}

/** Error messages call the text `what`. */
export function parseObject(what: string, text: string, format: JsonFormat): JsonObject {
  let json: unknown;
  try {
    json = JSON.parse(scan(what, text, format));
  } catch (error) {
    if (!(error instanceof SyntaxError)) throw error;
    const fault = text === '' ? 'empty' : `not JSON: ${syntaxErrorIn(text)}`;
    throw invalid(`${what} is ${fault}; ${expecting(format.example)}`);
  }
  return objectOf(what, json, format.example);
}

/** Parses the client's own text, so that the position is right. V8 quotes a part of it, including line breaks. */
function syntaxErrorIn(text: string): string {
  try {
    JSON.parse(text);
  } catch (error) {
    return (error as SyntaxError).message.replace(/[^ -~]+/g, ' ');
  }
  throw new TypeError('the scan has corrupted valid JSON');
}

export function expecting(example: string): string {
  return `expected a JSON object like ${example}`;
}

/**
 * Punctuation or a string. A field's name comes with its colon, and with its value if that is a number. The closing quote is
 * optional to keep the scan linear.
 */
const TOKEN =
  /("[^"\\]*(?:\\.[^"\\]*)*"?)(?:(\s*:\s*)(-?(?:0|[1-9]\d*)(?:\.\d+)?(?:[eE][+-]?\d+)?)?)?|[{}[,]/g;

/** Rejects repeated fields, of which JSON.parse would silently keep the last. Returns `text` with the exact numbers in quotes. */
function scan(what: string, text: string, { maxTokens = Infinity, isExact }: JsonFormat): string {
  const outer: (Set<string> | undefined)[] = [];
  let fields: Set<string> | undefined;
  let [quoted, copied, count] = ['', 0, 0];
  TOKEN.lastIndex = 0;
  for (let match = TOKEN.exec(text); match !== null; match = TOKEN.exec(text)) {
    const [token, string = '', colon, number] = match;
    count += 1;
    if (count > maxTokens) throw invalid(`${what} may have at most ${maxTokens} JSON tokens`);
    if (token === '{') {
      outer.push(fields);
      fields = undefined;
    } else if (token === '}') fields = outer.pop();
    else if (colon !== undefined) {
      const field: string = string.includes('\\') ? JSON.parse(string) : string.slice(1, -1);
      fields ??= new Set();
      if (fields.has(field)) throw invalid(`the field ${quote(field)} may be given only once`);
      fields.add(field);
      if (number === undefined || !isExact?.(field)) continue;
      quoted += `${text.slice(copied, TOKEN.lastIndex - number.length)}"${number}"`;
      copied = TOKEN.lastIndex;
    }
  }
  return quoted + text.slice(copied);
}

export function objectOf(what: string, json: unknown, example: string): JsonObject {
  if (json instanceof Object && !Array.isArray(json)) return json as JsonObject;
  throw invalid(`${what} is ${jsonTypeOf(json)}; ${expecting(example)}`);
}

/** Like `a list`, for an error message. */
export function jsonTypeOf(json: unknown): string {
  if (json === null) return 'null';
  if (Array.isArray(json)) return 'a list';
  return typeof json === 'object' ? 'an object' : `a ${typeof json}`;
}

/** Null is rejected rather than ignored, because JSON.stringify turns a bound that is NaN into null. */
export function scalarOf(field: string, value: unknown, shape = 'a string or an integer'): string {
  if (Number.isSafeInteger(value)) return `${value}`;
  if (typeof value !== 'string' || !value.isWellFormed()) throw invalid(`${field} must be ${shape}`);
  if (value.length > MAX_URL_BYTES) throw invalid(`${field} may have at most ${MAX_URL_BYTES} characters`);
  return value;
}

/** The text of a required integer field, as it would appear in a plain body. */
export function digitsOf(field: string, value: unknown): string {
  if (value === undefined) throw invalid(`${field} is required`);
  const text = scalarOf(field, value);
  if (/^[+-]?[0-9]+$/.test(text)) return text;
  throw invalid(`${field} must be an integer in decimal digits, like 42 or "42"; got ${quote(text)}`);
}
