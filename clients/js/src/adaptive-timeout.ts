import type { Clock } from './clock.ts';
import { type Item, whenTimedOut } from './exchange.ts';
import { LATENCY_MARGIN, RETRY_ROUND_TRIPS } from './limits.ts';

/** The node's distance from its peers. */
interface Distance {
  /** Its round trip to the farthest, or 0 if that is unknown. */
  farthestMs(): number;
  /** Resolves with how many milliseconds that may add to a write, or with 0 if the node doesn't respond to a ping. */
  extraMs(): Promise<number>;
}

/**
 * Lets an attempt at one node outlast its timeout for as long as distance or a queue explains the wait. A retry would face the same
 * wait and add to it, because a node finishes even the requests that were abandoned. Times are on the monotonic clock.
 */
export class AdaptiveTimeout {
  readonly #clock: Clock;
  readonly #distance: Distance;
  /** From the slowest recent response. It expires, so that failover is quick again once the queue has drained. */
  #queue = { ms: 0, until: 0 };
  #respondedAt = 0;

  constructor(clock: Clock, distance: Distance) {
    this.#clock = clock;
    this.#distance = distance;
  }

  /** Call this when an attempt that was sent at `start` gets its response. Only those with several steps queue at a counter. */
  record({ sender: { steps = 1 }, deadline }: Item, start: number): void {
    if (steps === 1) return;
    const now = this.#clock.monotonic();
    // The attempt would have timed out if this process had not been paused.
    if (now >= deadline) return;
    this.#respondedAt = now;
    const ms = LATENCY_MARGIN * (now - start);
    if (now + ms > this.#queue.until) this.#queue = { ms, until: now + ms };
  }

  /** Call this when the attempt's own timeout has passed. Calls `expire` in the end, and returns a function that cancels that. */
  extend(item: Item, start: number, expire: () => void): () => void {
    const { sender, timeoutMs, deadline } = item;
    const since = this.#clock.monotonic();
    // Until the first ping has its result, the node gets the benefit of the doubt.
    let [explainedUntil, isOver, cancel] = [Infinity, false, () => {}];
    const wait = (maxMs: number) => {
      if (isOver) return;
      cancel();
      const left = this.#endOf(item, start, explainedUntil) - this.#clock.monotonic();
      isOver = left <= 0;
      if (isOver) expire();
      else cancel = whenTimedOut(this.#clock, Math.min(left, maxMs), deadline, check);
    };
    const check = async () => {
      wait(Infinity);
      if (isOver) return;
      const extraMs = explainedUntil === 0 ? 0 : await this.#distance.extraMs();
      explainedUntil = extraMs === 0 ? 0 : since - timeoutMs + (sender.steps ?? 1) * (timeoutMs + extraMs);
      // The node may fail meanwhile.
      wait(timeoutMs);
    };
    // The caller must have the returned function before `expire` runs.
    void Promise.resolve().then(check);
    return () => {
      isOver = true;
      cancel();
    };
  }

  /**
   * Half of the call's time is kept for another node, unless this one keeps responding or that is too little for a retry. Abandoning
   * the attempt would then only lose the response to a write that still counts.
   */
  #endOf({ sender: { steps = 1 }, deadline }: Item, start: number, explainedUntil: number): number {
    const queuedUntil = steps > 1 && this.#clock.monotonic() < this.#queue.until ? start + this.#queue.ms : 0;
    const end = Math.min(Math.max(explainedUntil, queuedUntil), deadline);
    const halfMs = (deadline - start) / 2;
    // A node that has failed its ping is left in any case.
    if (explainedUntil > 0 && halfMs < steps * RETRY_ROUND_TRIPS * this.#distance.farthestMs()) return end;
    return Math.min(end, Math.max(start + halfMs, Math.min(queuedUntil, this.#respondedAt + halfMs / 2)));
  }
}
