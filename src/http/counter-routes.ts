/**
 * The routes for a single counter. The handlers are independent of Koa, so that the fast path can share them.
 * Each takes a request and either responds or throws an `HttpProblem`.
 */
import type { IncomingHttpHeaders, IncomingMessage, ServerResponse } from 'node:http';
import type Router from '@koa/router';
import type { RouterContext } from '@koa/router';
import type { AppliedReply, CounterRequest, CounterResult } from '../api/execute.ts';
import { holdKey, withKey } from '../api/keys.ts';
import { quote } from '../api/quote.ts';
import { unavailable } from '../api/reasons.ts';
import type { Api, NodeService } from '../api/service.ts';
import type { Client } from '../auth/access.ts';
import { DELETE } from '../counter/ops/delete.ts';
import { totalAt } from '../counter/state.ts';
import { MAX_DIGITS, MAX_INCREMENT_BODY, WATCH_HEARTBEAT_INTERVAL_MS } from '../limits.ts';
import {
  type Answer,
  countedAnswer,
  defaultTo,
  type Form,
  failureAnswer,
  type Here,
  type Respond,
  readAnswer,
  recordedAnswer,
  respond,
  sendAnswer,
  toChange,
} from './answer.ts';
import { type Authenticator, demand } from './authenticator.ts';
import { readBody } from './body.ts';
import { badRequest } from './errors.ts';
import {
  COMMIT_PARAMETERS,
  EXTEND_PARAMETERS,
  type HoldOperation,
  holdAnswer,
  holdOperationOf,
  PLACE_PARAMETERS,
} from './holds.ts';
import { checkFields, digitsOf, isJson, parseObject, queryWith } from './json.ts';
import { keyOf, retentionOf } from './keys.ts';
import {
  ADD_PARAMETERS,
  addOperationOf,
  appliedAnswer,
  quotaBoundsOf,
  SET_PARAMETERS,
  setOperationOf,
} from './operations.ts';
import { invalid, minRequired } from './parameters.ts';
import { quotaAnswer } from './quotas.ts';
import { slotToken } from './slot.ts';
import { decodeHoldId, decodeName, rejectParameters, targetOf } from './target.ts';

/** These patterns capture the counter's name, and the ID of a hold, still percent-encoded. */
const INCREMENT_PATH = /^\/counter\/([^/]+)$/;
const VALUE_PATH = /^\/counter\/([^/]+)(?:\/value)?$/;
const CONSISTENT_VALUE_PATH = /^\/counter\/([^/]+)\/consistent_value$/;
const QUOTA_PATH = /^\/counter\/([^/]+)\/quota$/;
const HOLD_PATH = /^\/counter\/([^/]+)\/holds\/([^/]*)$/;
const COMMIT_PATH = /^\/counter\/([^/]+)\/holds\/([^/]*)\/commit$/;
const EXTEND_PATH = /^\/counter\/([^/]+)\/holds\/([^/]*)\/extend$/;

/** An HTTP request for one counter, in the form that both the fast path and Koa produce. */
export interface CounterCall {
  readonly type:
    | 'increment'
    | 'set'
    | 'delete'
    | 'value'
    | 'consistent_value'
    | 'quota'
    | HoldOperation['type'];
  /** The path segment with the counter's name, not yet decoded. */
  readonly segment: string;
  /** The path segment with the ID of a hold, not yet decoded. Null if the request is not about a hold. */
  readonly hold: string | null;
  readonly query: string;
  readonly fields: { readonly headers: IncomingHttpHeaders };
  /** The whole body, with one character per byte. */
  readonly body: string;
  /** The JSON field that `body` was taken from. Error messages name it instead of the body. */
  readonly field?: string;
}

export function isReadCall({ type }: CounterCall): boolean {
  return type === 'value' || type === 'consistent_value' || type === 'quota' || type === 'get-hold';
}

/**
 * The form of the response for a client without a preference. Generated clients send no Accept header and parse every
 * response as JSON, which works for a plain integer but not for the status of a hold.
 */
export function defaultFormOf({ type, body }: CounterCall): Form {
  return type === 'get-hold' || isJson(body) ? 'json' : 'text';
}

interface JsonBody {
  /** The field that takes the place of a plain body. */
  readonly integer?: string;
  readonly isOptional?: boolean;
  readonly parameters: readonly string[];
  readonly example: string;
}

const JSON_BODIES: Partial<Record<CounterCall['type'], JsonBody>> = {
  increment: { integer: 'amount', parameters: ADD_PARAMETERS, example: '{"amount": 5, "max": 100}' },
  set: { integer: 'value', parameters: SET_PARAMETERS, example: '{"value": 5, "ttl": "60s"}' },
  hold: {
    integer: 'amount',
    parameters: PLACE_PARAMETERS,
    example: '{"amount": 5, "max": 100, "ttl": "60s"}',
  },
  'commit-hold': {
    integer: 'amount',
    isOptional: true,
    parameters: COMMIT_PARAMETERS,
    example: '{"amount": 5}',
  },
  'extend-hold': { parameters: EXTEND_PARAMETERS, example: '{"ttl": "60s"}' },
};
const NO_FIELDS: JsonBody = { parameters: [], example: '{}' };

/** Rewrites a request with a JSON body as the same request with query parameters and a plain body. */
function withoutJson(call: CounterCall): CounterCall {
  const { integer, isOptional, parameters, example } = JSON_BODIES[call.type] ?? NO_FIELDS;
  const json = parseObject('the body', Buffer.from(call.body, 'latin1').toString(), example);
  checkFields(json, integer === undefined ? parameters : [integer, ...parameters]);
  if (integer === undefined) return { ...call, query: queryWith(call.query, json), body: '' };
  const { [integer]: value, ...fields } = json;
  const body = isOptional && value === undefined ? '' : digitsOf(integer, value);
  return { ...call, query: queryWith(call.query, fields), body, field: integer };
}

/** Throws an HttpProblem if the request is invalid or not allowed. */
export function serveCounter(api: Api, client: Client, received: CounterCall, done: Respond): void {
  const counter = decodeName(received.segment);
  demand(client, isReadCall(received) ? 'read' : 'add', counter);
  const call = isJson(received.body) ? withoutJson(received) : received;
  if (call.hold !== null) serveHold(api, client, counter, call, done);
  else if (call.type === 'quota') serveQuota(api, client, counter, call, done);
  else {
    const request = requestOf(counter, call, api.service);
    client.limit(api)(request, (result) => done(answerOf(request, result, api.service)));
  }
}

function serveQuota(api: Api, client: Client, counter: string, { query }: CounterCall, done: Respond): void {
  const { service } = api;
  const bounds = quotaBoundsOf(query, service);
  client.limit(api)({ type: 'linearizable read', counter, all: false }, (result) => {
    const { self } = service;
    done(
      result.type === 'read'
        ? quotaAnswer(counter, self, bounds, result, api.service.clusterVersion)
        : failureAnswer(self, result),
    );
  });
}

/** A hold's ID makes all of its requests idempotent, so they ignore an Idempotency-Key. */
function serveHold(api: Api, client: Client, counter: string, call: CounterCall, done: Respond): void {
  const { service } = api;
  const id = decodeHoldId(call.hold ?? '');
  const operation = holdOperationOf(
    call.type as HoldOperation['type'],
    call.query,
    call.body,
    service,
    call.field,
  );
  const keyed = withKey(operation, holdKey(id, retentionOf(call.fields.headers, service)));
  const reads = isReadCall(call);
  client.limit(api)({ type: 'operations', counter, operations: [keyed] }, (result) => {
    const answer =
      result.type === 'applied'
        ? holdAnswer({ name: counter, id }, service, operation, onlyReply(result.replies))
        : failureAnswer(service.self, reads && result.type === 'unknown' ? READ_TIMED_OUT : result);
    done(reads ? answer : toChange(answer, true));
  });
}

/** Reading a hold takes a vote, but it changes nothing even if the outcome of that vote is unknown. */
const READ_TIMED_OUT = unavailable('the read was not confirmed in time; retry');

function onlyReply([reply]: readonly AppliedReply[]): AppliedReply {
  if (reply === undefined) throw new TypeError('expected the reply to one operation');
  return reply;
}

function requestOf(counter: string, call: CounterCall, here: Here): CounterRequest {
  const { type, query, fields, body, field } = call;
  if (type === 'value') return { type: 'local read', counter };
  if (type === 'consistent_value') return { type: 'linearizable read', counter, all: demandsAll(query) };
  const key = keyOf(fields.headers, here);
  // The client may mean to subtract the amount, and would lose the whole value.
  if (type === 'delete' && body !== '') throw invalid(`the body must be empty; got ${quote(body)}`);
  if (type === 'increment' && query === '' && key === null)
    return { type: 'sum', counter, amount: parseAmount(body, field) };
  const operation =
    type === 'increment'
      ? addOperationOf(query, body, here, field)
      : type === 'set'
        ? setOperationOf(query, body, field)
        : DELETE;
  return { type: 'operations', counter, operations: [key === null ? operation : withKey(operation, key)] };
}

/** The response to a read or a write of a counter's value. */
export function answerOf(request: CounterRequest, result: CounterResult, service: NodeService): Answer {
  const { counter } = request;
  const { self } = service;
  const operation = request.type === 'operations' ? request.operations[0] : undefined;
  const isKeyed = operation?.key !== undefined;
  switch (result.type) {
    case 'counted':
      return countedAnswer(counter, self, result.value, result.vote);
    case 'recorded':
      return recordedAnswer(counter, self);
    case 'applied': {
      if (operation === undefined) throw new TypeError('expected one operation');
      return toChange(appliedAnswer(counter, service, operation, onlyReply(result.replies)), isKeyed);
    }
    case 'read': {
      if (request.type !== 'local read') return readAnswer(counter, self, result, 'linearizable');
      const answer = readAnswer(counter, self, result, 'local');
      const isStale = service.isolation()?.isLasting === true;
      return isStale ? { ...answer, headers: { ...answer.headers, 'Counter-Stale': 'true' } } : answer;
    }
    default: {
      const answer = failureAnswer(self, result);
      return request.type === 'sum' || request.type === 'operations' ? toChange(answer, isKeyed) : answer;
    }
  }
}

function demandsAll(query: string): boolean {
  if (query === '') return false;
  const demands = new URLSearchParams(query).getAll('nodes');
  const other = demands.find((demand) => demand !== 'all');
  if (other !== undefined) {
    throw badRequest(`the nodes parameter must be "all"; got ${quote(other)}`);
  }
  return demands.length > 0;
}

const PRECONDITIONS = ['if-match', 'if-none-match', 'if-unmodified-since'];

/** Ignoring a precondition would overwrite the very value that the client wants to protect (RFC 9110, section 13.1). */
function rejectPreconditions(headers: IncomingHttpHeaders): void {
  const header = PRECONDITIONS.find((name) => name in headers);
  if (header !== undefined) throw badRequest(`the ${header} header is not supported; nothing was changed`);
}

export interface RouteOptions {
  readonly api: Api;
  readonly authenticator: Authenticator;
  readonly bodyTimeoutMs: number;
}

export function mountCounters(router: Router, { api, authenticator, bodyTimeoutMs }: RouteOptions): void {
  const serve = async (ctx: RouterContext, type: CounterCall['type'], body = '') => {
    const { query } = targetOf(ctx.url);
    const hold = ctx.captures?.[1] ?? null;
    const call: CounterCall = { type, segment: segmentOf(ctx.captures), hold, query, fields: ctx.req, body };
    defaultTo(ctx, defaultFormOf(call));
    const client = authenticator.clientFrom(ctx.req);
    respond(ctx, await new Promise<Answer>((done) => serveCounter(api, client, call, done)));
  };
  const serveWithBody = async (ctx: RouterContext, type: CounterCall['type']) => {
    decodeName(segmentOf(ctx.captures));
    rejectPreconditions(ctx.req.headers);
    await serve(ctx, type, (await readBody(ctx, MAX_INCREMENT_BODY, bodyTimeoutMs)).toString('latin1'));
  };
  router.post(INCREMENT_PATH, (ctx) => serveWithBody(ctx, 'increment'));
  router.put(INCREMENT_PATH, (ctx) => serveWithBody(ctx, 'set'));
  router.delete(INCREMENT_PATH, (ctx) => {
    rejectParameters(targetOf(ctx.url).query);
    return serveWithBody(ctx, 'delete');
  });
  router.get(VALUE_PATH, async (ctx) => {
    if (ctx.req.headers.accept?.includes(EVENT_STREAM) !== true || ctx.method !== 'GET')
      return serve(ctx, 'value');
    const client = authenticator.clientFrom(ctx.req);
    const name = decodeName(segmentOf(ctx.captures));
    demand(client, 'read', name);
    watch(api.service, client, name, ctx.req, ctx.res);
    ctx.respond = false;
  });
  router.get(CONSISTENT_VALUE_PATH, (ctx) => serve(ctx, 'consistent_value'));
  router.get(QUOTA_PATH, (ctx) => serve(ctx, 'quota'));
  router.put(HOLD_PATH, (ctx) => serveWithBody(ctx, 'hold'));
  router.get(HOLD_PATH, (ctx) => serve(ctx, 'get-hold'));
  router.delete(HOLD_PATH, (ctx) => serveWithBody(ctx, 'void-hold'));
  router.post(COMMIT_PATH, (ctx) => serveWithBody(ctx, 'commit-hold'));
  router.post(EXTEND_PATH, (ctx) => serveWithBody(ctx, 'extend-hold'));
}

function segmentOf(captures: string[] | undefined): string {
  const segment = captures?.[0];
  if (segment === undefined) throw new TypeError('the router did not capture the segment of the name');
  return segment;
}

/** Short enough to be exact as a JavaScript number. */
const SHORT_AMOUNT = /^[0-9]{1,15}$/;
const AMOUNT = /^[\t-\r ]*([0-9]+)[\t-\r ]*$/;
const NEGATIVE_AMOUNT = /^[\t-\r ]*-0*[1-9][0-9]*[\t-\r ]*$/;
const LEADING_ZEROS = /^0+(?=[0-9])/;

/**
 * Parses the amount of an increment: decimal digits with optional ASCII whitespace around them. Leading zeros
 * don't count toward the digit limit. `body` has one character per byte. `field` names it if it is only a part of the body.
 */
export function parseAmount(body: string, field?: string): bigint {
  if (SHORT_AMOUNT.test(body)) return BigInt(Number(body));
  const digits = AMOUNT.exec(body)?.[1];
  if (digits === undefined) {
    if (NEGATIVE_AMOUNT.test(body)) throw minRequired(quote(body.trim()));
    const got = body === '' ? 'an empty body' : quote(Buffer.from(body, 'latin1').toString());
    const rule = `must be a non-negative integer in decimal digits, like 42; got ${got}`;
    throw field === undefined ? badRequest(`the body ${rule}`) : invalid(`${field} ${rule}`);
  }
  const significant = digits.replace(LEADING_ZEROS, '').length;
  if (significant > MAX_DIGITS) {
    const rule = `may have at most ${MAX_DIGITS} digits; this one has ${significant}`;
    throw field === undefined ? badRequest(`an increment ${rule}`) : invalid(`${field} ${rule}`);
  }
  return BigInt(digits);
}

const EVENT_STREAM = 'text/event-stream';
/** `X-Accel-Buffering` tells nginx to forward each event immediately. */
const STREAM_HEADERS = {
  'Content-Type': EVENT_STREAM,
  'Cache-Control': 'no-store',
  'X-Accel-Buffering': 'no',
};

/** Streams the current value and each later change as server-sent events (WHATWG HTML). The event ID is the slot token. */
function watch(
  service: NodeService,
  client: Client,
  name: string,
  request: IncomingMessage,
  response: ServerResponse,
): void {
  let last: bigint | null = null;
  const beat = setInterval(() => response.write(': keep-alive\n\n'), WATCH_HEARTBEAT_INTERVAL_MS);
  const finish = () => {
    clearInterval(beat);
    response.end();
  };
  const end = client.watch(service, name, (result) => {
    // The watch lasts until the response is flushed, and writing to an ended response is an error.
    if (response.writableEnded) return;
    if (result.type !== 'read') {
      const answer = failureAnswer(service.self, result);
      if (!response.headersSent) sendAnswer(request, response, answer, 'text');
      else if (!response.writableEnded) {
        response.write(`event: error\ndata: ${JSON.stringify(answer.json)}\n\n`);
        // The headers promised keep-alive, but a reconnect on this connection would reach the same node.
        response.once('finish', () => request.socket.end());
      }
      finish();
      return;
    }
    // The token may have lost its permission since the stream started.
    if (!client.may('read', name)) {
      finish();
      return;
    }
    const { vote, time } = result;
    const value = vote === null ? 0n : totalAt(vote.state, time);
    // The vote's ID also changes with writes to other counters, so only the value is compared.
    // Skip updates while a slow client is backed up. It gets the latest value later.
    if (value === last || response.writableNeedDrain) return;
    last = value;
    if (!response.headersSent) response.writeHead(200, STREAM_HEADERS);
    response.write(`id: ${slotToken(vote)}\ndata: ${value}\n\n`);
  });
  const { socket } = request;
  // Treat a half-close as the end of the stream, because it usually means that the client is gone.
  socket.once('end', finish);
  response.once('close', () => {
    clearInterval(beat);
    socket.off('end', finish);
    end();
  });
  if (socket.readableEnded) finish();
}
