/** One write request, and the calls that are waiting for it. */
import type { Clock, Timer } from './clock.ts';
import { NotCounted, QuorateError, Unknown } from './errors.ts';
import { PLAN_UNKNOWN, type Reply, type Request } from './reply.ts';

/** A write request without its body. */
export interface Target extends Omit<Request, 'body' | 'key' | 'sequence'> {
  /** The counter, which determines the node to try first. */
  readonly name: string;
  /**
   * What makes a retry safe. A string is an idempotency key or a hold ID that the request already carries. If it is
   * undefined, the request gets a sequence. If it is null, the request is not retried once it may have been applied.
   */
  readonly key: string | null | undefined;
  /** The client has generated the key, and shortened its retention. */
  readonly hasBriefKey?: boolean;
  /** The caller chose the key, so an earlier call may have sent the same request. */
  readonly mayRepeat: boolean;
  /** The counter doesn't store a rejection of this request, so a delayed attempt can still succeed after one. */
  readonly forgetsRejection?: boolean;
  /** Whether its route can be in a batch. */
  readonly isBatchable?: boolean;
  /** Nodes don't shed it early, so it must not wait for the writes that they do. */
  readonly isUrgent?: boolean;
  /** The counters of an all-or-nothing request, sorted and distinct. */
  readonly names?: readonly string[];
  /** It places a hold, so commits and extensions will follow. */
  readonly isNewHold?: boolean;
  readonly schedule?: Schedule | undefined;
  /** Called just before each attempt leaves. */
  readonly onSend?: (() => void) | undefined;
}

/**
 * Marks a write to the hold of a job, which must not fail because the client is busy. While it is queued, its timeout restarts
 * whenever another write of its lane succeeds. It doesn't count as a pending call, because the running jobs bound such writes.
 */
export interface Schedule {
  /** When it should be sent at the latest, on the monotonic clock. */
  readonly dueAt: number;
  /** Asked when it leaves the queue. */
  readonly isCanceled?: () => boolean;
}

/** A call's part in a successful request. */
export interface Share {
  readonly reply: Reply;
  /** The sum of the amounts that the same request added after this call's. */
  readonly later: bigint;
  /** The sum of all its amounts. */
  readonly sum: bigint;
}

interface Call {
  readonly amount: bigint;
  readonly resolve: (share: Share) => void;
  readonly reject: (error: Error) => void;
  /** Null once the call has ended. */
  timer: Timer | null;
}

/** What the writes of a lane share. */
export interface Pending {
  calls: number;
  succeededAt: number;
}

const CANCELED = new Error('the write was canceled');

export class Write {
  readonly target: Target;
  readonly #clock: Clock;
  readonly #timeoutMs: number;
  readonly #pending: Pending;
  /** In order of arrival. Some may have ended. None joins after `seal`, so `#sent` can be the same array. */
  #calls: Call[] = [];
  #waiting = 0;
  #isQueued = true;
  /** The calls that the request includes, in the order in which their amounts apply. */
  #sent: readonly Call[] = [];
  /** The sum of the calls that the request includes or, before `seal`, of all that have joined. */
  sum = 0n;
  /** When the last call times out, on the monotonic clock. */
  deadline = 0;
  /** If set, its attempts take their place in a backlog as of this time, on the same clock. */
  queuedAt: number | undefined = undefined;
  /** Whether an attempt without a definite response may have been applied, or may still be. */
  isInDoubt = false;
  /** Why the write has not completed yet. */
  reason = 'the request was queued behind others';
  /** The error code of the latest attempt. */
  code = 'no-response';

  constructor(
    clock: Clock,
    target: Target,
    timeoutMs: number,
    pending: Pending = { calls: 0, succeededAt: 0 },
  ) {
    this.#clock = clock;
    this.#pending = pending;
    this.target = target;
    this.#timeoutMs = timeoutMs;
  }

  /** Adds a call that began at `since`, on the monotonic clock. Must not be used after `seal`. */
  join(amount: bigint, since?: number): Promise<Share> {
    this.sum += amount;
    const now = this.#clock.monotonic();
    const left = Math.max(0, this.#timeoutMs - Math.floor(now - (since ?? now)));
    this.deadline = now + left;
    return new Promise((resolve, reject) => {
      const call: Call = {
        amount,
        resolve,
        reject,
        timer: this.#clock.setTimeout(() => this.#timeOut(call), left),
      };
      if (this.#waiting === 0) this.#calls = [call];
      else this.#calls.push(call);
      this.#waiting += 1;
      if (!this.target.schedule) this.#pending.calls += 1;
    });
  }

  /** Called when it is the write's turn, which makes its deadline final. */
  start(): void {
    this.#renewDeadline();
    this.#isQueued = false;
    if (this.target.schedule?.isCanceled?.()) this.failed(CANCELED);
  }

  #renewDeadline(): void {
    if (this.target.schedule && this.#isQueued)
      this.deadline = Math.max(this.deadline, this.#pending.succeededAt + this.#timeoutMs);
  }

  /** Returns false if the call has already ended. */
  #end(call: Call): boolean {
    if (call.timer === null) return false;
    this.#clock.clear(call.timer);
    call.timer = null;
    this.#waiting -= 1;
    if (!this.target.schedule) this.#pending.calls -= 1;
    return true;
  }

  /** Whether any call is still waiting for the outcome. */
  get isAwaited(): boolean {
    return this.#waiting > 0;
  }

  /**
   * Decides which calls the next attempt includes, and returns whether they have changed. A call that has timed out may have
   * thrown `NotCounted`, so it is dropped. While the write is in doubt, retries must be identical, and calls throw `Unknown`.
   */
  seal(): boolean {
    if (this.#sent.length > 0 && (this.isInDoubt || this.#sent.length === this.#waiting)) return false;
    if (this.#sent.length === 0) this.reason = 'the node had not responded';
    this.#sent =
      this.#waiting === this.#calls.length ? this.#calls : this.#calls.filter(({ timer }) => timer !== null);
    this.sum = this.#sent.reduce((sum, { amount }) => sum + amount, 0n);
    return true;
  }

  /** Whether the request includes several calls or, before `seal`, would. */
  get isCombined(): boolean {
    return (this.#sent.length || this.#waiting) > 1;
  }

  succeeded(reply: Reply): void {
    this.#pending.succeededAt = this.#clock.monotonic();
    let later = this.sum;
    for (const call of this.#sent) {
      later -= call.amount;
      if (this.#end(call)) call.resolve({ reply, later, sum: this.sum });
    }
  }

  failed(error: Error): void {
    for (const call of this.#calls) if (this.#end(call)) call.reject(error);
  }

  /**
   * The error for a write that no counter has decided. A caller that retries after `Unknown` must not take an outage for a
   * rejection, so a request that `mayRepeat` stays unknown.
   */
  failure(reason: string, cause?: QuorateError): Error {
    const lasting = this.code === PLAN_UNKNOWN ? new QuorateError(this.code, this.reason) : undefined;
    if (!this.isInDoubt && !this.target.mayRepeat) return notCounted(this.code, reason);
    return unknown(this.target, reason, cause ?? lasting);
  }

  #timeOut(call: Call): void {
    this.#renewDeadline();
    const left = this.deadline - this.#clock.monotonic();
    if (this.target.schedule && left > 0) {
      call.timer = this.#clock.setTimeout(() => this.#timeOut(call), left);
      return;
    }
    this.#end(call);
    call.reject(this.failure(`${this.reason}; timed out after ${this.#timeoutMs} ms`));
  }
}

export function unknown({ key }: Target, reason: string, cause?: QuorateError): Unknown {
  return new Unknown(`the write may or may not be applied; last attempt: ${reason}`, key, cause);
}

export function notCounted(code: string, reason: string): NotCounted {
  return new NotCounted(code, `the write was not applied: ${reason}`);
}
