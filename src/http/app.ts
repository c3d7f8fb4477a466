/** The routes of one node as a Koa application. It never listens. */
import type { Agent } from 'node:http';
import Router from '@koa/router';
import Koa, { type Middleware } from 'koa';
import { Metrics } from '../api/metrics.ts';
import { quote } from '../api/quote.ts';
import type { Api } from '../api/service.ts';
import { NO_TOKENS } from '../auth/access.ts';
import { REQUEST_TIMEOUT_MS } from '../limits.ts';
import { OPEN } from '../net/security.ts';
import { respond } from './answer.ts';
import { Authenticator, admit } from './authenticator.ts';
import { mountBatches } from './batch-routes.ts';
import { allowOrigins, guardAgainstPages } from './browsers.ts';
import { mountConfig } from './config-routes.ts';
import { INCREMENT_PATH, mountCounters } from './counter-routes.ts';
import { dashboard } from './dashboard.ts';
import { mountDocuments } from './document-routes.ts';
import { answerErrors, HttpProblem, isDisconnect, isRead, type OnError } from './errors.ts';
import { mountExport } from './export-routes.ts';
import { mountImport } from './import-routes.ts';
import { lister, mountLists } from './list-routes.ts';
import { mountHealth, mountStatus } from './status-routes.ts';
import { refuseParameters, targetOf } from './target.ts';

export interface AppOptions extends Api {
  /** Checks the rights of clients. Without it, every client may do everything. */
  readonly authenticator?: Authenticator;
  /** The origins of the web pages that may use counters. */
  readonly origins?: readonly string[] | undefined;
  /** Host names that browsers may use, in addition to private ones. */
  readonly hosts?: readonly string[] | undefined;
  /** Counts the requests of clients. */
  readonly metrics?: Metrics;
  /** When the node's TLS certificate chain expires. Null without TLS. */
  readonly certificateExpiry?: () => Date | null;
  /** Mounts the routes under `/peer/`. */
  readonly peerRoutes?: (router: Router) => void;
  /** Receives unexpected errors. The client gets a 500 without details. */
  readonly onError: OnError;
  /** For questions to other nodes. */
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
  const api = { execute, service };
  const answerList = lister(service);
  const router = new Router({ sensitive: true, strict: true });
  router.use(refuseUnknownParameters);
  mountCounters(router, api, authenticator, bodyTimeoutMs);
  mountConfig(router, service, bodyTimeoutMs);
  mountExport(router, api, authenticator);
  mountImport(router, api, authenticator, bodyTimeoutMs);
  mountHealth(router, service);
  mountLists(router, answerList, authenticator);
  mountBatches(router, api, authenticator, bodyTimeoutMs);
  mountStatus(router, service, metrics, certificateExpiry);
  mountDocuments(router);
  peerRoutes?.(router);

  const app = new Koa();
  // The router goes by the path as it was sent. Koa's own changes some characters, and throws if a host is malformed.
  Object.defineProperty(app.context, 'path', {
    get(this: Koa.Context) {
      return targetOf(this.url).path;
    },
  });
  // Koa reports errors of a response after the middleware here. Nearly always the client has gone away.
  app.on('error', (error: unknown) => {
    if (!isDisconnect(error)) onError(error);
  });
  app.use(answerErrors(onError));
  app.use(guardAgainstPages({ service, origins, hosts, requiresToken: authenticator.requiresToken }));
  app.use(allowOrigins(origins));
  app.use(admit(authenticator));
  app.use(dashboard({ service, metrics, answerList, authenticator, agent }));
  app.use(router.routes());
  app.use(answerUnrouted);
  return app;
}

const refuseUnknownParameters: Middleware = (ctx, next) => {
  const { path, query } = targetOf(ctx.url);
  if (!isRead(ctx.method) && !INCREMENT_PATH.test(path)) refuseParameters(query);
  return next();
};

const PATHS = `The paths are:
  POST /counter/NAME                     adds the number in the body, like 5; answers the new value
  POST /counter/NAME?max=300             the same, but only if the result is within min and max
  PUT  /counter/NAME?ttl=60s             sets it to the number in the body; ttl is optional
  DELETE /counter/NAME                   sets it to 0; answers the last value
  GET  /counter/NAME                     the value as it is known here; may be stale
  GET  /counter/NAME/consistent_value    the value that a majority agrees on
  POST /counters                         adds to many: lines like "apples 5"
  GET  /counters?prefix=shop/            the counters that begin so, as they are known here; &sum adds them up
  POST /config                           {"actors": ["10.0.0.1", "10.0.0.2", "10.0.0.3"]}
  GET  /config                           the nodes, and how far a change of them is
  GET  /export                           all counters, a page at a time: {"name": "apples", "value": "5"}
  POST /import                           restores counters that do not exist, as quorate import does
  GET  /livez                            200 while the process runs
  GET  /readyz                           200 if increments and consistent reads are served
  GET  /status                           the state and the statistics of this node
  GET  /metrics                          the same for Prometheus
  GET  /openapi.json                     all of this in detail, for programs`;

const answerUnrouted: Middleware = (ctx) => {
  const matched: Router['stack'] = ctx.matched ?? [];
  const methods = [...new Set(matched.flatMap((layer) => layer.methods))];
  if (methods.length === 0) {
    throw new HttpProblem('not-found', `no such path: ${quote(targetOf(ctx.url).path)}\n${PATHS}`);
  }
  const allow = methods.join(', ');
  if (ctx.method === 'OPTIONS') {
    respond(ctx, { status: 200, headers: { Allow: allow }, text: `${allow}\n`, json: { allow: methods } });
    return;
  }
  throw new HttpProblem('method-not-allowed', `${ctx.method} is not allowed on this path, only ${allow}`, {
    headers: { Allow: allow },
  });
};
