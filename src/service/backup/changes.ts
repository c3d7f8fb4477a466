import { MEMORY } from '../../base/runtime/memory.ts';
import { EncodedKey, Memtable } from '../../consensus/store/memtable.ts';
import type { StoreWrite } from '../../consensus/store/store.ts';
import { HISTORY_ID } from '../../counter/state/history-entry.ts';
import type { RowNames } from '../api/execute.ts';

/** A key starts with one of these, so that the counters sort before the entries, as they do in a backup. */
const [COUNTER, ENTRY] = ['c', 'e'];
const NO_CONTENT = Buffer.alloc(0);

/**
 * The names of the rows that a store has written since a snapshot. They are kept in a memtable, which sorts them as they
 * arrive, and outside the JavaScript heap. Sorting half a million names at once would block the node for half a second.
 */
export class ChangedRows implements RowNames {
  readonly #maxBytes: number;
  #names = new Memtable();

  constructor(maxBytes = MEMORY.changedRowsBytes) {
    this.#maxBytes = maxBytes;
  }

  /** The share of its memory that is in use. From 1 on, writes are no longer recorded, so the names are incomplete. */
  get fill(): number {
    return this.#names.usedBytes / this.#maxBytes;
  }

  /** Adds the rows of `write`. It leaves out the entries that are purged at `horizon`, because each file's header has that. */
  record({ counters, entries = [] }: StoreWrite, horizon: number): void {
    if (this.fill >= 1) return;
    for (const { counter } of counters) this.addCounter(counter);
    for (const { key, row, replaces } of entries)
      if (row !== null || (replaces ?? 0) > horizon) this.addEntry(key);
  }

  addCounter(name: string): void {
    this.#add(COUNTER + name);
  }

  /** A history entry has no record of its own, because its periods are in that of its counter. */
  addEntry(key: string): void {
    this.#add(key.endsWith(HISTORY_ID) ? COUNTER + key.slice(0, -HISTORY_ID.length) : ENTRY + key);
  }

  counters(): Iterable<string> {
    return this.#list(COUNTER);
  }

  entries(): Iterable<string> {
    return this.#list(ENTRY);
  }

  /** Forgets all names, and keeps their memory for the next ones. */
  clear(): void {
    this.#names = this.#names.recycle();
  }

  #add(key: string): void {
    this.#names.set(EncodedKey.ofText(key), NO_CONTENT, 0, 0, 0);
  }

  *#list(kind: string): Generator<string> {
    const names = this.#names;
    for (const row of names.from(kind)) {
      const key = names.keyOf(names.recordOf(row));
      if (!key.startsWith(kind)) return;
      yield key.slice(kind.length);
    }
  }
}
