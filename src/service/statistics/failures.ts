/** The writes that this node could not commit lately, by cause, so that `quorate status` can lead with what clients experience. */
import { HISTORY_INTERVAL_MS } from '../../base/limits.ts';
import type { Result } from '../api/execute.ts';
import { lacksKey } from '../api/reasons.ts';

/** Long enough to run `quorate status` after seeing an error, and short enough that a recovery shows soon. */
export const RECENT_FAILURES_MS = 10_000;

/** `unconfirmed` is a write that got a 202 or a 520. `unavailable` is a 503 for any cause that is not listed. */
export const FAILURE_CAUSES = [
  'overloaded',
  'plan-unknown',
  'too-many-keys',
  'unavailable',
  'unconfirmed',
] as const;
export type FailureCause = (typeof FAILURE_CAUSES)[number];
type Counts = Record<FailureCause, number>;

/** Null if the write was decided, or if it failed by the client's own mistake, such as a reused key. */
export function causeOfFailure(result: Result): FailureCause | null {
  switch (result.type) {
    case 'recorded':
    case 'unknown':
    case 'unfinished':
      return 'unconfirmed';
    case 'unavailable':
      if (result.policyError !== undefined)
        return result.policyError === 'plan-unknown' ? 'plan-unknown' : null;
      return result.isOverloaded ? 'overloaded' : 'unavailable';
    default:
      return lacksKey(result) ? 'too-many-keys' : null;
  }
}

export const byCause = (count: (cause: FailureCause) => number) =>
  Object.fromEntries(FAILURE_CAUSES.map((cause) => [cause, count(cause)])) as Counts;

export class RecentFailures {
  #current = byCause(() => 0);
  /** Oldest first. The last one is `#current`. */
  readonly #intervals = [this.#current];

  add(cause: FailureCause, writes: number): void {
    this.#current[cause] += writes;
  }

  /** Call this every HISTORY_INTERVAL_MS. */
  rotate(): void {
    this.#current = byCause(() => 0);
    if (this.#intervals.push(this.#current) > RECENT_FAILURES_MS / HISTORY_INTERVAL_MS)
      this.#intervals.shift();
  }

  /** The number of writes within the last RECENT_FAILURES_MS. */
  count(cause: FailureCause): number {
    return this.#intervals.reduce((sum, interval) => sum + interval[cause], 0);
  }
}
