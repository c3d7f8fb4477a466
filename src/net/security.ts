/** How nodes know each other: by certificates, by a secret, by both, or not at all. */
import { once } from 'node:events';
import { Agent, type ClientRequestArgs } from 'node:http';
import { Socket, type TcpNetConnectOpts } from 'node:net';
import type { Duplex } from 'node:stream';
import { connect as connectTls, TLSSocket } from 'node:tls';
import { SECURE_CONNECT_TIMEOUT_MS } from '../limits.ts';
import type { Log } from '../observe/log.ts';
import { throttled } from '../observe/throttle.ts';
import { PeerAuthError, prove } from './challenge-response.ts';
import { type Credentials, NO_CREDENTIALS } from './credentials.ts';
import { connect } from './sockets.ts';

export interface SecurityOptions {
  /** Also takes connections without TLS, and nodes without a certificate or the secret. */
  readonly acceptsUnsecured?: boolean;
  /** Limits `acceptsUnsecured`: a node still needs either a certificate or the secret. */
  readonly requiresPeerAuth?: boolean;
  readonly log?: Log;
}

export interface Opening {
  /** Called when the other machine has answered, and after each step that makes the connection secure. */
  readonly connected?: () => void;
  /** Gives up while the connection is being opened. */
  readonly signal: AbortSignal;
}

const CALLER_ADVICE =
  'If this machine is yours, compare its certificates and its secret with those of this node.';

export class Security {
  /** Holds for connections that are opened from now on. */
  credentials: Credentials;
  readonly acceptsUnsecured: boolean;
  readonly #requiresPeerAuth: boolean;
  readonly #log: Log;
  readonly #proven = new WeakSet<Socket>();

  constructor(
    credentials: Credentials,
    { acceptsUnsecured = false, requiresPeerAuth = false, log = () => {} }: SecurityOptions = {},
  ) {
    this.credentials = credentials;
    this.acceptsUnsecured = acceptsUnsecured;
    this.#requiresPeerAuth = requiresPeerAuth;
    this.#log = throttled(log, { by: ['reason'] });
  }

  get isEnabled(): boolean {
    return this.credentials.tls !== null || this.credentials.secret !== null;
  }

  /** Opens a connection to a node. */
  async open(to: TcpNetConnectOpts, { connected, signal }: Opening): Promise<Socket> {
    const { tls, secret } = this.credentials;
    if (!this.acceptsUnsecured) return openWith({ tls, secret }, to, signal, connected);
    // The other node may have less than this one, until it is restarted, too.
    const parts: readonly Way[] = [
      { tls, secret: null },
      { tls: null, secret },
    ];
    const ways = [{ tls, secret }, ...(tls === null || secret === null ? [] : parts)];
    const last = (this.#requiresPeerAuth ? ways.pop() : undefined) ?? { tls: null, secret: null };
    for (const way of ways) {
      let isThere = false;
      try {
        return await openWith(way, to, signal, () => {
          isThere = true;
          connected?.();
        });
      } catch (error) {
        if (!isThere) throw error;
      }
    }
    return openWith(last, to, signal, connected);
  }

  /** For HTTP requests to nodes. Their URLs begin with `http:`, as TLS is a matter of the connection. */
  agent(options: { readonly keepAlive: boolean }): Agent {
    return new NodeAgent(this, options);
  }

  /** Notes that the caller has proven that it knows the secret. */
  trust(caller: Socket): void {
    this.#proven.add(caller);
  }

  /** The reason to refuse the caller on routes that are only for nodes. Null if it may use them. */
  rejectionReason(caller: Socket): string | null {
    const { tls, secret } = this.credentials;
    const isCertified = tls?.pem.ca !== undefined && hasValidCertificate(caller);
    const knowsSecret = this.#proven.has(caller);
    if (this.acceptsUnsecured && (!this.#requiresPeerAuth || isCertified || knowsSecret)) return null;
    if (tls?.pem.ca !== undefined && !isCertified)
      return this.logRejection(caller, `only for nodes: ${certificateProblem(caller)}`);
    if (secret !== null && !knowsSecret)
      return this.logRejection(caller, 'only for nodes: the caller has not proven that it knows the secret');
    return null;
  }

  /** Logs each reason once a while: strangers can call as often as they like. Returns `reason`. */
  logRejection(caller: Socket, reason: string): string {
    this.#log('warn', 'caller refused', { from: caller.remoteAddress, reason, advice: CALLER_ADVICE });
    return reason;
  }
}

function hasValidCertificate(caller: Socket): boolean {
  return caller instanceof TLSSocket && caller.authorized && caller.getPeerX509Certificate() !== undefined;
}

function certificateProblem(caller: Socket): string {
  return caller instanceof TLSSocket && caller.getPeerX509Certificate() !== undefined
    ? `the certificate of the caller fails the check against --tls-ca: ${caller.authorizationError}`
    : 'the caller has no certificate by the authority in --tls-ca';
}

/** Every connection is plain, and every caller may be a node. */
export const OPEN = new Security(NO_CREDENTIALS);

class NodeAgent extends Agent {
  readonly #security: Security;

  constructor(security: Security, options: { readonly keepAlive: boolean }) {
    super(options);
    this.#security = security;
  }

  override createConnection(
    options: ClientRequestArgs,
    done?: (error: Error | null, stream: Duplex) => void,
  ): Duplex | null | undefined {
    if (!this.#security.isEnabled) return super.createConnection(options, done);
    const to = { host: options.host ?? 'localhost', port: Number(options.port) };
    this.#security.open(to, { signal: AbortSignal.timeout(SECURE_CONNECT_TIMEOUT_MS) }).then(
      (socket) => done?.(null, socket),
      // With an error, the socket does not matter.
      (error: Error) => done?.(error, new Socket()),
    );
    return null;
  }
}

type Way = Pick<Credentials, 'tls' | 'secret'>;

async function openWith(
  { tls, secret }: Way,
  to: TcpNetConnectOpts,
  signal: AbortSignal,
  connected?: () => void,
): Promise<Socket> {
  signal.throwIfAborted();
  let isThere = false;
  const socket =
    tls === null
      ? connect(to)
      : connectTls({
          ...to,
          secureContext: tls.context,
          // The proof of the secret covers the connection, so that it does not matter what certificate the node has.
          rejectUnauthorized: tls.pem.ca !== undefined || secret === null,
        });
  const abandon = () => socket.destroy(new Error('no answer in time'));
  signal.addEventListener('abort', abandon, { once: true });
  // A cut connection can raise several errors, at any time. All users listen to its end.
  socket.on('error', () => {});
  socket.once('connect', () => {
    isThere = true;
    connected?.();
  });
  try {
    await once(socket, tls === null ? 'connect' : 'secureConnect');
    if (tls !== null) connected?.();
    if (secret !== null) {
      await prove(socket, secret);
      connected?.();
    }
    return socket;
  } catch (error) {
    socket.destroy();
    throw isThere ? asPeerAuthError(error) : error;
  } finally {
    signal.removeEventListener('abort', abandon);
  }
}

/** The error codes of a connection that is lost by chance. */
const LOST = ['ECONNRESET', 'EPIPE', 'ETIMEDOUT'];

/** Turns an error of node:tls about a node's certificate into a message for operators. Other errors stay. */
export function asPeerAuthError(error: unknown): unknown {
  if (!(error instanceof Error) || !('code' in error) || LOST.includes(String(error.code))) return error;
  const isPlain = error.code === 'ERR_SSL_WRONG_VERSION_NUMBER';
  const reason = 'reason' in error ? String(error.reason) : error.message;
  return new PeerAuthError(isPlain ? 'it does not speak TLS' : `TLS fails: ${reason}`, { cause: error });
}
