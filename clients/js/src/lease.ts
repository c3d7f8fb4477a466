import type { Clock, Timer } from './clock.ts';
import { HoldEnded, QuorateError } from './errors.ts';
import type { HoldRef, Holds } from './holds.ts';
import { EXTENSIONS_PER_TTL, HOLD_TTL_MS, LATENCIES_PER_TTL } from './limits.ts';
import type { Schedule } from './write.ts';

export interface Timing {
  /** When the first attempt left. A TTL that counts from then ends before it does in the cluster. */
  readonly sentAt: number;
  /** Includes the time in the client's queues. */
  readonly latencyMs: number;
}

export async function timed<T>(
  clock: Clock,
  write: (onSend: () => void) => Promise<T>,
): Promise<Timing & { result: T }> {
  const start = clock.monotonic();
  let sentAt: number | undefined;
  const result = await write(() => {
    sentAt ??= clock.monotonic();
  });
  return { result, sentAt: sentAt ?? start, latencyMs: clock.monotonic() - start };
}

/** A hold that a job has placed. */
export interface Placed extends HoldRef {
  readonly amount: bigint;
}

/** Extends the hold of a job until it is stopped. Times are on the monotonic clock. */
export class Lease {
  readonly hold: Placed;
  readonly #clock: Clock;
  readonly #holds: Holds;
  readonly #minTtlMs: number;
  #renewedAt: number;
  #ttlMs: number;
  /** That of the last successful write. */
  #latencyMs: number;
  /** Changes with each extension, and when the lease stops. */
  #generation = 0;
  #lost: AbortController | null = null;
  #next: Timer | undefined;
  #expiry: Timer | undefined;

  constructor(clock: Clock, holds: Holds, hold: Placed, ttlMs: number, { sentAt, latencyMs }: Timing) {
    this.hold = hold;
    this.#clock = clock;
    this.#holds = holds;
    this.#minTtlMs = ttlMs;
    this.#renewedAt = sentAt;
    this.#ttlMs = ttlMs;
    this.#latencyMs = latencyMs;
    this.#extendAt(sentAt + this.#intervalMs);
  }

  /** The hold lasts at least until then. */
  get expiresAt(): number {
    return this.#renewedAt + this.#ttlMs;
  }

  get #intervalMs(): number {
    return this.#ttlMs / EXTENSIONS_PER_TTL;
  }

  get needsExtension(): boolean {
    return this.#clock.monotonic() >= this.#renewedAt + this.#intervalMs;
  }

  /** For the next write to this hold. */
  get schedule(): Schedule {
    return { dueAt: this.expiresAt - this.#intervalMs };
  }

  /** Sets what to abort once the hold may no longer be live. */
  watch(lost: AbortController | null): void {
    this.#lost = lost;
    this.#clock.clear(this.#expiry);
    if (lost === null) return;
    const reason = 'the hold could not be extended, and may have expired';
    this.#expiry = at(this.#clock, this.expiresAt, () => lost.abort(new QuorateError('no-response', reason)));
  }

  /** Cancels the next extension, even if it is queued. */
  stop(): void {
    this.#generation += 1;
    this.#clock.clear(this.#next);
  }

  /** Replaces the next extension with one that starts now. */
  async extend(): Promise<void> {
    this.stop();
    const generation = this.#generation;
    const isCanceled = () => this.#generation !== generation;
    // If requests are slow, a longer TTL both survives the delay and lowers the load.
    const safeMs = Math.min(Math.ceil(LATENCIES_PER_TTL * this.#latencyMs), HOLD_TTL_MS);
    const ttlMs = Math.max(this.#minTtlMs, safeMs);
    const start = this.#clock.monotonic();
    try {
      const { sentAt, latencyMs } = await timed(this.#clock, (onSend) =>
        this.#holds.extend(this.hold, ttlMs, { ...this.schedule, isCanceled }, onSend),
      );
      this.#latencyMs = latencyMs;
      // An extension never shortens a hold.
      this.#ttlMs = Math.max(ttlMs, this.expiresAt - sentAt);
      this.#renewedAt = sentAt;
      this.watch(this.#lost);
    } catch (error) {
      if (error instanceof HoldEnded && this.#lost !== null) {
        this.stop();
        this.#lost.abort(error);
      }
      throw error;
    } finally {
      if (!isCanceled()) this.#extendAt(Math.max(start, this.#renewedAt) + this.#intervalMs);
    }
  }

  #extendAt(time: number): void {
    this.#next = at(this.#clock, time, () => this.extend().catch(() => {}));
  }
}

function at(clock: Clock, time: number, action: () => void): Timer {
  return clock.setTimeout(action, Math.max(0, time - clock.monotonic()));
}
