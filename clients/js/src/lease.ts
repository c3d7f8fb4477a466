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

export async function timed<T>(write: (onSend: () => void) => Promise<T>): Promise<Timing & { result: T }> {
  const start = performance.now();
  let sentAt: number | undefined;
  const result = await write(() => {
    sentAt ??= performance.now();
  });
  return { result, sentAt: sentAt ?? start, latencyMs: performance.now() - start };
}

/** A hold that a job has placed. */
export interface Placed extends HoldRef {
  readonly amount: bigint;
}

/** Extends the hold of a job until it is stopped. Times are on the `performance.now()` clock. */
export class Lease {
  readonly hold: Placed;
  readonly #holds: Holds;
  readonly #minTtlMs: number;
  #renewedAt: number;
  #ttlMs: number;
  /** That of the last successful write. */
  #latencyMs: number;
  /** Changes with each extension, and when the lease stops. */
  #generation = 0;
  #lost: AbortController | null = null;
  #next: ReturnType<typeof setTimeout> | undefined;
  #expiry: ReturnType<typeof setTimeout> | undefined;

  constructor(holds: Holds, hold: Placed, ttlMs: number, { sentAt, latencyMs }: Timing) {
    this.hold = hold;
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
    return performance.now() >= this.#renewedAt + this.#intervalMs;
  }

  /** For the next write to this hold. */
  get schedule(): Schedule {
    return { dueAt: this.expiresAt - this.#intervalMs };
  }

  /** Sets what to abort once the hold may no longer be live. */
  watch(lost: AbortController | null): void {
    this.#lost = lost;
    clearTimeout(this.#expiry);
    if (lost === null) return;
    const reason = 'the hold could not be extended, and may have expired';
    this.#expiry = at(this.expiresAt, () => lost.abort(new QuorateError('no-response', reason)));
  }

  /** Cancels the next extension, even if it is queued. */
  stop(): void {
    this.#generation += 1;
    clearTimeout(this.#next);
  }

  /** Replaces the next extension with one that starts now. */
  async extend(): Promise<void> {
    this.stop();
    const generation = this.#generation;
    const isCanceled = () => this.#generation !== generation;
    // If requests are slow, a longer TTL both survives the delay and lowers the load.
    const safeMs = Math.min(Math.ceil(LATENCIES_PER_TTL * this.#latencyMs), HOLD_TTL_MS);
    const ttlMs = Math.max(this.#minTtlMs, safeMs);
    const start = performance.now();
    try {
      const { sentAt, latencyMs } = await timed((onSend) =>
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
    this.#next = at(time, () => this.extend().catch(() => {}));
  }
}

function at(time: number, action: () => void): ReturnType<typeof setTimeout> {
  return setTimeout(action, Math.max(0, time - performance.now()));
}
