import { once } from 'node:events';
import { connect, type Socket } from 'node:net';
import type { Address } from '../peers/resp.ts';

const [ARRAY, BULK, ERROR, INTEGER, NEWLINE, ZERO] = [0x2a, 0x24, 0x2d, 0x3a, 0x0a, 0x30];

/** `value` is the request's first integer reply, or null if it has none. `error` is its first error reply. */
type OnResponse = (value: number | null, error: string | null) => void;

/**
 * Splits a stream of RESP2 replies into the responses to requests, and allocates only for errors. Integers must not be
 * negative, and bulk strings must not contain a line break.
 */
export class Responses {
  readonly #replies: number;
  readonly #onResponse: OnResponse;
  /** The lines that the current response still lacks. */
  #missing: number;
  /** The first byte of the current line, or 0 between lines. */
  #type = 0;
  #number = 0;
  #isNil = false;
  #isPayload = false;
  #text = '';
  #value: number | null = null;
  #error: string | null = null;

  /** @param replies The number of commands in each request. */
  constructor(replies: number, onResponse: OnResponse) {
    this.#replies = replies;
    this.#missing = replies;
    this.#onResponse = onResponse;
  }

  push(bytes: Uint8Array, length: number): void {
    for (let at = 0; at < length; at += 1) {
      const byte = bytes[at] as number;
      if (byte === NEWLINE) this.#endLine();
      else if (this.#isPayload) continue;
      else if (this.#type === 0) this.#type = byte;
      else if (this.#type === ERROR) this.#text += String.fromCharCode(byte);
      else if (byte === ERROR) this.#isNil = true;
      else if (byte >= ZERO) this.#number = this.#number * 10 + byte - ZERO;
    }
  }

  #endLine(): void {
    if (this.#type === INTEGER) this.#value ??= this.#number;
    if (this.#type === ERROR) this.#error ??= this.#text.trimEnd();
    if (this.#type === ARRAY && !this.#isNil) this.#missing += this.#number;
    this.#isPayload = this.#type === BULK && !this.#isNil;
    if (!this.#isPayload) this.#missing -= 1;
    this.#type = 0;
    this.#number = 0;
    this.#isNil = false;
    this.#text = '';
    if (this.#missing > 0) return;
    this.#onResponse(this.#value, this.#error);
    this.#missing = this.#replies;
    this.#value = null;
    this.#error = null;
  }
}

export type OnDone = (
  connection: Connection,
  due: number,
  value: number | null,
  error: string | null,
  request: string,
) => void;

/** Each read is parsed before the next one starts, so all connections share a buffer. */
const buffer = Buffer.alloc(65_536);

/** A connection with any number of requests in flight. Unlike RespClient, it creates no promises and survives errors. */
export class Connection {
  readonly #socket: Socket;
  readonly #onDone: OnDone;
  /** Rings of the requests in flight, and of the times at which they were due. */
  #requests = new Array<string>(64).fill('');
  #due = new Float64Array(64);
  #sent = 0;
  #done = 0;
  #unwritten = '';

  constructor(address: Address, replies: number, onDone: OnDone) {
    this.#onDone = onDone;
    const responses = new Responses(replies, (value, error) => this.#finish(value, error));
    const callback = (length: number) => {
      responses.push(buffer, length);
      return true;
    };
    this.#socket = connect({ ...address, noDelay: true, onread: { buffer, callback } });
    this.#socket.on('error', () => this.close()).on('close', () => this.close());
  }

  get inFlight(): number {
    return this.#sent - this.#done;
  }

  get isClosed(): boolean {
    return this.#socket.destroyed;
  }

  async connected(): Promise<void> {
    await once(this.#socket, 'connect');
  }

  /** Requests that are sent together share a write. */
  send(request: string, due: number): void {
    if (this.inFlight === this.#due.length) {
      // With a copy in each half, every position is still right modulo the new length.
      const grown = new Float64Array(2 * this.#due.length);
      grown.set(this.#due);
      grown.set(this.#due, this.#due.length);
      this.#due = grown;
      this.#requests = this.#requests.concat(this.#requests);
    }
    this.#requests[this.#sent % this.#due.length] = request;
    this.#due[this.#sent++ % this.#due.length] = due;
    if (this.#unwritten === '') process.nextTick(this.#write);
    this.#unwritten += request;
  }

  /** Fails the requests in flight. */
  close(): void {
    this.#socket.destroy();
    while (this.inFlight > 0) this.#finish(null, 'no reply before the connection was closed');
  }

  readonly #write = () => {
    if (this.isClosed) this.close();
    else this.#socket.write(this.#unwritten, 'latin1');
    this.#unwritten = '';
  };

  #finish(value: number | null, error: string | null): void {
    const at = this.#done++ % this.#due.length;
    this.#onDone(this, this.#due[at] as number, value, error, this.#requests[at] as string);
  }
}
