/** One error class for each outcome that callers handle differently. */

/** The base class of all client errors. Failed reads throw it directly. */
export class QuorateError extends Error {
  override name = 'QuorateError';
  /**
   * A stable identifier to match on instead of the message. It is the node's error code, or one of the client's own:
   * `invalid-argument`, `too-many-calls`, `no-response` or `bad-response`.
   */
  readonly code: string;

  constructor(code: string, message: string) {
    super(message);
    this.code = code;
  }
}

/** A bound or a rate limit rejected the write. Nothing was changed. */
export class OutOfBounds extends QuorateError {
  override name = 'OutOfBounds';
  /** The counter's current value. */
  readonly value: bigint;
  /** Seconds until the exhausted window resets; null if the rejection was not caused by a window. */
  readonly retryAfter: number | null;

  constructor(code: string, message: string, value: bigint, retryAfter: number | null) {
    super(code, message);
    this.value = value;
    this.retryAfter = retryAfter;
  }
}

/** The write was not applied and never will be, so it is safe to retry. */
export class NotCounted extends QuorateError {
  override name = 'NotCounted';
}

/** The write is applied once or not at all, possibly later. Retrying could apply it twice. */
export class Unknown extends QuorateError {
  override name = 'Unknown';

  constructor(message: string) {
    super('outcome-unknown', message);
  }
}
