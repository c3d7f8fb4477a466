import { BACKLOG_MARGIN, MAX_PER_COUNTER } from './limits.ts';
import { Queues, type Waiting } from './queue.ts';

/**
 * Calls that share their limits. If they arrive faster than they can be sent, each would leave the queue just before its
 * deadline, time out, and still be applied. So a lane with a backlog gives up on those that are unlikely to finish.
 */
export class Lane {
  /** The calls that are pending. */
  calls = 0;
  /** A call that a node has shed keeps its place while it backs off. */
  readonly counters = new Queues(MAX_PER_COUNTER);
  /** How long the latest attempt took, whether or not it succeeded. */
  latestMs = 0;
  #expectedMs = 0;
  readonly #timeoutMs: number;

  constructor(timeoutMs: number) {
    this.#timeoutMs = timeoutMs;
  }

  /** `earlierMs` is what `latestMs` was before this attempt. One slow round, as in a failover, says nothing about the next. */
  record(durationMs: number, earlierMs: number): void {
    this.latestMs = durationMs;
    this.#expectedMs = Math.min(durationMs, earlierMs);
  }

  /** Whether to give up on a call that leaves `queue` with `leftMs` until its deadline. */
  isLate(leftMs: number, queue: Waiting = this.counters): boolean {
    // A call that has hardly waited is always sent, which corrects an outdated estimate.
    const neededMs = Math.min(BACKLOG_MARGIN * this.#expectedMs, 0.75 * this.#timeoutMs);
    if (leftMs >= neededMs || queue.length < MAX_PER_COUNTER) return false;
    // In a single burst, the calls behind this one have no better chance.
    const hasReplacement = queue.lastQueuedAt + this.#timeoutMs - performance.now() >= neededMs;
    return hasReplacement || leftMs < this.#expectedMs;
  }
}
