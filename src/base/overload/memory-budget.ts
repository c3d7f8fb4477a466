/** Limits the memory of all connections to one port together, like `maxmemory-clients` in Redis. */
import type { Holder } from './pool.ts';

/** Estimated bytes of a queued or in-flight command, and of each of its actions, excluding arguments. */
export const OVERHEAD_BYTES = 256;
/** Estimated bytes that V8 needs for a string in an array, not counting its characters. */
export const STRING_BYTES = 32;

export interface Consumer {
  /** Null before authentication. */
  readonly client: Holder | null;
  /** Bytes last reported. Only `MemoryBudget` changes it. */
  reportedBytes: number;
  /** Gives up what it can without closing the connection, and returns the bytes that it still holds. */
  shed?(): number;
  /** Closes the connection and frees its memory. */
  evict(): void;
}

/** Eviction frees a tenth of the budget, so that the connections aren't sorted again for every packet. */
const LOW_WATERMARK = 0.9;
/** What a connection is free to reject may fill this share, so that the rest is left for what it can't. */
const OPTIONAL_SHARE = 3 / 4;
/** The share of the budget that one token's orphaned scripts may hold before its new scripts are rejected. */
const ORPHANED_SHARE = 1 / 8;
/** The same for all of its scripts in flight, but only while Lua borrows from the budget. */
const SCRIPTS_SHARE = 1 / 4;
/** The share that connections keep however much Lua borrows. A transaction of 1 MiB still fits. */
const KEPT_SHARE = 1 / 3;

/** The scripts that are in flight, in bytes by token name. */
class ScriptBytes {
  readonly #totals = new Map<string, number>();

  of(token: string): number {
    return this.#totals.get(token) ?? 0;
  }

  add(token: string, bytes: number): void {
    const total = this.of(token) + bytes;
    if (total === 0) this.#totals.delete(token);
    else this.#totals.set(token, total);
  }
}

export class MemoryBudget {
  /**
   * Scripts that are still in flight after their connection has closed. Eviction can't bound them, because it can't take a
   * script back from its thread, and the client can simply reconnect.
   */
  readonly orphaned = new ScriptBytes();
  /** Those of open connections too. Each is held several times: as input, as a source, and by its thread. */
  readonly scripts = new ScriptBytes();
  readonly #size: number;
  readonly #borrowed: () => number;
  readonly #consumers = new Set<Consumer>();
  #total = 0;

  /** `size` is in bytes. `borrowed` returns how many of them Lua's threads and cache need at the moment. */
  constructor(size: number, borrowed = () => 0) {
    this.#size = size;
    this.#borrowed = borrowed;
  }

  get #limit(): number {
    return Math.max(KEPT_SHARE * this.#size, this.#size - this.#borrowed());
  }

  add(consumer: Consumer): void {
    this.#consumers.add(consumer);
  }

  delete(consumer: Consumer): void {
    if (this.#consumers.delete(consumer)) this.#total -= consumer.reportedBytes;
  }

  /** Records what `consumer` holds now. This can evict any connection, including that one. */
  report(consumer: Consumer, bytes: number): void {
    if (bytes === consumer.reportedBytes || !this.#consumers.has(consumer)) return;
    this.#total += bytes - consumer.reportedBytes;
    consumer.reportedBytes = bytes;
    if (this.#total > this.#limit) this.#evict();
  }

  /** Whether a connection should take on `bytes` more, if it has the choice. */
  hasRoomFor(bytes: number): boolean {
    return this.#total + bytes <= OPTIONAL_SHARE * this.#limit;
  }

  /** Why `token` may not start another script, or null if it may. Unlike an eviction, that leaves no outcome unknown. */
  scriptRejection(token: string): string | null {
    const limit = this.#limit;
    if (this.orphaned.of(token) > ORPHANED_SHARE * limit)
      return 'too many scripts of closed connections are still queued';
    if (limit < this.#size && this.scripts.of(token) > SCRIPTS_SHARE * limit)
      return 'this node has too little memory to queue more scripts';
    return null;
  }

  /**
   * Evicts the largest connections of the token that holds the most, starting with unauthenticated ones. Going by size
   * alone would let many small connections push out another tenant's pipeline. A token's connections all shed before one is closed.
   */
  #evict(): void {
    const candidates = [...this.#consumers].filter(({ reportedBytes }) => reportedBytes > 0);
    const totals = new Map<Holder | null, number>([[null, Number.MAX_VALUE]]);
    for (const { client, reportedBytes } of candidates)
      totals.set(client, (totals.get(client) ?? 0) + reportedBytes);
    const totalOf = ({ client }: Consumer) => totals.get(client) ?? 0;
    candidates.sort((a, b) => totalOf(b) - totalOf(a) || b.reportedBytes - a.reportedBytes);
    const hasFreedEnough = () => this.#total <= LOW_WATERMARK * this.#limit;
    for (const ofToken of Map.groupBy(candidates, ({ client }) => client).values()) {
      for (const consumer of ofToken) {
        if (hasFreedEnough()) return;
        const bytes = consumer.shed?.() ?? consumer.reportedBytes;
        if (this.#consumers.has(consumer)) this.#total += bytes - consumer.reportedBytes;
        consumer.reportedBytes = bytes;
      }
      for (const consumer of ofToken.sort((a, b) => b.reportedBytes - a.reportedBytes)) {
        if (hasFreedEnough()) return;
        if (consumer.reportedBytes === 0) break;
        this.delete(consumer);
        consumer.evict();
      }
    }
  }
}
