/** Builds HTTP responses in both text and JSON form, and sends them. */

import { type IncomingMessage, type ServerResponse, STATUS_CODES } from 'node:http';
import accepts from 'accepts';
import type { Context } from 'koa';
import type { Clock } from '../../base/clock.ts';
import { ERROR_HEADER, ERRORS, type ErrorCode, problemType } from '../../base/error-codes.ts';
import { LINGER_MS } from '../../base/limits.ts';
import { cached } from '../../service/api/cache.ts';
import type { WriteOutcome } from '../../service/api/outcome.ts';

export type Headers = Readonly<Record<string, string>>;

export const NO_HEADERS: Headers = {};

export const OUTCOME_HEADER = 'Counter-Outcome';

const PLAIN_TEXT = 'text/plain; charset=utf-8';

export interface HttpResponse {
  readonly status: number;
  readonly headers: Headers;
  readonly text: string;
  readonly json: Readonly<Record<string, unknown>>;
  /** Sends `Connection: close`, so that a load balancer can route the client's next request to another node. */
  readonly closes?: boolean | undefined;
  /** What happened to a write. It is sent as `Counter-Outcome`. */
  readonly outcome?: WriteOutcome;
  /** Set if the response has only this form, whatever the client prefers. Not for the fast path. */
  readonly form?: Form;
}

/** Called exactly once with the response. */
export type Respond = (response: HttpResponse) => void;

/**
 * The status for a write that may or may not have been applied, where an automatic retry could apply it
 * twice. wget retries on 504, and `curl --retry` on 500, 502, 503 and 504. Neither retries on 520.
 */
const OUTCOME_UNKNOWN = 520;

export function reasonPhrase(status: number): string {
  return status === OUTCOME_UNKNOWN ? 'Outcome Unknown' : (STATUS_CODES[status] ?? 'Error');
}

/** An error response. `detail` is the message for people. The JSON form follows RFC 9457, extended by `code` and `members`. */
export function problem(
  code: ErrorCode,
  detail: string,
  headers: Headers = {},
  members: HttpResponse['json'] = {},
): HttpResponse {
  const { status } = ERRORS[code];
  const json = { type: problemType(code), code, title: reasonPhrase(status), status, detail, ...members };
  return { status, headers: { [ERROR_HEADER]: code, ...headers }, text: `${detail}\n`, json };
}

/** `indented` is JSON too, for a route whose text form is indented JSON. Its errors are those of `json`. */
export type Form = 'text' | 'json' | 'indented';

/** A typical Accept header has about 100 characters. Negotiating one with 16,000 takes milliseconds. */
export const MAX_ACCEPT = 1_024;

const JSON_TYPES = ['application/json', 'application/problem+json'];

/** Content negotiation: the form that the Accept header prefers, or null if it has no preference. */
export function preferredForm(accept: string | undefined): Form | null {
  if (accept === undefined || accept === '*/*' || accept.length > MAX_ACCEPT) return null;
  return negotiate(accept);
}

const negotiate = cached((accept): Form | null => {
  const negotiator = accepts({ headers: { accept } } as IncomingMessage);
  // A tie goes to the type that is offered first.
  const type = negotiator.type('text/plain', ...JSON_TYPES);
  if (type !== 'text/plain') return type === false ? null : 'json';
  return negotiator.type(...JSON_TYPES, 'text/plain') === 'text/plain' ? 'text' : null;
});

/** Sets the form of the response, including that of an error, for a client without a preference. */
export function defaultTo(ctx: Context, form: Form): void {
  ctx.state.form = form;
}

const JSON_CONTENT = /^application\/json\s*(?:;|$)/i;

/** Unless the Accept header or the route says otherwise, a JSON request gets JSON, and any other gets text. */
export function formOfContent(method: string | undefined, type = ''): Form {
  return (method === 'POST' || method === 'PUT') && JSON_CONTENT.test(type) ? 'json' : 'text';
}

export function respond(ctx: Context, response: HttpResponse, clock: Clock): void {
  const { method, headers } = ctx.req;
  const form = response.form ?? preferredForm(headers.accept) ?? (ctx.state.form as Form | undefined);
  ctx.respond = false;
  sendResponse(ctx.req, ctx.res, response, form ?? formOfContent(method, headers['content-type']), clock);
}

/** Does nothing if the client has disconnected. */
export function sendResponse(
  request: IncomingMessage,
  outgoing: ServerResponse,
  response: HttpResponse,
  form: Form,
  clock: Clock,
): void {
  if (outgoing.headersSent || outgoing.destroyed || !request.socket.writable) return;
  const body = bodyOf(response, form);
  const isUploading = !request.complete && hasBody(request);
  if (response.closes || isUploading) outgoing.shouldKeepAlive = false;
  outgoing.writeHead(response.status, reasonPhrase(response.status), {
    'Content-Type': contentType(response.status, form),
    'Content-Length': Buffer.byteLength(body),
    'Cache-Control': 'no-store',
    ...(response.outcome && { [OUTCOME_HEADER]: response.outcome }),
    ...response.headers,
  });
  if (isUploading) endAfterBody(request, outgoing, body, clock);
  else outgoing.end(body);
}

export function bodyOf(response: HttpResponse, form: Form): string {
  const isText = form === 'text' || (form === 'indented' && response.status < 400);
  return isText ? response.text : JSON.stringify(response.json);
}

export function contentType(status: number, form: Form): string {
  if (form === 'text') return PLAIN_TEXT;
  return status >= 400 ? 'application/problem+json' : 'application/json';
}

export function hasBody({ headers }: IncomingMessage): boolean {
  return headers['transfer-encoding'] !== undefined || Number(headers['content-length'] ?? 0) > 0;
}

/**
 * Responds immediately, but closes only once the client has stopped sending or a timeout expires. Closing
 * with unread bytes resets the connection, and the client could lose the response.
 */
function endAfterBody(request: IncomingMessage, outgoing: ServerResponse, body: string, clock: Clock): void {
  const end = () => {
    clock.clear(timer);
    if (!outgoing.writableEnded) outgoing.end();
  };
  const timer = clock.setTimeout(end, LINGER_MS);
  request.once('end', end).once('close', end);
  outgoing.flushHeaders();
  outgoing.write(body);
  request.resume();
}

export function withOutcome(
  { status, headers, text, json, closes }: HttpResponse,
  outcome: WriteOutcome,
): HttpResponse {
  // Every write passes through here, and listing the fields is several times faster than spreading them.
  return { status, headers, text, json, closes, outcome };
}

/** A response whose text form is JSON too. */
export function jsonResponse(json: HttpResponse['json'], headers = NO_HEADERS): HttpResponse {
  return {
    status: 200,
    headers,
    json,
    get text() {
      return `${JSON.stringify(json, null, 2)}\n`;
    },
  };
}

/** A response that has the media type `type`, regardless of the Accept header. */
export function fileResponse(type: string, text: string, headers = NO_HEADERS): HttpResponse {
  return { status: 200, headers: { ...headers, 'Content-Type': type }, text, json: {}, form: 'text' };
}
