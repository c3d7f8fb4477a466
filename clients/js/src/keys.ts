/**
 * The idempotency keys that the client generates to make its own retries safe. Each is a sequence: a UUIDv7, which embeds
 * its creation time, plus a number. A counter stores one row per UUID, with only its highest number, so the client uses
 * as few UUIDs as it can: one for each of its concurrent writes to that counter.
 */
import type { Clock } from './clock.ts';
import { KEY_MARGIN_MS, MIN_RETENTION_MS, SEQUENCE_BACKDATE_MS, SEQUENCE_USE_MS } from './limits.ts';

export interface Key {
  readonly id: string;
  readonly number: number;
  /** The position of `id` among the current UUIDs. */
  readonly index: number;
}

export class Keys {
  readonly #clock: Clock;
  /** The current UUIDs. Keys are scoped to a counter, so all counters share them. */
  #ids: string[] = [];
  /** When `#ids` was last emptied, by the wall clock, which also advances while the machine is suspended. */
  #since: number;
  /** For each counter with writes in flight: how many of `#ids` it has taken, and those of them that are free again. */
  readonly #counters = new Map<string, { taken: number; readonly free: number[] }>();
  /** The highest number so far. A sequence may skip numbers. */
  #number = 0;
  /** How far the cluster's clock is ahead of the local one, in milliseconds. */
  #clockOffset = 0;

  constructor(clock: Clock) {
    this.#clock = clock;
    this.#since = clock.wall();
  }

  /** Returns a key whose UUID no other write to this counter is using. */
  acquire(name: string): Key {
    const age = this.#clock.wall() - this.#since;
    if (age < 0 || age >= SEQUENCE_USE_MS) this.#discard();
    const counter = this.#counters.get(name) ?? { taken: 0, free: [] };
    if (counter.taken === 0) this.#counters.set(name, counter);
    const index = counter.free.pop() ?? counter.taken++;
    this.#ids[index] ??= uuid(this.#clock.wall() + this.#clockOffset - SEQUENCE_BACKDATE_MS);
    this.#number += 1;
    return { id: this.#ids[index], number: this.#number, index };
  }

  /** The key must not be sent again. If an attempt with it is still on its way, the next number supersedes it. */
  release(name: string, { index }: Key): void {
    const counter = this.#counters.get(name);
    if (counter?.free.push(index) === counter?.taken) this.#counters.delete(name);
  }

  /** Adopts the `time` of a node that rejected a key's timestamp. It is ahead of all clocks if the horizon is. */
  synchronize({ id }: Key, time: string): void {
    // Concurrent writes are rejected together, and the first one has done this already.
    if (!this.#ids.includes(id)) return;
    const offset = Date.parse(time) - this.#clock.wall();
    if (Number.isFinite(offset)) this.#clockOffset = offset;
    this.#discard();
  }

  #discard(): void {
    this.#ids = [];
    this.#since = this.#clock.wall();
  }
}

/**
 * A key for an all-or-nothing request, which takes no sequence. The cluster remembers it only briefly, so it has the time until
 * which a repeat is safe, in a format that the clients in other languages share.
 */
export function briefKey(
  clock: Clock,
  timeoutMs: number,
): { readonly key: string; readonly retention: number } {
  const retention = Math.max(MIN_RETENTION_MS, Math.ceil(timeoutMs) + KEY_MARGIN_MS);
  return {
    key: `quorate-until-${Math.floor((clock.wall() + retention) / 1_000)}-${randomId(clock)}`,
    retention,
  };
}

/** When the cluster may forget a key of `briefKey`, in Unix milliseconds. Infinity for any other key. */
export function expiryOf(key: string): number {
  return 1_000 * Number(/^quorate-until-(\d+)-/.exec(key)?.[1] ?? Infinity);
}

/** A unique idempotency key or hold ID. `crypto.randomUUID` is missing on pages that are served over plain HTTP. */
export function randomId(clock: Clock): string {
  return uuid(clock.wall());
}

/** A UUIDv7 (RFC 9562, section 5.7). */
function uuid(timestamp: number): string {
  const bytes = crypto.getRandomValues(new Uint8Array(11));
  const hex = (from: number, to: number) =>
    Array.from(bytes.subarray(from, to), (byte) => byte.toString(16).padStart(2, '0')).join('');
  const time = Math.max(0, Math.floor(timestamp)).toString(16).padStart(12, '0');
  const variant = (((bytes[2] ?? 0) % 4) + 8).toString(16);
  return `${time.slice(0, 8)}-${time.slice(8)}-7${hex(0, 2).slice(1)}-${variant}${hex(3, 5).slice(1)}-${hex(5, 11)}`;
}
