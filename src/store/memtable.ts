import type { Bytes } from './codec.ts';

/** Null marks a removed record. */
type Content = Bytes | null;

/** The record of a key, from a memtable or from LMDB. */
export interface Found<K> {
  readonly key: K;
  readonly content: Content;
  /** Whether `content` is a record of LMDB, which begins with a checksum. */
  readonly isRecord: boolean;
}

/** Up to so many new keys, it is faster to insert each than to sort all. */
const FEW = 256;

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
  *from(after: K | null): Generator<Found<K>, void> {
    this.#sort();
    for (let at = after === null ? 0 : this.#placeBehind(after); at < this.#sorted.length; at += 1) {
      const key = this.#sorted[at];
      const content = key === undefined ? undefined : this.#contents.get(key);
      if (key !== undefined && content !== undefined) yield { key, content, isRecord: false };
    }
  }

  #sort(): void {
    const added = this.#added;
    this.#added = [];
    if (added.length > FEW) {
      const all = this.#sorted.concat(added);
      const present = all.length === this.size ? all : all.filter((key) => this.#contents.has(key));
      this.#sorted = present.sort(this.#compare);
    } else for (const key of added) this.#sorted.splice(this.#placeBehind(key), 0, key);
  }

  #placeBehind(key: K): number {
    let [start, end] = [0, this.#sorted.length];
    while (start < end) {
      const middle = (start + end) >>> 1;
      const other = this.#sorted[middle];
      if (other !== undefined && this.#compare(other, key) <= 0) start = middle + 1;
      else end = middle;
    }
    return start;
  }
}
