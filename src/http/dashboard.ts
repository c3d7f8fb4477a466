/**
 * The dashboard, for browsers. The page asks only this node, which asks the others: a browser may reach no other node.
 * So the page shows the cluster as this node sees it.
 */
import type { Agent } from 'node:http';
import type { Middleware } from 'koa';
import type { Metrics } from '../api/metrics.ts';
import type { NodeService } from '../api/service.ts';
import {
  DASHBOARD_PEER_TIMEOUT_MS,
  MAX_CONCURRENT_DASHBOARD_QUERIES,
  MAX_DASHBOARD_RESPONSE_BYTES,
} from '../limits.ts';
import { httpRequest } from '../net/http-client.ts';
import { peerUrl } from '../transport/peer-client.ts';
import { type Answer, type Headers, sendAnswer } from './answer.ts';
import type { Authenticator } from './authenticator.ts';
import { dashboardFile } from './dashboard-files.ts';
import { HttpProblem } from './errors.ts';
import type { Lister } from './list-routes.ts';
import { statusOf } from './status-routes.ts';
import { targetOf } from './target.ts';

const DIRECTORY = '/dashboard/';

/** Nothing comes from elsewhere, and no other page shows this one. */
const SECURITY: Headers = {
  'Content-Security-Policy':
    "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; " +
    "base-uri 'none'; form-action 'none'; frame-ancestors 'none'",
  'X-Content-Type-Options': 'nosniff',
};

interface DashboardOptions {
  readonly service: NodeService;
  readonly metrics: Metrics;
  readonly answerList: Lister;
  readonly authenticator: Authenticator;
  /** Asks other nodes. */
  readonly agent: Agent;
}

/** Answers `/` only to clients that accept HTML. To all others there is no such path. */
export function dashboard({
  service,
  metrics,
  answerList,
  authenticator,
  agent,
}: DashboardOptions): Middleware {
  let inFlight = 0;
  return async (ctx, next) => {
    const { path, query } = targetOf(ctx.url);
    const isPage = path === '/' && ctx.req.headers.accept?.includes('text/html') === true;
    const name = isPage ? 'page.html' : path.startsWith(DIRECTORY) ? path.slice(DIRECTORY.length) : null;
    if (name === null || (ctx.method !== 'GET' && ctx.method !== 'HEAD')) return next();
    const { authorization } = ctx.req.headers;
    const file = await dashboardFile(name);
    if (file !== null) {
      const { type, text } = file;
      answer({ status: 200, headers: { ...SECURITY, 'Content-Type': type }, text, json: {} }, 'text');
    } else if (name === 'nodes') {
      // The others first: a link may be lost while this node waits for them.
      const others = await askOthers('/status', authorization);
      answer(told(statusOf(service, metrics), others), 'json');
    } else if (name === 'counters') {
      // The page compares the nodes, so it also shows those that are behind.
      const stale = `${query}&stale`;
      const own = await answerList(authenticator.clientFrom(ctx.req), stale);
      if (own.status !== 200) answer(own, 'json');
      else answer(told(own.json, await askOthers(`/counters?${stale}`, authorization)), 'json');
    } else await next();

    function answer(what: Answer, form: 'text' | 'json'): void {
      ctx.respond = false;
      sendAnswer(ctx.req, ctx.res, what, form);
    }
  };

  /**
   * The answers of the other reachable nodes to a GET of `path`. They get the browser's token, so they reveal no
   * more than if the browser had asked them.
   */
  async function askOthers(path: string, authorization: string | undefined): Promise<object> {
    if (inFlight >= MAX_CONCURRENT_DASHBOARD_QUERIES)
      throw new HttpProblem('unavailable', 'too many dashboard queries are in flight', {
        headers: { 'Retry-After': '1' },
      });
    const others = service.configuration().nodes.filter(({ address }) => address !== service.self);
    inFlight += 1;
    const answers = await Promise.all(
      others.map(async ({ address, reachableSince }) => [
        address,
        reachableSince === undefined ? null : await fetchJson(agent, peerUrl(address, path), authorization),
      ]),
    ).finally(() => {
      inFlight -= 1;
    });
    return Object.fromEntries(answers);
  }
}

function told(own: Answer['json'], others: object): Answer {
  return { status: 200, headers: {}, text: '', json: { own, others } };
}

/** Null unless the peer returns JSON with status 200 in time. */
async function fetchJson(agent: Agent, url: string, authorization: string | undefined): Promise<unknown> {
  try {
    const { status, body } = await httpRequest(url, {
      agent,
      headers: { accept: 'application/json', authorization },
      signal: AbortSignal.timeout(DASHBOARD_PEER_TIMEOUT_MS),
      maxBytes: MAX_DASHBOARD_RESPONSE_BYTES,
    });
    return status === 200 ? JSON.parse(body) : null;
  } catch {
    return null;
  }
}
