import type { Clock } from './clock.ts';
import { BACKLOG_MARGIN, BACKLOG_MARGIN_MS, MAX_HOLDS_IN_FLIGHT, MAX_PER_COUNTER } from './limits.ts';
import { Queues } from './queue.ts';

/**
 * Calls that share their limits. If they arrive faster than they can be sent, each would leave the queue just before its
 * deadline, time out, and still be applied. So a lane with a backlog gives up on those that are unlikely to finish.
 */
export class Lane {
  /** The calls that are pending. */
  calls = 0;
  /** When a write last succeeded, on the monotonic clock. */
  succeededAt = 0;
  /** When a job's write was last sent after it was due, on the same clock. */
  overdueAt = -Infinity;
  /** A call that a node has shed keeps its place while it backs off. */
  readonly counters: Queues;
  /** For all-or-nothing requests, at each of their counters. They get a place in `counters` first, so one user can't fill these. */
  readonly shared: Queues;
  /** For new holds or urgent writes, once they have their counters' places. It has a single name. */
  readonly overall: Queues;
  /** How long the latest attempt took, whether or not it succeeded. */
  latestMs = 0;
  #expectedMs = 0;
  #marginUntil = 0;
  readonly #timeoutMs: number;

  constructor(clock: Clock, timeoutMs: number) {
    this.counters = new Queues(clock, MAX_PER_COUNTER);
    this.shared = new Queues(clock, MAX_PER_COUNTER);
    this.overall = new Queues(clock, MAX_HOLDS_IN_FLIGHT);
    this.#timeoutMs = timeoutMs;
  }

  /** `earlierMs` is what `latestMs` was before this attempt. One slow round, as in a failover, says nothing about the next. */
  record(durationMs: number, earlierMs: number): void {
    this.latestMs = durationMs;
    this.#expectedMs = Math.min(durationMs, earlierMs);
  }

  /** Called when an attempt was still in flight at its call's deadline. */
  timedOut(now: number): void {
    this.#marginUntil = now + BACKLOG_MARGIN_MS;
  }

  /**
   * Whether to give up on a call that is leaving a queue, which only helps if another can take its place. `lastDeadline` is that
   * of the last call in the queue, or null if it is empty.
   */
  isLate(deadline: number, now: number, lastDeadline = this.#lastDeadline): boolean {
    const left = deadline - now;
    // A call that has hardly waited is always sent, which corrects an outdated estimate.
    const needed = Math.min(BACKLOG_MARGIN * this.#expectedMs, 0.75 * this.#timeoutMs);
    if (left >= needed || lastDeadline === null) return false;
    if (left < this.#expectedMs) return true;
    // A long queue is fine as long as its calls succeed. And in a single burst, the calls behind have no better chance.
    return now < this.#marginUntil && lastDeadline - now >= needed;
  }

  get #lastDeadline(): number | null {
    const { counters, shared, overall } = this;
    if (counters.length + shared.length + overall.length === 0) return null;
    return Math.max(counters.lastQueuedAt, shared.lastQueuedAt, overall.lastQueuedAt) + this.#timeoutMs;
  }
}
