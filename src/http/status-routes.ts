/** Status, metrics and health check routes. */
import type Router from '@koa/router';
import type { Metrics, ProtocolMetrics } from '../api/metrics.ts';
import type { NodeService } from '../api/service.ts';
import { VERSION_NAMES } from '../counter/version.ts';
import { BUILD } from '../observe/build.ts';
import { BOUNDS, EXPOSITION, exposition, type Histogram } from '../observe/prometheus.ts';
import { type Answer, readinessAnswer, respond } from './answer.ts';
import { metricsOf, TZDATA, tlsMetrics } from './metrics.ts';

/** The node's status. Counts are cumulative since it started. */
export function statusOf(service: NodeService, { http, redis, flushTimes, journalBytes, disk }: Metrics) {
  const sum = (of: (served: ProtocolMetrics) => number) => of(http) + of(redis);
  const times = (of: (served: ProtocolMetrics) => Histogram) =>
    of(http).counts.map((count, bucket) => count + (of(redis).counts[bucket] ?? 0));
  const { ready, reason, claimedBy, rejectedBy } = service.readiness();
  return {
    node: service.self,
    version: BUILD.version,
    clusterVersion: VERSION_NAMES[service.clusterVersion],
    tzdata: TZDATA,
    started: new Date(performance.timeOrigin).toISOString(),
    /** In seconds. */
    uptime: performance.now() / 1_000,
    ready,
    reason,
    claimedBy,
    rejectedBy,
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
    disk,
  };
}

export type Status = ReturnType<typeof statusOf>;

export function mountStatus(
  router: Router,
  service: NodeService,
  metrics: Metrics,
  certificateExpiry: () => Date | null,
): void {
  router.get('/livez', (ctx) => {
    respond(ctx, { status: 200, headers: {}, text: 'ok', json: { alive: true } });
  });
  router.get('/readyz', (ctx) => {
    respond(ctx, readinessAnswer(service.readiness()));
  });
  router.get('/status', (ctx) => {
    const json = statusOf(service, metrics);
    respond(ctx, {
      status: 200,
      headers: {},
      json,
      // Computed lazily, because dashboards poll the JSON form several times per second.
      get text() {
        return `${formatJson(json)}\n`;
      },
    });
  });
  router.get('/metrics', (ctx) => {
    const text = exposition([...metricsOf(service, metrics), ...tlsMetrics(certificateExpiry())]);
    const answer: Answer = { status: 200, headers: { 'Content-Type': EXPOSITION }, text, json: {} };
    respond(ctx, answer, 'text');
  });
}

/** Formats JSON with indentation, but keeps lists of numbers on one line. */
function formatJson(json: object): string {
  return JSON.stringify(json, null, 2).replace(/\[[\s\d.,]+\]/g, (list) => list.replace(/\s+/g, ' '));
}
