/**
 * Reads one LMDB table, for both threads, and trusts nothing that it hasn't verified.
 *
 * A checksum proves that a record is right, but not that another one is missing, and a missing record counts as zero. A damaged key
 * misleads a binary search only up to itself, so the search ends beside it. A gap is therefore real if the records on both sides are
 * intact and in order. That also covers the copies of keys in LMDB's branch pages, which have no checksum.
 */
import type { Database, RootDatabase, Transaction } from 'lmdb';
import { compareNames } from '../register/name-order.ts';
import { CorruptStoreError, StoreError } from './errors.ts';
import { contentOf, damaged, nameKeys, type TableLocation, unreadable } from './lmdb-format.ts';

/** `content` is valid until the next read. */
export interface StoredRecord {
  readonly key: string;
  readonly content: Buffer;
}

/** Zero-copy: LMDB reuses the memory of a record for the next read. */
const RECORDS = { encode: (record: Buffer) => record, decode: (record: Buffer) => record };

function rethrow(error: Error): never {
  throw error;
}

/** All methods throw a CorruptStoreError. Without a `transaction`, they see the latest data. */
export class VerifiedRecords {
  readonly database: Database<Buffer, string>;
  readonly #table: TableLocation;

  constructor(table: TableLocation, root: RootDatabase, create = false) {
    this.#table = table;
    const options = { keyEncoder: nameKeys, encoder: RECORDS, name: table.name, create };
    this.database = root.openDB(options);
    if (this.database === undefined) throw new StoreError(`table ${table.name} is missing`);
  }

  /** The record's content, which is valid until the next read, or null if there is provably none. */
  get(key: string, transaction?: Transaction): Buffer | null {
    try {
      const record = this.database.get(key, transaction && { transaction });
      if (record !== undefined) return contentOf(this.#table, key, record);
      this.#verifyNeighbor(key, 'after', transaction);
      this.#verifyNeighbor(key, 'before', transaction);
      return null;
    } catch (error) {
      throw this.#asDamage(key, error);
    }
  }

  /**
   * The records after the key `after`, in order. A damaged one is passed to `report`, and skipped unless that throws. This is not
   * a generator, which would cost as much as the LMDB cursor itself.
   */
  after(
    after: string | null,
    transaction?: Transaction,
    report: (error: CorruptStoreError) => void = rethrow,
  ): IterableIterator<StoredRecord> {
    // The range includes `after`, because a damaged key may have turned into it.
    const range = { ...(after !== null && { start: after }), ...(transaction && { transaction }) };
    let cursor: Iterator<{ key: string; value: Buffer }> | undefined;
    let previous: string | null = null;
    const next = (): IteratorResult<StoredRecord> => {
      if (cursor === undefined && after !== null) this.#verifyNeighbor(after, 'up to', transaction);
      cursor ??= this.database.getRange(range)[Symbol.iterator]();
      for (let found = cursor.next(); found.done !== true; found = cursor.next()) {
        const { key, value } = found.value;
        try {
          const content = contentOf(this.#table, key, value);
          if (previous === null ? compareNames(key, after ?? '') < 0 : compareNames(key, previous) <= 0)
            throw damaged(this.#table, key, `it is out of order, after ${previous ?? after}`);
          previous = key;
          if (key !== after) return { done: false, value: { key, content } };
        } catch (error) {
          report(this.#asDamage(key, error));
        }
      }
      return { done: true, value: undefined };
    };
    const close = () => cursor?.return?.() as IteratorReturnResult<undefined>;
    return {
      next: () => {
        try {
          return next();
        } catch (error) {
          close();
          throw this.#asDamage(previous ?? after ?? '', error);
        }
      },
      return: () => close() ?? { done: true, value: undefined },
      [Symbol.iterator]() {
        return this;
      },
    };
  }

  /** Verifies the nearest record on one side of the place where a search for `key` ends. */
  #verifyNeighbor(
    key: string,
    side: 'before' | 'up to' | 'after',
    transaction: Transaction | undefined,
  ): void {
    const range = { start: key, reverse: side !== 'after', transaction } as { start: string };
    for (const found of this.database.getRange(range)) {
      contentOf(this.#table, found.key, found.value);
      const order = compareNames(found.key, key);
      if (order === 0 ? side === 'up to' : order > 0 === (side === 'after')) return;
      throw damaged(this.#table, found.key, `a search for ${key} ends on the wrong side of it`);
    }
  }

  #asDamage(key: string, error: unknown): CorruptStoreError {
    return error instanceof CorruptStoreError ? error : unreadable(this.#table, key, error);
  }
}
