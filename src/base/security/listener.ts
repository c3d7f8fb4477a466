/**
 * Accepts a server's connections. With TLS or a secret, a connection must complete its handshake within the request
 * timeout before the server sees it. Until then, it counts as an idle client.
 */
import { once } from 'node:events';
import type { AddressInfo, Server, Socket } from 'node:net';
import type { TLSSocket } from 'node:tls';
import type { Clock } from '../clock.ts';
import { LISTEN_BACKLOG, REQUEST_TIMEOUT_MS } from '../limits.ts';
import { PeerAuthError } from '../net/peer-auth-error.ts';
import { adopt, limitReadAhead } from '../net/sockets.ts';
import type { ConnectionLimits } from '../overload/connection-limits.ts';
import { acceptInBursts } from '../overload/turns.ts';
import { authenticateAsServer, CHALLENGE, untilReadable } from './challenge-response.ts';
import { type Tls, tlsServer } from './handshake.ts';
import { asPeerAuthError, type Security } from './security.ts';

export interface ListenerOptions {
  readonly clock: Clock;
  readonly security: Security;
  readonly clients: ConnectionLimits;
  /** Receives each connection once it is ready for plain reads and writes. */
  readonly serve: (socket: Socket) => void;
  /** Responds that TLS is required, and closes the connection. */
  readonly reject: (socket: Socket) => void;
  readonly timeoutMs?: number;
  /** The protocols to negotiate with ALPN. */
  readonly protocols?: string[];
}

/** The first byte of a TLS connection (RFC 8446, section 5.1). */
const HANDSHAKE = 0x16;

export class Listener {
  readonly #options: ListenerOptions;
  readonly #handshaking = new Set<Socket>();
  #handshakes: { readonly tls: Tls; readonly secure: Secure } | null = null;

  constructor(options: ListenerOptions) {
    this.#options = options;
  }

  enter(accepted: Socket): void {
    const { clock, security, clients, serve, timeoutMs = REQUEST_TIMEOUT_MS } = this.#options;
    if (!security.isEnabled) {
      serve(adopt(accepted));
      return;
    }
    this.#handshaking.add(accepted);
    clients.enter(accepted);
    const timer = clock.setTimeout(() => accepted.destroy(), timeoutMs);
    const leave = () => {
      clock.clear(timer);
      clients.leave(accepted);
      this.#handshaking.delete(accepted);
    };
    accepted.on('error', () => {}).once('close', leave);
    this.#admit(accepted).then(
      (socket) => {
        if (socket === null) return;
        leave();
        // A destroyed socket may already have emitted its last event, so the server would never see it close.
        if (!socket.destroyed) serve(socket);
      },
      () => accepted.destroy(),
    );
  }

  /** Closes the connections that are still in their handshake. */
  close(): void {
    for (const socket of this.#handshaking) socket.destroy();
  }

  /** Resolves with null if the connection is rejected. */
  async #admit(accepted: Socket): Promise<Socket | null> {
    const { security, reject } = this.#options;
    const { tls, secret } = security.credentials;
    const isSecured = tls !== null && (await firstByte(accepted)) === HANDSHAKE;
    if (tls !== null && !isSecured && !security.acceptsUnsecured) {
      reject(accepted);
      return null;
    }
    const socket = isSecured ? await this.#secure(accepted, tls) : accepted;
    const hasChallenge = secret !== null && (await firstByte(socket)) === CHALLENGE;
    if (hasChallenge && !(await authenticateAsServer(socket, secret))) {
      security.logRejection(socket, 'the client has a different secret');
      socket.end();
      return null;
    }
    const served = isSecured ? socket : adopt(socket);
    if (hasChallenge) security.trust(served);
    return served;
  }

  async #secure(accepted: Socket, tls: Tls): Promise<TLSSocket> {
    if (this.#handshakes?.tls !== tls) {
      const { security, protocols } = this.#options;
      const secure = handshaker(tls, protocols, (socket, reason) => security.logRejection(socket, reason));
      this.#handshakes = { tls, secure };
    }
    const { allowHalfOpen } = accepted;
    // Otherwise a client that disconnects now would hold a descriptor until the timeout.
    accepted.allowHalfOpen = false;
    const secured = await this.#handshakes.secure(accepted);
    secured.allowHalfOpen = allowHalfOpen;
    limitReadAhead(secured);
    return secured;
  }
}

/** What has failed if a port can't be bound, by the setting that has its address. */
const ACTIONS = { listen: 'listen', redis: 'listen for the Redis protocol', grpc: 'listen for gRPC' };

/** Binds `server`. Port 0 picks a free port. */
export async function bind(
  server: Server,
  clock: Clock,
  port: number,
  host?: string,
  setting: keyof typeof ACTIONS = 'listen',
): Promise<AddressInfo> {
  acceptInBursts(server, clock);
  // Otherwise the workers of node:cluster would share the port, even port 0, although each has its own database.
  server.listen({ port, host, exclusive: true, backlog: LISTEN_BACKLOG });
  await once(server, 'listening').catch((cause: Error) => {
    const address = `${host ?? 'all addresses'}, port ${port}`;
    throw new Error(`cannot ${ACTIONS[setting]} on ${address}: ${cause.message}`, { cause });
  });
  return server.address() as AddressInfo;
}

type Secure = (accepted: Socket) => Promise<TLSSocket>;

/** The TCP socket under a server's TLS socket. node:tls sets this field, but doesn't declare it. */
interface Secured {
  readonly _parent?: Socket;
}

function handshaker(
  tls: Tls,
  protocols: string[] | undefined,
  reject: (socket: Socket, reason: string) => void,
): Secure {
  const waiting = new WeakMap<Socket, (secured: TLSSocket) => void>();
  const server = tlsServer(tls, protocols).on('secureConnection', (socket: TLSSocket & Secured) => {
    if (socket._parent !== undefined) waiting.get(socket._parent)?.(socket);
  });
  server.on('tlsClientError', (error, socket) => {
    const problem = asPeerAuthError(error);
    if (problem instanceof PeerAuthError) reject(socket, problem.message);
    socket.destroy();
  });
  return (accepted) =>
    new Promise((resolve) => {
      waiting.set(accepted, resolve);
      server.emit('connection', accepted);
    });
}

/** Peeks at the first byte. */
async function firstByte(socket: Socket): Promise<number> {
  if (socket.readableLength === 0) await untilReadable(socket);
  const byte: Buffer | null = socket.read(1);
  if (byte === null) throw new Error('the connection was closed');
  socket.unshift(byte);
  return byte.readUInt8();
}
