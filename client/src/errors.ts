/** A class for each outcome that a caller has to treat in its own way. */

/** The base of all errors of the client. A read that fails throws this one. */
export class QuorateError extends Error {
  override name = 'QuorateError';
}

/** A bound or a limit left no room for the change. Nothing was changed. */
export class OutOfBounds extends QuorateError {
  override name = 'OutOfBounds';
  /** The value of the counter, which is unchanged. */
  readonly value: bigint;
  /** Seconds until the full window ends; null if no window caused the refusal. */
  readonly retryAfter: number | null;

  constructor(message: string, value: bigint, retryAfter: number | null) {
    super(message);
    this.value = value;
    this.retryAfter = retryAfter;
  }
}

/** Nothing was changed, and nothing will be: the change may be made again. */
export class NotCounted extends QuorateError {
  override name = 'NotCounted';
}

/** The change may be counted once, even later, or not at all. To make it again could count it twice. */
export class Unknown extends QuorateError {
  override name = 'Unknown';
}
