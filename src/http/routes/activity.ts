/** The routes that help in an incident: the busiest counters, one counter's details, and the node's recent history. */

import type { Top, UpperBounds } from '../../api/activity.ts';
import type { Read, Result } from '../../api/execute.ts';
import type { Metrics } from '../../api/metrics.ts';
import type { Address } from '../../cluster/configuration.ts';
import { held } from '../../counter/hold-groups.ts';
import { isMeterOf, type Limit, type Meter } from '../../counter/meters.ts';
import { expiresAt, NOTHING, type Value, valueAt } from '../../counter/value.ts';
import { DEFAULT_TOP, HISTORY_INTERVAL_MS, MAX_TOP, TOP_WINDOW_MS } from '../../limits.ts';
import { activityDocs } from '../openapi/activity.ts';
import { pageLimit } from '../query.ts';
import { jsonResponse } from '../response.ts';
import type { Route } from '../route.ts';
import { spanOf } from './parameters.ts';
import { quotaOf, remainingIn, type Usage } from './quotas.ts';
import { heldOf, localReadResponse } from './values.ts';

const LIMIT = pageLimit(MAX_TOP, DEFAULT_TOP, 'The maximum number of counters per list.');

export const activityRoutes: readonly Route[] = [
  {
    method: 'GET',
    path: '/counter/{name}/details',
    summary: "Read a counter's TTL, holds and limits",
    permission: 'read',
    docs: activityDocs.details,
    async handle({ app: { execute, service, metrics }, name }) {
      const result = await new Promise<Result<'local read'>>((done) =>
        execute({ type: 'local read', counter: name }, done),
      );
      const response = localReadResponse(name, service, result);
      if (result.type !== 'read') return response;
      return jsonResponse(detailsOf(name, result, metrics.activity.boundsOf(name)), response.headers);
    },
  },
  {
    method: 'GET',
    path: '/top',
    summary: 'List the hottest and the most rejected counters',
    permission: 'token',
    parameters: [LIMIT],
    docs: activityDocs.top,
    handle({ app, client, args }) {
      const top = app.metrics.activity.top(args.get(LIMIT) ?? DEFAULT_TOP, (name) =>
        client.may('read', name),
      );
      return jsonResponse(topReport(app.service.self, top, client.readablePrefixes()));
    },
  },
  {
    method: 'GET',
    path: '/status/history',
    summary: "Get the node's request counts for the last ten minutes",
    permission: 'token',
    docs: activityDocs.history,
    handle: ({ app }) => jsonResponse(historyOf(app.metrics)),
  },
];

export function historyOf({ history }: Metrics) {
  return { intervalMs: HISTORY_INTERVAL_MS, samples: history.samples };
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
