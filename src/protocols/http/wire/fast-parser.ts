/** Parses the requests for a `FastRoute` directly from a connection's bytes. All other requests are left to node:http. */

import { MAX_HEADER_BYTES, MAX_INCREMENT_BODY, MAX_URL_BYTES } from '../../../base/limits.ts';
import { cached } from '../../../service/api/cache.ts';
import { ownString } from '../../../service/api/names.ts';
import { BROWSER_HEADERS, isFromBrowser, needsGuard } from '../browsers.ts';
import { type Form, formOfContent, preferredForm } from '../response.ts';
import { type FastRoute, type HeaderFields, patternOf, type RawRequest } from '../route.ts';
import { withoutTrailingSpace } from '../routes/keys.ts';
import { ROUTES } from '../routes/table.ts';

export interface FastRequest extends RawRequest<FastRoute> {
  readonly fields: ParsedHeaders;
  /** Whether the client wants the connection closed after the response. */
  readonly isLast: boolean;
  /** The size of the whole request in bytes. */
  readonly length: number;
}

class ParsedHeaders implements HeaderFields {
  /** The headers that match `MEANINGFUL` or `FORWARDED`, keyed by lowercase name. */
  readonly headers: Readonly<Record<string, string>>;
  readonly bodyLength: number;
  /** Null if the client has no preference. */
  readonly form: Form | null;
  readonly #text: string;

  constructor(text: string, headers: ParsedHeaders['headers'], bodyLength: number, form: Form | null) {
    this.#text = text;
    this.headers = headers;
    this.bodyLength = bodyLength;
    this.form = form;
  }

  with(name: string, value: string): ParsedHeaders {
    return new ParsedHeaders(this.#text, { ...this.headers, [name]: value }, this.bodyLength, this.form);
  }

  valuesOf(name: string): string[] {
    if (Object.hasOwn(this.headers, name)) return [withoutTrailingSpace(this.headers[name] as string)];
    const pattern = patternOfField(name);
    const values: string[] = [];
    for (let match = pattern.exec(this.#text); match !== null; match = pattern.exec(this.#text))
      values.push(withoutTrailingSpace(match[1] ?? ''));
    return values;
  }
}

const patternOfField = cached((name) => new RegExp(`^${RegExp.escape(name)}:[\\t ]*([^\\r]*)`, 'gim'));

/** A response to HEAD has no body, which only node:http implements. */
const FORWARDED_METHODS = ['GET', 'POST', 'PUT', 'PATCH', 'DELETE', 'OPTIONS'];

/** Each `pattern` matches a request line, and captures the placeholders and then the query. */
const REQUEST_LINES = ROUTES.filter((route) => 'serve' in route).map((route) => {
  const { method, path, isForwarded } = route;
  const methods = isForwarded ? FORWARDED_METHODS : [method];
  const rest = isForwarded ? '(?:[/?][!"$-~]*)?()' : '(?:\\?([!"$-~]*))?';
  const source = `(?:${methods.join('|')}) ${patternOf(path, '[!"$-.0->@-~]+')}${rest} HTTP/1\\.[01]\\r\\n`;
  const prefixes = methods.map((one) => `${one} ${path.split('{')[0]}`);
  return { route, pattern: new RegExp(source, 'y'), prefixes };
});
/** Matches the header fields and the empty line that ends them. */
const FIELDS = /(?:[!#$%&'*+.^_`|~0-9A-Za-z-]+:[\t -~\x80-\xff]*\r\n){1,100}\r\n/y;
const REQUEST_PREFIXES = [...new Set(REQUEST_LINES.flatMap(({ prefixes }) => prefixes))];

/** A request with any of these headers is left to node:http. */
const FOREIGN =
  /^(?:transfer-encoding|content-encoding|expect|proxy-connection|if-[a-z-]+):|^accept:[^\r]*text\/event-stream/im;
/** The headers that affect the response. node:http and the routes ignore all others too. */
const MEANINGFUL =
  /^(host|content-length|connection|accept|authorization|(?:x-)?idempotency-key|idempotency-(?:sequence|ttl)):[\t ]*([^\r]*)/gim;
/** `FOREIGN` and `MEANINGFUL` for a gateway's request, in which all other headers are the end user's. */
const FOREIGN_IF_FORWARDED = /^(?:transfer-encoding|content-encoding|expect|proxy-connection):/im;
const FORWARDED = /^(host|content-length|content-type|connection|accept|quorate-token):[\t ]*([^\r]*)/gim;
/** Requests that may come from a web page are left to node:http, where browsers.ts checks them. */
const BROWSER_FIELDS = new RegExp(`^(${BROWSER_HEADERS.join('|')}):[\\t ]*([^\\r]*)`, 'gim');
const KEY_FIELD = /^(idempotency-(?:key|sequence)):[^\r]*/im;
const KEY = /[!-~][\t -~]*/y;
const LENGTH = /^[0-9]{1,4}[\t ]*$/;
const CLOSE = /(?:^|,)[\t ]*close[\t ]*(?:,|$)/i;
const KEEP_ALIVE = /(?:^|,)[\t ]*keep-alive[\t ]*(?:,|$)/i;
/** The largest header block that is cached for the next request, in characters. */
const MAX_CACHED_FIELDS = 1_024;

/** A request's header block, split around the idempotency key or the sequence, which changes with every request. */
interface KnownHead {
  readonly before: string;
  /** Empty if there is no key. */
  readonly after: string;
  /** The name of the header between the two, in lowercase. */
  readonly keyName: string;
  /** Null if requests with these headers are left to node:http. */
  readonly fields: ParsedHeaders | null;
}

/**
 * One parser per connection. If the headers are the same as in the previous request, they are not parsed
 * again.
 */
export class FastParser {
  readonly #allowsHost: (host: string) => boolean;
  #known: KnownHead | null = null;
  #lastHost = { host: '', isAllowed: false };

  /** `allowsHost` says whether browsers may use a Host header. */
  constructor(allowsHost: (host: string) => boolean = () => false) {
    this.#allowsHost = allowsHost;
  }

  /**
   * Parses the request at offset `at`. Returns `cut` if it is incomplete, or null if it is left to node:http.
   */
  parse(text: string, at: number): FastRequest | 'cut' | null {
    return this.#parse(text, at) ?? (isCut(text, at) ? 'cut' : null);
  }

  #parse(text: string, at: number): FastRequest | 'cut' | null {
    for (const { route, pattern } of REQUEST_LINES) {
      pattern.lastIndex = at;
      const match = pattern.exec(text);
      if (match !== null) return this.#parseRest(text, at, route, match);
    }
    return null;
  }

  #parseRest(text: string, at: number, route: FastRoute, match: RegExpExecArray): FastRequest | 'cut' | null {
    const line = match[0];
    if (line.length > MAX_URL_BYTES) return null;
    const fieldsAt = at + line.length;
    const known = route.isForwarded
      ? this.#readForwarded(text, fieldsAt, line)
      : this.#lookUp(text, fieldsAt);
    if (known === null) return null;
    const { before, after } = known;
    const keyAt = fieldsAt + before.length;
    const key = after === '' ? 0 : text.indexOf('\r', keyAt) - keyAt;
    const bodyAt = keyAt + key + after.length;
    if (known.fields === null || bodyAt - at > MAX_HEADER_BYTES) return null;
    const fields =
      key === 0 ? known.fields : known.fields.with(known.keyName, text.slice(keyAt, keyAt + key));
    const { bodyLength, headers } = fields;
    if (route.method === 'GET' && bodyLength > 0) return null;
    const end = bodyAt + bodyLength;
    if (text.length < end) return 'cut';
    const { connection = '' } = headers;
    const minor = line[line.length - '1\r\n'.length];
    return {
      route,
      segments: match.slice(1, -1),
      query: match[match.length - 1] ?? '',
      fields,
      body: text.slice(bodyAt, end),
      isLast: minor === '1' ? connection !== '' && CLOSE.test(connection) : !KEEP_ALIVE.test(connection),
      length: end - at,
    };
  }

  #lookUp(text: string, at: number): KnownHead | null {
    if (this.#known !== null && isSame(this.#known, text, at)) return this.#known;
    FIELDS.lastIndex = at;
    const [found] = FIELDS.exec(text) ?? [];
    if (found === undefined) return null;
    const known = cut(ownString(found));
    this.#known = found.length > MAX_CACHED_FIELDS ? null : known;
    return known;
  }

  /** A gateway's headers change with every end user, so they are not cached. */
  #readForwarded(text: string, at: number, line: string): KnownHead | null {
    FIELDS.lastIndex = at;
    if (!FIELDS.test(text)) return null;
    const block = text.slice(at, FIELDS.lastIndex);
    const headers = FOREIGN_IF_FORWARDED.test(block) ? null : headersIn(block, FORWARDED);
    if (headers === null) return null;
    const { host = '', 'content-length': length = '0', 'content-type': type, accept } = headers;
    if (host === '' || length !== '0' || this.#mayBeRebound(host, block)) return null;
    const form = preferredForm(accept) ?? formOfContent(line.slice(0, line.indexOf(' ')), type);
    return { before: block, after: '', keyName: '', fields: new ParsedHeaders(block, headers, 0, form) };
  }

  /** Whether a web page may have sent the request through DNS rebinding. */
  #mayBeRebound(host: string, block: string): boolean {
    if (host !== this.#lastHost.host)
      this.#lastHost = { host: ownString(host), isAllowed: this.#allowsHost(host) };
    if (this.#lastHost.isAllowed) return false;
    const hints = headersIn(block, BROWSER_FIELDS);
    return hints === null || isFromBrowser(hints);
  }
}

function isSame({ before, after }: KnownHead, text: string, at: number): boolean {
  const keyAt = at + before.length;
  // Faster than `startsWith`, which V8 runs one character at a time.
  if (text.slice(at, keyAt) !== before) return false;
  if (after === '') return true;
  KEY.lastIndex = keyAt;
  return KEY.test(text) && text.slice(KEY.lastIndex, KEY.lastIndex + after.length) === after;
}

function cut(text: string): KnownHead {
  const fields = read(text);
  const field = KEY_FIELD.exec(text);
  const keyName = field?.[1]?.toLowerCase() ?? '';
  const value = fields?.headers[keyName] ?? '';
  const to = field === null ? 0 : field.index + field[0].length;
  const from = to - value.length;
  return value === ''
    ? { before: text, after: '', keyName, fields }
    : { before: text.slice(0, from), after: text.slice(to), keyName, fields };
}

/** Whether the input at `at` is an incomplete request head that may turn out to be for a `FastRoute`. */
function isCut(text: string, at: number): boolean {
  if (text.includes('\n\r\n', at) || text.includes('\n\n', at)) return false;
  if (text.length - at > MAX_HEADER_BYTES) return false;
  return REQUEST_PREFIXES.some((beginning) => beginning.startsWith(text.slice(at, at + beginning.length)));
}

/** Returns null to leave the request to node:http, for example if a relevant header is repeated. */
function read(text: string): ParsedHeaders | null {
  if (FOREIGN.test(text)) return null;
  const [headers, hints] = [headersIn(text, MEANINGFUL), headersIn(text, BROWSER_FIELDS)];
  if (headers === null || hints === null) return null;
  const { host = '', 'content-length': length = '0', accept } = headers;
  if (host === '' || !LENGTH.test(length) || Number(length) > MAX_INCREMENT_BODY) return null;
  if (needsGuard(hints, host)) return null;
  return new ParsedHeaders(text, headers, Number(length), preferredForm(accept));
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
