/** Peer authentication: by certificate, by shared secret, by both, or none. */

import { once } from 'node:events';
import { Agent, type ClientRequestArgs } from 'node:http';
import { isIP, Socket, type TcpNetConnectOpts } from 'node:net';
import type { Duplex } from 'node:stream';
import { connect as connectTls, TLSSocket } from 'node:tls';
import { type Clock, SYSTEM_CLOCK } from '../clock.ts';
import { openFirst, pinned } from '../net/happy-eyeballs.ts';
import { PeerAuthError } from '../net/peer-auth-error.ts';
import type { Resolver } from '../net/resolver.ts';
import { connect } from '../net/sockets.ts';
import type { Log } from '../observe/log.ts';
import { throttled } from '../observe/throttle.ts';
import { authenticateAsClient } from './challenge-response.ts';
import { type Credentials, NO_CREDENTIALS } from './credentials.ts';
import { SECURE_CONNECT_TIMEOUT_MS } from './handshake.ts';

export interface SecurityOptions {
  readonly clock?: Clock;
  /** Also accepts connections without TLS, and nodes without a certificate or the secret. */
  readonly acceptsUnsecured?: boolean;
  /** Limits `acceptsUnsecured`: a node still needs either a certificate or the secret. */
  readonly requiresPeerAuth?: boolean;
  readonly log?: Log;
  /** Without it, each connection waits for its own lookup, which is good enough for the command line. */
  readonly resolver?: Resolver | undefined;
}

export interface OpenOptions {
  /** Called when TCP connects, after the TLS handshake, and after each round trip of the challenge-response. */
  readonly connected?: (() => void) | undefined;
  /** Aborts the attempt. It has no effect once the connection is open. */
  readonly signal: AbortSignal;
  /** See `Resolver.addresses`. */
  readonly mayGuess?: boolean;
}

interface AgentOptions extends Pick<OpenOptions, 'connected'> {
  readonly keepAlive: boolean;
}

const REJECTION_ADVICE =
  'If this machine is yours, compare its certificates and its secret with those of this node.';

export class Security {
  /** Replacing them affects only new connections. */
  credentials: Credentials;
  readonly clock: Clock;
  readonly acceptsUnsecured: boolean;
  readonly resolver: Resolver | undefined;
  readonly #requiresPeerAuth: boolean;
  readonly #log: Log;
  readonly #authenticated = new WeakSet<Socket>();

  constructor(
    credentials: Credentials,
    {
      clock = SYSTEM_CLOCK,
      acceptsUnsecured = false,
      requiresPeerAuth = false,
      log = () => {},
      resolver,
    }: SecurityOptions = {},
  ) {
    this.credentials = credentials;
    this.clock = clock;
    this.resolver = resolver;
    this.acceptsUnsecured = acceptsUnsecured;
    this.#requiresPeerAuth = requiresPeerAuth;
    this.#log = throttled(log, { by: ['reason'], clock });
  }

  get isEnabled(): boolean {
    return this.credentials.tls !== null || this.credentials.secret !== null;
  }

  /** Opens a connection to a node. */
  async open(to: TcpNetConnectOpts, options: OpenOptions): Promise<Socket> {
    const { resolver } = this;
    const { host = 'localhost' } = to;
    if (resolver === undefined || isIP(host) !== 0) return this.#negotiate(to, options);
    const addresses = await resolver.addresses(host, options.signal, options.mayGuess);
    return openFirst(addresses, options.signal, this.clock, async (address, signal) => {
      const socket = await this.#negotiate(pinned(to, address), { ...options, signal });
      resolver.promote(host, address);
      return socket;
    });
  }

  async #negotiate(to: TcpNetConnectOpts, { connected, signal }: OpenOptions): Promise<Socket> {
    const { tls, secret } = this.credentials;
    if (!this.acceptsUnsecured) return openWith({ tls, secret }, to, signal, connected);
    // During a rolling change, the peer may not have TLS or the secret yet, so fall back to weaker modes.
    const parts: readonly Mode[] = [
      { tls, secret: null },
      { tls: null, secret },
    ];
    const modes = [{ tls, secret }, ...(tls === null || secret === null ? [] : parts)];
    const last = (this.#requiresPeerAuth ? modes.pop() : undefined) ?? { tls: null, secret: null };
    for (const mode of modes) {
      let isReachable = false;
      try {
        return await openWith(mode, to, signal, () => {
          isReachable = true;
          connected?.();
        });
      } catch (error) {
        if (!isReachable) throw error;
      }
    }
    return openWith(last, to, signal, connected);
  }

  /** An agent for requests to nodes. URLs always start with `http:`, because the agent adds TLS itself. */
  agent(options: AgentOptions): Agent {
    return new NodeAgent(this, options);
  }

  /** Records that the client has passed the challenge-response. */
  trust(client: Socket): void {
    this.#authenticated.add(client);
  }

  /** Why the client may not use the peer routes, or null if it may. */
  rejectionReason(client: Socket): string | null {
    const { tls, secret } = this.credentials;
    const isCertified = tls?.pem.ca !== undefined && hasValidCertificate(client);
    const knowsSecret = this.#authenticated.has(client);
    if (this.acceptsUnsecured && (!this.#requiresPeerAuth || isCertified || knowsSecret)) return null;
    if (tls?.pem.ca !== undefined && !isCertified)
      return this.logRejection(client, `peer authentication required: ${certificateProblem(client)}`);
    if (secret !== null && !knowsSecret)
      return this.logRejection(
        client,
        'peer authentication required: the client did not authenticate with the secret',
      );
    return null;
  }

  /** Returns `reason`. The log is throttled, because anyone can connect as often as they like. */
  logRejection(client: Socket, reason: string): string {
    this.#log('warn', 'connection rejected', {
      from: client.remoteAddress,
      reason,
      advice: REJECTION_ADVICE,
    });
    return reason;
  }
}

function hasValidCertificate(client: Socket): boolean {
  return client instanceof TLSSocket && client.authorized && client.getPeerX509Certificate() !== undefined;
}

function certificateProblem(client: Socket): string {
  return client instanceof TLSSocket && client.getPeerX509Certificate() !== undefined
    ? `the client certificate failed verification against --tls-ca: ${client.authorizationError}`
    : 'the client has no certificate from the CA in --tls-ca';
}

/** No TLS and no peer authentication. */
export const OPEN = new Security(NO_CREDENTIALS);

class NodeAgent extends Agent {
  readonly #security: Security;
  readonly #connected: () => void;
  readonly #connecting = new Set<AbortController>();

  constructor(security: Security, { keepAlive, connected = () => {} }: AgentOptions) {
    super({ keepAlive });
    this.#connected = connected;
    this.#security = security;
  }

  override createConnection(
    options: ClientRequestArgs,
    done?: (error: Error | null, stream: Duplex) => void,
  ): Duplex | null | undefined {
    const { isEnabled, resolver, clock } = this.#security;
    const to = { host: options.host ?? 'localhost', port: Number(options.port), noDelay: true };
    if (!isEnabled && (resolver === undefined || isIP(to.host) !== 0))
      return super.createConnection(options, done)?.once('connect', this.#connected);
    const attempt = new AbortController();
    const timer = clock.setTimeout(() => attempt.abort(), SECURE_CONNECT_TIMEOUT_MS);
    this.#connecting.add(attempt);
    const opened = this.#security
      .open(to, { signal: attempt.signal, connected: this.#connected })
      .finally(() => {
        clock.clear(timer);
        this.#connecting.delete(attempt);
      });
    opened.then(
      (socket) => done?.(null, socket),
      // The socket is ignored when there is an error.
      (error: Error) => done?.(error, new Socket()),
    );
    return null;
  }

  override destroy(): void {
    for (const attempt of this.#connecting) attempt.abort();
    super.destroy();
  }
}

type Mode = Pick<Credentials, 'tls' | 'secret'>;

async function openWith(
  { tls, secret }: Mode,
  to: TcpNetConnectOpts,
  signal: AbortSignal,
  connected?: () => void,
): Promise<Socket> {
  signal.throwIfAborted();
  let isReachable = false;
  const socket =
    tls === null
      ? connect(to)
      : connectTls({
          ...to,
          // A proxy needs the name to choose its certificate, and node:tls doesn't send it by default.
          ...(to.host !== undefined && isIP(to.host) === 0 && { servername: to.host }),
          secureContext: tls.context,
          // The challenge-response is bound to the TLS session, so with a secret any certificate will do.
          rejectUnauthorized: tls.pem.ca !== undefined || secret === null,
        });
  const abort = () => socket.destroy(Object.assign(new Error('timed out'), { code: 'ETIMEDOUT' }));
  signal.addEventListener('abort', abort, { once: true });
  // A broken connection can emit several errors at any time. Its users listen for `close` instead.
  socket.on('error', () => {});
  socket.once('connect', () => {
    isReachable = true;
    connected?.();
  });
  try {
    await once(socket, tls === null ? 'connect' : 'secureConnect');
    if (tls !== null) connected?.();
    if (secret !== null) {
      await authenticateAsClient(socket, secret, connected);
      connected?.();
    }
    return socket;
  } catch (error) {
    socket.destroy();
    throw isReachable ? asPeerAuthError(error) : error;
  } finally {
    signal.removeEventListener('abort', abort);
  }
}

/** Errors that indicate a network failure rather than failed authentication. */
const NETWORK_ERRORS = ['ECONNRESET', 'EPIPE', 'ETIMEDOUT'];

/** Converts a TLS error into a PeerAuthError with a message for operators. Other errors are returned unchanged. */
export function asPeerAuthError(error: unknown): unknown {
  if (!(error instanceof Error) || !('code' in error) || NETWORK_ERRORS.includes(String(error.code)))
    return error;
  const isPlain = error.code === 'ERR_SSL_WRONG_VERSION_NUMBER';
  const reason = 'reason' in error ? String(error.reason) : error.message;
  return new PeerAuthError(isPlain ? 'it does not use TLS' : `TLS handshake failed: ${reason}`, {
    cause: error,
  });
}
