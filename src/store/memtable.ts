import { placeBehind } from '../counter/name-order.ts';
import type { Bytes } from './codec.ts';

/** Null marks a removed record. */
type Content = Bytes | null;

/** The content of a key in a memtable, or its record in LMDB. */
export interface Found<K, V = Content | Buffer> {
  readonly key: K;
  readonly value: V;
}

/** Up to so many new keys, it is faster to insert each than to sort all. */
const MAX_INSERTION_SORT = 256;

/** The operations of one generation of the journal. Their keys are sorted only when a page is read. */
export class Memtable<K> {
  readonly #compare: (a: K, b: K) => number;
  readonly #contents = new Map<K, Content>();
  /** The keys up to the last page, in order, and those that came later. Deleted ones may still be there. */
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
    // Changes, and the counters that a node carries over, come in order.
    const last = this.#sorted.at(-1);
    (last === undefined || this.#compare(last, key) < 0 ? this.#sorted : this.#added).push(key);
  }

  delete(key: K): boolean {
    return this.#contents.delete(key);
  }

  /** In the order of keys, behind `after`. */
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
    // The keys before the lowest new one stay. Those are nearly all while a node carries counters over.
    const lowest = added.reduce((a, b) => (this.#compare(a, b) < 0 ? a : b));
    const rest = added.concat(this.#sorted.splice(this.#indexAfter(lowest)));
    const hasDeleted = this.#sorted.length + rest.length > this.size;
    const present = hasDeleted ? rest.filter((key) => this.#contents.has(key)) : rest;
    for (const key of present.sort(this.#compare)) this.#sorted.push(key);
  }

  #indexAfter(key: K): number {
    return placeBehind(this.#sorted, key, this.#compare);
  }
}
