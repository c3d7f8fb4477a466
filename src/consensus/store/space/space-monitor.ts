/** Measures an open store, and applies the bounds of space.ts to its journal, its transactions and its snapshots. */

import { freeBytes } from '../directory/directory.ts';
import { SnapshotAbortedError } from '../errors.ts';
import type { Journal } from '../journal/journal.ts';
import type { Database } from '../lmdb/database.ts';
import { ROWS_WHEN_BEHIND } from '../lmdb/writer.ts';
import type { Snapshot } from '../store.ts';
import type { AbortableSnapshot } from '../tables/snapshot.ts';
import { type Pages, pagesOf, Space } from './space.ts';

export interface SpaceListener {
  /** Called before the store is open, after each LMDB transaction, and periodically. */
  measured(space: Space): void;
  aborted(reason: string): void;
}

export class SpaceMonitor {
  readonly #directory: string;
  readonly #database: Database;
  readonly #journal: Journal;
  readonly #listener: SpaceListener | undefined;
  /** The open snapshots, each with the state of the file when it was taken. */
  readonly #snapshots = new Map<
    AbortableSnapshot,
    { readonly since: Pages; readonly writtenBefore: number }
  >();
  /** Cached, because every read transaction writes to the lock file, which an idle node avoids. */
  #pages: Pages;
  #space: Space | null = null;
  #isClosed = false;

  constructor(directory: string, database: Database, journal: Journal, listener?: SpaceListener) {
    this.#directory = directory;
    this.#database = database;
    this.#journal = journal;
    this.#listener = listener;
    this.#pages = pagesOf(database);
  }

  get isFull(): boolean {
    return this.#space?.isFull === true;
  }

  /** Never rejects. If the file system can't be queried, the last bounds stay in effect. */
  async measure(): Promise<void> {
    const free = await freeBytes(this.#directory).catch(() => undefined);
    if (free === undefined || this.#isClosed) return;
    this.#space = new Space(
      { ...this.#pages, free: free ?? Infinity, journal: this.#journal.bytes },
      this.isFull,
    );
    this.#journal.limit(this.#space.journalBytes);
    this.#limitTransactions();
    this.#listener?.measured(this.#space);
  }

  /** Call this after each LMDB transaction. */
  async committed(): Promise<void> {
    if (this.#isClosed) return;
    this.#pages = pagesOf(this.#database);
    await this.measure();
    for (const [snapshot, { since, writtenBefore }] of this.#snapshots) {
      const reason = this.#space?.reasonToAbort(since, this.#database.writer.written - writtenBefore) ?? null;
      if (reason === null) continue;
      this.#snapshots.delete(snapshot);
      snapshot.close(new SnapshotAbortedError(`the export was aborted: ${reason}`));
      this.#listener?.aborted(reason);
    }
  }

  /** Watches `snapshot` until the result is closed. */
  bound(snapshot: AbortableSnapshot): Snapshot {
    this.#snapshots.set(snapshot, { since: this.#pages, writtenBefore: this.#database.writer.written });
    this.#limitTransactions();
    const close = () => {
      this.#snapshots.delete(snapshot);
      snapshot.close();
    };
    return { ...snapshot, close };
  }

  /** Closes the snapshots too. */
  close(): void {
    this.#isClosed = true;
    for (const snapshot of this.#snapshots.keys()) snapshot.close();
    this.#snapshots.clear();
  }

  #limitTransactions(): void {
    if (this.#space === null) return;
    const { writer } = this.#database;
    const hasSnapshots = this.#snapshots.size > 0;
    writer.rowsPerTransaction = this.#space.rowsPerTransaction(hasSnapshots);
    writer.rowsWhenBehind = this.#space.rowsPerTransaction(hasSnapshots, ROWS_WHEN_BEHIND);
  }
}
