/**
 * Congestion control. A node can't shed a flood for free, and finishes even the attempts that have timed out. So in an overload,
 * the excess waits in the client, where it is never in doubt. Times are on the monotonic clock.
 */
import type { Clock } from './clock.ts';
import { CONCURRENCY_BATCH_SHARE, CONCURRENCY_PER_REPLY, CONGESTION, MIN_CONCURRENCY } from './limits.ts';

/** Detects that the cluster is overloaded. A node must say so, because a slow disk or link causes timeouts at any load. */
export class Congestion {
  readonly #clock: Clock;
  #until = 0;
  /** A moving average. */
  #failedShare = 0;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  get isActive(): boolean {
    return this.#clock.monotonic() < this.#until;
  }

  served(): void {
    this.#failedShare -= this.#failedShare / CONGESTION.attempts;
  }

  /** Call this when an attempt is shed or times out. Returns whether that is due to congestion. */
  failed(isShed: boolean): boolean {
    this.#failedShare += (1 - this.#failedShare) / CONGESTION.attempts;
    if (this.#failedShare < (this.isActive ? CONGESTION.lastingShare : CONGESTION.initialShare)) return false;
    if (isShed) this.#until = this.#clock.monotonic() + CONGESTION.ms;
    return this.isActive;
  }
}

/** How many attempts one node gets at a time during congestion, like TCP's congestion window (RFC 5681, section 3.1). */
export class ConcurrencyLimit {
  inFlight = 0;
  #limit = Infinity;
  readonly #congestion: Congestion;

  constructor(congestion: Congestion) {
    this.#congestion = congestion;
  }

  /** How many more attempts may be sent. */
  get room(): number {
    if (this.#limit < Infinity && !this.#congestion.isActive) this.#limit = Infinity;
    return Math.floor(this.#limit) - this.inFlight;
  }

  /** Whether enough of `queued` attempts fit. Otherwise, each reply would release a request of its own. */
  fitsBatch(queued: number): boolean {
    return this.room >= Math.min(queued, CONCURRENCY_BATCH_SHARE * this.#limit);
  }

  served(): void {
    this.#congestion.served();
    this.#limit += CONCURRENCY_PER_REPLY;
  }

  /** The limit falls to the other attempts in flight. With many clients, halving it would take too many round trips. */
  failed(isShed: boolean): void {
    if (this.#congestion.failed(isShed))
      this.#limit = Math.max(MIN_CONCURRENCY, Math.min(this.#limit, this.inFlight - 1));
  }
}
