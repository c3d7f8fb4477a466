/**
 * Serves the dashboard. The browser may not be able to reach other nodes, so this node queries them on its
 * behalf, and the page shows the cluster from this node's point of view.
 */
import type { Agent } from 'node:http';
import {
  DEFAULT_TOP,
  HISTORY_INTERVAL_MS,
  MAX_DASHBOARD_RESPONSE_BYTES,
  QUERY_ROUND_TRIPS,
  sharesOf,
} from '../../../base/limits.ts';
import { httpRequest } from '../../../base/net/http-client.ts';
import { Pool } from '../../../base/overload/pool.ts';
import { peerUrl } from '../../../consensus/index.ts';
import type { Top } from '../../../service/statistics/activity.ts';
import { mergeRankings, type Ranked } from '../../../service/statistics/top.ts';
import { HttpProblem } from '../errors.ts';
import type { Parameter } from '../query.ts';
import { fileResponse, type Headers, type HttpResponse } from '../response.ts';
import { type App, type Call, perApp, type Route } from '../route.ts';
import type { TopReport } from './activity.ts';
import { DASHBOARD_FILES, dashboardFile } from './dashboard-files.ts';
import { LIST_PARAMETERS, PREFIX, serveList } from './lists.ts';
import { statusOf } from './status.ts';

/** Dashboard queries that one node forwards to its peers at once. Each takes a connection to every peer. */
export const MAX_CONCURRENT_DASHBOARD_QUERIES = 32;
/** The length of the dashboard's lists of the hottest and the most rejected counters. */
export const DASHBOARD_TOP = 5;

/** The only paths that a node queries on another's behalf. Its connections are trusted with more, such as `/peer/`. */
const RELAYED_PATH =
  /^\/(?:status|top|(?:counters|dashboard\/rejections)\?.*|counter\/[\w%.!~*'()-]+\/details|dashboard\/rejections\/[\w%.!~*'()-]+)$/;

/** Allows only same-origin resources, and forbids framing. */
const SECURITY: Headers = {
  'Content-Security-Policy':
    "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; " +
    "base-uri 'none'; form-action 'none'; frame-ancestors 'none'",
  'X-Content-Type-Options': 'nosniff',
};

function fileRoute(path: string, name: string): Route {
  const handle = async () => {
    const { type, text } = await dashboardFile(name);
    return fileResponse(type, text, SECURITY);
  };
  return {
    method: 'GET',
    path,
    summary: 'Get a file of the dashboard',
    permission: 'token',
    docs: 'unlisted',
    handle,
  };
}

export function textParameter(name: string, description: string): Parameter<string> {
  return { name, parse: (text) => text, description, schema: { type: 'string' } };
}

const TO = textParameter('to', 'The address of the member to query.');
const PATH = textParameter('path', 'The path and query to request from it.');

export const dashboardRoutes: readonly Route[] = [
  { ...fileRoute('/', 'page.html'), accepts: 'text/html' },
  ...DASHBOARD_FILES.map((name) => fileRoute(`/dashboard/${name}`, name)),
  {
    method: 'GET',
    path: '/dashboard/nodes',
    summary: 'Get the status of all nodes',
    permission: 'token',
    docs: 'unlisted',
    async handle(call) {
      // Query the peers first, so that the local status reflects any link that drops in the meantime.
      const others = await queryPeers(call, '/status');
      return onlyJson({ own: statusOf(call.app.service, call.app.metrics), others });
    },
  },
  {
    method: 'GET',
    path: '/dashboard/counters',
    summary: 'List counters on all nodes',
    permission: 'read',
    scope: PREFIX,
    parameters: LIST_PARAMETERS,
    docs: 'unlisted',
    async handle(call) {
      // The page compares the nodes, so it also shows those that are behind.
      const own = await serveList(call, { allowsStale: true });
      if (own.status !== 200) return { ...own, form: 'json' };
      return onlyJson({ own: own.json, others: await queryPeers(call, `/counters?${call.raw.query}&stale`) });
    },
  },
  {
    method: 'GET',
    path: '/dashboard/history',
    summary: 'Get the recent request counts of all nodes',
    permission: 'token',
    docs: 'unlisted',
    handle: ({ app }) => onlyJson({ intervalMs: HISTORY_INTERVAL_MS, nodes: app.metrics.clusterHistory.all }),
  },
  {
    method: 'GET',
    path: '/dashboard/top',
    summary: 'List the hottest and the most rejected counters of all nodes',
    permission: 'token',
    docs: 'unlisted',
    async handle(call) {
      const { app, client } = call;
      const own = app.metrics.activity.top(DEFAULT_TOP, (counter) => client.may('read', counter));
      const peers = Object.values(await queryPeers(call, '/top'));
      return onlyJson(clusterTop(own, peers, client.readablePrefixes()));
    },
  },
  {
    method: 'GET',
    path: '/dashboard/details/{name}',
    summary: "Read a counter's details on the other nodes",
    permission: 'read',
    docs: 'unlisted',
    handle: async (call) =>
      onlyJson(await queryPeers(call, `/counter/${encodeURIComponent(call.name)}/details`)),
  },
  {
    method: 'GET',
    path: '/dashboard/relay',
    summary: "Query a member on another's behalf",
    permission: 'token',
    parameters: [TO, PATH],
    docs: 'unlisted',
    handle: async (call) => onlyJson(await queriesOf(call.app).relay(call)),
  },
];

const queriesOf = perApp(peerQueries);

export function queryPeers(call: Call, path: string): Promise<object> {
  return queriesOf(call.app).queryAll(path, call);
}

/** The queries forward the browser's token, so the responses reveal no more than a direct request would. */
function peerQueries({ service, agent, peerTimeoutMs }: App) {
  const pool = new Pool('concurrent dashboard queries', sharesOf(MAX_CONCURRENT_DASHBOARD_QUERIES));
  const peers = () => service.configuration().nodes.filter(({ address }) => address !== service.self);

  function fetchAll(urls: readonly (string | null)[], { client, raw }: Call): Promise<unknown[]> {
    const refusal = pool.acquire(client);
    if (refusal !== null)
      throw new HttpProblem('unavailable', refusal.reason, { headers: { 'Retry-After': '1' } });
    const { authorization } = raw.fields.headers;
    const travel = QUERY_ROUND_TRIPS * service.farthest;
    const timeout = peerTimeoutMs + travel;
    return Promise.all(
      urls.map((url) =>
        url === null ? null : fetchJson(agent, url, authorization, service.clock.timeout(timeout)),
      ),
    ).finally(() => pool.release(client));
  }

  return {
    /** Sends a GET for `path` to all reachable peers, by the same route as this node's other messages. */
    async queryAll(path: string, call: Call): Promise<object> {
      const others = peers();
      const urls = others.map(({ address: to, reachableSince, via }) => {
        if (reachableSince === undefined) return null;
        if (via === undefined) return peerUrl(to, path);
        return peerUrl(via, `/dashboard/relay?${new URLSearchParams({ to, path })}`);
      });
      const responses = await fetchAll(urls, call);
      const byAddress = new Map<string, unknown>();
      // A member may have moved to the address of a dead one.
      for (const [index, { address }] of others.entries())
        byAddress.set(address, byAddress.get(address) ?? responses[index]);
      return Object.fromEntries(byAddress);
    },

    /** Queries one peer for a node whose direct link to it is broken. */
    async relay(call: Call): Promise<object> {
      const [to, path] = [call.args.get(TO) ?? '', call.args.get(PATH) ?? ''];
      if (!RELAYED_PATH.test(path) || !peers().some(({ address }) => address === to))
        throw new HttpProblem('not-found', 'only dashboard queries to other members are relayed');
      const [response] = await fetchAll([peerUrl(to, path)], call);
      if (!response) throw new HttpProblem('unavailable', `${to} did not respond`);
      return response;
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

export function onlyJson(json: object): HttpResponse {
  return { status: 200, headers: {}, text: '', json: { ...json }, form: 'json' };
}

/** Null unless the peer returns JSON with status 200 in time. */
async function fetchJson(
  agent: Agent,
  url: string,
  authorization: string | undefined,
  signal: AbortSignal,
): Promise<unknown> {
  try {
    const { status, body } = await httpRequest(url, {
      agent,
      headers: { accept: 'application/json', authorization },
      signal,
      maxBytes: MAX_DASHBOARD_RESPONSE_BYTES,
    });
    return status === 200 ? JSON.parse(body) : null;
  } catch {
    return null;
  }
}
