/** Status, metrics and health check routes. */

import { performance } from 'node:perf_hooks';
import { BUILD } from '../../../base/observe/build.ts';
import { BOUNDS, EXPOSITION, exposition, type Histogram } from '../../../base/observe/prometheus.ts';
import type { Readiness } from '../../../consensus/index.ts';
import type { Policy } from '../../../counter/limits/policy.ts';
import type { NodeService } from '../../../service/api/service.ts';
import { byCause, RECENT_FAILURES_MS } from '../../../service/statistics/failures.ts';
import type { Metrics, ProtocolMetrics } from '../../../service/statistics/metrics.ts';
import { nodeDocs } from '../openapi/node.ts';
import { fileResponse, type HttpResponse, problem } from '../response.ts';
import type { Route } from '../route.ts';
import { metricsOf, TZDATA, tlsMetrics } from './metrics.ts';

export const statusRoutes: readonly Route[] = [
  {
    method: 'GET',
    path: '/livez',
    summary: 'Liveness probe',
    permission: 'public',
    docs: nodeDocs.live,
    handle: () => ({ status: 200, headers: {}, text: 'ok', json: { alive: true } }),
  },
  {
    method: 'GET',
    path: '/readyz',
    summary: 'Readiness probe',
    permission: 'public',
    docs: nodeDocs.ready,
    handle: ({ app }) => readinessResponse(app.service.readiness()),
  },
  {
    method: 'GET',
    path: '/status',
    summary: 'Get the node status and statistics',
    permission: 'token',
    form: 'indented',
    docs: nodeDocs.status,
    handle: ({ app }) => statusResponse(statusOf(app.service, app.metrics)),
  },
  {
    method: 'GET',
    path: '/metrics',
    summary: 'Get Prometheus metrics',
    permission: 'token',
    docs: nodeDocs.metrics,
    handle: ({ app: { service, metrics, certificateExpiry } }) =>
      fileResponse(
        EXPOSITION,
        exposition([...metricsOf(service, metrics), ...tlsMetrics(certificateExpiry())]),
      ),
  },
];

/** The node's status. Counts are cumulative since it started. */
export function statusOf(
  service: NodeService,
  { http, redis, grpc, flushTimes, journalBytes, disk, space, policies, files, damagedData, backup }: Metrics,
) {
  const sum = (of: (served: ProtocolMetrics) => number) => of(http) + of(redis) + of(grpc);
  const times = (of: (served: ProtocolMetrics) => Histogram) =>
    of(http).counts.map(
      (count, bucket) => count + (of(redis).counts[bucket] ?? 0) + (of(grpc).counts[bucket] ?? 0),
    );
  const { ready, reason, claimedBy, rejectedBy, awaitsRepair } = service.readiness();
  return {
    node: service.self,
    version: BUILD.version,
    policies: service.policies?.digest ?? null,
    // The reason is only logged, because it can quote prefixes that this token may not read.
    policiesRejected: service.isPolicyFileRejected,
    tokensRejected: isRejected(files.tokens),
    credentialsRejected: isRejected(files.credentials),
    tzdata: TZDATA,
    started: new Date(performance.timeOrigin).toISOString(),
    /** In seconds. The system's monotonic clock starts with the process. */
    uptime: service.clock.monotonic() / 1_000,
    ready,
    reason,
    claimedBy,
    rejectedBy,
    awaitsRepair,
    damagedData: damagedData ?? undefined,
    backup: backup && {
      time: backup.time === null ? null : new Date(backup.time).toISOString(),
      /** In seconds. */
      age: backup.age,
      error: backup.error,
      lost: backup.lost,
    },
    ...service.configuration(),
    ...service.stats(),
    clock: service.clockStatus(),
    waiting: sum(({ waiting }) => waiting),
    decided: { count: sum(({ decided }) => decided), seconds: sum(({ decidedSeconds }) => decidedSeconds) },
    increments: {
      counted: sum(({ changes }) => changes.counted),
      recorded: sum(({ changes }) => changes.recorded),
      refused: sum(({ changes }) => changes.refused),
      'not-counted': sum(({ changes }) => changes['not-counted']),
      unknown: sum(({ changes }) => changes.unknown),
    },
    recentFailures: {
      seconds: RECENT_FAILURES_MS / 1_000,
      ...byCause((cause) => sum(({ recentFailures }) => recentFailures.count(cause))),
    },
    decisions: service.policies?.all.map((policy) => decisionsOf(policy, policies)) ?? [],
    reads: {
      local: sum(({ reads }) => reads.local.answered),
      linearizable: sum(({ reads }) => reads.linearizable.answered),
      failed: sum(({ reads }) => reads.local.failed + reads.linearizable.failed),
    },
    times: {
      bounds: BOUNDS,
      increments: times(({ changeTimes }) => changeTimes),
      reads: times(({ readTimes }) => readTimes),
      flushes: flushTimes.counts,
    },
    journalBytes,
    disk: { ...disk, isFull: space?.isFull === true },
  };
}

const isRejected = (file: Metrics['files'][string] | undefined) => (file ? file.isRejected : false);

/** The sum over the policy's plans. */
function decisionsOf({ name, mode }: Policy, { decisions, conflicts }: Metrics['policies']) {
  const sum = { policy: name, mode, admitted: 0, rejected: 0, 'over-limit': 0, unjudged: 0 };
  for (const counts of decisions.get(name)?.values() ?? [])
    for (const kind of ['admitted', 'rejected', 'over-limit', 'unjudged'] as const)
      sum[kind] += counts[kind] ?? 0;
  return { ...sum, conflicts: conflicts.get(name) ?? 0 };
}

export type Status = ReturnType<typeof statusOf>;

function statusResponse(json: Status): HttpResponse {
  return {
    status: 200,
    headers: {},
    json,
    // Computed lazily, because dashboards poll the JSON form several times per second.
    get text() {
      return `${formatJson(json)}\n`;
    },
  };
}

/** Formats JSON with indentation, but keeps lists of numbers on one line. */
function formatJson(json: object): string {
  return JSON.stringify(json, null, 2).replace(/\[[\s\d.,]+\]/g, (list) => list.replace(/\s+/g, ' '));
}

function readinessResponse({ ready, reason, code, rejectedBy }: Readiness): HttpResponse {
  return ready
    ? { status: 200, headers: {}, text: `${reason}\n`, json: { ready, reason } }
    : problem(code ?? 'not-ready', reason, {}, { rejectedBy });
}
