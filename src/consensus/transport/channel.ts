/** Sends and receives frames on one connection, and tracks how long each direction has been idle. */
import type { Duplex } from 'node:stream';
import { receive } from '../../base/net/sockets.ts';
import { FrameDecoder, FrameError } from '../codec/frame.ts';

/** The size of a frame. Even a state with MAX_NODES origins takes only a fraction of it. */
export const MAX_FRAME_BYTES = 16_777_216;

export interface ChannelHandler {
  frame(payload: Buffer): void;
  /** The socket's write buffer is empty again. */
  drained(): void;
  /** Called exactly once, even after a local `close`. */
  closed(reason: string): void;
}

/** What a link runs on: a channel, or a tunnel through a peer. */
export type Connection = Pick<Channel, keyof Channel>;

export class Channel {
  readonly #socket: Duplex;
  handler: ChannelHandler;
  readonly #decoder = new FrameDecoder();
  open = true;
  ticksSinceRead = 0;
  ticksSinceWrite = 0;

  constructor(socket: Duplex, handler: ChannelHandler) {
    this.#socket = socket;
    this.handler = handler;
    // Never remove this listener: a broken connection can emit several errors, and an unhandled one crashes the
    // process.
    socket.on('error', (error: Error) => this.close(describe(error)));
    socket.on('end', () => this.close('the peer closed the connection'));
    socket.on('close', () => this.close('connection lost'));
    socket.on('drain', () => {
      if (this.open) this.handler.drained();
    });
    receive(socket, (bytes) => this.#receive(bytes));
  }

  /** Bytes that are written but not yet handed to the operating system. */
  get bufferedBytes(): number {
    return this.#socket.writableLength;
  }

  write(frame: Buffer): void {
    if (!this.open) return;
    this.ticksSinceWrite = 0;
    this.#socket.write(frame);
  }

  tick(): void {
    this.ticksSinceRead += 1;
    this.ticksSinceWrite += 1;
  }

  close(reason: string): void {
    if (!this.open) return;
    this.open = false;
    this.#socket.destroy();
    this.handler.closed(reason);
  }

  #receive(bytes: Buffer): void {
    if (!this.open) return;
    this.ticksSinceRead = 0;
    for (const payload of this.#decode(bytes)) {
      if (!this.open) return;
      this.handler.frame(payload);
    }
  }

  #decode(bytes: Buffer): Buffer[] {
    try {
      return this.#decoder.push(bytes, MAX_FRAME_BYTES);
    } catch (error) {
      if (!(error instanceof FrameError)) throw error;
      this.close(`protocol error: ${error.message}`);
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
