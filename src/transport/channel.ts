/** Sends and receives frames over one connection, and counts the ticks of silence. */
import type { Duplex } from 'node:stream';
import { FrameDecoder, FrameError } from '../codec/frame.ts';
import { MAX_FRAME_BYTES } from '../limits.ts';
import { receive } from '../net/sockets.ts';

export interface ChannelHandler {
  frame(payload: Buffer): void;
  /** The socket's buffer is empty again. */
  drained(): void;
  /** Called once, also after a local close(). */
  closed(reason: string): void;
}

export class Channel {
  readonly #socket: Duplex;
  #handler: ChannelHandler;
  readonly #decoder = new FrameDecoder();
  #open = true;
  #ticksUnheard = 0;
  #ticksUnsaid = 0;

  constructor(socket: Duplex, handler: ChannelHandler) {
    this.#socket = socket;
    this.#handler = handler;
    // This listener stays: a cut connection can raise several errors, and an unhandled one ends the process.
    socket.on('error', (error: Error) => this.close(describe(error)));
    socket.on('end', () => this.close('the peer closed the connection'));
    socket.on('close', () => this.close('connection lost'));
    socket.on('drain', () => {
      if (this.#open) this.#handler.drained();
    });
    receive(socket, (bytes) => this.#receive(bytes));
  }

  get open(): boolean {
    return this.#open;
  }

  /** Bytes that the operating system has not taken yet. */
  get waiting(): number {
    return this.#socket.writableLength;
  }

  get ticksUnheard(): number {
    return this.#ticksUnheard;
  }

  get ticksUnsaid(): number {
    return this.#ticksUnsaid;
  }

  /** Replaces the handler. */
  handTo(handler: ChannelHandler): void {
    this.#handler = handler;
  }

  write(frame: Buffer): void {
    if (!this.#open) return;
    this.#ticksUnsaid = 0;
    this.#socket.write(frame);
  }

  tick(): void {
    this.#ticksUnheard += 1;
    this.#ticksUnsaid += 1;
  }

  close(reason: string): void {
    if (!this.#open) return;
    this.#open = false;
    this.#socket.destroy();
    this.#handler.closed(reason);
  }

  #receive(bytes: Buffer): void {
    if (!this.#open) return;
    this.#ticksUnheard = 0;
    for (const payload of this.#cut(bytes)) {
      if (!this.#open) return;
      this.#handler.frame(payload);
    }
  }

  #cut(bytes: Buffer): Buffer[] {
    try {
      return this.#decoder.push(bytes, MAX_FRAME_BYTES);
    } catch (error) {
      if (!(error instanceof FrameError)) throw error;
      this.close(`garbled: ${error.message}`);
      return [];
    }
  }
}

function describe(error: Error): string {
  const code = 'code' in error && typeof error.code === 'string' ? error.code : null;
  return code === null || error.message.includes(code)
    ? `connection lost: ${error.message}`
    : `connection lost: ${code} ${error.message}`;
}
