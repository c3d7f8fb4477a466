/** The request of a unary call (https://github.com/grpc/grpc/blob/master/doc/PROTOCOL-HTTP2.md). */
import type { IncomingHttpHeaders, ServerHttp2Stream } from 'node:http2';
import { unzipSync } from 'node:zlib';
import { status } from '@grpc/grpc-js';
import type { Clock } from '../../base/clock.ts';
import { ENVOY_NO_RETRY } from '../../service/api/decision.ts';
import type { NodeService } from '../../service/api/service.ts';
import type { Client } from '../../service/auth/access.ts';

/** Estimated bytes of a stream, the library's objects and a response. */
export const CALL_BYTES = 12_288;
/** A message starts with a compression flag and a 32-bit length. */
const PREFIX_BYTES = 5;
const ENCODINGS = ['gzip', 'deflate'];
const EMPTY = Buffer.alloc(0);
/** The protocol allows no fraction, but Connect's client sends one. */
const TIMEOUT = /^(\d{1,8}(?:\.\d+)?)([HMSmun])$/;
const UNIT_MS = { H: 3_600_000, M: 60_000, S: 1_000, m: 1, u: 1e-3, n: 1e-6 };

export interface GrpcFailure {
  readonly code: status;
  readonly details: string;
  readonly metadata?: Readonly<Record<string, string>>;
}

/** A negative pushback stops retries and hedging (gRFC A6). A delay would hold up the request that is being checked. */
const PUSHBACK = { 'grpc-retry-pushback-ms': '-1', ...ENVOY_NO_RETRY };

/** The failure of a call that is shed. */
export function overloadFailure(service: NodeService, details: string): GrpcFailure {
  const failure = { code: status.UNAVAILABLE, details };
  return service.reportOverload() === 'node' ? failure : { ...failure, metadata: PUSHBACK };
}

const NOT_UNARY: GrpcFailure = { code: status.INTERNAL, details: 'expected exactly one complete message' };

export class GrpcCall {
  readonly stream: ServerHttp2Stream;
  readonly headers: IncomingHttpHeaders;
  /** Null if the method needs no token. */
  client: Client | null = null;
  maxBytes = 0;
  /** How long the call has been waiting for its client to send or to read. */
  waitedMs = 0;
  /** The memory that is charged to its connection. */
  bytes = 0;
  readonly #clock: Clock;
  /** By `Clock.monotonic`. */
  readonly #deadline: number;
  #body = EMPTY;
  #length = 0;

  constructor(stream: ServerHttp2Stream, headers: IncomingHttpHeaders, clock: Clock) {
    this.stream = stream;
    this.headers = headers;
    this.#clock = clock;
    const [, count, unit] = TIMEOUT.exec(String(headers['grpc-timeout'])) ?? [];
    this.#deadline = unit
      ? clock.monotonic() + Number(count) * UNIT_MS[unit as keyof typeof UNIT_MS]
      : Infinity;
  }

  /** How much longer its client waits. Infinity without a valid `grpc-timeout`. */
  get remainingMs(): number {
    return this.#deadline - this.#clock.monotonic();
  }

  /** Whether its client has stopped waiting. In a backlog, the deadline tells that long before the cancellation is read. */
  get isAbandoned(): boolean {
    const { closed, destroyed, headersSent } = this.stream;
    return this.remainingMs <= 0 || ((closed || destroyed) && !headersSent);
  }

  /** Whether it can still get a response. */
  get isOpen(): boolean {
    return !(this.stream.headersSent || this.stream.closed || this.stream.destroyed);
  }

  /** The bytes received, before decompression. */
  get length(): number {
    return this.#length;
  }

  /** Copies `chunk`, because even one byte of it would keep a whole read buffer alive. */
  append(chunk: Buffer): GrpcFailure | null {
    const length = this.#length + chunk.length;
    const max = PREFIX_BYTES + this.maxBytes;
    if (length > max) return this.#tooLarge();
    if (length > this.#body.length) {
      const body = Buffer.allocUnsafeSlow(Math.min(max, Math.max(length, 2 * this.#length)));
      body.set(this.#body);
      this.#body = body;
    }
    this.#body.set(chunk, this.#length);
    this.#length = length;
    return length >= PREFIX_BYTES && this.#body.readUInt32BE(1) > this.maxBytes ? this.#tooLarge() : null;
  }

  /** Removes the finished request, and returns its decompressed message. */
  take(): Buffer | GrpcFailure {
    const body = this.#body.subarray(0, this.#length);
    this.#body = EMPTY;
    if (body.length < PREFIX_BYTES || body.readUInt32BE(1) !== body.length - PREFIX_BYTES) return NOT_UNARY;
    const message = body.subarray(PREFIX_BYTES);
    if (body[0] === 0) return message;
    if (!ENCODINGS.includes(String(this.headers['grpc-encoding'])))
      return { code: status.UNIMPLEMENTED, details: `grpc-encoding must be ${ENCODINGS.join(' or ')}` };
    try {
      return unzipSync(message, { maxOutputLength: this.maxBytes });
    } catch (error) {
      if (error instanceof RangeError) return this.#tooLarge();
      return { code: status.INTERNAL, details: 'cannot decompress the message' };
    }
  }

  /** Responds with an error, and discards the request. */
  reject({ code, details, metadata }: GrpcFailure): void {
    this.#body = EMPTY;
    if (!this.isOpen) return;
    const headers = {
      'content-type': 'application/grpc',
      'grpc-status': code,
      'grpc-message': encodeURI(details),
      'grpc-accept-encoding': ENCODINGS.join(),
      ...metadata,
    };
    this.stream.respond(headers, { endStream: true });
    this.stream.resume();
  }

  #tooLarge(): GrpcFailure {
    return { code: status.RESOURCE_EXHAUSTED, details: `the message is larger than ${this.maxBytes} bytes` };
  }
}
