/** The HTTP listener: connection and header limits, malformed requests, and graceful shutdown. */

import {
  createServer,
  type IncomingMessage,
  type RequestListener,
  type Server,
  type ServerResponse,
} from 'node:http';
import type { AddressInfo, Socket } from 'node:net';
import type { Duplex } from 'node:stream';
import { TLSSocket } from 'node:tls';
import {
  KEEP_ALIVE_MS,
  MAX_HEADER_BYTES,
  MAX_HEADER_FIELDS,
  MIN_IDLE_MS,
  TICK_MS,
} from '../../base/limits.ts';
import { ConnectionLimits, UNLIMITED } from '../../base/overload/connection-limits.ts';
import { nextTurn } from '../../base/overload/turns.ts';
import { bind, Listener } from '../../base/security/listener.ts';
import { OPEN, type Security } from '../../base/security/security.ts';
import type { Handler } from './app.ts';
import { isFromBrowser } from './browsers.ts';
import { authorizationOf, failedRequest, headOf } from './dispatch.ts';
import { badRequest, HttpProblem, type OnError } from './errors.ts';
import { hasBody, problem, sendResponse } from './response.ts';
import { isCounterPath } from './target.ts';
import { interceptInput } from './wire/exchange.ts';
import { HttpConnections } from './wire/fast-path.ts';
import { headProblem, rejectConnection } from './wire/malformed.ts';

/** Handles requests that upgrade a connection to another protocol. */
export interface Upgrades {
  wants(request: IncomingMessage): boolean;
  /** `early` holds any bytes that were received after the request head. */
  accept(request: IncomingMessage, socket: Duplex, early: Buffer): void;
}

export interface HttpServerOptions {
  readonly onError: OnError;
  /** Called when a connection is closed because all connections together buffer too much. */
  readonly evicted?: (socket: Socket) => void;
  readonly upgrades?: Upgrades;
  readonly clients?: ConnectionLimits;
  readonly security?: Security;
}

const NO_TLS = problem('tls-required', 'this port requires TLS: use https://, or --tls-ca FILE with quorate');

function tooManyConnections(owner: 'node' | 'token'): HttpProblem {
  const detail = `this ${owner} reached its connection limit, and no connection is idle`;
  return new HttpProblem('too-many-connections', detail, { headers: { 'Retry-After': '1' } });
}

/** Depending on its release, Node.js either rejects a request with more than `maxHeadersCount` fields, or silently drops the rest. */
function hasTooManyFields({ rawHeaders }: IncomingMessage): boolean {
  return rawHeaders.length > 2 * MAX_HEADER_FIELDS;
}

export class HttpServer {
  readonly #handler: Handler;
  readonly #onError: OnError;
  readonly #clients: ConnectionLimits;
  readonly #server: Server;
  readonly #listener: Listener;
  readonly #connections: HttpConnections;
  /** Connections over the client limit. They get a single response, and counter requests are rejected. */
  readonly #spare = new WeakSet<Socket>();
  readonly #sockets = new Set<Socket>();
  #stopping: Promise<{ readonly cut: number }> | null = null;

  constructor(handler: Handler, options: HttpServerOptions) {
    const { evicted = () => {}, upgrades, security = OPEN } = options;
    const { clock } = handler;
    const clients = options.clients ?? new ConnectionLimits(UNLIMITED, clock);
    this.#handler = handler;
    this.#onError = options.onError;
    this.#clients = clients;
    const server = createServer(
      {
        maxHeaderSize: MAX_HEADER_BYTES,
        // HttpConnections enforces the header and idle timeouts, and the routes enforce the body timeout.
        headersTimeout: 0,
        requestTimeout: 0,
        // This only sets the Keep-Alive header.
        keepAliveTimeout: KEEP_ALIVE_MS,
        // `serve` rejects a request without Host with a clearer message.
        requireHostHeader: false,
        shouldUpgradeCallback: (request) =>
          !hasTooManyFields(request) &&
          !hasBody(request) &&
          !isFromBrowser(request.headers) &&
          (upgrades?.wants(request) ?? false),
      },
      (request, outgoing) => this.#serve(request, outgoing),
    );
    this.#server = server;
    // The extra field lets `hasTooManyFields` see that the limit was exceeded.
    server.maxHeadersCount = MAX_HEADER_FIELDS + 1;
    // A client that half-closes its connection still expects the response.
    Object.assign(server, { httpAllowHalfOpen: true });
    // `close` calls this. node:http would consider a connection idle while the fast path is serving it.
    server.closeIdleConnections = () => {};
    const httpListeners = server.listeners('connection');
    server.removeAllListeners('connection');
    this.#listener = new Listener({
      clock,
      security,
      clients,
      serve: (socket) => this.#accept(socket),
      reject: (socket) => rejectConnection(socket.resume(), NO_TLS, clock),
    });
    server.on('connection', (accepted: Socket) => this.#listener.enter(accepted));
    const connectHttp = (socket: Socket) => {
      for (const listener of httpListeners) listener.call(server, socket);
    };
    this.#connections = new HttpConnections({
      clock,
      serveFast: handler.serveFast,
      hasRoom: () => handler.gate.hasRoom(),
      tokenOf: (socket) => clients.tokenOf(socket),
      allowsHost: (socket, host) => socket instanceof TLSSocket || handler.allowsHost(host),
      claim: (socket, authorization) => this.#claim(socket, authorization),
      connectHttp: (socket) => interceptInput(socket, connectHttp),
      evicted,
      rankOf: (socket) => clients.rankOf(socket),
      busy: (socket) => clients.busy(socket),
      idle: (socket) => clients.idle(socket),
    });
    this.#handleSpecialRequests(upgrades);
  }

  /** Resolves once the server accepts connections. Port 0 picks a free port. */
  async listen(port: number, host?: string): Promise<AddressInfo> {
    const address = await bind(this.#server, this.#handler.clock, port, host);
    this.#server.on('error', this.#onError);
    return address;
  }

  /**
   * Stops accepting connections and waits up to `boundMs` for requests in flight. Returns how many were
   * aborted. Upgraded connections don't delay that. They stay open until then, and until `others` settles,
   * because the requests on every port need the peer links. Then `drained` is their last user.
   */
  stop(
    boundMs: number,
    others?: Promise<unknown>,
    drained = async () => {},
  ): Promise<{ readonly cut: number }> {
    this.#stopping ??= this.#stopWithin(boundMs, others, drained);
    return this.#stopping;
  }

  /** Handles the requests that node:http reports through events other than `request`. */
  #handleSpecialRequests(upgrades: Upgrades | undefined): void {
    this.#server.on('upgrade', (request, socket, early) => {
      this.#clients.leave(request.socket);
      upgrades?.accept(request, socket, Buffer.concat([early, this.#connections.release(request.socket)]));
    });
    this.#server.on('checkContinue', (request, outgoing) => this.#serve(request, outgoing));
    this.#server.on('checkExpectation', (_, outgoing) => {
      if (!this.#connections.track(outgoing)) return;
      this.#reject(
        outgoing,
        new HttpProblem('expectation-failed', 'the only supported Expect value is 100-continue'),
      );
    });
    this.#server.on('connect', ({ socket }: IncomingMessage) => {
      rejectConnection(
        socket.resume(),
        problem('not-implemented', 'CONNECT is not supported'),
        this.#handler.clock,
      );
    });
    this.#server.on('clientError', (error, socket: Socket) => this.#rejectMalformed(error, socket));
  }

  #accept(socket: Socket): void {
    this.#sockets.add(socket);
    socket.once('close', () => {
      this.#sockets.delete(socket);
      this.#clients.leave(socket);
    });
    if (!this.#clients.enter(socket)) this.#spare.add(socket);
    if (!socket.destroyed) this.#connections.accept(socket);
  }

  #claim(socket: Socket, authorization: string | undefined): boolean {
    if (this.#spare.has(socket)) return false;
    const token = authorization === undefined ? null : this.#handler.tokenIn(authorization);
    return token === null || this.#clients.claim(socket, token);
  }

  #serve(...[request, outgoing]: Parameters<RequestListener>): void {
    if (!this.#connections.track(outgoing)) return;
    // No route reads the body of other methods, so it would pile up until the response is sent.
    if (request.method !== 'POST' && request.method !== 'PUT' && request.method !== 'PATCH') request.resume();
    const { route, path } = headOf(request);
    const isAdmitted = this.#claim(request.socket, authorizationOf(route, request.headers));
    if (!isAdmitted) outgoing.shouldKeepAlive = false;
    if (hasTooManyFields(request)) {
      outgoing.shouldKeepAlive = false;
      const detail = `the request headers may have at most ${MAX_HEADER_FIELDS} fields`;
      this.#reject(outgoing, new HttpProblem('headers-too-large', detail));
    } else if (request.headers.host === undefined && request.httpVersion === '1.1') {
      this.#reject(outgoing, badRequest('an HTTP/1.1 request must have a Host header'));
    } else if (!isAdmitted && (isCounterPath(path) || route?.isForwarded)) {
      this.#reject(outgoing, tooManyConnections(this.#spare.has(request.socket) ? 'node' : 'token'));
    } else {
      this.#handler.serve(request, outgoing);
    }
  }

  #reject(outgoing: ServerResponse, error: HttpProblem): void {
    const { req } = outgoing;
    sendResponse(
      req,
      outgoing,
      failedRequest(error, headOf(req), this.#onError),
      'text',
      this.#handler.clock,
    );
  }

  /** All earlier requests of the connection are answered, because node:http gets one request at a time. */
  #rejectMalformed(error: Error, socket: Socket): void {
    if (this.#connections.responseOn(socket)?.headersSent === true) socket.destroy();
    else rejectConnection(socket, headProblem(error), this.#handler.clock);
  }

  async #stopWithin(
    boundMs: number,
    others: Promise<unknown> | undefined,
    drained: () => Promise<void>,
  ): Promise<{ readonly cut: number }> {
    const { clock } = this.#handler;
    // The port closes first, because each response from now on makes its client reconnect.
    const closed = new Promise((resolve) => this.#server.close(resolve));
    this.#connections.isStopping = true;
    // A connection that looks idle may have a request in transit. Wait briefly, so that it gets a response.
    if (boundMs > 0) await clock.pause(Math.min(boundMs, MIN_IDLE_MS));
    // After a stall, the timer fires before the sockets are read.
    await new Promise<void>(nextTurn);
    this.#connections.closeIdle();
    this.#listener.close();
    const deadline = clock.monotonic() + boundMs;
    while (this.#connections.unfinished > 0 && clock.monotonic() < deadline) await clock.pause(TICK_MS);
    await Promise.allSettled([others]);
    await drained();
    const cut = this.#connections.unfinished;
    for (const socket of this.#sockets) socket.destroy();
    await closed;
    this.#connections.close();
    return { cut };
  }
}
