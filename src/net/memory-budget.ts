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
  /** Closes the connection and frees its memory. */
  evict(): void;
}

/** Eviction frees a tenth of the budget, so that the connections aren't sorted again for every packet. */
const LOW_WATERMARK = 0.9;
/** The share of the budget that one token's orphaned scripts may hold before its new scripts are rejected. */
const ORPHANED_SHARE = 1 / 8;

export class MemoryBudget {
  readonly #limit: number;
  readonly #consumers = new Set<Consumer>();
  /** Bytes by token name. */
  readonly #orphaned = new Map<string, number>();
  #total = 0;

  /** `limit` is in bytes. */
  constructor(limit: number) {
    this.#limit = limit;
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

  /**
   * Records a change in the size of a token's orphaned scripts, which are still in flight after their connection has closed.
   * Eviction can't bound them, because it can't take a script back from its thread, and the client can simply reconnect.
   */
  addOrphaned(token: string, bytes: number): void {
    const total = (this.#orphaned.get(token) ?? 0) + bytes;
    if (total === 0) this.#orphaned.delete(token);
    else this.#orphaned.set(token, total);
  }

  admitsScripts(token: string): boolean {
    return (this.#orphaned.get(token) ?? 0) <= ORPHANED_SHARE * this.#limit;
  }

  /**
   * Evicts the largest connections of the token that holds the most, starting with unauthenticated ones. Going by size
   * alone would let many small connections push out another tenant's pipeline.
   */
  #evict(): void {
    const candidates = [...this.#consumers].filter(({ reportedBytes }) => reportedBytes > 0);
    const totals = new Map<Holder | null, number>([[null, Number.MAX_VALUE]]);
    for (const { client, reportedBytes } of candidates)
      totals.set(client, (totals.get(client) ?? 0) + reportedBytes);
    const totalOf = ({ client }: Consumer) => totals.get(client) ?? 0;
    candidates.sort((a, b) => totalOf(b) - totalOf(a) || b.reportedBytes - a.reportedBytes);
    for (const consumer of candidates) {
      if (this.#total <= LOW_WATERMARK * this.#limit) break;
      this.delete(consumer);
      consumer.evict();
    }
  }
}
