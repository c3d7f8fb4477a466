/** Reads requests for counters from the bytes of a connection. All others are left to node:http. */

import { ownString } from '../api/names.ts';
import { MAX_HEADER_BYTES, MAX_INCREMENT_BODY, MAX_URL_BYTES } from '../limits.ts';
import { type Form, formOf } from './answer.ts';
import { BROWSER_HEADERS, needsGuard } from './browsers.ts';

export interface FastRequest {
  readonly type: 'increment' | 'set' | 'value' | 'consistent_value';
  /** The counter's name as it was sent, not decoded. */
  readonly segment: string;
  /** Not decoded, without its question mark. */
  readonly query: string;
  readonly fields: Fields;
  /** A character for each byte. */
  readonly body: string;
  /** The client wants the connection closed after the answer. */
  readonly isLast: boolean;
  /** Bytes of the whole request. */
  readonly length: number;
}

interface Fields {
  /** The fields that `MEANINGFUL` lists, by their names in lower case. */
  readonly headers: Readonly<Record<string, string>>;
  readonly bodyLength: number;
  readonly form: Form;
}

const REQUEST_LINE =
  /(GET|POST|PUT) \/counter\/([!"$-.0->@-~]+)(\/(?:consistent_)?value)?(?:\?([!"$-~]*))? HTTP\/1\.([01])\r\n/y;
/** Matches the header fields and the empty line behind them. */
const FIELDS = /(?:[!#$%&'*+.^_`|~0-9A-Za-z-]+:[\t -~\x80-\xff]*\r\n){1,100}\r\n/y;
const BEGINNINGS = ['POST /counter/', 'GET /counter/', 'PUT /counter/'];

/** A request with one of these is left to node:http. */
const FOREIGN =
  /^(?:transfer-encoding|content-encoding|expect|proxy-connection|if-[a-z-]+):|^accept:[^\r]*text\/event-stream/im;
/** The fields that change how a request is answered. node:http and the routes ignore all others, too. */
const MEANINGFUL =
  /^(host|content-length|connection|accept|authorization|(?:x-)?idempotency-key):[\t ]*([^\r]*)/gim;
/** Requests that may come from a web page are left to node:http, where browsers.ts checks them. */
const OF_BROWSERS = new RegExp(`^(${BROWSER_HEADERS.join('|')}):[\\t ]*([^\\r]*)`, 'gim');
const KEY_FIELD = /^idempotency-key:[^\r]*/im;
const KEY = /[!-~][\t -~]*/y;
const LENGTH = /^[0-9]{1,4}[\t ]*$/;
const CLOSE = /(?:^|,)[\t ]*close[\t ]*(?:,|$)/i;
const KEEP_ALIVE = /(?:^|,)[\t ]*keep-alive[\t ]*(?:,|$)/i;
/** Characters of fields that are kept until the next request. */
const MAX_KEPT_FIELDS = 1_024;

/** The fields of a request, split at the idempotency key, which differs in each request. */
interface Known {
  readonly before: string;
  /** Empty if there is no key. */
  readonly after: string;
  /** Null: such a request is left to node:http. */
  readonly fields: Fields | null;
}

/** One for each connection. Fields that are the same as in the request before are not read again. */
export class FastParser {
  #known: Known | null = null;

  /** The request that begins at `at`. `cut`: its end has not arrived. Null: it is left to node:http. */
  parse(text: string, at: number): FastRequest | 'cut' | null {
    return this.#parse(text, at) ?? (isCut(text, at) ? 'cut' : null);
  }

  #parse(text: string, at: number): FastRequest | 'cut' | null {
    REQUEST_LINE.lastIndex = at;
    const [line, method, segment, what, query = '', minor] = REQUEST_LINE.exec(text) ?? [];
    if (line === undefined || segment === undefined || line.length > MAX_URL_BYTES) return null;
    const fieldsAt = at + line.length;
    const known = this.#lookUp(text, fieldsAt);
    if (known === null) return null;
    const { before, after } = known;
    const keyAt = fieldsAt + before.length;
    const key = after === '' ? 0 : text.indexOf('\r', keyAt) - keyAt;
    const bodyAt = keyAt + key + after.length;
    if (known.fields === null || bodyAt - at > MAX_HEADER_BYTES) return null;
    const fields = key === 0 ? known.fields : withKey(known.fields, text.slice(keyAt, keyAt + key));
    const { bodyLength, headers } = fields;
    if (method === 'GET' ? bodyLength > 0 : what !== undefined) return null;
    const end = bodyAt + bodyLength;
    if (text.length < end) return 'cut';
    const { connection = '' } = headers;
    return {
      type: typeOf(method, what),
      segment,
      query,
      fields,
      body: text.slice(bodyAt, end),
      isLast: minor === '1' ? connection !== '' && CLOSE.test(connection) : !KEEP_ALIVE.test(connection),
      length: end - at,
    };
  }

  #lookUp(text: string, at: number): Known | null {
    if (this.#known !== null && isSame(this.#known, text, at)) return this.#known;
    FIELDS.lastIndex = at;
    const [found] = FIELDS.exec(text) ?? [];
    if (found === undefined) return null;
    const known = cut(ownString(found));
    this.#known = found.length > MAX_KEPT_FIELDS ? null : known;
    return known;
  }
}

function typeOf(method: string | undefined, suffix: string | undefined): FastRequest['type'] {
  if (method === 'POST') return 'increment';
  if (method === 'PUT') return 'set';
  return suffix === '/consistent_value' ? 'consistent_value' : 'value';
}

function isSame({ before, after }: Known, text: string, at: number): boolean {
  const keyAt = at + before.length;
  // V8 runs `startsWith` a character at a time.
  if (text.slice(at, keyAt) !== before) return false;
  if (after === '') return true;
  KEY.lastIndex = keyAt;
  return KEY.test(text) && text.slice(KEY.lastIndex, KEY.lastIndex + after.length) === after;
}

function cut(text: string): Known {
  const fields = read(text);
  const value = fields?.headers['idempotency-key'] ?? '';
  const field = KEY_FIELD.exec(text);
  const to = field === null ? 0 : field.index + field[0].length;
  const from = to - value.length;
  return value === ''
    ? { before: text, after: '', fields }
    : { before: text.slice(0, from), after: text.slice(to), fields };
}

function withKey({ headers, bodyLength, form }: Fields, key: string): Fields {
  return { headers: { ...headers, 'idempotency-key': key }, bodyLength, form };
}

/** Whether the head that begins at `at` has no end yet, and may be one for a counter. */
function isCut(text: string, at: number): boolean {
  if (text.includes('\n\r\n', at) || text.includes('\n\n', at)) return false;
  if (text.length - at > MAX_HEADER_BYTES) return false;
  return BEGINNINGS.some((beginning) => beginning.startsWith(text.slice(at, at + beginning.length)));
}

/** Null: the request is left to node:http, also if a field that has a meaning is there twice. */
function read(text: string): Fields | null {
  if (FOREIGN.test(text)) return null;
  const [headers, hints] = [headersIn(text, MEANINGFUL), headersIn(text, OF_BROWSERS)];
  if (headers === null || hints === null) return null;
  const { host = '', 'content-length': length = '0', accept } = headers;
  if (host === '' || !LENGTH.test(length) || Number(length) > MAX_INCREMENT_BODY) return null;
  if (needsGuard(hints, host)) return null;
  return { headers, bodyLength: Number(length), form: formOf(accept) };
}

/** The fields that `pattern` matches, by their names in lowercase. Null if one of them is repeated. */
function headersIn(text: string, pattern: RegExp): Record<string, string> | null {
  const headers: Record<string, string> = {};
  // `matchAll` would copy the pattern on every call.
  pattern.lastIndex = 0;
  for (let match = pattern.exec(text); match !== null; match = pattern.exec(text)) {
    const [, field = '', value = ''] = match;
    const name = field.toLowerCase();
    if (headers[name] !== undefined) return null;
    headers[name] = value;
  }
  return headers;
}
