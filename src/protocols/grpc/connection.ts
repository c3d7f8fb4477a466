/** Bounds the memory and the time that one client's calls can take. Only complete, authenticated calls get past it. */
import type { ServerHttp2Session } from 'node:http2';
import type { Socket } from 'node:net';
import { status } from '@grpc/grpc-js';
import type { Clock } from '../../base/clock.ts';
import { LINGER_MS, REQUEST_TIMEOUT_MS, SEND_TIMEOUT_MS } from '../../base/limits.ts';
import type { ConnectionLimits } from '../../base/overload/connection-limits.ts';
import type { Consumer, MemoryBudget } from '../../base/overload/memory-budget.ts';
import { type Scheduler, TimeSlice } from '../../base/overload/scheduler.ts';
import type { Client } from '../../service/auth/access.ts';
import { CALL_BYTES, GrpcCall, type GrpcFailure } from './call.ts';
import { Wire } from './wire.ts';

/** Bytes of requests, before or after decompression, that one connection starts before it yields. */
export const GRPC_BYTES_PER_TURN = 65_536;
/** Descriptors that one connection starts before it yields. Six bytes are enough for one that writes. */
export const GRPC_DESCRIPTORS_PER_TURN = 512;
/** A connection is replaced after this long, so that a TCP load balancer can move it to a node that has come back. */
export const GRPC_MAX_AGE_MS = 60_000;
/** Each connection's maximum age differs by up to this fraction, so that clients don't reconnect together. */
const GRPC_AGE_JITTER = 0.1;
/** How long a client has to acknowledge the first GOAWAY. Calls that arrive later are refused, and are safe to retry. */
const GRPC_DRAIN_MS = 2_000;

export interface GrpcConnectionOptions {
  readonly clock: Clock;
  readonly clients: ConnectionLimits;
  readonly memory: MemoryBudget;
  /** Its unit is one connection's share of a turn. */
  readonly scheduler: Scheduler;
  /** Starts HTTP/2. */
  connect(wire: Wire): ServerHttp2Session;
  /** Checks the headers, and sets the call's `client` and `maxBytes`. */
  admit(call: GrpcCall): GrpcFailure | null;
  /** Returns how many descriptors the call has. */
  run(call: GrpcCall, message: Buffer): number;
  onEviction(client: { from: string | undefined; token: string | null; bytes: number }): void;
  onError(error: unknown): void;
}

const TIMED_OUT: GrpcFailure = {
  code: status.DEADLINE_EXCEEDED,
  details: `the request did not arrive within ${REQUEST_TIMEOUT_MS / 1_000} s`,
};

const EXPIRED: GrpcFailure = {
  code: status.DEADLINE_EXCEEDED,
  details: 'the deadline passed before the call started',
};

export class GrpcConnection implements Consumer {
  client: Client | null = null;
  reportedBytes = 0;
  readonly calls = new Set<GrpcCall>();
  readonly #socket: Socket;
  readonly #wire: Wire;
  readonly #session: ServerHttp2Session;
  readonly #options: GrpcConnectionOptions;
  /** Complete calls that wait for their turn. */
  readonly #queue = new Set<GrpcCall>();
  readonly #slice: TimeSlice;
  #idleMs = 0;
  #isDraining = false;
  /** The time until the next GOAWAY. */
  #leftMs = GRPC_MAX_AGE_MS * (1 + GRPC_AGE_JITTER * (2 * Math.random() - 1));

  constructor(socket: Socket, options: GrpcConnectionOptions) {
    this.#socket = socket;
    this.#wire = new Wire(socket);
    this.#session = options.connect(this.#wire);
    this.#options = options;
    this.#slice = new TimeSlice(options.scheduler, () => this.#resume());
    options.memory.add(this);
    socket.once('close', () => options.memory.delete(this));
    this.#session.on('stream', (stream, headers, _, raw) =>
      this.#open(new GrpcCall(stream, headers, options.clock), raw),
    );
  }

  /**
   * Moves the client to a new connection without failing a call, as in gRFC A9. Once it has answered a ping that follows the
   * first GOAWAY, all of its calls have arrived.
   */
  drain(): void {
    if (this.#isDraining) return;
    this.#isDraining = true;
    this.#leftMs = GRPC_DRAIN_MS;
    const session = this.#session;
    const announce = () => {
      if (session.closed || session.destroyed) return;
      this.#wire.announceShutdown();
      session.ping(() => this.end());
    };
    // The session's settings must be its first frame.
    if (session.pendingSettingsAck) session.once('localSettings', announce);
    else announce();
  }

  /** Sends the final GOAWAY, which refuses further calls. Open ones can finish, within their own timeouts. */
  end(): void {
    if (!this.#session.closed) this.#idleMs = 0;
    this.#session.close();
  }

  destroy(): void {
    this.#session.destroy();
    this.#socket.destroy();
  }

  evict(): void {
    const token = this.client?.name || null;
    this.#options.onEviction({ from: this.#socket.remoteAddress, token, bytes: this.reportedBytes });
    this.destroy();
  }

  /** Enforces the timeouts, after another `ms` have passed. */
  waited(ms: number): void {
    for (const call of this.calls) {
      const { readableEnded, headersSent } = call.stream;
      if (readableEnded && !headersSent) continue;
      call.waitedMs += ms;
      if (call.waitedMs > SEND_TIMEOUT_MS) this.destroy();
      else if (readableEnded) continue;
      else if (headersSent) call.stream.close();
      else if (call.waitedMs > REQUEST_TIMEOUT_MS) call.reject(TIMED_OUT);
    }
    this.#leftMs -= ms;
    if (this.#leftMs < 0 && this.#isDraining) this.end();
    else if (this.#leftMs < 0) this.drain();
    if (this.calls.size > 0) return;
    this.#idleMs += ms;
    const { closed, destroyed, pendingSettingsAck } = this.#session;
    // node:http2 waits for the client to close its side, which may never happen.
    if ((closed || destroyed) && this.#idleMs > LINGER_MS) this.destroy();
    else if (pendingSettingsAck && this.#idleMs > REQUEST_TIMEOUT_MS) this.end();
  }

  #open(call: GrpcCall, rawHeaders: readonly string[]): void {
    const { clients, admit } = this.#options;
    const { stream } = call;
    if (this.calls.add(call).size === 1) clients.busy(this.#socket);
    this.#idleMs = 0;
    stream.on('error', ignore).on('close', () => {
      this.calls.delete(call);
      this.#queue.delete(call);
      this.#charge(call, -call.bytes);
      if (this.calls.size === 0) clients.idle(this.#socket);
    });
    const failure = admit(call);
    this.client = call.client ?? this.client;
    this.#charge(
      call,
      rawHeaders.reduce((bytes, text) => bytes + text.length, CALL_BYTES),
    );
    if (failure === null) this.#read(call);
    else call.reject(failure);
  }

  #read(call: GrpcCall): void {
    const receive = (chunk: Buffer) => {
      if (!call.isOpen) return;
      const failure = call.append(chunk);
      // The buffer grows by doubling.
      if (failure === null) this.#charge(call, 2 * chunk.length);
      else call.reject(failure);
    };
    call.stream.on('data', receive).once('end', () => {
      call.stream.off('data', receive);
      if (!call.isOpen) return;
      // In a backlog, the call's cancellation may be among the bytes that this turn has yet to read.
      this.#queue.add(call);
      this.#slice.enqueue();
    });
  }

  #run(call: GrpcCall): void {
    if (!call.isOpen) return;
    try {
      const message = call.remainingMs > 0 ? call.take() : null;
      if (message === null) call.reject(EXPIRED);
      else if ('code' in message) {
        // It may have been decompressed this far.
        this.#slice.spend(call.maxBytes / GRPC_BYTES_PER_TURN);
        call.reject(message);
      } else {
        const bytes = Math.max(call.length, message.length);
        const descriptors = this.#options.run(call, message);
        this.#slice.spend(Math.max(bytes / GRPC_BYTES_PER_TURN, descriptors / GRPC_DESCRIPTORS_PER_TURN));
      }
    } catch (error) {
      this.#options.onError(error);
      this.destroy();
    }
  }

  #resume(): void {
    for (const call of this.#queue) {
      if (!this.#slice.isAvailable()) break;
      this.#queue.delete(call);
      this.#run(call);
    }
  }

  /** This can evict any connection, including this one. */
  #charge(call: GrpcCall, bytes: number): void {
    call.bytes += bytes;
    this.#options.memory.report(this, this.reportedBytes + bytes);
  }
}

function ignore(): void {}
