/** One error class for each outcome that callers handle differently. */
import type { Allowance } from './allowance.ts';
import { brand } from './brand.ts';
import { jsonFields } from './json.ts';

/** The base class of all client errors. Failed reads throw it directly. */
export class QuorateError extends Error {
  override name = 'QuorateError';
  /**
   * A stable identifier to match on instead of the message. It is the node's error code, or one of the client's own:
   * `invalid-argument`, `too-many-calls`, `no-response`, `bad-response` or `report-incomplete`.
   */
  readonly code: string;

  constructor(code: string, message: string, options?: { readonly cause?: unknown }) {
    super(message, options);
    this.code = code;
  }

  /** `JSON.stringify` would omit `message`, which isn't enumerable, and throw on a bigint. */
  toJSON(): Record<string, unknown> {
    return { ...jsonFields(this), message: this.message };
  }
}
brand(QuorateError, 'QuorateError');

/** A bound or a rate limit rejected the write. Nothing was changed. */
export class OutOfBounds extends QuorateError implements Allowance {
  override name = 'OutOfBounds';
  /** The name of the counter that rejected the write. */
  readonly counter: string;
  /** The counter's current value. */
  readonly value: bigint;
  /**
   * Seconds until a limit has capacity again, holds expire or the assignment changes; null if waiting won't help. If the rejection
   * is `replayed`, it counts down to the original time, and is null after it. Only a new key can then succeed.
   */
  readonly retryAfter: number | null;
  /** How much would still fit within `max` and all limits; null if the write had neither. */
  readonly remaining: bigint | null;
  readonly limits: Allowance['limits'];
  /** Whether this is the stored rejection of an earlier attempt with the same key, so the other fields may be out of date. */
  readonly replayed: boolean;

  constructor(
    code: string,
    message: string,
    counter: string,
    value: bigint,
    retryAfter: number | null,
    { remaining, limits }: Allowance = { remaining: null, limits: [] },
    replayed = false,
  ) {
    super(code, message);
    this.counter = counter;
    this.value = value;
    this.retryAfter = retryAfter;
    this.remaining = remaining;
    this.limits = limits;
    this.replayed = replayed;
  }
}
brand(OutOfBounds, 'OutOfBounds');

/** The counter has no assigned plan, and its policy has no default. Like an exhausted limit, that turns the customer away. */
export class NoPlan extends OutOfBounds {
  override name = 'NoPlan';
}
brand(NoPlan, 'NoPlan');

/** The counter's plan or assignment has `blocked`. Waiting helps only if the block is temporary, in which case `retryAfter` is set. */
export class Blocked extends OutOfBounds {
  override name = 'Blocked';
}
brand(Blocked, 'Blocked');

/** The write was not applied and never will be, so it is safe to retry. */
export class NotCounted extends QuorateError {
  override name = 'NotCounted';
}
brand(NotCounted, 'NotCounted');

/**
 * Other all-or-nothing requests were in the way, or the cluster gave this one up. Nothing was changed, but the amount may well fit,
 * so try again with a new key or ID. The client does that itself, until its timeout, unless the caller chose the key or ID.
 */
export class Contention extends NotCounted {
  override name = 'Contention';
}
brand(Contention, 'Contention');

/**
 * The key, or the ID of a hold or a grant, belongs to a different operation or amount. This call changed nothing, but that other write may
 * have been counted. The code is `key-reused`, `hold-mismatch` or `grant-mismatch`, and a retry gets the same error.
 * With `resize-superseded`, a later resize has replaced this one, whether or not it was applied.
 */
export class Mismatch extends QuorateError {
  override name = 'Mismatch';
}
brand(Mismatch, 'Mismatch');

export type HoldStatus = 'held' | 'expired' | 'committed' | 'voided' | 'rejected';

/** The hold's status doesn't allow the operation. The status reflects all attempts, including this call's earlier ones. */
export class HoldEnded extends QuorateError {
  override name = 'HoldEnded';
  readonly status: HoldStatus;

  constructor(message: string, status: HoldStatus) {
    super('hold-ended', message);
    this.status = status;
  }
}
brand(HoldEnded, 'HoldEnded');

/**
 * The write is applied once or not at all, possibly later. Only a retry with the same `key` can't apply it twice.
 * If another client retries a hold or a grant and is rejected, the first call may still be applied, so void or revoke that ID.
 * If the client gave up because of an error that a retry would get too, such as `token-needed`, that error is the `cause`.
 */
export class Unknown extends QuorateError {
  override name = 'Unknown';
  /** The idempotency key, hold ID or grant ID that makes a retry safe; null if there is none. */
  readonly key: string | null;

  constructor(message: string, key: string | null = null, cause?: QuorateError) {
    super('outcome-unknown', message, cause && { cause });
    this.key = key;
  }
}
brand(Unknown, 'Unknown');
