/**
 * Notices if the data file goes back in time. One page has the roots of all tables, so an old copy of it takes the records and their
 * witnesses back together. Each transaction therefore increments a record, which may never be lower than a thread has known it to be.
 *
 * The journal generation wouldn't do, because a checkpoint takes many transactions, and would complete without those that were lost.
 * Nothing has to be remembered across a restart: recovery replays the journal from the generation that the file has, or fails.
 */
import type { RootDatabase } from 'lmdb';
import { damaged, encodeRecord, type TableLocation } from '../lmdb/lmdb-format.ts';
import { type TableOptions, VerifiedRecords } from './verified-records.ts';

const KEY = 'commits';
const BYTES = 6;

export class CommitCounter {
  readonly #location: TableLocation;
  readonly #root: RootDatabase;
  readonly #meta: VerifiedRecords;
  #known = 0;
  #isVerified = false;

  /** The record is in the table `meta`. */
  constructor(location: Omit<TableLocation, 'name'>, root: RootDatabase, options?: TableOptions) {
    this.#location = { ...location, name: 'meta' };
    this.#root = root;
    this.#meta = new VerifiedRecords(this.#location, root, options);
  }

  /** The file has at least this many commits. */
  get known(): number {
    return this.#known;
  }

  /** Call this at startup. It makes the count positive, so that a file in which no table can be found has gone back too. */
  begin(): void {
    this.verify();
    if (this.#known === 0) this.committed(this.#root.transactionSync(() => this.increment()));
  }

  /** Notes a transaction that has committed. Later reads must see it. */
  committed(count: number): void {
    this.#known = Math.max(this.#known, count);
    this.#isVerified = false;
  }

  /** Call this before each read. It reads LMDB once per pass of the event loop, and throws a CorruptStoreError. */
  readonly verify = (): void => {
    if (this.#isVerified) return;
    this.#known = this.#read();
    this.#isVerified = true;
    queueMicrotask(() => {
      this.#isVerified = false;
    });
  };

  /** Call this first in a write transaction, and pass the result to `committed` afterward. Throws a CorruptStoreError. */
  increment(): number {
    const count = this.#read() + 1;
    const content = Buffer.alloc(BYTES);
    content.writeUIntBE(count, 0, BYTES);
    this.#meta.put(KEY, encodeRecord(this.#location, KEY, content, 0, BYTES));
    return count;
  }

  #read(): number {
    const count = this.#meta.get(KEY)?.readUIntBE(0, BYTES) ?? 0;
    if (count >= this.#known) return count;
    throw damaged(this.#location, KEY, `the file has gone back from commit ${this.#known} to ${count}`);
  }
}
