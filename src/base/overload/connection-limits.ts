/**
 * Limits client connections, because each takes a file descriptor and the node needs some for its files and links. At
 * the limit, a new connection evicts the one that has been idle longest, so a client that leaks connections loses the
 * leaked ones.
 *
 * A connection counts against its source address until it presents a token. Tokens share the connections
 * as they do any `Pool`. An address can hold all of them, since it may be a proxy, but must give up half when others need them.
 */
import type { Socket } from 'node:net';
import type { Clock } from '../clock.ts';
import { MAX_CLIENTS, MIN_IDLE_MS, RANKS, sharesOf } from '../limits.ts';
import { IdleList } from './idle-list.ts';
import { type Holder, Pool, type Rank } from './pool.ts';

/** File descriptors reserved for about 30 files, for links and for requests to peers. */
const RESERVED_DESCRIPTORS = 256;
/** Connections allowed beyond the client limit, for peers, health checks and POST /config. */
export const SPARE_CONNECTIONS = 32;

/** The client connection limit for a process with this many file descriptors. */
export function maxClients(descriptors: number): number {
  return Math.min(MAX_CLIENTS, Math.floor(Math.max(descriptors / 2, descriptors - RESERVED_DESCRIPTORS)));
}

export interface ConnectionLimitsOptions {
  /** The maximum number of open connections. */
  readonly limit: number;
  /** Called when the limit is reached, and not again until the count has dropped by 10%. */
  readonly full: () => void;
  /** Called once for each connection that is closed or rejected at a limit, with the name of its token if it has one. */
  readonly dropped?: (token: string | undefined) => void;
}

export const UNLIMITED: ConnectionLimitsOptions = { limit: Infinity, full: () => {} };

const LOW_WATERMARK = 0.9;

/** The connections of one source address or one token. */
interface OwnedSockets {
  readonly owner: string | Holder;
  readonly sockets: Set<Socket>;
}

export class ConnectionLimits {
  readonly #options: ConnectionLimitsOptions;
  readonly #clock: Clock;
  readonly #connected = new Map<Socket, OwnedSockets>();
  readonly #shares = new Map<OwnedSockets['owner'], OwnedSockets>();
  readonly #tokens: Pool;
  /** The address that holds more than half of the connections, if any. */
  #greedy: OwnedSockets | null = null;
  /** Connections with no request in flight. */
  readonly #idle = new IdleList<Socket>();
  /** A rejected connection can be claimed again, as when the fast path hands it to node:http, or evicted before it closes. */
  readonly #dropped = new WeakSet<Socket>();
  #isFull = false;

  constructor(options: ConnectionLimitsOptions, clock: Clock) {
    this.#options = options;
    this.#clock = clock;
    const { together, ...shares } = sharesOf(options.limit);
    // `enter` enforces the total, and allows for spare connections.
    this.#tokens = new Pool('connections', { ...shares, together: [Infinity, together[1], together[2]] });
  }

  /**
   * Returns false if the node is full and nothing can be evicted. The socket may then serve only a peer or an operator.
   */
  enter(socket: Socket): boolean {
    const { limit, full } = this.#options;
    if (this.#connected.size >= limit && !this.#isFull) {
      this.#isFull = true;
      full();
    }
    const owner = socket.remoteAddress ?? '';
    const hasCapacity = this.#evictFor(owner);
    if (this.#connected.size < limit + SPARE_CONNECTIONS) this.#assign(socket, owner);
    else socket.destroy();
    this.idle(socket);
    if (!hasCapacity) this.#report(socket, undefined);
    return hasCapacity;
  }

  /**
   * Assigns a connection to a token. At a limit, it evicts an idle connection that counts against the same limit, and returns
   * false if there is none.
   */
  claim(socket: Socket, token: Holder): boolean {
    const previous = this.#connected.get(socket);
    if (previous === undefined || previous.owner === token) return true;
    const refusal = this.#tokens.refusal(token);
    const isEvictable = (other: Socket) => {
      const owner = this.tokenOf(other);
      if (other === socket || owner === null) return false;
      return refusal?.rank === null ? owner === token : owner.rank >= token.rank;
    };
    if (refusal !== null && !this.#closeLongestIdle(isEvictable)) {
      this.#report(socket, token.name);
      return false;
    }
    this.#release(socket);
    this.#assign(socket, token);
    return true;
  }

  /** A connection without a token is among the least privileged. */
  rankOf(socket: Socket): Rank {
    return this.tokenOf(socket)?.rank ?? RANKS.nested;
  }

  tokenOf(socket: Socket): Holder | null {
    const owner = this.#connected.get(socket)?.owner;
    return typeof owner === 'object' ? owner : null;
  }

  /** Marks the connection as having a request in flight. */
  busy(socket: Socket): void {
    this.#idle.busy(socket);
  }

  idle(socket: Socket): void {
    if (this.#connected.has(socket)) this.#idle.idle(socket, this.#clock.monotonic());
  }

  /** Forgets a connection that was closed or upgraded to a link. */
  leave(socket: Socket): void {
    this.#release(socket);
    this.#idle.forget(socket);
    if (this.#connected.size < LOW_WATERMARK * this.#options.limit) this.#isFull = false;
  }

  get #half(): number {
    return Math.ceil(this.#options.limit / 2);
  }

  #assign(socket: Socket, owner: OwnedSockets['owner']): void {
    if (typeof owner !== 'string') this.#tokens.add(owner, 1);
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
    if (typeof share.owner !== 'string') this.#tokens.release(share.owner);
    if (share.sockets.size === 0) this.#shares.delete(share.owner);
    if (share === this.#greedy && share.sockets.size <= this.#half) this.#greedy = null;
  }

  #evictFor(owner: string): boolean {
    const { limit } = this.#options;
    const isEvictable = (socket: Socket) => this.#greedy?.sockets.has(socket) ?? true;
    while (this.#connected.size >= limit) if (!this.#closeLongestIdle(isEvictable)) break;
    if (this.#connected.size < limit) return true;
    if (this.#greedy === null || this.#greedy.owner === owner) return false;
    // Use up the spare connections first, because closing a busy one leaves the outcome of its request unknown.
    const [oldest] = this.#greedy.sockets;
    if (oldest !== undefined && this.#connected.size >= limit + SPARE_CONNECTIONS) this.#close(oldest);
    return true;
  }

  #closeLongestIdle(isEvictable: (socket: Socket) => boolean): boolean {
    const socket = this.#idle.find(this.#clock.monotonic() - MIN_IDLE_MS, isEvictable);
    if (socket !== null) this.#close(socket);
    return socket !== null;
  }

  #report(socket: Socket, token: string | undefined): void {
    if (this.#dropped.has(socket)) return;
    this.#dropped.add(socket);
    this.#options.dropped?.(token);
  }

  #close(socket: Socket): void {
    this.#report(socket, this.tokenOf(socket)?.name);
    this.leave(socket);
    socket.destroy();
  }
}
