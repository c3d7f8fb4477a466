/** The listening half: limits of connections and heads, malformed HTTP, and a stop that loses no answer. */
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
import { headProblem, refuseConnection } from './malformed.ts';

export interface HttpServer {
  /** Settles when connections are accepted; port 0 leaves the choice to the operating system. */
  listen(port: number, host?: string): Promise<AddressInfo>;
  /**
   * Stops accepting, and lets the requests under way finish for at most `boundMs`. Returns how many it had to cut.
   * Upgraded connections stay open until then, because increments need their links, but it does not wait for them.
   */
  stop(boundMs: number): Promise<{ readonly cut: number }>;
}

/** Requests after which a connection is no longer HTTP's. None is for a counter. */
export interface Upgrades {
  wants(request: IncomingMessage): boolean;
  /** `early`: bytes that came with the head of the request. */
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

const NO_TLS = problem(
  'tls-required',
  'this port speaks TLS only: use https://, or --tls-ca FILE with quorate',
);

const FULL = problem(
  'too-many-connections',
  'too many clients are connected to this node, and none of them is idle',
  {
    'Retry-After': '1',
  },
);

const TOKEN_FULL = problem(
  'too-many-connections',
  'this token has half of the connections of this node, and none is idle',
  {
    'Retry-After': '1',
  },
);

function refuseRequest(request: IncomingMessage, response: ServerResponse, answer: Answer): void {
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
  /** Connections above the limit of clients. They get one answer, and none about counters. */
  const spare = new WeakSet<Socket>();
  const sockets = new Set<Socket>();
  let stopping: Promise<{ readonly cut: number }> | null = null;
  let drained = () => {};

  const server = createServer(
    {
      maxHeaderSize: MAX_HEADER_BYTES,
      // HttpConnections times heads and idle connections, and the routes time bodies.
      headersTimeout: 0,
      requestTimeout: 0,
      keepAliveTimeout: KEEP_ALIVE_MS,
      keepAliveTimeoutBuffer: KEEP_ALIVE_GRACE_MS,
      // `serve` refuses a request without Host, and says why.
      requireHostHeader: false,
      shouldUpgradeCallback: (request) =>
        !hasBody(request) && !isFromBrowser(request.headers) && (upgrades?.wants(request) ?? false),
    },
    serve,
  );
  // A client that has sent all and closes its half of the connection still waits for the answer.
  Object.assign(server, { httpAllowHalfOpen: true });
  // `close` calls this. node:http would take a connection for idle while the fast path serves it.
  server.closeIdleConnections = () => connections.closeIdle();
  const httpListeners = server.listeners('connection');
  server.removeAllListeners('connection');
  const door = new Listener({
    security,
    clients,
    serve: welcome,
    reject: (socket) => refuseConnection(socket.resume(), NO_TLS),
    timeoutMs: headTimeoutMs,
  });
  server.on('connection', (accepted: Socket) => door.enter(accepted));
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
    refuseRequest(
      request,
      response,
      problem('expectation-failed', 'the only expectation that is met is 100-continue'),
    );
  });
  server.on('connect', ({ socket }: IncomingMessage) => {
    refuseConnection(socket.resume(), problem('not-implemented', 'CONNECT is for proxies, and this is none'));
  });
  server.on('clientError', answerMalformed);

  function welcome(socket: Socket): void {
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
    const hasRoom = claim(request.socket, request.headers.authorization);
    if (!hasRoom) response.shouldKeepAlive = false;
    if (request.headers.host === undefined && request.httpVersion === '1.1') {
      refuseRequest(
        request,
        response,
        problem('bad-request', 'a request of HTTP/1.1 must have a Host header'),
      );
    } else if (!hasRoom && request.url?.startsWith('/counter') === true) {
      refuseRequest(request, response, spare.has(request.socket) ? FULL : TOKEN_FULL);
    } else {
      handler.serve(request, response);
    }
  }

  function checkDrained(): void {
    if (connections.underWay === 0) drained();
  }

  /** All earlier requests of the connection are answered, because node:http gets one request at a time. */
  function answerMalformed(error: Error, socket: Socket): void {
    if (connections.responseOn(socket)?.headersSent === true) socket.destroy();
    else refuseConnection(socket, headProblem(error));
  }

  async function stopWithin(boundMs: number): Promise<{ readonly cut: number }> {
    connections.isStopping = true;
    // Requests may be on their way on connections that look idle. Each gets an answer, with which its connection closes.
    await pause(Math.min(boundMs, MIN_IDLE_MS));
    const closed = new Promise((resolve) => server.close(resolve));
    door.close();
    await new Promise<void>((resolve) => {
      const timer = setTimeout(resolve, boundMs);
      drained = () => {
        clearTimeout(timer);
        resolve();
      };
      checkDrained();
    });
    const cut = connections.underWay;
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
