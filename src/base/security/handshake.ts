/** The server side of TLS, and an in-memory handshake that checks a certificate the way peers and clients will. */

import { once } from 'node:events';
import { duplexPair } from 'node:stream';
import {
  checkServerIdentity,
  connect,
  createSecureContext,
  createServer,
  type SecureContext,
  type Server,
  type TLSSocket,
} from 'node:tls';
import type { Clock } from '../clock.ts';

/** The time to connect to a node for an HTTP request, including TLS and the challenge-response. */
export const SECURE_CONNECT_TIMEOUT_MS = 5_000;

export interface Tls {
  /** `ca` is the CA of all nodes. Without it, peers are verified against the CAs that Node.js trusts. */
  readonly pem: { readonly cert?: string; readonly key?: string; readonly ca?: string };
  /** A context with the same files, for outgoing connections. */
  readonly context: SecureContext;
  /** The earliest expiry in the chain from the node's certificate to its CA. Null without a certificate. */
  readonly expiresAt: Date | null;
}

/** A server's secure context. node:tls sets this field, but doesn't declare it. */
interface WithContext {
  readonly _sharedCreds: SecureContext;
}

/**
 * A TLS server that doesn't listen: emit `connection` to hand it a socket. It is needed because node:tls verifies
 * client certificates only in its own servers. Clients don't need a certificate, so the result is only reported in
 * `authorized`.
 */
export function tlsServer({ pem }: Pick<Tls, 'pem'>, ALPNProtocols?: string[]): Server {
  // Browsers prompt for a certificate only if the user has one from that CA.
  const server = createServer({
    ...pem,
    ALPNProtocols,
    requestCert: pem.ca !== undefined,
    rejectUnauthorized: false,
  });
  // createServer ignores the option allowPartialTrustChain.
  (server as Server & WithContext)._sharedCreds.context.setAllowPartialTrustChain();
  return server;
}

/** A context for outgoing connections. Every certificate in `ca` is a trust anchor, even an intermediate CA. */
export function clientContext(pem: Tls['pem']): SecureContext {
  return createSecureContext({ ...pem, allowPartialTrustChain: pem.ca !== undefined });
}

/**
 * Connects `client` to a server with the credentials `tls`, in memory.
 *
 * @param host The name that the client expects in the certificate, or null to skip that check.
 * @returns Why either side would reject the other, with OpenSSL's error code, or null if neither would.
 */
export async function handshakeFailure(
  tls: Tls,
  client: SecureContext,
  host: string | null,
  clock: Clock,
): Promise<string | null> {
  const [near, far] = duplexPair();
  const server = tlsServer(tls);
  const signal = clock.timeout(SECURE_CONNECT_TIMEOUT_MS);
  const socket = connect({
    socket: near,
    secureContext: client,
    rejectUnauthorized: false,
    checkServerIdentity: (_, certificate) =>
      host === null ? undefined : checkServerIdentity(host, certificate),
  });
  socket.on('error', () => {});
  server.on('tlsClientError', (error) => socket.destroy(error));
  try {
    const done = Promise.all([
      once(server, 'secureConnection', { signal }),
      once(socket, 'secureConnect', { signal }),
    ]);
    server.emit('connection', far);
    const [accepted] = (await done)[0] as [TLSSocket];
    const role = host === null ? 'a server certificate' : `a server certificate for ${host}`;
    if (!socket.authorized) return `is not valid as ${role} ${causeOf(socket)}`;
    if (tls.pem.ca === undefined || accepted.authorized) return null;
    return `is not valid as a client certificate ${causeOf(accepted)}`;
  } catch (error) {
    return `fails the TLS handshake (${error instanceof Error ? error.message : String(error)})`;
  } finally {
    socket.destroy();
    far.destroy();
  }
}

/** TLS checks dates against the wall clock, not cluster time, so the certificate may not be what is wrong. */
function causeOf({ authorizationError }: TLSSocket): string {
  const isDate = ['CERT_NOT_YET_VALID', 'CERT_HAS_EXPIRED'].includes(String(authorizationError));
  return `(${authorizationError})${isDate ? "; check its dates and this machine's clock" : ''}`;
}
