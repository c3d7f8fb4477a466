/**
 * Serves the dashboard. The browser may not be able to reach other nodes, so this node queries them on its
 * behalf, and the page shows the cluster from this node's point of view.
 */
import type { Agent } from 'node:http';
import type { Middleware } from 'koa';
import type { Top } from '../api/activity.ts';
import type { Metrics } from '../api/metrics.ts';
import type { NodeService } from '../api/service.ts';
import { mergeRankings, type Ranked } from '../api/top.ts';
import {
  DASHBOARD_PEER_TIMEOUT_MS,
  DASHBOARD_TOP,
  DEFAULT_TOP,
  HISTORY_INTERVAL_MS,
  MAX_CONCURRENT_DASHBOARD_QUERIES,
  MAX_DASHBOARD_RESPONSE_BYTES,
} from '../limits.ts';
import { httpRequest } from '../net/http-client.ts';
import { peerUrl } from '../transport/peer-client.ts';
import type { TopReport } from './activity-routes.ts';
import { type Answer, type Headers, respond } from './answer.ts';
import { type Authenticator, demand } from './authenticator.ts';
import { dashboardFile } from './dashboard-files.ts';
import { HttpProblem } from './errors.ts';
import type { Lister } from './list-routes.ts';
import { statusOf } from './status-routes.ts';
import { decodeName, targetOf } from './target.ts';

const DIRECTORY = '/dashboard/';
const DETAILS = 'details/';
/** The only paths that a node queries on another's behalf. Its connections are trusted with more, such as `/peer/`. */
const RELAYED_PATH = /^\/(?:status|status\/history|top|counters\?.*|counter\/[\w%.!~*'()-]+\/details)$/;

/** Allows only same-origin resources, and forbids framing. */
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
  /** The HTTP agent for requests to other nodes. */
  readonly agent: Agent;
}

/** Serves `/` only to clients that accept HTML. All others get 404. */
export function dashboard(options: DashboardOptions): Middleware {
  const { service, metrics, answerList, authenticator, agent } = options;
  const { queryPeers, relay } = peerQueries(service, agent);
  return async (ctx, next) => {
    const { path, query } = targetOf(ctx.url);
    const isPage = path === '/' && ctx.req.headers.accept?.includes('text/html') === true;
    const name = isPage ? 'page.html' : path.startsWith(DIRECTORY) ? path.slice(DIRECTORY.length) : null;
    if (name === null || (ctx.method !== 'GET' && ctx.method !== 'HEAD')) return next();
    const { authorization } = ctx.req.headers;
    const file = await dashboardFile(name);
    if (file !== null) {
      const { type, text } = file;
      respond(ctx, { status: 200, headers: { ...SECURITY, 'Content-Type': type }, text, json: {} }, 'text');
    } else if (name === 'nodes') {
      // Query the peers first, so that the local status reflects any link that drops in the meantime.
      const others = await queryPeers('/status', authorization);
      respond(ctx, combined(statusOf(service, metrics), others), 'json');
    } else if (name === 'counters') {
      // The page compares the nodes, so it also shows those that are behind.
      const stale = `${query}&stale`;
      const own = await answerList(authenticator.clientFrom(ctx.req), stale);
      if (own.status !== 200) respond(ctx, own, 'json');
      else respond(ctx, combined(own.json, await queryPeers(`/counters?${stale}`, authorization)), 'json');
    } else if (name === 'history') {
      const own = { intervalMs: HISTORY_INTERVAL_MS, samples: metrics.history.samples };
      respond(ctx, combined(own, await queryPeers('/status/history', authorization)), 'json');
    } else if (name === 'top') {
      const client = authenticator.clientFrom(ctx.req);
      const own = metrics.activity.top(DEFAULT_TOP, (counter) => client.may('read', counter));
      const peers = Object.values(await queryPeers('/top', authorization));
      const json = { ...clusterTop(own, peers, client.readablePrefixes()) };
      respond(ctx, { status: 200, headers: {}, text: '', json }, 'json');
    } else if (name.startsWith(DETAILS)) {
      const counter = decodeName(name.slice(DETAILS.length));
      demand(authenticator.clientFrom(ctx.req), 'read', counter);
      const others = await queryPeers(`/counter/${encodeURIComponent(counter)}/details`, authorization);
      respond(ctx, { status: 200, headers: {}, text: '', json: { ...others } }, 'json');
    } else if (name === 'relay') {
      const json = await relay(new URLSearchParams(query), authorization);
      respond(ctx, { status: 200, headers: {}, text: '', json: { ...json } }, 'json');
    } else await next();
  };
}

/** The queries forward the browser's token, so the responses reveal no more than a direct request would. */
function peerQueries(service: NodeService, agent: Agent) {
  let inFlight = 0;
  const peers = () => service.configuration().nodes.filter(({ address }) => address !== service.self);

  function fetchAll(urls: readonly (string | null)[], authorization: string | undefined): Promise<unknown[]> {
    if (inFlight >= MAX_CONCURRENT_DASHBOARD_QUERIES)
      throw new HttpProblem('unavailable', 'too many dashboard queries are in flight', {
        headers: { 'Retry-After': '1' },
      });
    inFlight += 1;
    return Promise.all(
      urls.map((url) => (url === null ? null : fetchJson(agent, url, authorization))),
    ).finally(() => {
      inFlight -= 1;
    });
  }

  return {
    /** Sends a GET for `path` to all reachable peers, by the same route as this node's other messages. */
    async queryPeers(path: string, authorization: string | undefined): Promise<object> {
      const others = peers();
      const urls = others.map(({ address: to, reachableSince, via }) => {
        if (reachableSince === undefined) return null;
        if (via === undefined) return peerUrl(to, path);
        return peerUrl(via, `${DIRECTORY}relay?${new URLSearchParams({ to, path })}`);
      });
      const answers = await fetchAll(urls, authorization);
      return Object.fromEntries(others.map(({ address }, index) => [address, answers[index]]));
    },

    /** Queries one peer for a node whose direct link to it is broken. */
    async relay(query: URLSearchParams, authorization: string | undefined): Promise<object> {
      const [to, path] = [query.get('to') ?? '', query.get('path') ?? ''];
      if (!RELAYED_PATH.test(path) || !peers().some(({ address }) => address === to))
        throw new HttpProblem('not-found', 'only dashboard queries to other members are relayed');
      const [answer] = await fetchAll([peerUrl(to, path)], authorization);
      if (!answer) throw new HttpProblem('unavailable', `${to} did not respond`);
      return answer;
    },
  };
}

/** The response of `GET /dashboard/top`: the sum over the nodes that responded. */
export interface ClusterTop extends Record<keyof Top, readonly Ranked[]> {
  readonly nodes: number;
  readonly responding: number;
  readonly prefixes: TopReport['prefixes'];
}

function clusterTop(own: Top, peers: readonly (TopReport | null)[], prefixes: readonly string[]): ClusterTop {
  const reports = peers.filter((report) => report !== null);
  const merged = (kind: keyof Top) => {
    const others = reports.map((report) => ({ counters: report[kind], unlisted: report.unlisted[kind] }));
    return mergeRankings([own[kind], ...others], DASHBOARD_TOP).counters;
  };
  return {
    nodes: 1 + peers.length,
    responding: 1 + reports.length,
    hottest: merged('hottest'),
    rejected: merged('rejected'),
    prefixes,
  };
}

function combined(own: Answer['json'], others: object): Answer {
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
