/**
 * Two nodes prove to each other that they know the same secret, and do not send it:
 *
 *   caller → called   PROOF, nonce
 *   called → caller   PROOF, nonce
 *   caller → called   HMAC(secret, "caller", both nonces, channel)
 *   called → caller   HMAC(secret, "called", both nonces, channel)
 *
 * The caller proves first, so that a stranger that connects to a node gets nothing to try secrets on. `channel` is a
 * key that only the two ends of a TLS connection know: an attacker between them cannot pass the proofs on.
 */
import { createHmac, randomBytes, timingSafeEqual } from 'node:crypto';
import type { Socket } from 'node:net';
import { TLSSocket } from 'node:tls';

/** The first byte of this exchange. No request of HTTP or Redis and no TLS handshake begins with it. */
export const PROOF = 0x01;

/** Bytes of a nonce, and of a proof. */
const LENGTH = 32;

/** The other end cannot prove to be a node of this cluster. */
export class PeerAuthError extends Error {
  override readonly name = 'PeerAuthError';
}

/** The caller's side. Rejects if the other end does not know the secret, or refuses this one. */
export async function prove(socket: Socket, secret: Buffer): Promise<void> {
  const nonce = randomBytes(LENGTH);
  socket.write(Buffer.concat([Buffer.of(PROOF), nonce]));
  const [first] = await take(socket, 1);
  if (first !== PROOF)
    throw new PeerAuthError('it has no secret, or it speaks TLS only and the caller does not');
  const proofOf = prover(socket, secret, nonce, await take(socket, LENGTH));
  socket.write(proofOf('caller'));
  const answer = await take(socket, LENGTH);
  if (!timingSafeEqual(answer, proofOf('called')))
    throw new PeerAuthError('it does not have the same secret');
}

/** The called node's side, once PROOF is the next byte. Resolves with whether the caller knows the secret. */
export async function verify(socket: Socket, secret: Buffer): Promise<boolean> {
  const hello = await take(socket, 1 + LENGTH);
  const nonce = randomBytes(LENGTH);
  socket.write(Buffer.concat([Buffer.of(PROOF), nonce]));
  const proofOf = prover(socket, secret, hello.subarray(1), nonce);
  const isKnown = timingSafeEqual(await take(socket, LENGTH), proofOf('caller'));
  // A refused caller gets an answer, too: it could not tell silence from a lost connection.
  socket.write(isKnown ? proofOf('called') : Buffer.alloc(LENGTH));
  return isKnown;
}

function prover(socket: Socket, secret: Buffer, ...nonces: readonly Buffer[]) {
  const channel =
    socket instanceof TLSSocket
      ? socket.exportKeyingMaterial(LENGTH, 'EXPORTER-quorate', Buffer.alloc(0))
      : Buffer.alloc(0);
  return (role: 'caller' | 'called'): Buffer =>
    createHmac('sha256', secret)
      .update(Buffer.concat([Buffer.from(role), ...nonces, channel]))
      .digest();
}

/** Reads the next `length` bytes. The others stay in the socket. */
async function take(socket: Socket, length: number): Promise<Buffer> {
  let taken = Buffer.alloc(0);
  while (taken.length < length) {
    const more: Buffer | null = socket.read(Math.min(socket.readableLength, length - taken.length));
    if (more !== null) taken = Buffer.concat([taken, more]);
    else if (socket.readable) await untilReadable(socket);
    else throw new Error('the connection has ended');
  }
  return taken;
}

/** Resolves when the socket has bytes to read, or has ended. Call it only while there are none. */
export function untilReadable(socket: Socket): Promise<void> {
  return new Promise((resolve) => {
    const done = () => {
      socket.off('readable', done).off('end', done).off('close', done);
      resolve();
    };
    socket.on('readable', done).on('end', done).on('close', done);
  });
}
