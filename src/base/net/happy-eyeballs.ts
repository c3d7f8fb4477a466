/**
 * Connects to whichever address of a host works first (RFC 8305, section 5). The `autoSelectFamily` option of node:net
 * abandons each address when it tries the next, and settles for one that fails the TLS handshake.
 */

import { isIP, type Socket, type TcpNetConnectOpts } from 'node:net';
import type { Clock } from '../clock.ts';
import { PeerAuthError } from './peer-auth-error.ts';

/** The head start of each address of a name over the next: the minimum that RFC 8305 recommends. */
const NEXT_ADDRESS_DELAY_MS = 100;

/** Tries the next address as soon as one fails or is slow. `open` must reject when its signal aborts. */
export async function openFirst(
  addresses: readonly string[],
  signal: AbortSignal,
  clock: Clock,
  open: (address: string, signal: AbortSignal) => Promise<Socket>,
): Promise<Socket> {
  const won = new AbortController();
  const attempts: Promise<Socket>[] = [];
  const attempt = async (address: string) => {
    const socket = await open(address, AbortSignal.any([signal, won.signal]));
    if (won.signal.aborted) socket.destroy();
    won.signal.throwIfAborted();
    won.abort();
    return socket;
  };
  for (const address of addresses) {
    if (won.signal.aborted) break;
    const next = Promise.withResolvers<unknown>();
    const timer = clock.setTimeout(() => next.resolve(null), NEXT_ADDRESS_DELAY_MS);
    const started = attempt(address);
    attempts.push(started);
    started.then(next.resolve, next.resolve);
    await next.promise;
    clock.clear(timer);
  }
  return Promise.any(attempts).catch(({ errors }: AggregateError) => {
    throw errors.find((error) => error instanceof PeerAuthError) ?? errors[0];
  });
}

/** Options that connect to `address` but keep the host name, against which TLS verifies the certificate. */
export function pinned(to: TcpNetConnectOpts, address: string): TcpNetConnectOpts {
  return {
    ...to,
    autoSelectFamily: false,
    lookup: (_host, _options, done) => process.nextTick(done, null, address, isIP(address)),
  };
}
