/** Serves the route table, through Koa and through the fast path. server.ts does the listening. */

import type { Agent, RequestListener } from 'node:http';
import Router from '@koa/router';
import Koa from 'koa';
import type { Clock } from '../../base/clock.ts';
import { Gate } from '../../base/overload/gate.ts';
import { OPEN } from '../../base/security/security.ts';
import { peerTimeouts, SnapshotAbortedError } from '../../consensus/index.ts';
import type { Api } from '../../service/api/service.ts';
import { NO_TOKENS } from '../../service/auth/access.ts';
import { Authenticator } from '../../service/auth/authenticator.ts';
import { Metrics } from '../../service/statistics/metrics.ts';
import { requireClient } from './authorization.ts';
import { allowOrigins, allowsHost, type BrowserOptions, guardAgainstPages } from './browsers.ts';
import { dispatch, dispatchBatched, dispatchFast, failedRequest, headOf } from './dispatch.ts';
import { forReader, isDisconnect, type OnError } from './errors.ts';
import { DOCUMENT } from './openapi/document.ts';
import { parseQuery } from './query.ts';
import { type Respond, respond } from './response.ts';
import { type App, type ClientSocket, type FastRoute, isWrite, type RawRequest } from './route.ts';
import { matchOf, routesAt, unrouted } from './router.ts';
import { needsRouting, withRouting } from './routing-headers.ts';
import { isRead, targetOf } from './target.ts';

export interface AppOptions extends Api {
  /** Authenticates clients. If omitted, every client has full access. */
  readonly authenticator?: Authenticator;
  /** The web origins that may access counters (CORS). */
  readonly origins?: readonly string[] | undefined;
  /** Host names that browsers may use, in addition to private ones. */
  readonly hosts?: readonly string[] | undefined;
  /** Collects client request metrics. */
  readonly metrics?: Metrics;
  readonly gate?: Gate;
  readonly log?: App['log'];
  /** When the node's TLS certificate chain expires. Null without TLS. */
  readonly certificateExpiry?: () => Date | null;
  /** Mounts the routes under `/peer/`. */
  readonly peerRoutes?: (router: Router) => void;
  /** Receives unexpected errors. The client gets a 500 without details. */
  readonly onError: OnError;
  /** The HTTP agent for requests to other nodes. */
  readonly agent?: Agent;
  /** How long a query waits for another node, on top of the round trips. */
  readonly peerTimeoutMs?: number | undefined;
}

/** The two entry points for requests, Koa and the fast path. Both call into dispatch.ts. */
export interface Handler {
  readonly serve: RequestListener;
  /** Never throws. */
  readonly serveFast: (request: RawRequest<FastRoute>, done: Respond, socket: ClientSocket) => void;
  readonly clock: Clock;
  readonly gate: Gate;
  readonly tokenIn: Authenticator['tokenIn'];
  /** Whether browsers may use this Host header. */
  readonly allowsHost: (host: string) => boolean;
}

export function createHandler(options: AppOptions): Handler {
  const { execute, service, origins = [], hosts = [], onError } = options;
  const { clock } = service;
  const {
    authenticator = new Authenticator(NO_TOKENS),
    metrics = new Metrics(clock),
    gate = new Gate(clock),
    log = () => {},
    certificateExpiry = () => null,
    agent = OPEN.agent({ keepAlive: true }),
    peerTimeoutMs = peerTimeouts().status,
  } = options;
  const app: App = {
    execute,
    service,
    authenticator,
    metrics,
    log,
    agent,
    peerTimeoutMs,
    certificateExpiry,
    document: DOCUMENT,
    serveBatched: (...request) => dispatchBatched(app, onError, ...request),
    gate,
  };
  const browsers = { service, origins, hosts, requiresToken: authenticator.requiresToken };
  return {
    serve: createKoa(app, browsers, options).callback(),
    serveFast: (request, done, socket) => {
      const send: Respond = needsRouting(service, request.fields.headers)
        ? (response) => done(withRouting(service, request.fields.headers, response))
        : done;
      dispatchFast(app, request, send, onError, socket);
    },
    clock,
    gate,
    tokenIn: (authorization) => authenticator.tokenIn(authorization),
    allowsHost: (host) => allowsHost(browsers, host),
  };
}

function createKoa(app: App, browsers: BrowserOptions, options: AppOptions): Koa {
  const { peerRoutes, onError } = options;
  const { clock } = app.service;
  const peers = new Router({ sensitive: true, strict: true });
  peers.use((ctx, next) => {
    parseQuery(targetOf(ctx.url).query, []);
    return next();
  });
  peerRoutes?.(peers);

  const koa = new Koa();
  // Koa's own getter rewrites some characters and throws on a malformed host.
  Object.defineProperty(koa.context, 'path', {
    get(this: Koa.Context) {
      return targetOf(this.url).path;
    },
  });
  // Koa emits errors that occur after the middleware has run. Nearly all are client disconnects.
  koa.on('error', (error: unknown) => {
    if (!isDisconnect(error) && !(error instanceof SnapshotAbortedError)) onError(error);
  });
  koa.use(async (ctx, next) => {
    try {
      const match = matchOf(ctx.req);
      guardAgainstPages(browsers, ctx.req, match?.route);
      if (allowOrigins(browsers.origins, ctx)) return;
      if (match === null) return await next();
      const response = await dispatch(app, match, ctx);
      if (response === null) ctx.respond = false;
      else
        respond(
          ctx,
          withRouting(app.service, ctx.req.headers, isWrite(match.route) ? response : forReader(response)),
          clock,
        );
    } catch (error) {
      // A body that arrived with the headers isn't parsed yet, and responding before that would close the connection.
      await Promise.resolve();
      const head = { ...headOf(ctx.req), isKeyed: ctx.state.isKeyed === true };
      const response = failedRequest(error, head, onError);
      head.route?.onProblem?.(app, response);
      respond(ctx, response, clock);
    }
  });
  koa.use(peers.routes());
  koa.use((ctx) => {
    const { method, path, headers } = ctx;
    const isPublic =
      path.startsWith('/peer/') || routesAt(path).some(({ permission }) => permission === 'public');
    if (!isPublic) requireClient(app.authenticator, headers.authorization, isRead(method), ctx.req.socket);
    const { matched = [] } = ctx as { matched?: Router['stack'] };
    const ofPeers = matched.flatMap((layer) => layer.methods);
    respond(ctx, unrouted(method, path, ofPeers), clock);
  });
  return koa;
}
