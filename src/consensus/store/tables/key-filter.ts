/**
 * Proves that LMDB lacks a key without reading it. A verified miss takes two lookups and two cursors, and every new counter and every
 * new idempotency key causes one on every node.
 *
 * The proof is a Bloom filter that has every key of the table: those of a scan, which the witnesses verify like any other, and those of
 * all checkpoints that have ended since the scan began. Misses drive the scan, so a table that has few of them never gets a filter.
 */

import type { Clock } from '../../../base/clock.ts';
import type { VerifiedRecords } from '../verification/verified-records.ts';
import { EncodedKey, type Memtable } from './memtable.ts';

/** A new filter has at least this many bytes per key, so the table can grow to many times its size before it needs another scan. */
const BYTES_PER_KEY = 16;
const MIN_FILTER_BYTES = 65_536;
export const MAX_FILTER_BYTES = 16_777_216;

/**
 * The load of a filter is its keys per byte. At `full`, it fails to rule out about 4% of the absent keys. At `useless`, it fails for
 * most of them.
 */
const LOAD = { full: 1, useless: 4 };

/** After every `misses`, the scan advances by `records`. It blocks the event loop if they aren't in the page cache, hence `maxMs`. */
export const SCAN_STEP = { misses: 32, records: 256, maxMs: 1 };

/** All four bits of a key are in one word, so a lookup touches one cache line (Putze, Sanders and Singler, 2007). */
class BloomFilter {
  readonly #words: Int32Array;
  /** Deleted keys stay in the filter. Adding a key again doesn't count. */
  #keys = 0;

  /** `bytes` is a power of two. */
  constructor(bytes: number) {
    this.#words = new Int32Array(bytes / 4);
  }

  get load(): number {
    return this.#keys / this.#words.byteLength;
  }

  add(hash: number): void {
    if (this.mayHave(hash)) return;
    (this.#words[hash & (this.#words.length - 1)] as number) |= bitsOf(hash);
    this.#keys += 1;
  }

  mayHave(hash: number): boolean {
    return (~(this.#words[hash & (this.#words.length - 1)] as number) & bitsOf(hash)) === 0;
  }
}

/** A shift uses only the lowest five bits of its count. */
function bitsOf(hash: number): number {
  const mixed = Math.imul(hash, 0x9e37_79b1);
  return (1 << (mixed >>> 27)) | (1 << (mixed >>> 22)) | (1 << (mixed >>> 17)) | (1 << (mixed >>> 12));
}

export class KeyFilter {
  readonly #stored: VerifiedRecords;
  readonly #maxBytes: number;
  readonly #clock: Clock;
  /** Null until the first scan has ended. It stays in use while its successor is built. */
  #complete: BloomFilter | null = null;
  #scan: { readonly filter: BloomFilter; after: string | null } | null = null;
  #misses = 0;

  constructor(stored: VerifiedRecords, maxBytes: number, clock: Clock) {
    this.#stored = stored;
    this.#maxBytes = maxBytes;
    this.#clock = clock;
  }

  /** Whether LMDB certainly lacks a key. The memtables must not have it. */
  excludes(key: EncodedKey): boolean {
    return this.#complete?.mayHave(key.hash) === false;
  }

  /** Call this once LMDB has everything in `memtable`. */
  checkpointed(memtable: Memtable): void {
    for (const filter of [this.#complete, this.#scan?.filter])
      if (filter) memtable.forEachHash((hash) => filter.add(hash));
  }

  /** Call this for each key that turned out to be absent, whether it was excluded or not. Throws a CorruptStoreError. */
  missed(): void {
    this.#misses = (this.#misses + 1) % SCAN_STEP.misses;
    if (this.#misses > 0) return;
    this.#scan ??= this.#begin();
    const scan = this.#scan;
    if (scan === null) return;
    const deadline = this.#clock.monotonic() + SCAN_STEP.maxMs;
    let records = 0;
    for (const { key } of this.#stored.after(scan.after)) {
      scan.filter.add(EncodedKey.ofText(key).hash);
      scan.after = key;
      records += 1;
      if (records === SCAN_STEP.records || (records % 16 === 0 && this.#clock.monotonic() > deadline)) return;
    }
    [this.#complete, this.#scan] = [scan.filter, null];
  }

  /** Null unless the filter is full, and a new one would have less than half of its load. */
  #begin() {
    const load = this.#complete?.load ?? LOAD.useless;
    if (load < LOAD.full) return null;
    // The count has no checksum, but it only decides the size.
    const { entryCount: keys = 0 }: { entryCount?: number } = this.#stored.database.getStats();
    let bytes = MIN_FILTER_BYTES;
    while (bytes < BYTES_PER_KEY * keys && 2 * bytes <= this.#maxBytes) bytes *= 2;
    return keys / bytes < load / 2 ? { filter: new BloomFilter(bytes), after: null } : null;
  }
}
