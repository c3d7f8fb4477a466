/** A bounded queue of encoded messages for a congested link. When it is full, it drops the oldest. */

/** The capacity of one peer's outbox. Beyond it, the oldest messages are dropped, which the protocol tolerates. */
export const MAX_OUTBOX_MESSAGES = 16_384;
export const MAX_OUTBOX_BYTES = 8_388_608;

export interface OutboxLimits {
  readonly messages: number;
  readonly bytes: number;
}

/** Replaces a dequeued message, so that its memory can be freed. */
const nothing = Buffer.alloc(0);

const defaults: OutboxLimits = { messages: MAX_OUTBOX_MESSAGES, bytes: MAX_OUTBOX_BYTES };

export class Outbox {
  readonly #limits: OutboxLimits;
  /** Encoded messages. The oldest is at `#first`. */
  #messages: Buffer[] = [];
  #first = 0;
  bytes = 0;
  /** Messages dropped since the outbox was last empty. */
  dropped = 0;

  constructor(limits: OutboxLimits = defaults) {
    this.#limits = limits;
  }

  get length(): number {
    return this.#messages.length - this.#first;
  }

  put(message: Buffer): void {
    this.#messages.push(message);
    this.bytes += message.length;
    while (this.length > this.#limits.messages || this.bytes > this.#limits.bytes) {
      this.#shift();
      this.dropped += 1;
    }
  }

  /** Dequeues as many messages as fit into `bytes`, but at least one unless the queue is empty. */
  take(bytes: number): Buffer[] {
    const taken: Buffer[] = [];
    let size = 0;
    for (let next = this.#messages[this.#first]; next !== undefined; next = this.#messages[this.#first]) {
      size += next.length;
      if (taken.length > 0 && size > bytes) break;
      taken.push(next);
      this.#shift();
    }
    if (this.length === 0) this.dropped = 0;
    return taken;
  }

  #shift(): void {
    this.bytes -= this.#messages[this.#first]?.length ?? 0;
    this.#messages[this.#first] = nothing;
    this.#first += 1;
    // Compacting occasionally is cheaper than calling Array.shift for every message.
    if (this.#first >= 1024 || this.#first === this.#messages.length) {
      this.#messages = this.#messages.slice(this.#first);
      this.#first = 0;
    }
  }
}
