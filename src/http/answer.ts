/** Builds HTTP responses in both text and JSON form, and sends them. */
import { type IncomingMessage, type ServerResponse, STATUS_CODES } from 'node:http';
import accepts from 'accepts';
import type { Context } from 'koa';
import type { Read, Unavailable, Unknown } from '../api/execute.ts';
import type { ConfigResult, NodeService, Readiness } from '../api/service.ts';
import type { Address } from '../cluster/configuration.ts';
import { held } from '../counter/hold-groups.ts';
import { expiresAt, NOTHING, type Value, valueAt } from '../counter/value.ts';
import { ERROR_HEADER, ERRORS, type ErrorCode, problemType } from '../error-codes.ts';
import { LINGER_MS } from '../limits.ts';
import type { VoteId } from '../paxos/ballot.ts';
import { slotToken } from './slot.ts';

export type Headers = Readonly<Record<string, string>>;

export const NO_HEADERS: Headers = {};

const PLAIN_TEXT = 'text/plain; charset=utf-8';

export interface Answer {
  readonly status: number;
  readonly headers: Headers;
  readonly text: string;
  readonly json: Readonly<Record<string, unknown>>;
  /** Sends `Connection: close`, so that a load balancer can route the client's next request to another node. */
  readonly closes?: boolean;
}

/** Called exactly once with the response. */
export type Respond = (answer: Answer) => void;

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
  members: Answer['json'] = {},
): Answer {
  const { status } = ERRORS[code];
  const json = { type: problemType(code), code, title: reasonPhrase(status), status, detail, ...members };
  return { status, headers: { [ERROR_HEADER]: code, ...headers }, text: `${detail}\n`, json };
}

export type Form = 'text' | 'json';

/** A typical Accept header has about 100 characters. Negotiating one with 16,000 takes milliseconds. */
const MAX_ACCEPT = 1_024;

const JSON_TYPES = ['application/json', 'application/problem+json'];

/** Content negotiation: the form that the Accept header prefers, or null if it has no preference. */
export function preferredForm(accept: string | undefined): Form | null {
  if (accept === undefined || accept === '*/*' || accept.length > MAX_ACCEPT) return null;
  const negotiator = accepts({ headers: { accept } } as IncomingMessage);
  // A tie goes to the type that is offered first.
  const type = negotiator.type('text/plain', ...JSON_TYPES);
  if (type !== 'text/plain') return type === false ? null : 'json';
  return negotiator.type(...JSON_TYPES, 'text/plain') === 'text/plain' ? 'text' : null;
}

/** Sets the form of the response, including that of an error, for a client without a preference. */
export function defaultTo(ctx: Context, form: Form): void {
  ctx.state.form = form;
}

const JSON_CONTENT = /^application\/json\s*(?:;|$)/i;

/** Unless the Accept header or the route says otherwise, a JSON request gets JSON, and any other gets text. */
function formFor({ req: { method, headers }, state }: Context): Form {
  const sendsJson =
    (method === 'POST' || method === 'PUT') && JSON_CONTENT.test(headers['content-type'] ?? '');
  return preferredForm(headers.accept) ?? state.form ?? (sendsJson ? 'json' : 'text');
}

export function respond(ctx: Context, answer: Answer, form = formFor(ctx)): void {
  ctx.respond = false;
  sendAnswer(ctx.req, ctx.res, answer, form);
}

/** Does nothing if the client has disconnected. */
export function sendAnswer(
  request: IncomingMessage,
  response: ServerResponse,
  answer: Answer,
  form: Form,
): void {
  if (response.headersSent || response.destroyed || !request.socket.writable) return;
  const body = bodyOf(answer, form);
  const isUploading = !request.complete && hasBody(request);
  if (answer.closes || isUploading) response.shouldKeepAlive = false;
  response.writeHead(answer.status, reasonPhrase(answer.status), {
    'Content-Type': contentType(answer.status, form),
    'Content-Length': Buffer.byteLength(body),
    'Cache-Control': 'no-store',
    ...answer.headers,
  });
  if (isUploading) endAfterBody(request, response, body);
  else response.end(body);
}

export function bodyOf(answer: Answer, form: Form): string {
  return form === 'json' ? JSON.stringify(answer.json) : answer.text;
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
function endAfterBody(request: IncomingMessage, response: ServerResponse, body: string): void {
  const end = () => {
    clearTimeout(timer);
    if (!response.writableEnded) response.end();
  };
  const timer = setTimeout(end, LINGER_MS);
  request.once('end', end).once('close', end);
  response.flushHeaders();
  response.write(body);
  request.resume();
}

/** In seconds. */
const RETRY_AFTER = '1';

export type Consistency = 'local' | 'linearizable';

/** The responding node. */
export type Here = Pick<NodeService, 'self' | 'now' | 'keyTime' | 'keyRetention' | 'clusterVersion'>;

/** Distinguishes a counter that doesn't exist from one whose value is 0. */
export const MISSING: Headers = { 'Counter-Exists': 'false' };

/** The sum of a counter's live holds, in decimal. */
export function heldOf({ holds }: Value): string {
  return holds === null ? '0' : `${held(holds, 'up') + held(holds, 'down')}`;
}

export function readAnswer(
  name: string,
  self: Address | null,
  { vote, time, unresponsive }: Read,
  consistency: Consistency,
): Answer {
  const value = valueAt(vote?.state ?? NOTHING, time);
  const slot = slotToken(vote);
  const headers: Record<string, string> = { 'Counter-Slot': slot, 'Counter-Consistency': consistency };
  if (self !== null) headers['Counter-Node'] = self;
  if (unresponsive.length > 0) headers['Counter-Unreachable'] = unresponsive.join(', ');
  if (!value.exists) Object.assign(headers, MISSING);
  return valueAnswer(name, value, time, slot, headers);
}

export function recordedAnswer(name: string, self: Address | null): Answer {
  const headers = { 'Counter-Outcome': 'recorded', ...byNode(self) };
  // The body is neither empty nor a number, so a client that expects a value fails instead of reading 0.
  return { status: 202, headers, text: 'recorded', json: { name, outcome: 'recorded' } };
}

export function failureAnswer(self: Address | null, failure: Unavailable | Unknown): Answer {
  if (failure.type === 'unavailable') return unavailableAnswer(failure, byNode(self));
  const { reason = 'the commit was not confirmed' } = failure;
  const detail = `${reason}; the write may or may not have been applied`;
  return problem('outcome-unknown', detail, byNode(self));
}

export function configAnswer(nodes: readonly Address[], outcome: ConfigResult): Answer {
  switch (outcome.type) {
    case 'configured': {
      const { self, changed, note } = outcome;
      const role = nodes.includes(self) ? `one of ${nodes.length}` : 'which has been removed';
      const text = `${changed ? '' : 'already '}configured: this is ${self}, ${role}\n`;
      const answer = { status: 200, headers: byNode(self), text, json: { self, changed, nodes } };
      return note === undefined
        ? answer
        : { ...answer, text: `${text}${note}\n`, json: { ...answer.json, note } };
    }
    case 'changing':
      return {
        status: 202,
        headers: {},
        text: `${outcome.reason}\n`,
        json: { reason: outcome.reason, nodes },
      };
    case 'conflict':
      return outcome.isTransient
        ? problem('change-in-progress', outcome.reason, { 'Retry-After': RETRY_AFTER })
        : problem('config-conflict', outcome.reason);
    case 'unconfirmed':
      return problem('epoch-required', outcome.reason);
    case 'undecided':
      return problem('outcome-unknown', outcome.reason);
    case 'unidentified':
      return problem('address-mismatch', outcome.reason);
    case 'unavailable':
      return unavailableAnswer(outcome, {});
  }
}

export function readinessAnswer({ ready, reason, code, rejectedBy }: Readiness): Answer {
  return ready
    ? { status: 200, headers: {}, text: `${reason}\n`, json: { ready, reason } }
    : problem(code ?? 'not-ready', reason, {}, { rejectedBy });
}

function countedHeaders(self: Address | null, slot: string): Record<string, string> {
  return {
    'Counter-Slot': slot,
    'Counter-Consistency': 'linearizable',
    'Counter-Node': self ?? '',
    'Counter-Outcome': 'counted',
  };
}

/** The response to a plain increment. `value` is the counter's value immediately after it. */
export function countedAnswer(
  name: string,
  self: Address | null,
  value: bigint,
  vote: VoteId | null,
): Answer {
  const slot = slotToken(vote);
  const text = value.toString();
  return { status: 200, headers: countedHeaders(self, slot), text, json: { name, value: text, slot } };
}

/** The response to an operation that succeeded at the Unix time `now`, in milliseconds, and left `value`. */
export function operationAnswer(
  name: string,
  self: Address | null,
  value: Value,
  vote: VoteId | null,
  now: number,
): ValueAnswer {
  const slot = slotToken(vote);
  return valueAnswer(name, value, now, slot, countedHeaders(self, slot));
}

/**
 * Statuses for requests that were never attempted. They say nothing about earlier requests with the same key.
 */
const NOT_TRIED = [401, 403, 408, 503];

/**
 * Adds `Counter-Outcome` to a write's response. With `isKeyed`, the outcome covers all attempts with the key.
 */
export function toChange(answer: Answer, isKeyed = false): Answer {
  if (answer.headers['Counter-Outcome'] !== undefined) return answer;
  const isUnknown = answer.status === OUTCOME_UNKNOWN || (isKeyed && NOT_TRIED.includes(answer.status));
  const outcome = isUnknown ? 'unknown' : 'not-counted';
  return { ...answer, headers: { ...answer.headers, 'Counter-Outcome': outcome } };
}

/** Its `headers` and `json` are not shared, so the caller may add to them. */
interface ValueAnswer extends Answer {
  readonly headers: Record<string, string>;
  /** Integers are strings, because most JSON parsers round numbers above 2^53. */
  readonly json: Record<'name' | 'value' | 'held' | 'slot', string>;
}

function valueAnswer(
  name: string,
  value: Value,
  now: number,
  slot: string,
  headers: Record<string, string>,
): ValueAnswer {
  const { total, holds } = value;
  const ends = expiresAt(value, now);
  const text = total.toString();
  const json = { name, value: text, held: heldOf(value), slot };
  // The TTL is relative, so the client's clock doesn't matter.
  if (ends !== null) headers['Counter-TTL-Ms'] = `${Math.ceil(ends - now)}`;
  if (holds !== null) headers['Counter-Held'] = json.held;
  return { status: 200, headers, text, json };
}

export function unavailableAnswer({ reason, isIsolated, isDiskFull }: Unavailable, headers: Headers): Answer {
  const answer = problem(isDiskFull ? 'disk-full' : 'unavailable', reason, {
    'Retry-After': RETRY_AFTER,
    ...headers,
  });
  return isIsolated ? { ...answer, closes: true } : answer;
}

function byNode(self: Address | null): Headers {
  return self === null ? {} : { 'Counter-Node': self };
}
