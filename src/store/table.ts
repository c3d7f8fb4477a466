/**
 * A table with typed keys and checksummed records. Writes that are in the journal but not yet checkpointed live in
 * memtables, which shadow LMDB.
 */
import type { Database, RootDatabase, RootDatabaseOptions } from 'lmdb';
import { compareNames } from '../counter/name-order.ts';
import {
  type Bytes,
  bytesOf,
  contentOf,
  type Decoder,
  damaged,
  decodeContent,
  encodeContent,
  encodeRecord,
  type RecordFormat,
} from './codec.ts';
import { CorruptStoreError, StoreError } from './errors.ts';
import { type Found, Memtable } from './memtable.ts';
import { assertValidName } from './store.ts';

export interface KeyFormat<K> {
  /** Throws if `key` is invalid. */
  check(key: K): void;
  /** How LMDB stores the keys. */
  readonly encoding: Pick<RootDatabaseOptions, 'keyEncoding' | 'keyEncoder'>;
  /** The order that LMDB uses. */
  compare(a: K, b: K): number;
  /** True if no key is ever written twice. */
  readonly isWriteOnce: boolean;
}

/** Counter names, ordered by their UTF-8 bytes. */
export const nameKeys: KeyFormat<string> = {
  check: assertValidName,
  // A custom encoder, because with `keyEncoding: 'binary'` lmdb-js allocates a Buffer for every key.
  encoding: {
    keyEncoder: {
      writeKey(name: string, to: Buffer, start: number) {
        // A RangeError makes lmdb-js retry with a new buffer, as with its own encoders.
        if (start + 3 * name.length > to.length) throw new RangeError('the key does not fit');
        // For a short name, this loop is faster than the native call.
        for (let at = 0; at < name.length; at += 1) {
          const unit = name.charCodeAt(at);
          if (unit > 0x7f) return start + to.write(name, start);
          to[start + at] = unit;
        }
        return start + name.length;
      },
      readKey: (from: Buffer, start: number, end: number) => from.toString('utf8', start, end),
    },
  },
  compare: compareNames,
  isWriteOnce: false,
};

export const numberKeys: KeyFormat<number> = {
  check: () => {},
  encoding: { keyEncoding: 'ordered-binary' },
  compare: (a, b) => a - b,
  isWriteOnce: true,
};

/** The keys that follow `after`; null starts at the first key. */
export interface Range<K> {
  readonly after: K | null;
  readonly limit: number;
  /** The range ends before the first key for which this is false. */
  readonly includes?: (key: K) => boolean;
}

/** A put or delete of one record. */
export interface Mutation {
  readonly table: string;
  readonly key: string | number;
  /** Null removes the record. */
  readonly content: Bytes | null;
  /** Set if this write changes a register's chosen vote. */
  readonly move: Move | null;
}

/** A counter's previous and new change number. 0 means none. */
export interface Move {
  readonly from: number;
  readonly to: number;
}

/** Zero-copy: LMDB reuses the memory of a record for the next read. */
const RECORDS = { encode: (record: Buffer) => record, decode: (record: Buffer) => record };

export class Table<K extends string | number, V> {
  readonly name: string;
  readonly file: string;
  readonly #database: Database<Buffer, K>;
  readonly #keys: KeyFormat<K>;
  readonly #records: RecordFormat<V>;
  /** Mutations since the last checkpoint. */
  #recent: Memtable<K>;
  /** Mutations that a checkpoint is moving to LMDB. */
  #checkpoint: Memtable<K>;
  /**
   * Until the first checkpoint, LMDB may already hold part of the journal, left by a checkpoint that a crash
   * interrupted.
   */
  #hasCheckpointed = false;

  constructor(file: string, name: string, root: RootDatabase, keys: KeyFormat<K>, records: RecordFormat<V>) {
    this.file = file;
    this.name = name;
    const options = { ...keys.encoding, encoder: RECORDS, name };
    this.#database = root.openDB(options);
    // A table can be missing only in a file that is opened read-only.
    if (this.#database === undefined) throw new StoreError(`table ${name} is missing`);
    this.#keys = keys;
    this.#records = records;
    this.#recent = new Memtable(keys.compare);
    this.#checkpoint = new Memtable(keys.compare);
  }

  put(key: K, value: V, move: Move | null = null): Mutation {
    this.#keys.check(key);
    return { table: this.name, key, content: encodeContent(this.#records, value), move };
  }

  remove(key: K): Mutation {
    return { table: this.name, key, content: null, move: null };
  }

  /**
   * Writes to LMDB's current transaction, bypassing the journal. The journal must have no mutation on this key, or
   * recovery would replay it over the new value.
   */
  putDirectly({ key, content }: Mutation): void {
    if (content !== null) void this.#database.put(key as K, encodeRecord(this, key, content));
  }

  /** Applies a mutation that is already durable in the journal. */
  apply({ key, content }: Mutation): void {
    const isNowhereElse = this.#keys.isWriteOnce && this.#hasCheckpointed;
    if (content === null && isNowhereElse && this.#recent.delete(key as K)) return;
    this.#recent.set(key as K, content);
  }

  /**
   * Starts a checkpoint and returns its writes. They are in key order, so that each transaction touches few pages. The
   * previous checkpoint must have finished.
   */
  checkpoint(): IteratorObject<() => void> {
    this.#checkpoint = this.#recent;
    this.#recent = new Memtable(this.#keys.compare);
    this.#hasCheckpointed = true;
    return this.#checkpoint.from(null).map(({ key, value }) => () => {
      if (value !== null) void this.#database.put(key, encodeRecord(this, key, value));
      // Unlike put, remove returns its own promise, which rejects when the transaction does.
      else void this.#database.remove(key).catch(() => {});
    });
  }

  /** Call this once the checkpoint is durable. */
  checkpointed(): void {
    this.#checkpoint = new Memtable(this.#keys.compare);
  }

  read(key: K): V | null {
    const recent = this.#recent.get(key);
    const content = recent === undefined ? this.#checkpoint.get(key) : recent;
    if (content !== undefined) return this.#decode(key, content, this.#records);
    this.#keys.check(key);
    return this.#decode(key, this.#query(key, () => this.#database.get(key)) ?? null, this.#records);
  }

  /** Reads a range in key order and maps each record with `make`, which must not read from the store. */
  page<T>(range: Range<K>, make: (key: K, value: V) => T): T[] {
    return this.heads(range, this.#records, make);
  }

  /** Like `page`, with a custom decoder. */
  heads<H, T>(range: Range<K>, decoder: Decoder<H>, make: (key: K, head: H) => T): T[] {
    return this.#page(range, ({ key, value }) => make(key, this.#decode(key, value, decoder) as H));
  }

  entries(range: Range<K>): [K, V][] {
    return this.page(range, (key, value) => [key, value]);
  }

  keys(range: Range<K>): K[] {
    return this.#page(range, ({ key }) => key);
  }

  /** The last key in LMDB. The memtables must be empty. */
  lastKey(): K | null {
    return this.#query(null, () => {
      for (const key of this.#database.getKeys({ reverse: true })) return key;
      return null;
    });
  }

  isEmpty(): boolean {
    return this.keys({ after: null, limit: 1 }).length === 0;
  }

  /**
   * A lower bound on the number of records. It may miss some that aren't checkpointed yet, but never more than half.
   */
  size(): number {
    const { entryCount = 0 }: { entryCount?: number } = this.#query(null, () => this.#database.getStats());
    return Math.max(entryCount, this.#recent.size, this.#checkpoint.size);
  }

  /** Yields all intact records in key order, and passes an error to `report` for each damaged one. */
  *intact(report: (error: CorruptStoreError) => void): Generator<[K, V], void> {
    let previous: K | null = null;
    // Copy the records, because the caller may read others in the meantime.
    const copies = Iterator.from(this.#stored(null)).map(({ key, value }) => ({
      key,
      value: Buffer.copyBytesFrom(value, 0, value.length),
    }));
    for (const { key, value: found } of this.#overlay(copies, null)) {
      if (found === null) continue;
      try {
        if (previous !== null && this.#keys.compare(previous, key) >= 0)
          throw damaged(this, key, `it is out of order, after ${previous}`);
        previous = key;
        yield [key, this.#decode(key, found, this.#records) as V];
      } catch (error) {
        if (!(error instanceof CorruptStoreError)) throw error;
        report(error);
      }
    }
  }

  #page<T>({ after, limit, includes }: Range<K>, make: (found: Found<K>) => T): T[] {
    const page: T[] = [];
    for (const found of this.#overlay(this.#stored(after), after)) {
      if (includes?.(found.key) === false) break;
      if (found.value !== null && page.push(make(found)) >= limit) break;
    }
    return page;
  }

  /** Overlays the memtables on LMDB's records. The result includes tombstones. */
  #overlay(stored: Iterable<Found<K>>, after: K | null): Iterable<Found<K>> {
    const { compare } = this.#keys;
    return merged(merged(this.#recent.from(after), this.#checkpoint.from(after), compare), stored, compare);
  }

  /** Not a generator, which would cost as much as the LMDB cursor itself. */
  #stored(after: K | null): IterableIterator<Found<K, Buffer>> {
    // Without `start`, lmdb-js 3.5.6 leaves out keys that begin with a byte below 5.
    const start = { start: (after ?? undefined) as K, exclusiveStart: after !== null };
    const cursor = this.#query(null, () => this.#database.getRange(start)[Symbol.iterator]());
    const next = () => cursor.next();
    return {
      next: () => this.#query(null, next),
      return: () => cursor.return?.() as IteratorReturnResult<undefined>,
      [Symbol.iterator]() {
        return this;
      },
    };
  }

  #decode<T>(key: K, value: Found<K>['value'], decoder: Decoder<T>): T | null {
    if (value === null) return null;
    const content = typeof value === 'string' ? bytesOf(value) : contentOf(this, key, value);
    return decodeContent(this, key, content, decoder);
  }

  /** LMDB detects some kinds of corruption, but its errors don't name the file. */
  #query<T>(key: K | null, read: () => T): T {
    try {
      return read();
    } catch (cause) {
      const label = key === null ? this.name : `${this.name}/${key}`;
      throw new CorruptStoreError(this.file, label, 'LMDB cannot read it', { cause });
    }
  }
}

/** Merges two sorted sequences. For equal keys, `newer` wins. */
function* merged<K>(
  newer: Iterator<Found<K>>,
  older: Iterable<Found<K>>,
  compare: (a: K, b: K) => number,
): Generator<Found<K>, void> {
  let next = newer.next();
  for (const found of older) {
    let order = 1;
    while (next.done !== true && order > 0) {
      order = compare(found.key, next.value.key);
      if (order < 0) break;
      yield next.value;
      next = newer.next();
    }
    if (order !== 0) yield found;
  }
  for (; next.done !== true; next = newer.next()) yield next.value;
}
