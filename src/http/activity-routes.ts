/** The routes that help in an incident: the busiest counters, one counter's details, and the node's recent history. */
import type Router from '@koa/router';
import type { Top, UpperBounds } from '../api/activity.ts';
import type { Read, Result } from '../api/execute.ts';
import type { Metrics } from '../api/metrics.ts';
import type { Address } from '../cluster/configuration.ts';
import { held } from '../counter/hold-groups.ts';
import { isMeterOf, type Limit, type Meter } from '../counter/meters.ts';
import { expiresAt, NOTHING, type Value, valueAt } from '../counter/value.ts';
import { DEFAULT_TOP, HISTORY_INTERVAL_MS, MAX_TOP, TOP_WINDOW_MS } from '../limits.ts';
import { type Answer, type Headers, heldOf, respond } from './answer.ts';
import { demand } from './authenticator.ts';
import { answerOf, type RouteOptions } from './counter-routes.ts';
import { parametersOf, spanOf } from './parameters.ts';
import { quotaOf, remainingIn, type Usage } from './quotas.ts';
import { decodeName, pageLimit, targetOf } from './target.ts';

const DETAILS_PATH = /^\/counter\/([^/]+)\/details$/;

export function mountActivity(router: Router, { api, authenticator }: RouteOptions, metrics: Metrics): void {
  const { activity, history } = metrics;
  router.get('/top', (ctx) => {
    const client = authenticator.clientFrom(ctx.req);
    const parameters = parametersOf(targetOf(ctx.url).query, ['limit']);
    const limit = parameters.has('limit') ? pageLimit(parameters, MAX_TOP) : DEFAULT_TOP;
    const top = activity.top(limit, (name) => client.may('read', name));
    respond(ctx, jsonAnswer(topReport(api.service.self, top, client.readablePrefixes())));
  });
  router.get('/status/history', (ctx) => {
    respond(ctx, jsonAnswer({ intervalMs: HISTORY_INTERVAL_MS, samples: history.samples }));
  });
  router.get(DETAILS_PATH, async (ctx) => {
    const counter = decodeName(ctx.captures?.[0] ?? '');
    demand(authenticator.clientFrom(ctx.req), 'read', counter);
    const request = { type: 'local read', counter } as const;
    const result = await new Promise<Result<'local read'>>((done) => api.execute(request, done));
    const answer = answerOf(request, result, api.service);
    if (result.type !== 'read') respond(ctx, answer);
    else respond(ctx, jsonAnswer(detailsOf(counter, result, activity.boundsOf(counter)), answer.headers));
  });
}

/** The text form is JSON too. */
function jsonAnswer(json: Answer['json'], headers: Headers = {}): Answer {
  return {
    status: 200,
    headers,
    json,
    get text() {
      return `${JSON.stringify(json, null, 2)}\n`;
    },
  };
}

function topReport(node: Address | null, { hottest, rejected }: Top, prefixes: readonly string[]) {
  return {
    node,
    windowMs: TOP_WINDOW_MS,
    hottest: hottest.counters,
    rejected: rejected.counters,
    unlisted: { hottest: hottest.unlisted, rejected: rejected.unlisted },
    prefixes,
  };
}

/** The response of `GET /top`. */
export type TopReport = ReturnType<typeof topReport>;

function detailsOf(name: string, { vote, time }: Read, bounds: UpperBounds | null) {
  const value = valueAt(vote?.state ?? NOTHING, time);
  const until = (end: number | null) => (end === null ? null : Math.max(0, Math.ceil(end - time)));
  const describe = (type: Meter['type'] | 'max', usage: Usage, knowsMax: boolean) => ({
    type,
    policy: usage.policy,
    used: `${usage.used}`,
    held: `${usage.held}`,
    resetsInMs: until(usage.resetsAt),
    max: knowsMax ? `${usage.max}` : null,
    remaining: knowsMax ? `${remainingIn(usage)}` : null,
  });
  const meters = value.meters.map((meter) => {
    const max = bounds?.limits.find((limit) => isMeterOf(meter, limit))?.max;
    return describe(meter.type, quotaOf(limitOf(meter, max ?? 0n), value, time), max !== undefined);
  });
  const ofMax = bounds === null ? null : usageOfMax(value, bounds, time);
  return {
    name,
    value: `${value.total}`,
    exists: value.exists,
    ttlMs: until(expiresAt(value, time)),
    held: heldOf(value),
    holds: { count: value.holds?.groups.reduce((sum, { count }) => sum + count, 0) ?? 0 },
    meters: ofMax === null ? meters : [describe('max', ofMax, true), ...meters],
  };
}

/** The response of `GET /counter/NAME/details`. */
export type Details = ReturnType<typeof detailsOf>;

/** The limit that `meter` measures. A meter stores everything about it but `max`. */
function limitOf({ type, id, ends, count }: Meter, max: bigint): Limit {
  if (typeof id === 'string') return { type: 'calendar', max, calendar: id, ends: [ends, ends] };
  return type === 'bucket' ? { type, max, length: id, count } : { type: 'window', max, length: id };
}

/** A `max` has no meter, because it bounds the value itself. */
function usageOfMax(value: Value, { max, expiry }: UpperBounds, now: number): Usage | null {
  const { total, exists, holds } = value;
  if (max === null || (!exists && holds === null)) return null;
  const policy = expiry?.type === 'window' ? spanOf(expiry.time) : 'total';
  return { policy, max, used: total, held: held(holds, 'up'), resetsAt: expiresAt(value, now) };
}
