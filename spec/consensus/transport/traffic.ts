/**
 * Tells when the TCP connections within this process are idle. A test that lets time pass only then gets a network without
 * latency, so no timeout can fire because the machine was slow to deliver something.
 */
import { subscribe, unsubscribe } from 'node:diagnostics_channel';
import type { Server, Socket } from 'node:net';
import { setImmediate as nextTurn } from 'node:timers/promises';

/** A node needs a few turns of the event loop to respond to what it has read. */
const IDLE_TURNS = 4;

/** What node:net keeps under a socket. It outlives the socket if a server adopts it or wraps it in TLS. */
interface Handle {
  /** Negative once it is closed. */
  readonly fd: number;
  readonly bytesRead: number;
  readonly bytesWritten: number;
  /** False while the socket's buffer is full. */
  readonly reading?: boolean;
  /** The TCP handle under that of a TLS socket. */
  readonly _parent?: Handle;
}

type Tracked = Socket & { readonly _handle?: Handle | null };

/** Each socket that has dialed, with the other end once that is known. */
const dialed = new Map<Tracked, Handle | null>();
/** By the address of the dialing end. */
const accepted = new Map<string, Handle>();
const servers = new Set<Server>();

const LISTENERS = Object.entries({
  'net.client.socket': (message: unknown): void =>
    void dialed.set((message as { socket: Tracked }).socket, null),
  'net.server.socket': (message: unknown) => {
    const { _handle, remoteAddress, remotePort, localPort } = (message as { socket: Tracked }).socket;
    if (_handle) accepted.set(`${remoteAddress} ${remotePort} ${localPort}`, _handle);
  },
});

/** Tracks all new connections until `server` has closed. */
export function trackTraffic(server: Server): void {
  if (servers.size === 0) for (const [channel, listener] of LISTENERS) subscribe(channel, listener);
  servers.add(server);
  server.once('close', () => {
    servers.delete(server);
    if (servers.size > 0) return;
    for (const [channel, listener] of LISTENERS) unsubscribe(channel, listener);
    dialed.clear();
    accepted.clear();
  });
}

/** Resolves once every dial has ended, everything that was written has been read, and nothing has happened for a few turns. */
export async function quiet(): Promise<void> {
  let previous: number | null = null;
  for (let idle = 0; idle < IDLE_TURNS;) {
    await nextTurn();
    const current = progress();
    idle = current !== null && current === previous ? idle + 1 : 0;
    previous = current;
  }
}

/** A number that changes when a connection opens, closes or carries data. Null while something is on its way. */
function progress(): number | null {
  let total = 0;
  for (const socket of dialed.keys()) {
    if (socket.destroyed) {
      dialed.delete(socket);
      return null;
    }
    const [near, far] = [socket._handle?._parent ?? socket._handle, otherEndOf(socket)];
    if (!near || far === null) return null;
    const isOpen = far.fd >= 0;
    if (isOpen && (isInFlight(near, far) || isInFlight(far, near))) return null;
    total += near.bytesRead + near.bytesWritten + (isOpen ? 1 : 2);
  }
  return total;
}

function otherEndOf(socket: Tracked): Handle | null {
  const known = dialed.get(socket) ?? null;
  if (known !== null || socket.connecting) return known;
  const address = `${socket.localAddress} ${socket.localPort} ${socket.remotePort}`;
  const found = accepted.get(address) ?? null;
  accepted.delete(address);
  dialed.set(socket, found);
  return found;
}

function isInFlight(from: Handle, to: Handle): boolean {
  return to.reading !== false && to.bytesRead < from.bytesWritten;
}
