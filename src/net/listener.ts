/**
 * Admits the connections of a server. With TLS or a secret, a connection has to finish its handshake within the time
 * for a request, before the server gets it. Until then it counts as an idle client.
 */
import type { Socket } from 'node:net';
import type { TLSSocket } from 'node:tls';
import { REQUEST_TIMEOUT_MS } from '../limits.ts';
import { PeerAuthError, PROOF, untilReadable, verify } from './challenge-response.ts';
import type { ConnectionLimits } from './connection-limits.ts';
import { type Tls, tlsServer } from './handshake.ts';
import { asPeerAuthError, type Security } from './security.ts';
import { adopt, limitReadAhead } from './sockets.ts';

export interface ListenerOptions {
  readonly security: Security;
  readonly clients: ConnectionLimits;
  /** Gets a connection that reads and writes like any other. */
  readonly serve: (socket: Socket) => void;
  /** Tells a client that it has to speak TLS, and closes the connection. */
  readonly reject: (socket: Socket) => void;
  readonly timeoutMs?: number;
}

/** The first byte of a connection that begins with TLS (RFC 8446, section 5.1). */
const HANDSHAKE = 0x16;

export class Listener {
  readonly #options: ListenerOptions;
  readonly #arriving = new Set<Socket>();
  #handshakes: { readonly tls: Tls; readonly secure: Secure } | null = null;

  constructor(options: ListenerOptions) {
    this.#options = options;
  }

  enter(accepted: Socket): void {
    const { security, clients, serve, timeoutMs: withinMs = REQUEST_TIMEOUT_MS } = this.#options;
    if (!security.isEnabled) {
      serve(adopt(accepted));
      return;
    }
    this.#arriving.add(accepted);
    clients.enter(accepted);
    const late = setTimeout(() => accepted.destroy(), withinMs);
    const leave = () => {
      clearTimeout(late);
      clients.leave(accepted);
      this.#arriving.delete(accepted);
    };
    accepted.on('error', () => {}).once('close', leave);
    this.#admit(accepted).then(
      (socket) => {
        if (socket === null) return;
        leave();
        // A destroyed socket may have emitted its last event already, so the server would never notice its end.
        if (!socket.destroyed) serve(socket);
      },
      () => accepted.destroy(),
    );
  }

  /** Closes the connections that are still in their handshake. */
  close(): void {
    for (const socket of this.#arriving) socket.destroy();
  }

  /** Null: the connection is refused, and will be closed. */
  async #admit(accepted: Socket): Promise<Socket | null> {
    const { security, reject: refuse } = this.#options;
    const { tls, secret } = security.credentials;
    const isSecured = tls !== null && (await firstByte(accepted)) === HANDSHAKE;
    if (tls !== null && !isSecured && !security.acceptsUnsecured) {
      refuse(accepted);
      return null;
    }
    const socket = isSecured ? await this.#secure(accepted, tls) : accepted;
    const isProving = secret !== null && (await firstByte(socket)) === PROOF;
    if (isProving && !(await verify(socket, secret))) {
      security.logRejection(socket, 'the caller has another secret');
      socket.end();
      return null;
    }
    const served = isSecured ? socket : adopt(socket);
    if (isProving) security.trust(served);
    return served;
  }

  async #secure(accepted: Socket, tls: Tls): Promise<TLSSocket> {
    if (this.#handshakes?.tls !== tls) {
      const secure = handshaker(tls, (socket, reason) => this.#options.security.logRejection(socket, reason));
      this.#handshakes = { tls, secure };
    }
    const { allowHalfOpen } = accepted;
    // Otherwise a client that leaves now would take a descriptor until it is late.
    accepted.allowHalfOpen = false;
    const secured = await this.#handshakes.secure(accepted);
    secured.allowHalfOpen = allowHalfOpen;
    limitReadAhead(secured);
    return secured;
  }
}

type Secure = (accepted: Socket) => Promise<TLSSocket>;

/** The socket below a TLS socket of a server. node:tls sets this field, but its types do not declare it. */
interface Secured {
  readonly _parent?: Socket;
}

function handshaker(tls: Tls, reject: (socket: Socket, reason: string) => void): Secure {
  const waiting = new WeakMap<Socket, (secured: TLSSocket) => void>();
  const server = tlsServer(tls).on('secureConnection', (socket: TLSSocket & Secured) => {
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

/** Returns the first byte, and leaves it in the socket. */
async function firstByte(socket: Socket): Promise<number> {
  if (socket.readableLength === 0) await untilReadable(socket);
  const byte: Buffer | null = socket.read(1);
  if (byte === null) throw new Error('the connection has ended');
  socket.unshift(byte);
  return byte.readUInt8();
}
