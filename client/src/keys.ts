/**
 * Idempotency keys: with one, a change that is repeated counts once. A key is a UUIDv7, which has its time of birth inside, and a
 * number. A counter remembers the last number of each key, and has room for some 400 keys. So a key is used again with the next
 * number, but only when the answer to the one before is known.
 */
import { MAX_COUNTERS } from './limits.ts';

export interface Key {
  readonly id: string;
  readonly number: number;
}

export class Keys {
  /** Unused keys by the name of their counter, the longest idle first. */
  readonly #idle = new Map<string, Key[]>();
  /** Milliseconds by which the clock of the nodes is ahead of this one. */
  #clockOffset = 0;

  /** A key that nothing else uses now, with a number that it never had. */
  acquire(name: string): Key {
    return this.#idle.get(name)?.pop() ?? { id: uuid(Date.now() + this.#clockOffset), number: 1 };
  }

  /** Takes back a key whose last number has its answer. */
  release(name: string, { id, number }: Key): void {
    const keys = this.#idle.get(name) ?? [];
    keys.push({ id, number: number + 1 });
    this.#idle.delete(name);
    this.#idle.set(name, keys);
    const [oldest] = this.#idle.keys();
    if (this.#idle.size > MAX_COUNTERS && oldest !== undefined) this.#idle.delete(oldest);
  }

  /** A new key, by the clock of a node that refused the last one for its time of birth. */
  renew(time: string): Key {
    const offset = Date.parse(time) - Date.now();
    if (Number.isFinite(offset)) this.#clockOffset = offset;
    return { id: uuid(Date.now() + this.#clockOffset), number: 1 };
  }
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
