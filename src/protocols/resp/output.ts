import type { Socket } from 'node:net';
import type { Clock, Timer } from '../../base/clock.ts';
import { LINGER_MS, SEND_TIMEOUT_MS } from '../../base/limits.ts';
import { ByteQueue } from './byte-queue.ts';
import { error } from './reply.ts';

export const TOO_MANY_UNREAD = error(
  'ERR too many replies are unread, so use shorter pipelines; nothing was changed',
);
const REJECTIONS_PER_WRITE = 512;
/** A client that reads nothing for this long is probably still writing its pipeline, and would wait for us forever. */
export const STALL_MS = 1_000;

/** A connection's output buffer. Replies go straight to the socket unless the client has fallen behind. */
export class Output {
  readonly #socket: Socket;
  readonly #clock: Clock;
  readonly #onProgress: () => void;
  readonly #backlog = new ByteQueue();
  /** How many TOO_MANY_UNREAD follow the backlog. A count takes no memory, however long the pipeline is. */
  #rejections = 0;
  #stallTimer: Timer | null = null;
  #hasStalled = false;
  #isEnding = false;

  /** `onProgress` is called when the backlog has shrunk, or the client has stalled. */
  constructor(socket: Socket, clock: Clock, onProgress: () => void) {
    this.#socket = socket;
    this.#clock = clock;
    this.#onProgress = onProgress;
  }

  /** Bytes of replies that the operating system has not accepted yet. */
  get bytes(): number {
    return this.#backlog.length + this.#socket.writableLength;
  }

  /** While this is true, the only possible reply is `reject`. */
  get isRejecting(): boolean {
    return this.#rejections > 0;
  }

  /** Whether the client has read nothing for STALL_MS since this was first asked. */
  hasStalled(): boolean {
    this.#stallTimer ??= this.#clock
      .setTimeout(() => {
        this.#hasStalled = true;
        this.#onProgress();
      }, STALL_MS)
      .unref();
    return this.#hasStalled;
  }

  get #isFlushed(): boolean {
    return this.#backlog.length === 0 && this.#rejections === 0;
  }

  /** Replies with TOO_MANY_UNREAD. */
  reject(): void {
    if (this.#isFlushed) this.#socket.write('', this.#flush);
    this.#rejections += 1;
  }

  /** `text` has one character per byte. */
  write(text: string): void {
    const socket = this.#socket;
    // This can only be the error that ends the connection, and it must not take the place of an earlier reply.
    if (this.isRejecting) return;
    if (this.#backlog.length === 0) {
      if (socket.writableLength === 0 && text.length <= socket.writableHighWaterMark) {
        socket.write(text, 'latin1');
        return;
      }
      // The callback of an empty write reports when the writes before it have completed.
      socket.write('', this.#flush);
    }
    this.#backlog.push(text);
  }

  /** Closes the connection once every reply is written, or if none has been for SEND_TIMEOUT_MS. */
  end(): void {
    if (this.#isEnding) return;
    this.#isEnding = true;
    // Closing a socket with unread input resets the connection, and the client could lose the last replies.
    this.#socket.resume();
    if (this.#isFlushed) this.#close();
    let unsent = this.bytes + this.#rejections;
    const timer = this.#clock
      .setInterval(() => {
        if (this.bytes + this.#rejections === unsent) this.#socket.destroy();
        unsent = this.bytes + this.#rejections;
      }, SEND_TIMEOUT_MS)
      .unref();
    this.#socket.once('close', () => this.#clock.clear(timer));
  }

  discard(): void {
    this.#backlog.clear();
    this.#rejections = 0;
  }

  #nextChunk(): Buffer | string | null {
    if (this.#backlog.length > 0 || this.#rejections === 0) return this.#backlog.shift();
    const count = Math.min(this.#rejections, REJECTIONS_PER_WRITE);
    this.#rejections -= count;
    return TOO_MANY_UNREAD.repeat(count);
  }

  readonly #flush = (): void => {
    this.#clock.clear(this.#stallTimer);
    [this.#stallTimer, this.#hasStalled] = [null, false];
    const chunk = this.#socket.destroyed ? null : this.#nextChunk();
    if (chunk === null) return;
    if (!this.#isFlushed) this.#socket.write(chunk, this.#flush);
    else {
      this.#socket.write(chunk, this.#onProgress);
      if (this.#isEnding) this.#close();
    }
    this.#onProgress();
  };

  #close(): void {
    const socket = this.#socket;
    socket.end(() => this.#clock.setTimeout(() => socket.destroy(), LINGER_MS).unref());
  }
}
