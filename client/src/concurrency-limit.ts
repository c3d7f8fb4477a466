import { CONCURRENCY_BATCH_SHARE, CONCURRENCY_PER_REPLY, MIN_CONCURRENCY, OVERLOAD } from './limits.ts';

/**
 * How many batched attempts one node gets at a time, like TCP's congestion window (RFC 5681, section 3.1). A node can't shed a flood
 * for free, and finishes even the attempts that have timed out. So the excess waits in the client, where it is never in doubt.
 *
 * In an overload, the limit falls to the attempts that are still in flight. Halving it would take many clients too long.
 */
export class ConcurrencyLimit {
  inFlight = 0;
  #limit = Infinity;
  /** The counters whose attempts have failed since `#failingSince`, which is on the `performance.now()` clock. */
  readonly #failing = new Set<string>();
  #failingSince = -Infinity;

  /** How many more attempts may be sent. */
  get room(): number {
    return Math.floor(this.#limit) - this.inFlight;
  }

  /** Whether enough of `queued` attempts fit. Otherwise, each reply would release a request of its own. */
  fitsBatch(queued: number): boolean {
    return this.room >= Math.min(queued, CONCURRENCY_BATCH_SHARE * this.#limit);
  }

  served(): void {
    this.#limit += CONCURRENCY_PER_REPLY;
  }

  /** Call this when an attempt that counts as in flight is shed or times out. */
  failed(counter: string): void {
    const now = performance.now();
    if (now - this.#failingSince >= OVERLOAD.withinMs) {
      this.#failing.clear();
      this.#failingSince = now;
    }
    if (this.#failing.size < OVERLOAD.counters && this.#failing.add(counter).size < OVERLOAD.counters) return;
    this.#limit = Math.max(MIN_CONCURRENCY, Math.min(this.#limit, this.inFlight - 1));
  }
}
