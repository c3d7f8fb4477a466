import type { Socket } from 'node:net';
import { Duplex } from 'node:stream';

/** GOAWAY with the highest stream ID and NO_ERROR (RFC 9113, section 6.8). */
const SHUTDOWN_NOTICE = Buffer.from('0000080700000000007fffffff00000000', 'hex');

/**
 * Carries an HTTP/2 session's bytes, so that we can add the one frame that node:http2 can't send: after any GOAWAY of its own,
 * it ignores the streams that are already on their way, as of Node.js 26.15.
 */
export class Wire extends Duplex {
  readonly #socket: Socket;

  constructor(socket: Socket) {
    super();
    this.#socket = socket;
    socket
      .on('data', (chunk: Buffer) => this.push(chunk) || socket.pause())
      .once('end', () => this.push(null))
      .once('close', () => this.destroy());
  }

  /** Asks the client to start no more calls on this connection. The session writes whole frames, so this can't split one. */
  announceShutdown(): void {
    if (this.writable) this.write(SHUTDOWN_NOTICE);
  }

  override _read(): void {
    this.#socket.resume();
  }

  /** A failed write closes the socket, and with it this stream. */
  override _writev(writes: { chunk: Buffer }[], done: () => void): void {
    this.#socket.write(Buffer.concat(writes.map(({ chunk }) => chunk)), () => done());
  }

  override _final(done: () => void): void {
    this.#socket.end(() => done());
  }

  override _destroy(_: Error | null, done: () => void): void {
    this.#socket.destroy();
    done();
  }
}
