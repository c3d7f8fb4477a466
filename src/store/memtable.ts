import { upperBound } from '../counter/name-order.ts';
import type { Bytes } from './codec.ts';

/** Null marks a removed record. */
type Content = Bytes | null;

/** A key with its content from a memtable, or with its raw record from LMDB. */
export interface Found<K, V = Content | Buffer> {
  readonly key: K;
  readonly value: V;
}

/** For up to this many new keys, inserting each one is faster than sorting. */
const MAX_INSERTION_SORT = 256;

/** The writes of one journal generation. Keys are sorted lazily, on the next range read. */
export class Memtable<K> {
  readonly #compare: (a: K, b: K) => number;
  readonly #contents = new Map<K, Content>();
  /** Keys in order, and keys added out of order since the last sort. Both may still contain deleted keys. */
  #sorted: K[] = [];
  #added: K[] = [];

  constructor(compare: (a: K, b: K) => number) {
    this.#compare = compare;
  }

  get size(): number {
    return this.#contents.size;
  }

  /** Undefined if the key was not set. */
  get(key: K): Content | undefined {
    return this.#contents.get(key);
  }

  set(key: K, content: Content): void {
    const { size } = this.#contents;
    this.#contents.set(key, content);
    if (this.#contents.size === size) return;
    // Change numbers arrive in order, and so do counters during a state transfer.
    const last = this.#sorted.at(-1);
    (last === undefined || this.#compare(last, key) < 0 ? this.#sorted : this.#added).push(key);
  }

  delete(key: K): boolean {
    return this.#contents.delete(key);
  }

  /** The entries after `after`, in key order. */
  *from(after: K | null): Generator<Found<K, Content>, void> {
    this.#sort();
    for (let at = after === null ? 0 : this.#indexAfter(after); at < this.#sorted.length; at += 1) {
      const key = this.#sorted[at];
      const value = key === undefined ? undefined : this.#contents.get(key);
      if (key !== undefined && value !== undefined) yield { key, value };
    }
  }

  #sort(): void {
    const added = this.#added;
    this.#added = [];
    if (added.length <= MAX_INSERTION_SORT) {
      for (const key of added) this.#sorted.splice(this.#indexAfter(key), 0, key);
      return;
    }
    // Keys below the lowest new one stay where they are. During a state transfer, that is nearly all of them.
    const lowest = added.reduce((a, b) => (this.#compare(a, b) < 0 ? a : b));
    const rest = added.concat(this.#sorted.splice(this.#indexAfter(lowest)));
    const hasDeleted = this.#sorted.length + rest.length > this.size;
    const present = hasDeleted ? rest.filter((key) => this.#contents.has(key)) : rest;
    for (const key of present.sort(this.#compare)) this.#sorted.push(key);
  }

  #indexAfter(key: K): number {
    return upperBound(this.#sorted, key, this.#compare);
  }
}
