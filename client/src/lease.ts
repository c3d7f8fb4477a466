import { HoldEnded, QuorateError } from './errors.ts';
import type { Hold, Holds } from './holds.ts';
import { EXTENSIONS_PER_TTL, HOLD_TTL_MS, LATENCIES_PER_TTL, MAX_DEFERRAL_MS } from './limits.ts';
import type { Schedule } from './write.ts';

/** Extends the hold of a job until it is stopped. Times are on the `performance.now()` clock. */
export class Lease {
  readonly hold: Hold;
  readonly #holds: Holds;
  readonly #minTtlMs: number;
  /** The TTL counts from when a request was first sent, so it ends here before it ends in the cluster. */
  #renewedAt: number;
  #ttlMs: number;
  /** How long the last successful write took, including its time in a queue. */
  #latencyMs: number;
  /** An extension that has not been sent yet. */
  #queued: Promise<void> | null = null;
  #isStopped = false;
  #lost: AbortController | null = null;
  #next: ReturnType<typeof setTimeout> | undefined;
  #expiry: ReturnType<typeof setTimeout> | undefined;

  constructor(holds: Holds, hold: Hold, ttlMs: number, placedAt: number) {
    this.hold = hold;
    this.#holds = holds;
    this.#minTtlMs = ttlMs;
    this.#renewedAt = placedAt;
    this.#ttlMs = ttlMs;
    this.#latencyMs = performance.now() - placedAt;
    this.#extendAt(placedAt + this.#intervalMs);
  }

  get #expiresAt(): number {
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
    return { dueAt: Math.min(this.#expiresAt - this.#intervalMs, performance.now() + MAX_DEFERRAL_MS) };
  }

  /** Sets what to abort once the hold may no longer be live. */
  watch(lost: AbortController | null): void {
    this.#lost = lost;
    clearTimeout(this.#expiry);
    if (lost === null) return;
    const reason = 'the hold could not be extended, and may have expired';
    this.#expiry = at(this.#expiresAt, () => lost.abort(new QuorateError('no-response', reason)));
  }

  stop(): void {
    this.#isStopped = true;
    clearTimeout(this.#next);
  }

  /** If this succeeds, the hold was live at some time after the call. */
  extend(): Promise<void> {
    clearTimeout(this.#next);
    if (this.#queued !== null) return this.#queued;
    const dequeue = () => {
      if (this.#queued === extension) this.#queued = null;
    };
    const extension = this.#send(dequeue).finally(dequeue);
    this.#queued = extension;
    return extension;
  }

  async #send(dequeue: () => void): Promise<void> {
    // If the cluster is slow, a longer TTL both survives the delay and lowers the load.
    const safeMs = Math.min(Math.ceil(LATENCIES_PER_TTL * this.#latencyMs), HOLD_TTL_MS);
    const ttlMs = Math.max(this.#minTtlMs, safeMs);
    const start = performance.now();
    let sentAt: number | undefined;
    const onSend = () => {
      sentAt ??= performance.now();
      dequeue();
    };
    try {
      await this.#holds.extend(this.hold, ttlMs, {
        ...this.schedule,
        isCanceled: () => this.#isStopped,
        onSend,
      });
    } catch (error) {
      if (error instanceof HoldEnded && this.#lost !== null) this.#lost.abort(error);
      else this.#extendAt(start + this.#intervalMs);
      throw error;
    }
    sentAt ??= start;
    this.#latencyMs = performance.now() - start;
    // An extension never shortens a hold.
    this.#ttlMs = Math.max(ttlMs, this.#expiresAt - sentAt);
    this.#renewedAt = sentAt;
    this.watch(this.#lost);
    this.#extendAt(sentAt + this.#intervalMs);
  }

  #extendAt(time: number): void {
    clearTimeout(this.#next);
    if (!this.#isStopped) this.#next = at(time, () => this.extend().catch(() => {}));
  }
}

function at(time: number, action: () => void): ReturnType<typeof setTimeout> {
  return setTimeout(action, Math.max(0, time - performance.now()));
}
