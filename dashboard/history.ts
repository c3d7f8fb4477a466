/** Merges the histories of the nodes' requests, including nodes that are down. It doesn't use the DOM. */
import type { NodeHistory } from '../src/service/statistics/cluster-history.ts';
import type { Point } from './model.ts';

const COUNTS = ['counted', 'pending', 'rejected', 'failed', 'reads'] as const;
const IDLE = { counted: 0, pending: 0, rejected: 0, failed: 0, reads: 0, timed: 0, totalMs: 0 };

/** The response of `GET /dashboard/history`. */
export interface History {
  readonly intervalMs: number;
  readonly nodes: readonly NodeHistory[];
}

/**
 * The cluster's history as rates, oldest first, ending at the monotonic time `now`. Samples are aligned by their age, so
 * clocks that differ don't shift them.
 */
export function mergeHistories({ intervalMs, nodes }: History, now: number): Point[] {
  const sums = new Map<number, typeof IDLE>();
  for (const { ageMs, samples } of nodes) {
    const latest = Math.round(ageMs / intervalMs);
    for (const sample of samples) {
      const age = latest + Math.round(((samples.at(-1)?.time ?? 0) - sample.time) / intervalMs);
      const sum = sums.get(age) ?? { ...IDLE };
      for (const kind of COUNTS) sum[kind] += (1_000 * sample[kind]) / intervalMs;
      const decided = sample.latencyMs === null ? 0 : sample.counted + sample.rejected;
      sum.timed += decided;
      sum.totalMs += decided * (sample.latencyMs ?? 0);
      sums.set(age, sum);
    }
  }
  const oldest = Math.max(0, ...sums.keys());
  // Age 0 is left out: the nodes' intervals don't end together, so only some of them have reported the latest one.
  return Array.from({ length: oldest }, (_, index) => {
    const age = oldest - index;
    const { timed, totalMs, ...rates } = sums.get(age) ?? IDLE;
    const latency = timed === 0 ? null : totalMs / timed / 1_000;
    return { ...rates, at: now - age * intervalMs, latency, p99: null };
  });
}
