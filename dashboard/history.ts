/** Merges the histories of the nodes' requests, including nodes that are down. It doesn't use the DOM. */
import type { NodeHistory } from '../src/service/statistics/cluster-history.ts';
import type { Point } from './model.ts';

const COUNTS = ['counted', 'pending', 'rejected', 'failed', 'reads'] as const;
type Counts = Record<(typeof COUNTS)[number], number>;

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
  const sums = new Map<number, Counts & { timed: number; totalMs: number }>();
  for (const { ageMs, samples } of nodes) {
    const latest = Math.round(ageMs / intervalMs);
    for (const sample of samples) {
      const age = latest + Math.round(((samples.at(-1)?.time ?? 0) - sample.time) / intervalMs);
      const sum = sums.get(age) ?? {
        counted: 0,
        pending: 0,
        rejected: 0,
        failed: 0,
        reads: 0,
        timed: 0,
        totalMs: 0,
      };
      for (const kind of COUNTS) sum[kind] += (1_000 * sample[kind]) / intervalMs;
      const decided = sample.latencyMs === null ? 0 : sample.counted + sample.rejected;
      sum.timed += decided;
      sum.totalMs += decided * (sample.latencyMs ?? 0);
      sums.set(age, sum);
    }
  }
  // The nodes' intervals don't end together, so only some of them have reported the latest one.
  sums.delete(0);
  return [...sums]
    .sort(([a], [b]) => b - a)
    .map(([age, { timed, totalMs, ...rates }]) => ({
      ...rates,
      at: now - age * intervalMs,
      latency: timed === 0 ? null : totalMs / timed / 1_000,
      p99: null,
    }));
}
