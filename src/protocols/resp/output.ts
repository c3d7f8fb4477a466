import type { Socket } from 'node:net';
import { LINGER_MS, SEND_TIMEOUT_MS } from '../../base/limits.ts';
import { ByteQueue } from './byte-queue.ts';

/** A connection's output buffer. Replies go straight to the socket unless the client has fallen behind. */
export class Output {
  readonly #socket: Socket;
  readonly #onProgress: () => void;
  readonly #backlog = new ByteQueue();
  #isEnding = false;

  /** `onProgress` is called when the backlog has shrunk. */
  constructor(socket: Socket, onProgress: () => void) {
    this.#socket = socket;
    this.#onProgress = onProgress;
  }

  /** Bytes of replies that the operating system has not accepted yet. */
  get bytes(): number {
    return this.#backlog.length + this.#socket.writableLength;
  }

  /** `text` has one character per byte. */
  write(text: string): void {
    const socket = this.#socket;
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
    if (this.#backlog.length === 0) this.#close();
    let unsent = this.bytes;
    const timer = setInterval(() => {
      if (this.bytes === unsent) this.#socket.destroy();
      unsent = this.bytes;
    }, SEND_TIMEOUT_MS).unref();
    this.#socket.once('close', () => clearInterval(timer));
  }

  discard(): void {
    this.#backlog.clear();
  }

  readonly #flush = (): void => {
    const chunk = this.#socket.destroyed ? null : this.#backlog.shift();
    if (chunk === null) return;
    if (this.#backlog.length > 0) this.#socket.write(chunk, this.#flush);
    else {
      this.#socket.write(chunk, this.#onProgress);
      if (this.#isEnding) this.#close();
    }
    this.#onProgress();
  };

  #close(): void {
    const socket = this.#socket;
    socket.end(() => setTimeout(() => socket.destroy(), LINGER_MS).unref());
  }
}
