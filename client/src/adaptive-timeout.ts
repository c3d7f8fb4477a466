import { LATENCY_MARGIN } from './limits.ts';

/**
 * A timeout that follows a node's slowest recent response. All-or-nothing requests queue at a busy counter, and the node finishes
 * even those that were abandoned. So retrying them at another node would multiply the counter's load, until none succeeds in time.
 */
export class AdaptiveTimeout {
  #ms = 0;
  /** A sample expires, so that failover is quick again once the queue has drained. */
  #until = 0;
  #respondedAt = 0;

  /** Until when an attempt that was sent at `start` may wait. All times are on the `performance.now()` clock. */
  endOf(start: number, deadline: number): number {
    if (performance.now() >= this.#until) return start;
    // Half of the time is kept for another node, unless this one keeps responding.
    const halfMs = (deadline - start) / 2;
    return Math.min(start + this.#ms, Math.max(start + halfMs, this.#respondedAt + halfMs / 2), deadline);
  }

  /** Call this when such an attempt gets its response. */
  record(start: number, deadline: number): void {
    const now = performance.now();
    // The attempt would have timed out if this process had not been paused.
    if (now >= deadline) return;
    this.#respondedAt = now;
    const ms = LATENCY_MARGIN * (now - start);
    if (now + ms > this.#until) [this.#ms, this.#until] = [ms, now + ms];
  }
}
