/** A node's HTTP routes as a Koa application. server.ts does the listening. */
import type { Agent, RequestListener } from 'node:http';
import Router from '@koa/router';
import Koa, { type Middleware } from 'koa';
import { Metrics } from '../api/metrics.ts';
import { quote } from '../api/quote.ts';
import type { Api } from '../api/service.ts';
import { NO_TOKENS } from '../auth/access.ts';
import { ERRORS, isErrorCode, problemType } from '../error-codes.ts';
import { REQUEST_TIMEOUT_MS } from '../limits.ts';
import { OPEN } from '../net/security.ts';
import { SnapshotAbortedError } from '../store/errors.ts';
import { mountActivity } from './activity-routes.ts';
import { type Respond, respond, toChange } from './answer.ts';
import { Authenticator, admit } from './authenticator.ts';
import { mountBackups } from './backup-routes.ts';
import { mountBatches } from './batch-routes.ts';
import { allowOrigins, guardAgainstPages } from './browsers.ts';
import { mountConfig } from './config-routes.ts';
import { isReadCall, mountCounters, serveCounter } from './counter-routes.ts';
import { dashboard } from './dashboard.ts';
import { docs } from './docs.ts';
import {
  answerErrors,
  answerTo,
  COUNTER_PATHS,
  HttpProblem,
  hasKey,
  isDisconnect,
  isRead,
  type OnError,
} from './errors.ts';
import type { FastRequest } from './fast-parser.ts';
import { gateway } from './gateway.ts';
import { rejectRepeatedKeys } from './keys.ts';
import { lister, mountLists } from './list-routes.ts';
import { DOCUMENT } from './openapi/document.ts';
import { mountStatus } from './status-routes.ts';
import { rejectParameters, targetOf } from './target.ts';

export interface AppOptions extends Api {
  /** Authenticates clients. If omitted, every client has full access. */
  readonly authenticator?: Authenticator;
  /** The web origins that may access counters (CORS). */
  readonly origins?: readonly string[] | undefined;
  /** Host names that browsers may use, in addition to private ones. */
  readonly hosts?: readonly string[] | undefined;
  /** Collects client request metrics. */
  readonly metrics?: Metrics;
  /** When the node's TLS certificate chain expires. Null without TLS. */
  readonly certificateExpiry?: () => Date | null;
  /** Mounts the routes under `/peer/`. */
  readonly peerRoutes?: (router: Router) => void;
  /** Receives unexpected errors. The client gets a 500 without details. */
  readonly onError: OnError;
  /** The HTTP agent for requests to other nodes. */
  readonly agent?: Agent;
  readonly bodyTimeoutMs?: number;
}

export function createApp({
  execute,
  service,
  authenticator = new Authenticator(NO_TOKENS),
  origins = [],
  hosts = [],
  metrics = new Metrics(),
  certificateExpiry = () => null,
  peerRoutes,
  onError,
  agent = OPEN.agent({ keepAlive: true }),
  bodyTimeoutMs = REQUEST_TIMEOUT_MS,
}: AppOptions): Koa {
  const answerList = lister(service);
  const routes = { api: { execute, service }, authenticator, bodyTimeoutMs };
  const router = new Router({ sensitive: true, strict: true });
  router.use(rejectUnknownParameters, rejectRepeatedKeys);
  mountCounters(router, routes);
  mountConfig(router, service, bodyTimeoutMs);
  mountBackups(router, routes);
  mountLists(router, answerList, authenticator);
  mountBatches(router, routes);
  mountStatus(router, service, metrics, certificateExpiry);
  mountActivity(router, routes, metrics);
  mountDocuments(router);
  peerRoutes?.(router);

  const app = new Koa();
  // Route on the raw path. Koa's own getter rewrites some characters and throws on a malformed host.
  Object.defineProperty(app.context, 'path', {
    get(this: Koa.Context) {
      return targetOf(this.url).path;
    },
  });
  // Koa emits errors that occur after the middleware has run. Nearly all are client disconnects.
  app.on('error', (error: unknown) => {
    if (!isDisconnect(error) && !(error instanceof SnapshotAbortedError)) onError(error);
  });
  app.use(answerErrors(onError));
  app.use(guardAgainstPages({ service, origins, hosts, requiresToken: authenticator.requiresToken }));
  app.use(allowOrigins(origins));
  app.use(gateway(routes));
  app.use(admit(authenticator));
  app.use(dashboard({ service, metrics, answerList, authenticator, agent }));
  app.use(docs);
  app.use(router.routes());
  app.use(answerUnrouted);
  return app;
}

/** The counter routes check their own parameters. */
const rejectUnknownParameters: Middleware = (ctx, next) => {
  const { path, query } = targetOf(ctx.url);
  if (!isRead(ctx.method) && !COUNTER_PATHS.test(path)) rejectParameters(query);
  return next();
};

const PATHS = `Available routes:
  POST /counter/NAME                     add the body, like 5 or {"amount": 5}, and return the new value
  POST /counter/NAME?max=300             add only if the result stays within min and max
  PUT  /counter/NAME?ttl=60s             set the value to the number in the body; ttl is optional
  DELETE /counter/NAME                   reset to 0 and return the previous value
  GET  /counter/NAME                     local read; may be stale
  GET  /counter/NAME/consistent_value    linearizable read
  GET  /counter/NAME/quota?limit=9/day   how much an add with these limits could add now
  GET  /counter/NAME/details             the value, TTL, holds and the usage of each limit (local read)
  PUT  /counter/NAME/holds/ID?max=300    reserve the number in the body until it is committed, voided or expires
  POST /counter/NAME/holds/ID/commit     count the hold, or the number in the body, and release it
  POST /counter/NAME/holds/ID/extend     keep the hold longer, like ?ttl=60s
  DELETE /counter/NAME/holds/ID          void the hold
  GET  /counter/NAME/holds/ID            the status of the hold
  POST /counters                         add to many counters, with JSON or lines like "apples 5"
  POST /counters?all                     add to up to 16 counters with bounds, all or nothing
  GET  /counters?prefix=shop/            list counters by prefix (local read)
  GET  /counters/sum?prefix=shop/        their total
  GET  /gateway/NAME                     forward auth for gateways; send "Quorate-Limit: limit=100/1m"
  POST /config                           set the members: {"actors": ["10.0.0.1", "10.0.0.2", "10.0.0.3"]}
  GET  /config                           membership and state transfer progress
  GET  /export                           stream a backup of all counters, keys and holds
  POST /import                           restore the records of a backup
  GET  /livez                            liveness probe
  GET  /readyz                           readiness probe
  GET  /status                           node status and statistics
  GET  /status/history                   request counts and latency in the last ten minutes
  GET  /top                              the hottest and the most rejected counters in the last minute
  GET  /metrics                          Prometheus metrics
  GET  /docs                             the API reference, for a browser
  GET  /openapi.json                     the OpenAPI document`;

/** Captures a name and a hold's ID, which may both have slashes, and the route after them. */
const NESTED_NAME =
  /^\/counter\/(|.*?[^/])(?:\/holds\/(.+?)(\/commit|\/extend)?|(\/(?:value|consistent_value|quota|details)))?$/;

function notFound(path: string): HttpProblem {
  const what = `no such path: ${quote(path)}`;
  const [, name = '', id, action = '', read = ''] = NESTED_NAME.exec(path) ?? [];
  if (name === '') {
    // The list suits a terminal. In JSON it would be one long line in the client's log.
    const members = { detail: `${what}; see /docs for the available routes` };
    return new HttpProblem('not-found', `${what}\n${PATHS}`, { members });
  }
  // The suggestion is not truncated, so that it can be copied. `escape` encodes one character per byte.
  const encoded = (text: string) => text.replaceAll('/', '%2F').replace(/[^!#-~]/g, escape);
  const fixed = `/counter/${encoded(name)}${id === undefined ? read : `/holds/${encoded(id)}${action}`}`;
  const part = name.includes('/') ? "the counter's name" : "the hold's ID";
  return new HttpProblem('not-found', `${what}; if ${part} contains "/", encode it as %2F: "${fixed}"`);
}

const answerUnrouted: Middleware = (ctx) => {
  const matched: Router['stack'] = ctx.matched ?? [];
  const methods = [...new Set(matched.flatMap((layer) => layer.methods))];
  if (methods.length === 0) throw notFound(targetOf(ctx.url).path);
  const allow = methods.join(', ');
  if (ctx.method === 'OPTIONS') {
    respond(ctx, { status: 200, headers: { Allow: allow }, text: `${allow}\n`, json: { allow: methods } });
    return;
  }
  throw new HttpProblem('method-not-allowed', `${ctx.method} is not allowed on this path, only ${allow}`, {
    headers: { Allow: allow },
  });
};

/** The two entry points for requests, the fast path and Koa. Both call into `counter-routes.ts`. */
export interface Handler {
  readonly serve: RequestListener;
  readonly tokenIn: Authenticator['tokenIn'];
  /** Never throws. */
  readonly answer: (request: FastRequest, done: Respond) => void;
}

export function createHandler(options: AppOptions): Handler {
  const { authenticator = new Authenticator(NO_TOKENS), onError } = options;
  return {
    serve: createApp({ ...options, authenticator }).callback(),
    tokenIn: (authorization) => authenticator.tokenIn(authorization),
    answer(request, done) {
      const { headers } = request.fields;
      const reads = isReadCall(request);
      try {
        serveCounter(options, authenticator.clientOf(headers.authorization, reads), request, done);
      } catch (error) {
        const answer = answerTo(error, reads, onError);
        done(reads ? answer : toChange(answer, request.hold !== null || hasKey(headers)));
      }
    },
  };
}

/** The routes that document the API: the OpenAPI document and the error codes. */
function mountDocuments(router: Router): void {
  // Serialized once, because anyone can request it without a token.
  const headers = { 'Content-Type': 'application/json' };
  const document = { status: 200, headers, text: JSON.stringify(DOCUMENT), json: {} };
  router.get('/openapi.json', (ctx) => {
    // Always JSON, regardless of the Accept header.
    respond(ctx, document, 'text');
  });
  router.get('/problems/:name', (ctx) => {
    const { name = '' } = ctx.params;
    if (!isErrorCode(name)) throw new HttpProblem('not-found', `unknown error code: ${quote(name)}`);
    const { description } = ERRORS[name];
    const json = { type: problemType(name), description };
    respond(ctx, { status: 200, headers: {}, text: `${description}\n`, json });
  });
}
