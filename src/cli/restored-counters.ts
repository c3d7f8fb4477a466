import { type BackupRecord, type EntryRecord, isEntry } from '../backup/records.ts';
import { compareNames } from '../counter/name-order.ts';

/**
 * Tracks which counters of a backup are now as the backup has them. A set of their names could take gigabytes, so this
 * keeps one byte per counter, and reads the names from the file again while the entries are restored.
 */
export class RestoredCounters {
  readonly #flags: Uint8Array;
  readonly #records: AsyncIterator<BackupRecord>;
  #added = 0;
  #read = 0;
  #next: BackupRecord | undefined;
  /** The restored counters whose entries may still follow. Entries sort by name plus ID, so each is a prefix of the next. */
  #names: string[] = [];

  /** @param records The backup's records from the start, of which `count` are counters. */
  constructor(count: number, records: AsyncIterator<BackupRecord>) {
    this.#flags = new Uint8Array(count);
    this.#records = records;
  }

  /** Call this for each counter, in the order of the file. */
  add(isRestored: boolean): void {
    this.#flags[this.#added++] = isRestored ? 1 : 0;
  }

  /** Whether the entry's counter is restored. Call this in the order of the file, after all counters are added. */
  async hasCounterOf({ name, id }: EntryRecord): Promise<boolean> {
    for (;;) {
      this.#next ??= (await this.#records.next()).value;
      const next = this.#next as BackupRecord;
      if (isEntry(next) || compareNames(next.name, name + id) > 0) return this.#names.includes(name);
      this.#names = this.#names.filter((earlier) => next.name.startsWith(earlier));
      if (this.#flags[this.#read++] === 1) this.#names.push(next.name);
      this.#next = undefined;
    }
  }
}
