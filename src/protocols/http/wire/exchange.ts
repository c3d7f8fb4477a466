/**
 * Passes single requests to node:http. Given a socket, node:http parses everything that arrives and runs
 * all pipelined requests concurrently. Here it gets the bytes of one request and no more, so the connection decides
 * when the next one starts, and whether the fast path serves it.
 */
import type { IncomingMessage, ServerResponse } from 'node:http';
import type { Socket } from 'node:net';
import { MAX_IMPORT_BODY } from '../../../base/limits.ts';

/** The input side of node:http for one socket. node:http still writes its responses to the socket itself. */
export interface HttpInput {
  parse(bytes: Buffer): void;
  /** Signals the end of the input. */
  end(): void;
}

/** Calls `connect`, which hands `socket` to node:http, and takes over the listeners that would read from it. */
export function interceptInput(socket: Socket, connect: (socket: Socket) => void): HttpInput {
  connect(socket);
  const parse = socket.listeners('data').at(-1) as HttpInput['parse'];
  const end = socket.listeners('end').at(-1) as HttpInput['end'];
  // node:http reads directly from the socket's handle until someone adds a `data` listener.
  socket.off('data', parse).on('data', parse).off('data', parse).off('end', end);
  return { parse, end };
}

/** The last byte of an empty line. A request head ends with one, and so does a chunked body. */
const EMPTY_LINE = /(?<=\n\r?)\n/g;

/** One request that node:http serves, from its first byte until its response is sent. */
export class Exchange {
  /** Null until the head is parsed. */
  response: ServerResponse | null = null;
  /** Whether the response was sent or the client disconnected. */
  isAnswered = false;
  /** Bytes of the body that were passed on. */
  #bodyBytes = 0;
  /** The last two bytes that were passed on, because an empty line can span two reads. */
  #tail = '';

  get request(): IncomingMessage | null {
    return this.response?.req ?? null;
  }

  get hasArrived(): boolean {
    return this.request?.complete === true;
  }

  /** Bytes of the body that a route may be holding. Routes discard a body that is too large or already answered. */
  get bufferedBytes(): number {
    return this.response?.headersSent === false ? Math.min(this.#bodyBytes, MAX_IMPORT_BODY) : 0;
  }

  /** Returns the longest prefix of `input` (one character per byte) that can't extend past the end of the request. */
  take(input: string): string {
    const { request } = this;
    const missing = Number(request?.headers['content-length'] ?? 0) - this.#bodyBytes;
    const part = input.slice(0, missing > 0 ? missing : this.#untilEmptyLine(input));
    if (request !== null) this.#bodyBytes += part.length;
    this.#tail = (this.#tail + part.slice(-2)).slice(-2);
    return part;
  }

  #untilEmptyLine(input: string): number {
    const tail = this.#tail;
    // Only the first two bytes can complete a line that began earlier. This avoids copying the whole input.
    EMPTY_LINE.lastIndex = tail.length;
    if (EMPTY_LINE.test(tail + input.slice(0, 2))) return EMPTY_LINE.lastIndex - tail.length;
    return EMPTY_LINE.test(input) ? EMPTY_LINE.lastIndex : input.length;
  }
}
