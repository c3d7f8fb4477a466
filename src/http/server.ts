/** The HTTP listener: connection and header limits, malformed requests, and graceful shutdown. */
import { createServer, type IncomingMessage, type RequestListener, type ServerResponse } from 'node:http';
import type { AddressInfo, Socket } from 'node:net';
import type { Duplex } from 'node:stream';
import { setTimeout as pause } from 'node:timers/promises';
import {
  KEEP_ALIVE_GRACE_MS,
  KEEP_ALIVE_MS,
  MAX_HEADER_BYTES,
  MIN_IDLE_MS,
  REQUEST_TIMEOUT_MS,
} from '../limits.ts';
import { ConnectionLimits, UNLIMITED } from '../net/connection-limits.ts';
import { Listener } from '../net/listener.ts';
import { OPEN, type Security } from '../net/security.ts';
import { type Answer, hasBody, problem, sendAnswer } from './answer.ts';
import { isFromBrowser } from './browsers.ts';
import { type OnError, withOutcome } from './errors.ts';
import { interceptInput } from './exchange.ts';
import { HttpConnections } from './fast-path.ts';
import type { Handler } from './handler.ts';
import { headProblem, rejectConnection } from './malformed.ts';

export interface HttpServer {
  /** Resolves once the server accepts connections. Port 0 picks a free port. */
  listen(port: number, host?: string): Promise<AddressInfo>;
  /**
   * Stops accepting connections and waits up to `boundMs` for requests in flight. Returns how many were
   * aborted. Upgraded connections stay open until then, because writes need the peer links, but they don't
   * delay shutdown.
   */
  stop(boundMs: number): Promise<{ readonly cut: number }>;
}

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
  readonly headTimeoutMs?: number;
}

const NO_TLS = problem('tls-required', 'this port requires TLS: use https://, or --tls-ca FILE with quorate');

const FULL = problem(
  'too-many-connections',
  'this node reached its connection limit, and no connection is idle',
  {
    'Retry-After': '1',
  },
);

const TOKEN_FULL = problem(
  'too-many-connections',
  'this token reached its connection limit, and no connection is idle',
  {
    'Retry-After': '1',
  },
);

function rejectRequest(request: IncomingMessage, response: ServerResponse, answer: Answer): void {
  sendAnswer(request, response, withOutcome(request, answer), 'text');
}

export function createHttpServer(
  handler: Handler,
  {
    onError,
    evicted = () => {},
    upgrades,
    clients = new ConnectionLimits(UNLIMITED),
    security = OPEN,
    headTimeoutMs = REQUEST_TIMEOUT_MS,
  }: HttpServerOptions,
): HttpServer {
  /** Connections over the client limit. They get a single response, and counter requests are rejected. */
  const spare = new WeakSet<Socket>();
  const sockets = new Set<Socket>();
  let stopping: Promise<{ readonly cut: number }> | null = null;
  let drained = () => {};

  const server = createServer(
    {
      maxHeaderSize: MAX_HEADER_BYTES,
      // HttpConnections enforces the header and idle timeouts, and the routes enforce the body timeout.
      headersTimeout: 0,
      requestTimeout: 0,
      keepAliveTimeout: KEEP_ALIVE_MS,
      keepAliveTimeoutBuffer: KEEP_ALIVE_GRACE_MS,
      // `serve` rejects a request without Host with a clearer message.
      requireHostHeader: false,
      shouldUpgradeCallback: (request) =>
        !hasBody(request) && !isFromBrowser(request.headers) && (upgrades?.wants(request) ?? false),
    },
    serve,
  );
  // A client that half-closes its connection still expects the response.
  Object.assign(server, { httpAllowHalfOpen: true });
  // `close` calls this. node:http would consider a connection idle while the fast path is serving it.
  server.closeIdleConnections = () => connections.closeIdle();
  const httpListeners = server.listeners('connection');
  server.removeAllListeners('connection');
  const listener = new Listener({
    security,
    clients,
    serve: accept,
    reject: (socket) => rejectConnection(socket.resume(), NO_TLS),
    timeoutMs: headTimeoutMs,
  });
  server.on('connection', (accepted: Socket) => listener.enter(accepted));
  const connections = new HttpConnections({
    answer: handler.answer,
    claim,
    connectHttp: (socket) => interceptInput(socket, connectHttp),
    evicted,
    busy: (socket) => clients.busy(socket),
    idle: (socket) => clients.idle(socket),
    settled: checkDrained,
    requestTimeoutMs: headTimeoutMs,
  });
  server.on('upgrade', (request, socket, early) => {
    clients.leave(request.socket);
    upgrades?.accept(request, socket, Buffer.concat([early, connections.release(request.socket)]));
  });
  server.on('checkContinue', serve);
  server.on('checkExpectation', (request, response) => {
    if (!connections.track(response)) return;
    rejectRequest(
      request,
      response,
      problem('expectation-failed', 'the only supported Expect value is 100-continue'),
    );
  });
  server.on('connect', ({ socket }: IncomingMessage) => {
    rejectConnection(socket.resume(), problem('not-implemented', 'CONNECT is not supported'));
  });
  server.on('clientError', answerMalformed);

  function accept(socket: Socket): void {
    sockets.add(socket);
    socket.once('close', () => {
      sockets.delete(socket);
      clients.leave(socket);
    });
    if (!clients.enter(socket)) spare.add(socket);
    if (!socket.destroyed) connections.accept(socket);
  }

  function claim(socket: Socket, authorization: string | undefined): boolean {
    if (spare.has(socket)) return false;
    const token = authorization === undefined ? null : handler.tokenIn(authorization);
    return token === null || clients.claim(socket, token);
  }

  function connectHttp(socket: Socket): void {
    for (const listener of httpListeners) listener.call(server, socket);
  }

  function serve(...[request, response]: Parameters<RequestListener>): void {
    if (!connections.track(response)) return;
    // No route reads the body of other methods, so it would pile up until the response is sent.
    if (request.method !== 'POST' && request.method !== 'PUT') request.resume();
    const isAdmitted = claim(request.socket, request.headers.authorization);
    if (!isAdmitted) response.shouldKeepAlive = false;
    if (request.headers.host === undefined && request.httpVersion === '1.1') {
      rejectRequest(request, response, problem('bad-request', 'an HTTP/1.1 request must have a Host header'));
    } else if (!isAdmitted && request.url?.startsWith('/counter') === true) {
      rejectRequest(request, response, spare.has(request.socket) ? FULL : TOKEN_FULL);
    } else {
      handler.serve(request, response);
    }
  }

  function checkDrained(): void {
    if (connections.inFlight === 0) drained();
  }

  /** All earlier requests of the connection are answered, because node:http gets one request at a time. */
  function answerMalformed(error: Error, socket: Socket): void {
    if (connections.responseOn(socket)?.headersSent === true) socket.destroy();
    else rejectConnection(socket, headProblem(error));
  }

  async function stopWithin(boundMs: number): Promise<{ readonly cut: number }> {
    connections.isStopping = true;
    // A connection that looks idle may have a request in transit. Wait briefly, so that it gets a response.
    await pause(Math.min(boundMs, MIN_IDLE_MS));
    const closed = new Promise((resolve) => server.close(resolve));
    listener.close();
    await new Promise<void>((resolve) => {
      const timer = setTimeout(resolve, boundMs);
      drained = () => {
        clearTimeout(timer);
        resolve();
      };
      checkDrained();
    });
    const cut = connections.inFlight;
    for (const socket of sockets) socket.destroy();
    await closed;
    return { cut };
  }

  return {
    listen: (port, host) =>
      new Promise((resolve, reject) => {
        const fail = (cause: Error) => {
          reject(
            new Error(`cannot listen on ${host ?? 'all addresses'}, port ${port}: ${cause.message}`, {
              cause,
            }),
          );
        };
        server.once('error', fail);
        server.listen({ port, host }, () => {
          server.off('error', fail);
          server.on('error', onError);
          const address = server.address();
          if (address === null || typeof address === 'string') reject(new TypeError('not listening on TCP'));
          else resolve(address);
        });
      }),
    stop: (boundMs) => {
      stopping ??= stopWithin(boundMs);
      return stopping;
    },
  };
}
