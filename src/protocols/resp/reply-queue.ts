import type { Clock, Timer } from '../../base/clock.ts';

/** How long the replies to a batch wait for its last one. A write costs about as much as an increment. */
export const MAX_BATCH_DELAY_MS = 10;

/** A command whose reply has not been written. */
export interface Unanswered {
  /** Null until it is known. */
  reply: string | null;
  /** The command's share of `ReplyQueue.commandBytes`. */
  bytes: number;
  /** Whether it is MULTI, or was queued by it. */
  readonly isQueued: boolean;
}

interface ReplyQueueOptions<C> {
  readonly clock: Clock;
  /** Sees each reply, or part of one, in order. */
  readonly inspect: (command: C, reply: string) => void;
  /** Called with the replies that are due, after their commands have left the queue. */
  readonly write: (replies: string) => void;
}

/** Puts the replies of one connection in the order of their commands, and joins them into few writes. */
export class ReplyQueue<C extends Unanswered> {
  /** Oldest first. */
  readonly commands: C[] = [];
  /** Estimated memory of `commands`. It includes all input since the oldest one, because arguments reference it. */
  commandBytes = 0;
  /**
   * Whether all commands in flight are increments that arrived together, and nothing has arrived since. That suggests
   * a single caller who needs all the replies. They take several rounds on contended counters, but share one write.
   */
  isBatch = false;
  readonly #options: ReplyQueueOptions<C>;
  #replies = '';
  /** How many of `commands` have their reply in `#replies`. */
  #collected = 0;
  /** False while `#replies` only acknowledges queued commands, which no client needs before the reply to its EXEC. */
  #isDue = false;
  #timer: Timer | null = null;
  #isWriteScheduled = false;

  constructor(options: ReplyQueueOptions<C>) {
    this.#options = options;
  }

  /** Estimated memory in use. */
  get bytes(): number {
    return this.commandBytes + this.#replies.length;
  }

  charge(command: C, bytes: number): void {
    command.bytes += bytes;
    this.commandBytes += bytes;
  }

  /** Adds part of the reply to a command that runs alone, so that no earlier reply is outstanding. */
  append(command: C, part: string): void {
    this.#options.inspect(command, part);
    this.#replies += part;
    this.#isDue = true;
  }

  /** Collects finished replies in order. A microtask writes them, so that those of one round share a write. */
  collect(): void {
    let next = this.commands[this.#collected];
    while (next !== undefined && next.reply !== null) {
      this.#options.inspect(next, next.reply);
      this.#replies += next.reply;
      this.#collected += 1;
      this.#isDue ||= !next.isQueued || this.#collected === this.commands.length;
      next = this.commands[this.#collected];
    }
    if (!this.#isDue || this.#isWriteScheduled) return;
    if (this.#timer !== null && this.#isMidBatch()) return;
    this.#isWriteScheduled = true;
    queueMicrotask(this.#writeOrWait);
  }

  #isMidBatch(): boolean {
    return this.isBatch && this.#collected < this.commands.length;
  }

  readonly #writeOrWait = (): void => {
    this.#isWriteScheduled = false;
    if (this.#isMidBatch()) this.#timer ??= this.#options.clock.setTimeout(this.#write, MAX_BATCH_DELAY_MS);
    else this.#write();
  };

  readonly #write = (): void => {
    if (this.#timer !== null) this.#options.clock.clear(this.#timer);
    this.#timer = null;
    this.#isDue = false;
    const replies = this.#replies;
    this.#replies = '';
    for (const { bytes } of this.commands.splice(0, this.#collected)) this.commandBytes -= bytes;
    this.#collected = 0;
    this.#options.write(replies);
  };
}
