/** A node's recent request counts per interval, so that a chart has something to show when it is opened. */
import { HISTORY_INTERVAL_MS } from '../../base/limits.ts';

/** The range of `GET /status/history`. */
export const HISTORY_MS = 600_000;

interface Counts {
  readonly counted: number;
  /** Increments that were recorded, to be counted when a majority is reachable. */
  readonly pending: number;
  readonly rejected: number;
  /** Writes that were not applied, or whose outcome is unknown. */
  readonly failed: number;
  /** Reads that returned a value. */
  readonly reads: number;
}

/** Cumulative since the node started. */
export interface ActivityTotals extends Counts {
  /** The writes that a majority decided, and the sum of their latencies. */
  readonly decided: number;
  readonly decidedSeconds: number;
}

export interface Sample extends Counts {
  /** The end of the interval, as Unix time in milliseconds. */
  readonly time: number;
  /** The mean latency of the writes that a majority decided, or null. Fast failures would make an outage look healthy. */
  readonly latencyMs: number | null;
}

export class ActivityHistory {
  /** Oldest first. */
  readonly samples: Sample[] = [];
  #last: ActivityTotals | null = null;

  /** Ends an interval. Call this every HISTORY_INTERVAL_MS. */
  add(time: number, totals: ActivityTotals): void {
    const last = this.#last;
    this.#last = totals;
    const added = (key: keyof ActivityTotals) => totals[key] - (last?.[key] ?? 0);
    const decided = added('decided');
    this.samples.push({
      time,
      counted: added('counted'),
      pending: added('pending'),
      rejected: added('rejected'),
      failed: added('failed'),
      reads: added('reads'),
      latencyMs: decided === 0 ? null : Math.round((1e6 * added('decidedSeconds')) / decided) / 1_000,
    });
    if (this.samples.length > HISTORY_MS / HISTORY_INTERVAL_MS) this.samples.shift();
  }
}
