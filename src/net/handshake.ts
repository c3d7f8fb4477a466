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
import { SECURE_CONNECT_TIMEOUT_MS } from '../limits.ts';

export interface Tls {
  /** `ca`: the authority of all nodes. Without it, the authorities that Node.js knows are those of the nodes. */
  readonly pem: { readonly cert?: string; readonly key?: string; readonly ca?: string };
  /** The same certificates as a context, for connections to other nodes. */
  readonly context: SecureContext;
  /** The earliest expiry in the chain from the node's certificate to its CA. Null without a certificate. */
  readonly expiresAt: Date | null;
}

/** The context of a server. node:tls sets this field, but its types do not declare it. */
interface WithContext {
  readonly _sharedCreds: SecureContext;
}

/**
 * A server that does not listen: emit `connection` with a socket. node:tls verifies client certificates only for its
 * own servers. It reports the result in `authorized`, because clients need no certificate.
 */
export function tlsServer({ pem }: Pick<Tls, 'pem'>): Server {
  // Browsers ask their users for a certificate only if they have one from that CA.
  const server = createServer({ ...pem, requestCert: pem.ca !== undefined, rejectUnauthorized: false });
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
): Promise<string | null> {
  const [near, far] = duplexPair();
  const server = tlsServer(tls);
  const signal = AbortSignal.timeout(SECURE_CONNECT_TIMEOUT_MS);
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
    if (!socket.authorized) return `is not valid as ${role} (${socket.authorizationError})`;
    if (tls.pem.ca === undefined || accepted.authorized) return null;
    return `is not valid as a client certificate (${accepted.authorizationError})`;
  } catch (error) {
    return `fails the TLS handshake (${error instanceof Error ? error.message : String(error)})`;
  } finally {
    socket.destroy();
    far.destroy();
  }
}
