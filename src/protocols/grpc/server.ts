/** The gRPC server. A call passes through connection.ts, dispatcher.ts and methods.ts, in that order. */

import { type AddressInfo, createServer, type Socket } from 'node:net';
import { status } from '@grpc/grpc-js';
import type { Clock, Timer } from '../../base/clock.ts';
import { MemoryBudget } from '../../base/overload/memory-budget.ts';
import { Scheduler } from '../../base/overload/scheduler.ts';
import { MEMORY } from '../../base/runtime/memory.ts';
import { bind, Listener } from '../../base/security/listener.ts';
import type { Security } from '../../base/security/security.ts';
import type { Access } from '../../service/auth/access.ts';
import { Authenticator } from '../../service/auth/authenticator.ts';
import type { GrpcCall, GrpcFailure } from './call.ts';
import { GrpcConnection, type GrpcConnectionOptions } from './connection.ts';
import { Dispatcher, type Methods } from './dispatcher.ts';
import { createMethods, type MethodOptions } from './methods.ts';

/** How many connections' shares all gRPC connections together may use per turn. */
export const GRPC_SHARES_PER_TURN = 2;

export interface GrpcServerOptions
  extends MethodOptions,
    Pick<GrpcConnectionOptions, 'clients' | 'onEviction'> {
  readonly access: Access;
  readonly security: Security;
  /** Bytes that all open calls may hold together. Defaults to MEMORY.grpcBytes. */
  readonly memoryLimit?: number;
}

export const TIMEOUT_CHECK_INTERVAL_MS = 500;

export class GrpcServer {
  readonly #options: GrpcServerOptions;
  readonly #methods: Methods;
  readonly #dispatcher: Dispatcher;
  readonly #authenticator: Authenticator;
  readonly #memory: MemoryBudget;
  readonly #clock: Clock;
  readonly #scheduler: Scheduler;
  readonly #listener: Listener;
  readonly #server = createServer({ noDelay: true }, (accepted) => this.#listener.enter(accepted));
  readonly #connections = new Map<Socket, GrpcConnection>();
  readonly #dismissible = new WeakSet<GrpcConnection>();
  readonly #timer: Timer;

  constructor(options: GrpcServerOptions) {
    const { access, clients, security, memoryLimit = MEMORY.grpcBytes } = options;
    const { clock } = options.service;
    this.#options = options;
    this.#clock = clock;
    this.#scheduler = new Scheduler({ perConnection: 1, perTurn: GRPC_SHARES_PER_TURN }, clock);
    this.#timer = clock.setInterval(() => this.waited(TIMEOUT_CHECK_INTERVAL_MS), TIMEOUT_CHECK_INTERVAL_MS);
    this.#methods = new Map(createMethods(options).map((method) => [method.path, method]));
    this.#dispatcher = new Dispatcher(this.#methods, clock);
    this.#authenticator = new Authenticator(access, 'grpc');
    this.#memory = new MemoryBudget(memoryLimit);
    this.#listener = new Listener({
      clock,
      security,
      clients,
      protocols: ['h2'],
      serve: (socket) => this.#accept(socket),
      reject: (socket) => this.#refuse(socket, 'the gRPC port requires TLS'),
    });
  }

  /** With port 0, the operating system picks a port. Rejects if the address can't be bound. */
  async listen(port: number, host?: string): Promise<AddressInfo> {
    const address = await bind(this.#server, this.#clock, port, host, 'grpc');
    this.#server.on('error', this.#options.onError);
    return address;
  }

  /** Enforces the timeouts of all connections, after another `ms` have passed. */
  waited(ms: number): void {
    for (const connection of this.#connections.values()) connection.waited(ms);
  }

  /** Like `RespServer.dismiss`. Behind a TCP load balancer, only a new connection can reach another node. */
  dismiss(): void {
    if (!this.#options.service.isolation()?.isLasting) return;
    for (const connection of this.#connections.values()) {
      if (this.#dismissible.has(connection)) connection.drain();
      else this.#dismissible.add(connection);
    }
  }

  /** Stops accepting, and gives calls in flight `timeoutMs` to finish. Returns how many it had to abort. */
  async stop(timeoutMs: number): Promise<number> {
    const closed = new Promise((resolve) => this.#server.close(resolve));
    this.#listener.close();
    for (const connection of this.#connections.values()) connection.drain();
    let aborted = 0;
    const timer = this.#clock.setTimeout(() => {
      for (const connection of this.#connections.values()) {
        aborted += connection.calls.size;
        connection.destroy();
      }
    }, timeoutMs);
    await closed;
    this.#clock.clear(timer);
    this.#clock.clear(this.#timer);
    this.#dispatcher.close();
    return aborted;
  }

  #accept(socket: Socket): void {
    const { clients, onEviction, onError } = this.#options;
    socket
      .on('error', () => {})
      .once('close', () => {
        this.#connections.delete(socket);
        clients.leave(socket);
      });
    const isSpare = !clients.enter(socket);
    if (socket.destroyed) return;
    if ('alpnProtocol' in socket && socket.alpnProtocol !== 'h2') {
      this.#refuse(socket, 'the gRPC port requires the ALPN protocol h2');
      return;
    }
    const connection = new GrpcConnection(socket, {
      clock: this.#clock,
      clients,
      memory: this.#memory,
      scheduler: this.#scheduler,
      connect: (wire) => this.#dispatcher.connect(wire),
      admit: (call) => this.#admit(call, socket, isSpare),
      run: (call, message) => this.#dispatcher.run(call, message),
      onEviction,
      onError,
    });
    this.#connections.set(socket, connection);
  }

  #refuse(socket: Socket, reason: string): void {
    this.#options.security.logRejection(socket, reason);
    socket.destroy();
  }

  /** A spare connection is over the node's limit. It can make one health check. */
  #admit(call: GrpcCall, socket: Socket, isSpare: boolean): GrpcFailure | null {
    if (isSpare) this.#connections.get(socket)?.end();
    const method = this.#methods.get(call.headers[':path']);
    if (method === undefined)
      return {
        code: status.UNIMPLEMENTED,
        details: `this port serves only ${[...this.#methods.keys()].join(' and ')}`,
      };
    if (call.headers[':method'] !== 'POST')
      return { code: status.UNIMPLEMENTED, details: 'the HTTP method must be POST' };
    call.maxBytes = method.maxBytes;
    if (!method.needsToken) return null;
    if (isSpare) return tooManyConnections('node');
    const client = this.#authenticator.clientOf(call.headers.authorization, false, socket);
    if ('code' in client) return { code: status.UNAUTHENTICATED, details: client.reason };
    call.client = client;
    if (!this.#authenticator.requiresToken || this.#options.clients.claim(socket, call.client)) return null;
    this.#connections.get(socket)?.end();
    return tooManyConnections('token');
  }
}

function tooManyConnections(owner: 'node' | 'token'): GrpcFailure {
  return {
    code: status.UNAVAILABLE,
    details: `this ${owner} reached its connection limit, and no connection is idle`,
  };
}
