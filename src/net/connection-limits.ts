/**
 * Limits the connections of clients: each takes a descriptor, and the node's files and links need some, too. At the
 * limit, the connection that has been idle for longest makes room for a new one. So a client that leaks connections
 * loses those.
 *
 * A connection belongs to the machine that it comes from, until it shows a token. A token has at most half of the connections. A
 * machine can have all, since it may be a proxy, but it has to give half of them up when other machines need them.
 */
import type { Socket } from 'node:net';
import { MIN_IDLE_MS, SPARE_CONNECTIONS } from '../limits.ts';

export interface ConnectionLimitsOptions {
  /** Connections at once. */
  readonly limit: number;
  /** Called when the limit is reached. It is not called again until a tenth of the connections is gone. */
  readonly full: () => void;
}

export const UNLIMITED: ConnectionLimitsOptions = { limit: Infinity, full: () => {} };

const RELAXED = 0.9;

/** The connections of one machine or one token. */
interface Share {
  readonly owner: string;
  readonly sockets: Set<Socket>;
}

export class ConnectionLimits {
  readonly #options: ConnectionLimitsOptions;
  readonly #connected = new Map<Socket, Share>();
  readonly #shares = new Map<string, Share>();
  /** The machine that has more than half of the connections. */
  #greedy: Share | null = null;
  /** The connections without a request under way, the longest idle first, each with the time when it became idle. */
  readonly #idle = new Map<Socket, number>();
  #isFull = false;

  constructor(options: ConnectionLimitsOptions) {
    this.#options = options;
  }

  /** False if there is no room, since no connection is idle. Then the socket may only serve a peer or an operator. */
  enter(socket: Socket): boolean {
    const { limit, full } = this.#options;
    if (this.#connected.size >= limit && !this.#isFull) {
      this.#isFull = true;
      full();
    }
    const owner = socket.remoteAddress ?? '';
    const hasRoom = this.#makeRoom(owner);
    if (this.#connected.size < limit + SPARE_CONNECTIONS) this.#give(socket, owner);
    else socket.destroy();
    this.idle(socket);
    return hasRoom;
  }

  /** The connection has shown the token with that name. False if the token has its half, and none of these is idle. */
  claim(socket: Socket, token: string): boolean {
    const owner = `token ${token}`;
    const former = this.#connected.get(socket);
    if (former === undefined || former.owner === owner) return true;
    const share = this.#shares.get(owner);
    if (share !== undefined && share.sockets.size >= this.#half && !this.#closeLongestIdle(share))
      return false;
    this.#release(socket);
    this.#give(socket, owner);
    return true;
  }

  /** Notes that the connection has a request under way. */
  busy(socket: Socket): void {
    this.#idle.delete(socket);
  }

  idle(socket: Socket): void {
    if (this.#connected.has(socket)) this.#idle.set(socket, performance.now());
  }

  /** Forgets a connection that was closed, or has become a link. */
  leave(socket: Socket): void {
    this.#release(socket);
    this.#idle.delete(socket);
    if (this.#connected.size < RELAXED * this.#options.limit) this.#isFull = false;
  }

  get #half(): number {
    return Math.ceil(this.#options.limit / 2);
  }

  #give(socket: Socket, owner: string): void {
    const share = this.#shares.get(owner) ?? { owner, sockets: new Set() };
    this.#shares.set(owner, share);
    this.#connected.set(socket, share);
    if (share.sockets.add(socket).size > this.#half) this.#greedy = share;
  }

  #release(socket: Socket): void {
    const share = this.#connected.get(socket);
    if (share === undefined) return;
    this.#connected.delete(socket);
    share.sockets.delete(socket);
    if (share.sockets.size === 0) this.#shares.delete(share.owner);
    if (share === this.#greedy && share.sockets.size <= this.#half) this.#greedy = null;
  }

  #makeRoom(owner: string): boolean {
    const { limit } = this.#options;
    while (this.#connected.size >= limit) if (!this.#closeLongestIdle(this.#greedy)) break;
    if (this.#connected.size < limit) return true;
    if (this.#greedy === null || this.#greedy.owner === owner) return false;
    // Spare connections are used first: the outcome of a request that is cut is unknown.
    const [oldest] = this.#greedy.sockets;
    if (oldest !== undefined && this.#connected.size >= limit + SPARE_CONNECTIONS) this.#close(oldest);
    return true;
  }

  /** Closes the longest idle connection of `share`; with null, of any share. */
  #closeLongestIdle(share: Share | null): boolean {
    const latest = performance.now() - MIN_IDLE_MS;
    for (const [socket, since] of this.#idle) {
      if (since > latest) break;
      if (share !== null && !share.sockets.has(socket)) continue;
      this.#close(socket);
      return true;
    }
    return false;
  }

  #close(socket: Socket): void {
    this.leave(socket);
    socket.destroy();
  }
}
