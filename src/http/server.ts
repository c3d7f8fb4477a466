/** The listening half: limits of connections and heads, malformed HTTP, and a stop that loses no answer. */
import { createServer, type IncomingMessage, type RequestListener, type ServerResponse } from 'node:http';
import type { AddressInfo, Socket } from 'node:net';
import type { Duplex } from 'node:stream';
import { setTimeout as pause } from 'node:timers/promises';
import {
  IDLE_AFTER_MS,
  KEEP_ALIVE_GRACE_MS,
  KEEP_ALIVE_MS,
  MAX_HEADER_BYTES,
  REQUEST_TIMEOUT_MS,
} from '../limits.ts';
import { Clients, UNLIMITED } from '../net/clients.ts';
import { Door } from '../net/door.ts';
import { OPEN, type Security } from '../net/security.ts';
import { type Answer, problem, sendAnswer } from './answer.ts';
import { type OnError, withOutcome } from './errors.ts';
import type { Handler } from './handler.ts';
import { headProblem, refuseConnection } from './malformed.ts';
import { PlainConnections } from './plain-connections.ts';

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
  readonly upgrades?: Upgrades;
  readonly clients?: Clients;
  readonly security?: Security;
  readonly headTimeoutMs?: number;
}

/** Milliseconds between two checks for heads that are late. */
const HEAD_CHECK_MS = 1_000;

const NO_TLS = problem(400, 'this port speaks TLS only: use https://, or --tls-ca FILE with quorate');

const FULL = problem(503, 'too many clients are connected to this node, and none of them is idle', {
  'Retry-After': '1',
});

const TOKEN_FULL = problem(503, 'this token has half of the connections of this node, and none is idle', {
  'Retry-After': '1',
});

function refuseRequest(request: IncomingMessage, response: ServerResponse, answer: Answer): void {
  sendAnswer(request, response, withOutcome(request, answer), 'text');
}

export function createHttpServer(
  handler: Handler,
  {
    onError,
    upgrades,
    clients = new Clients(UNLIMITED),
    security = OPEN,
    headTimeoutMs = REQUEST_TIMEOUT_MS,
  }: HttpServerOptions,
): HttpServer {
  /** Connections above the limit of clients. They get one answer, and none about counters. */
  const spare = new WeakSet<Socket>();
  /** All connections, each with the answer to its latest request. */
  const sockets = new Map<Socket, ServerResponse | null>();
  const underWay = new Set<ServerResponse>();
  const malformed = new WeakSet<Socket>();
  let stopping: Promise<{ readonly cut: number }> | null = null;
  let drained = () => {};

  const server = createServer(
    {
      maxHeaderSize: MAX_HEADER_BYTES,
      headersTimeout: headTimeoutMs,
      // Bodies have a timeout of their own.
      requestTimeout: 0,
      keepAliveTimeout: KEEP_ALIVE_MS,
      keepAliveTimeoutBuffer: KEEP_ALIVE_GRACE_MS,
      connectionsCheckingInterval: Math.min(HEAD_CHECK_MS, headTimeoutMs),
      // `serve` refuses a request without Host, and says why.
      requireHostHeader: false,
      shouldUpgradeCallback: (request) => isAnswered(request.socket) && (upgrades?.wants(request) ?? false),
    },
    serve,
  );
  // A client that has sent all and closes its half of the connection still waits for the answer.
  Object.assign(server, { httpAllowHalfOpen: true });
  const connectHttp = server.listeners('connection');
  server.removeAllListeners('connection');
  const door = new Door({
    security,
    clients,
    serve: welcome,
    refuse: (socket) => refuseConnection(socket.resume(), NO_TLS),
    withinMs: headTimeoutMs,
  });
  server.on('connection', (accepted: Socket) => door.enter(accepted));
  const plain = new PlainConnections({
    answer: handler.answer,
    claim,
    handOver,
    busy: (socket) => clients.busy(socket),
    idle: (socket) => clients.idle(socket),
    settled: checkDrained,
    requestTimeoutMs: headTimeoutMs,
  });
  server.on('upgrade', (request, socket, early) => {
    clients.leave(request.socket);
    upgrades?.accept(request, socket, early);
  });
  server.on('checkContinue', serve);
  server.on('checkExpectation', (request, response) => {
    if (!track(request.socket, response)) return;
    refuseRequest(request, response, problem(417, 'the only expectation that is met is 100-continue'));
  });
  server.on('connect', (_, socket: Socket) => {
    // node:http no longer listens to this socket.
    socket.on('error', () => {});
    socket.resume();
    refuseBehind(responsesOn(socket), socket, problem(501, 'CONNECT is for proxies, and this is none'));
  });
  server.on('clientError', answerMalformed);

  function welcome(socket: Socket): void {
    sockets.set(socket, null);
    socket.once('close', () => {
      if (!isAnswered(socket)) for (const response of responsesOn(socket)) untrack.call(response);
      sockets.delete(socket);
      clients.leave(socket);
    });
    if (clients.enter(socket)) plain.accept(socket);
    else if (!socket.destroyed) {
      spare.add(socket);
      handOver(socket);
    }
  }

  function claim(socket: Socket, authorization: string | undefined): boolean {
    const token = authorization === undefined ? null : handler.tokenIn(authorization);
    return token === null || clients.claim(socket, token);
  }

  function handOver(socket: Socket): void {
    for (const connect of connectHttp) connect.call(server, socket);
    socket.resume();
  }

  function serve(...[request, response]: Parameters<RequestListener>): void {
    if (!track(request.socket, response)) return;
    const isSpare = spare.has(request.socket);
    const hasRoom = !isSpare && claim(request.socket, request.headers.authorization);
    if (!hasRoom) response.shouldKeepAlive = false;
    if (request.headers.host === undefined && request.httpVersion === '1.1') {
      refuseRequest(request, response, problem(400, 'a request of HTTP/1.1 must have a Host header'));
    } else if (!hasRoom && request.url?.startsWith('/counter') === true) {
      refuseRequest(request, response, isSpare ? FULL : TOKEN_FULL);
    } else {
      handler.serve(request, response);
    }
  }

  /** Returns false after an answer that closes the connection: no later answer can leave, so the request must not run. */
  function track(socket: Socket, response: ServerResponse): boolean {
    if (sockets.get(socket)?.shouldKeepAlive === false) return false;
    sockets.set(socket, response);
    clients.busy(socket);
    underWay.add(response);
    response.on('close', untrack);
    if (stopping !== null) response.shouldKeepAlive = false;
    return true;
  }

  function isAnswered(socket: Socket): boolean {
    const latest = sockets.get(socket) ?? null;
    return latest === null || !underWay.has(latest);
  }

  function responsesOn(socket: Socket): ServerResponse[] {
    return [...underWay].filter((response) => response.req.socket === socket);
  }

  /** Takes the response as `this`, so that no request needs a closure of its own. */
  function untrack(this: ServerResponse): void {
    underWay.delete(this);
    if (isAnswered(this.req.socket)) clients.idle(this.req.socket);
    checkDrained();
  }

  function checkDrained(): void {
    if (underWay.size === 0 && plain.underWay === 0) drained();
  }

  function answerMalformed(error: Error, socket: Socket): void {
    if (malformed.has(socket)) return;
    malformed.add(socket);
    const responses = responsesOn(socket);
    const broken = responses.find((response) => !response.req.complete);
    if (!socket.writable || broken?.headersSent === true) {
      socket.destroy();
      return;
    }
    const ahead = responses.filter((response) => response !== broken);
    refuseBehind(ahead, socket, headProblem(error));
  }

  /** Refuses a request after the answers to the complete requests before it, which may have changed something. */
  function refuseBehind(ahead: readonly ServerResponse[], socket: Socket, answer: Answer): void {
    let waiting = ahead.length;
    const refuse = () => refuseConnection(socket, answer);
    if (waiting === 0) refuse();
    for (const response of ahead) {
      response.once('close', () => {
        waiting -= 1;
        if (waiting === 0) refuse();
      });
    }
  }

  async function stopWithin(boundMs: number): Promise<{ readonly cut: number }> {
    plain.isStopping = true;
    // Requests may be on their way on connections that look idle. Each gets an answer, with which its connection closes.
    await pause(Math.min(boundMs, IDLE_AFTER_MS));
    const closed = new Promise((resolve) => server.close(resolve));
    door.close();
    const lastOf = new Map([...underWay].map((response) => [response.req.socket, response]));
    for (const response of lastOf.values()) response.shouldKeepAlive = false;
    plain.closeIdle();
    // Node 24 counts a connection on which nothing was ever sent as busy.
    for (const socket of sockets.keys()) if (socket.bytesRead === 0) socket.destroy();
    await new Promise<void>((resolve) => {
      const timer = setTimeout(resolve, boundMs);
      drained = () => {
        clearTimeout(timer);
        resolve();
      };
      checkDrained();
    });
    const cut = underWay.size + plain.underWay;
    for (const socket of sockets.keys()) socket.destroy();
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
