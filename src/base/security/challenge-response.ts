/**
 * Mutual authentication with a shared secret, which is never sent:
 *
 *   client → server   CHALLENGE, nonce
 *   server → client   CHALLENGE, nonce
 *   client → server   HMAC(secret, "caller", both nonces, channel)
 *   server → client   HMAC(secret, "called", both nonces, channel)
 *
 * The client responds first, so that an attacker who connects to a node gets nothing to brute-force offline. `channel`
 * is keying material exported from the TLS session (channel binding), so a man in the middle cannot relay a response.
 * This exchange precedes version negotiation, so it must never change: an old peer would seem to have the wrong secret.
 */
import { createHmac, randomBytes, timingSafeEqual } from 'node:crypto';
import type { Socket } from 'node:net';
import { TLSSocket } from 'node:tls';
import { PeerAuthError } from '../net/peer-auth-error.ts';

/** The first byte of the exchange. No HTTP request, Redis command or TLS handshake starts with it. */
export const CHALLENGE = 0x01;

/** The length of a nonce and of an HMAC, in bytes. */
const LENGTH = 32;

/** The client's side. Rejects with a PeerAuthError unless both ends have the same secret. */
export async function authenticateAsClient(
  socket: Socket,
  secret: Buffer,
  challenged?: () => void,
): Promise<void> {
  const nonce = randomBytes(LENGTH);
  socket.write(Buffer.concat([Buffer.of(CHALLENGE), nonce]));
  const [first] = await readExactly(socket, 1);
  if (first !== CHALLENGE) throw new PeerAuthError('it has no secret, or it requires TLS');
  const sign = signer(socket, secret, nonce, await readExactly(socket, LENGTH));
  challenged?.();
  socket.write(sign('caller'));
  const response = await readExactly(socket, LENGTH);
  if (!timingSafeEqual(response, sign('called'))) throw new PeerAuthError('it has a different secret');
}

/** The server's side, called when the next byte is CHALLENGE. Resolves with whether the client knows the secret. */
export async function authenticateAsServer(socket: Socket, secret: Buffer): Promise<boolean> {
  const challenge = await readExactly(socket, 1 + LENGTH);
  const nonce = randomBytes(LENGTH);
  socket.write(Buffer.concat([Buffer.of(CHALLENGE), nonce]));
  const sign = signer(socket, secret, challenge.subarray(1), nonce);
  const isValid = timingSafeEqual(await readExactly(socket, LENGTH), sign('caller'));
  // Respond even on failure, or the client could not distinguish a wrong secret from a lost connection.
  socket.write(isValid ? sign('called') : Buffer.alloc(LENGTH));
  return isValid;
}

function signer(socket: Socket, secret: Buffer, ...nonces: readonly Buffer[]) {
  const channel =
    socket instanceof TLSSocket
      ? socket.exportKeyingMaterial(LENGTH, 'EXPORTER-quorate', Buffer.alloc(0))
      : Buffer.alloc(0);
  return (role: 'caller' | 'called'): Buffer =>
    createHmac('sha256', secret)
      .update(Buffer.concat([Buffer.from(role), ...nonces, channel]))
      .digest();
}

/** Reads exactly `length` bytes, and leaves the rest in the socket. */
async function readExactly(socket: Socket, length: number): Promise<Buffer> {
  let bytes = Buffer.alloc(0);
  while (bytes.length < length) {
    const more: Buffer | null = socket.read(Math.min(socket.readableLength, length - bytes.length));
    if (more !== null) bytes = Buffer.concat([bytes, more]);
    else if (socket.readable) await untilReadable(socket);
    else throw new Error('the connection was closed');
  }
  return bytes;
}

/** Resolves when the socket becomes readable or ends. Call it only while nothing is buffered. */
export function untilReadable(socket: Socket): Promise<void> {
  return new Promise((resolve) => {
    const done = () => {
      socket.off('readable', done).off('end', done).off('close', done);
      resolve();
    };
    socket.on('readable', done).on('end', done).on('close', done);
  });
}
