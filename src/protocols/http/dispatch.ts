/** Checks a request against its route's record, and calls the handler. Koa and the fast path share these steps. */

import type { IncomingHttpHeaders, IncomingMessage } from 'node:http';
import type { Context } from 'koa';
import { MAX_INCREMENT_BODY } from '../../base/limits.ts';
import { quote } from '../../base/observe/quote.ts';
import { MAX_SINGLE_COST } from '../../base/overload/gate.ts';
import { cached } from '../../service/api/cache.ts';
import { isWrite as isWriteRequest } from '../../service/api/creations.ts';
import { OVERLOADED } from '../../service/api/reasons.ts';
import { Client } from '../../service/auth/access.ts';
import { authorize, authorizeAdmin, requireClient } from './authorization.ts';
import { forReader, invalid, type OnError, outcomeOfError, rejection, responseTo } from './errors.ts';
import { digitsOf, expecting, isJson, parseObject, writeFormat } from './json.ts';
import { type Arguments, NO_ARGUMENTS, parseQuery } from './query.ts';
import { defaultTo, type Form, type HttpResponse, type Respond, withOutcome } from './response.ts';
import {
  type App,
  type BatchedRequest,
  type Call,
  type ClientSocket,
  type FastRoute,
  isUrgent,
  isWrite,
  type KoaRoute,
  perApp,
  type RawRequest,
  type Route,
} from './route.ts';
import { batchableAt, matchOf } from './router.ts';
import { batchedAllRoute } from './routes/batches.ts';
import { gated } from './routes/gated.ts';
import { hasKey, rejectRepeatedKeys } from './routes/keys.ts';
import { ROUTES } from './routes/table.ts';
import { decodeName, isCounterPath, isRead, type RequestTarget, splitTarget, targetOf } from './target.ts';
import { readBody, textOf, tooLarge } from './wire/body.ts';

/** A request's credentials for this node. In a gateway's request, the Authorization header is the end user's. */
export function authorizationOf(route: Route | undefined, headers: IncomingHttpHeaders): string | undefined {
  return route?.isForwarded ? `Bearer ${headers['quorate-token'] ?? ''}` : headers.authorization;
}

/** The client of a public route. */
const NOBODY = new Client('nobody', { read: [], add: [], admin: false });

function authenticate(
  { authenticator }: App,
  route: Route,
  headers: IncomingHttpHeaders,
  socket: ClientSocket,
): Client {
  if (route.permission === 'public') return NOBODY;
  const authorization = authorizationOf(route, headers);
  // A gateway would pass on a 401 as a request for the end user's password.
  if (
    route.isForwarded &&
    authenticator.requiresToken &&
    authenticator.tokenIn(authorization ?? '') === null
  ) {
    authenticator.reportFailure(authorization, socket);
    throw rejection('not-allowed', 'the gateway must send a valid token in the Quorate-Token header');
  }
  // Another site's page can't send this header, because no preflight allows it.
  const isDashboardAction = route.permission === 'assign' && headers['quorate-dashboard'] !== undefined;
  const client = requireClient(authenticator, authorization, !isWrite(route) || isDashboardAction, socket);
  if (route.permission === 'admin') authorizeAdmin(client);
  return client;
}

const queryParsers = new Map<Route, (query: string) => Arguments>();

function argumentsOf(route: Route, query: string): Arguments {
  if (query === '') return NO_ARGUMENTS;
  const { parameters = [], ignores } = route;
  // A cache buster is different every time.
  if (ignores !== undefined) return parseQuery(query, parameters, ignores);
  let parse = queryParsers.get(route);
  if (parse === undefined) {
    parse = cached((text) => parseQuery(text, parameters));
    queryParsers.set(route, parse);
  }
  return parse(query);
}

/** Throws an HttpProblem if the request is invalid or not allowed. */
function callOf(app: App, client: Client, raw: RawRequest): Call {
  const { route, segments, query, body } = raw;
  const { permission, scope } = route;
  const name = segments[0] === undefined ? '' : decodeName(segments[0]);
  const args = argumentsOf(route, query);
  if ((permission === 'read' || permission === 'add' || permission === 'assign') && scope !== 'handler')
    authorize(client, permission, scope === undefined ? name : (args.get(scope) ?? ''));
  return { app, client, raw, name, args, body, field: undefined };
}

/** Both spellings of a request follow the same rules, so they produce the same operation and idempotency digest. */
function withJsonBody({ app, client, raw, name, args }: Call, { integer, parameters = [] }: FastRoute): Call {
  const field = integer?.field;
  const format = writeFormat(field === undefined ? '{}' : `{"${field}": 5}`);
  const json = parseObject(
    'the body',
    textOf(Buffer.from(raw.body, 'latin1'), expecting(format.example)),
    format,
  );
  const all = args.withFields(json, parameters, field === undefined ? [] : [field]);
  const isAbsent = field === undefined || (integer?.isOptional && json[field] === undefined);
  return { app, client, raw, name, args: all, body: isAbsent ? '' : digitsOf(field, json[field]), field };
}

/** The routes that pass the gate. A local read costs no more than its rejection. */
const SHEDDABLE = new Set(
  [...ROUTES, batchedAllRoute].filter(
    (route) =>
      !isUrgent(route) && ('handle' in route ? route.cost !== null : route.lane?.('') !== 'local read'),
  ),
);

/** The node as a request sees it that is shed. Its route then responds as to any overload, with the outcome that it may promise. */
const shedding = perApp(
  (app): App => ({
    ...app,
    original: app,
    isShedding: true,
    execute(request, done) {
      if (request.type === 'local read') return app.execute(request, done);
      app.metrics.http.countShed(!isWriteRequest(request));
      done(OVERLOADED);
    },
  }),
);

function serve(
  app: App,
  client: Client,
  raw: RawRequest<FastRoute>,
  done: Respond,
  fail: (error: unknown) => void,
  socket: ClientSocket,
): void {
  const { gate } = app;
  if (!SHEDDABLE.has(raw.route)) return void run(app, client, raw, done);
  const start = () => {
    try {
      run(ticket.state === 'granted' ? app : shedding(app), client, raw, (response) => {
        gate.leave(ticket);
        done(response);
      });
    } catch (error) {
      gate.leave(ticket);
      fail(error);
    }
  };
  const ticket = gate.enter(client, 'single', raw.route.document?.cost(raw.body) ?? 1, socket, start);
  if (ticket.state !== 'waiting') start();
}

function handle(route: KoaRoute, call: Call, ctx: Context, body: Buffer): Promise<HttpResponse | null> {
  const { app, client, raw } = call;
  const cost = route.cost?.(body) ?? 1;
  // This authorizes the request again, because its token may be revoked while it waits.
  return gated(call, ctx.req.socket, cost > MAX_SINGLE_COST ? 'bulk' : 'single', cost, (isGranted) =>
    route.handle(callOf(isGranted ? app : shedding(app), client, raw), ctx, body),
  );
}

function run(app: App, client: Client, raw: RawRequest<FastRoute>, respond: Respond): void {
  const { route, body } = raw;
  const done: Respond = isWrite(route) ? respond : (response) => respond(forReader(response));
  const call = callOf(app, client, raw);
  if (route.document !== undefined) route.serve(call, done);
  else if (isJson(body)) route.serve(withJsonBody(call, route), done);
  else if (body === '' || route.integer !== undefined) route.serve(call, done);
  // A client that means to subtract an amount with DELETE would lose the whole value.
  else throw invalid(`the body must be empty; got ${quote(body)}`);
}

/** The form of the response for a client without a preference. */
export function defaultFormOf({ route, body }: RawRequest): Form {
  return route.form ?? (isJson(body) ? 'json' : 'text');
}

/** Serves a request of the fast path. Never throws. */
export function dispatchFast(
  app: App,
  raw: RawRequest<FastRoute>,
  done: Respond,
  onError: OnError,
  socket: ClientSocket,
): void {
  const { route, query } = raw;
  const { headers } = raw.fields;
  const fail = (error: unknown) => {
    const head = { route, method: route.method, path: route.path, query, headers };
    const response = failedRequest(error, head, onError);
    route.onProblem?.(app, response);
    done(response);
  };
  try {
    serve(app, authenticate(app, route, headers, socket), raw, done, fail, socket);
  } catch (error) {
    fail(error);
  }
}

/** The head of a batched request that can't be parsed. It may have been meant as a write, so its response has an outcome. */
const UNPARSED: Head = { route: undefined, method: 'POST', path: '/counters', query: '', headers: {} };

/** Serves a request of a batch, whose `client` is already authenticated. Never throws. */
export function dispatchBatched(
  app: App,
  onError: OnError,
  client: Client,
  parse: () => BatchedRequest,
  done: Respond,
  socket: ClientSocket,
): void {
  let head = UNPARSED;
  const fail = (error: unknown) => done(failedRequest(error, head, onError));
  try {
    const { method, url, headers, body } = parse();
    const { path, query } = targetOf(url);
    const { route, segments } = batchableAt(method, path);
    head = { route, method, path, query, headers };
    const maxBytes = route.document?.maxBytes ?? MAX_INCREMENT_BODY;
    if (body.length > maxBytes) throw tooLarge(maxBytes);
    const raw = { route, segments, query, fields: { headers, valuesOf: () => [] }, body };
    serve(app, client, raw, done, fail, socket);
  } catch (error) {
    fail(error);
  }
}

const NO_BODY = Buffer.alloc(0);

/** Serves a request of Koa. Resolves to null if the handler has responded itself. */
export async function dispatch(
  app: App,
  { route, segments }: Pick<RawRequest, 'route' | 'segments'>,
  ctx: Context,
): Promise<HttpResponse | null> {
  const { req } = ctx;
  const { headers } = req;
  // An end user's URL may be longer than `targetOf` allows.
  const query = route.isForwarded ? '' : targetOf(req.url ?? '').query;
  const fields = { headers, valuesOf: (name: string) => req.headersDistinct[name] ?? [] };
  if (route.form !== undefined) defaultTo(ctx, route.form);
  let client = authenticate(app, route, headers, req.socket);
  if (route.method !== 'GET') {
    rejectRepeatedKeys(fields);
    rejectPreconditions(headers);
  }
  if ('handle' in route) {
    const call = callOf(app, client, { route, segments, query, fields, body: '' });
    const respond = (body: Buffer) =>
      SHEDDABLE.has(route) ? handle(route, call, ctx, body) : route.handle(call, ctx, body);
    if (route.maxBody === undefined) return respond(NO_BODY);
    const body = await readBody(ctx, route.maxBody(call.args), app.service.clock);
    // The token may have been revoked while the body was arriving. A handler that authorizes notices that itself.
    if (route.scope !== 'handler') authenticate(app, route, headers, req.socket);
    return respond(body);
  }
  const raw = { route, segments, query, fields, body: '' };
  if (route.method !== 'GET') {
    // A client that waits for 100 Continue learns about a bad name before it sends the body.
    if (segments[0] !== undefined) decodeName(segments[0]);
    raw.body = (await readBody(ctx, MAX_INCREMENT_BODY, app.service.clock)).toString('latin1');
    defaultTo(ctx, defaultFormOf(raw));
    // The token may have been revoked in the meantime.
    client = authenticate(app, route, headers, req.socket);
  }
  return await new Promise((done, fail) => serve(app, client, raw, done, fail, req.socket));
}

const PRECONDITIONS = ['if-match', 'if-none-match', 'if-unmodified-since'];

/** Ignoring a precondition would overwrite the very value that the client wants to protect (RFC 9110, section 13.1). */
function rejectPreconditions(headers: IncomingHttpHeaders): void {
  const header = PRECONDITIONS.find((name) => name in headers);
  if (header !== undefined) throw invalid(`the ${header} header is not supported`);
}

interface Head extends RequestTarget {
  readonly route: Route | undefined;
  readonly method: string | undefined;
  readonly headers: IncomingHttpHeaders;
  /** Set if the handler has found a hold's ID in the body. */
  readonly isKeyed?: boolean;
}

export function headOf(request: IncomingMessage): Head {
  const { method, headers, url = '' } = request;
  return { route: matchOf(request)?.route, method, headers, ...splitTarget(url) };
}

/** The response to a request that ended with a thrown error. It has an outcome if the request was a write to a counter. */
export function failedRequest(error: unknown, head: Head, onError: OnError): HttpResponse {
  const { route, method, path, query, headers } = head;
  const reads = route === undefined ? isRead(method) : !isWrite(route);
  const response = responseTo(error, reads, onError);
  if (reads || !isCounterPath(path)) return response;
  const isKeyed = head.isKeyed || hasKey(headers) || route?.isKeyed?.(query) === true;
  return withOutcome(response, outcomeOfError(error, isKeyed));
}
