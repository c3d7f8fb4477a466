import type { Clock } from './clock.ts';
import { RETRIES_PER_REPLY, RETRIES_PER_SECOND, RETRY_BUDGET } from './limits.ts';

/** Limits the retries of requests that were shed, so that they don't multiply an overload. It is a token bucket, as in gRFC A6. */
export class RetryBudget {
  readonly #clock: Clock;
  #tokens = RETRY_BUDGET;
  #refilledAt: number;

  constructor(clock: Clock) {
    this.#clock = clock;
    this.#refilledAt = clock.monotonic();
  }

  /** Whether one retry may be sent now. */
  take(): boolean {
    const now = this.#clock.monotonic();
    this.#add(((now - this.#refilledAt) / 1_000) * RETRIES_PER_SECOND);
    this.#refilledAt = now;
    if (this.#tokens < 1) return false;
    this.#tokens -= 1;
    return true;
  }

  /** A retry that isn't shed is free, so that all calls can leave one overloaded node. */
  refund(): void {
    this.#add(1);
  }

  /** Call this for each request that a node has served. */
  served(): void {
    this.#add(RETRIES_PER_REPLY);
  }

  #add(tokens: number): void {
    this.#tokens = Math.min(RETRY_BUDGET, this.#tokens + tokens);
  }
}
