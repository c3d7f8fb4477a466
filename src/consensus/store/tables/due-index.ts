/**
 * Finds the candidates for purging in one table, of registers or of entries (docs/internals/protocol.md, "Purging").
 *
 * Every record that has a due time is covered by an index entry at or before that time: either in LMDB, keyed by time and
 * name, or in memory until its generation is checkpointed. A write needs a new entry only if it makes the due time
 * earlier. An entry that turns out to be too early is moved when its time comes, and one without a record is removed.
 * Those changes bypass the journal. That is safe because they depend only on durable records, and because the writer
 * applies them in the order they were decided, and before any later generation's checkpoint.
 */
import type { RootDatabase } from 'lmdb';
import { type DueKey, dueKeyOf, dueKeyText, INDEX_TABLE } from '../lmdb/lmdb-format.ts';
import type { Timed, Writer } from '../lmdb/writer.ts';
import type { Move, Writes } from '../lmdb/writer.worker.ts';
import { type TableOptions, VerifiedRecords } from '../verification/verified-records.ts';
import { type Decoder, decodeDueTime, dueTimes, NEVER } from './codec.ts';
import type { Memtable } from './memtable.ts';
import { NameMap } from './name-map.ts';
import type { Table } from './table.ts';

/** Beyond these bounds, stale entries are left for a later cycle. */
const MAX_SUSPECTS = 16_384;
const MAX_TRANSACTIONS_IN_FLIGHT = 8;

/** How many names a search may examine for each candidate that it may return. */
const NAMES_PER_CANDIDATE = 4;

/** While entries keep coming due, this many searches follow them before the cycle returns to the older ones. */
const SEARCHES_AT_THE_END = 100;

/** On a cold store, the records of the next `entries` are prefetched each time the cycle has passed `every` more. */
const PREFETCH = { entries: 512, every: 128 };

const ROWS_PER_BLOCK = 256;

/** One bounded search for records that are due. */
export class Search<V = unknown> {
  readonly time: number;
  readonly found = new NameMap<{ readonly key: string; readonly record: V }>();
  readonly limit: number;
  readonly #table: Table;
  readonly #decoder: Decoder<V | null>;
  #examined = 0;

  /** `decoder` is for the records of `table`, which all start with their due time. */
  constructor(table: Table, decoder: Decoder<V>, time: number, limit: number) {
    this.time = time;
    this.limit = limit;
    this.#table = table;
    this.#decoder = {
      isHead: true,
      decode(from) {
        const start = from.position;
        return decodeDueTime(from) <= time ? decoder.decode(from.seek(start)) : null;
      },
    };
  }

  get isOver(): boolean {
    return this.found.size >= this.limit || this.#examined >= NAMES_PER_CANDIDATE * this.limit;
  }

  /** Returns whether the record is due. */
  examine(key: string): boolean {
    return this.#note(key, this.#table.read(key, this.#decoder));
  }

  /** Like `examine`, for the key of a row in memory. That saves the lookup, unless a later generation may have the key. */
  examineRow(key: string, memtable: Memtable, row: number): boolean {
    if (memtable !== this.#table.current) return this.examine(key);
    return this.#note(key, this.#table.decodeRecent(key, memtable, memtable.recordOf(row), this.#decoder));
  }

  #note(key: string, record: V | null): boolean {
    this.#examined += 1;
    if (record !== null) this.found.set(key, { key, record });
    return record !== null;
  }
}

/** The entries of one memtable that aren't in LMDB yet. */
class Unindexed {
  readonly memtable: Memtable;
  /** The time of each row's entry, or NEVER. Only the first `#length` are set. */
  #times = new Float64Array(0);
  #length = 0;
  /** How many rows have an entry. */
  size = 0;
  /** For each block of rows, a lower bound on their times. */
  readonly #earliest: number[] = [];
  /** The row at which `collect` continues. */
  #next = 0;

  constructor(memtable: Memtable) {
    this.memtable = memtable;
  }

  get times(): Float64Array {
    return this.#times.subarray(0, this.#length);
  }

  has(row: number): boolean {
    return row < this.#length && this.#times[row] !== NEVER;
  }

  set(row: number, time: number): void {
    if (time === NEVER && row >= this.#length) return;
    this.size += (time === NEVER ? 0 : 1) - (this.has(row) ? 1 : 0);
    if (row >= this.#times.length) {
      const { times } = this;
      this.#times = new Float64Array(Math.max(ROWS_PER_BLOCK, 2 * row));
      this.#times.set(times);
    }
    for (; this.#length <= row; this.#length += 1) this.#times[this.#length] = NEVER;
    this.#times[row] = time;
    const block = Math.floor(row / ROWS_PER_BLOCK);
    while (this.#earliest.length <= block) this.#earliest.push(NEVER);
    this.#earliest[block] = Math.min(this.#earliest[block] as number, time);
  }

  keyOf(row: number): string {
    return this.memtable.keyOf(this.memtable.recordOf(row));
  }

  /** Continues `search` in these rows. Returns true, and rewinds, once it has passed the last row. */
  collect(search: Search, dueTimeOf: (key: string) => number): boolean {
    const { time } = search;
    const { times } = this;
    while (this.#next < times.length) {
      const block = Math.floor(this.#next / ROWS_PER_BLOCK);
      const start = block * ROWS_PER_BLOCK;
      const end = Math.min(start + ROWS_PER_BLOCK, times.length);
      if ((this.#earliest[block] as number) <= time) {
        for (; this.#next < end; this.#next += 1) {
          if (search.isOver) return false;
          if ((times[this.#next] as number) > time) continue;
          const key = this.keyOf(this.#next);
          // A later generation has changed the record, probably by purging it.
          if (!search.examineRow(key, this.memtable, this.#next)) this.set(this.#next, dueTimeOf(key));
        }
        let earliest = NEVER;
        for (let row = start; row < end; row += 1) earliest = Math.min(earliest, times[row] as number);
        this.#earliest[block] = earliest;
      }
      this.#next = end;
    }
    this.#next = 0;
    return true;
  }
}

export class DueIndex {
  /** All indexes share one prefetch, because flushes and requests need the other threads of the pool. */
  static #isPrefetching = false;
  #passedSincePrefetch = 0;
  readonly #name: string;
  readonly #table: Table;
  readonly #writer: Writer;
  /** The entries in LMDB. One that went missing would keep its record from ever being purged. */
  readonly stored: VerifiedRecords;
  #current: Unindexed;
  /** Null once it is checkpointed. */
  #previous: Unindexed | null = null;
  /** Which of the three sources the cycle is at: LMDB, `#previous` or `#current`. */
  #source = 0;
  /** The entry in LMDB after which the cycle continues. */
  #last: DueKey | null = null;
  /** How many searches have reached the last due entry since the cycle began. */
  #endsReached = 0;
  /** A lower bound on the times in LMDB. Every read transaction writes to the lock file, so an idle node avoids them. */
  #earliest = 0;
  /** The earliest time that a transaction in flight may add. */
  #earliestAdded = NEVER;
  #suspects: DueKey[] = [];
  /** The changes for the next transaction. */
  readonly #moves: Move[] = [];
  readonly #inFlight = new Set<Promise<unknown>>();

  constructor(root: RootDatabase, writer: Writer, name: string, table: Table, options: TableOptions) {
    this.#writer = writer;
    this.#name = name;
    this.#table = table;
    const { file, onDamage } = table;
    this.stored = new VerifiedRecords({ file, name, onDamage }, root, { ...options, format: INDEX_TABLE });
    this.#current = new Unindexed(table.current);
  }

  /** Call this after the table was rotated. */
  rotate(): void {
    // The coming checkpoint may add one of these entries again, so they have to be decided anew.
    for (const [key, time] of this.#moves.splice(0)) this.suspect([time, key]);
    this.#previous = this.#current;
    this.#current = new Unindexed(this.#table.current);
  }

  /**
   * Notes a write to a row of the current memtable. `isEarlier` says that it made the due time earlier. Returns whether the
   * row's entry was still in memory only.
   */
  written(row: number, time: number, isEarlier: boolean): boolean {
    const wasUnindexed = this.#current.has(row);
    this.#current.set(row, isEarlier || wasUnindexed ? time : NEVER);
    return wasUnindexed;
  }

  /** Like `written`, for a row that `Table.dropPrevious` has returned. */
  dropped(row: number): boolean {
    const wasUnindexed = this.#previous?.has(row) === true;
    this.#previous?.set(row, NEVER);
    return wasUnindexed;
  }

  /** Notes an entry that a durable write has probably made stale, so that it goes before the cycle gets to it. */
  suspect(entry: DueKey): void {
    if (this.#suspects.length < MAX_SUSPECTS) this.#suspects.push(entry);
  }

  /** How many entries the previous generation adds to LMDB. */
  get rowsToCheckpoint(): number {
    return this.#previous?.size ?? 0;
  }

  /** The writes that start to add them. */
  checkpoint(): Writes {
    const { memtable, times } = this.#previous as Unindexed;
    return { kind: 'index', table: this.#name, image: memtable.image, times };
  }

  checkpointed(): void {
    this.#previous = null;
    this.#earliest = 0;
  }

  /** Continues the cycle through all entries, and removes or moves stale ones. */
  search(search: Search, timed: Timed): void {
    for (let turns = 0; turns < 3 && !search.isOver; turns += 1) {
      const unindexed = this.#source === 1 ? this.#previous : this.#current;
      const isFinished =
        this.#source === 0 ? this.#collect(search) : (unindexed?.collect(search, this.#dueTime) ?? true);
      if (!isFinished) break;
      this.#source = (this.#source + 1) % 3;
    }
    if (this.#passedSincePrefetch >= PREFETCH.every && this.#table.faults.isCold) this.#prefetch();
    if (this.#inFlight.size >= MAX_TRANSACTIONS_IN_FLIGHT) return;
    if (this.#moves.length < MAX_SUSPECTS)
      this.#judge(this.#suspects.splice(0, NAMES_PER_CANDIDATE * search.limit));
    // A transaction takes two fsyncs, so it waits until it is full, or until there is nothing else to do.
    const rows = this.#writer.rowsPerTransaction;
    const isIdle = search.found.size + this.#suspects.length + this.#inFlight.size === 0;
    while (this.#moves.length >= (isIdle ? 1 : rows) && this.#inFlight.size < MAX_TRANSACTIONS_IN_FLIGHT)
      this.#commit(this.#moves.splice(0, rows), timed);
  }

  /** Settles when no transaction of `search` is in flight. Rejects if one of them failed. */
  async settled(): Promise<void> {
    await Promise.all(this.#inFlight);
  }

  /** Like `Unindexed.collect`, for the entries in LMDB. */
  #collect(search: Search): boolean {
    if (this.#earliest > search.time) return true;
    const start = this.#last;
    let earliest = NEVER;
    let isFinished = true;
    for (const entry of this.#entries()) {
      earliest = Math.min(earliest, entry[0]);
      if (entry[0] > search.time) break;
      isFinished = !search.isOver;
      if (!isFinished) break;
      if (!search.examine(entry[1])) this.suspect(entry);
      this.#last = entry;
      this.#passedSincePrefetch += 1;
    }
    if (start === null) this.#earliest = Math.min(earliest, this.#earliestAdded);
    if (!isFinished || this.#last === null) return isFinished;
    // The first entries are those of what was just purged, so starting over with every search would waste most of it.
    const isStuck = this.#last === start;
    this.#endsReached += 1;
    if (!isStuck && this.#endsReached < SEARCHES_AT_THE_END) return true;
    this.#last = null;
    this.#endsReached = 0;
    return !isStuck || this.#collect(search);
  }

  /** A search never waits for this, or purging could fall behind. It reads whatever is still missing, and reports any error. */
  #prefetch(): void {
    if (DueIndex.#isPrefetching) return;
    const keys = Array.from(this.#entries().take(PREFETCH.entries), ([, key]) => key);
    const finished = () => {
      DueIndex.#isPrefetching = false;
    };
    DueIndex.#isPrefetching = true;
    this.#passedSincePrefetch = 0;
    this.#table.prefetch(keys).then(finished, finished);
  }

  /** The entries after `#last`. */
  *#entries(): Generator<DueKey, void> {
    for (const { key } of this.stored.after(this.#last && dueKeyText(...this.#last))) yield dueKeyOf(key);
  }

  /** Plans to replace each entry that doesn't match its record's due time. */
  #judge(suspects: readonly DueKey[]): void {
    for (const [time, key] of suspects) {
      const due = this.#dueTime(key);
      // If the due time is earlier than the entry, another entry already covers it.
      if (due !== time) this.#moves.push([key, time, due !== NEVER && due > time ? due : null]);
    }
  }

  #commit(moves: readonly Move[], timed: Timed): void {
    const transaction = timed(this.#writer.commit({ kind: 'move', table: this.#name, moves }));
    for (const [, , to] of moves) this.#earliestAdded = Math.min(this.#earliestAdded, to ?? NEVER);
    this.#earliest = Math.min(this.#earliest, this.#earliestAdded);
    this.#inFlight.add(transaction);
    // A failed transaction changes nothing, so the next cycle finds the same entries again.
    const finished = () => {
      this.#inFlight.delete(transaction);
      if (this.#inFlight.size === 0) this.#earliestAdded = NEVER;
    };
    transaction.then(finished, finished);
  }

  readonly #dueTime = (key: string): number => this.#table.read(key, dueTimes) ?? NEVER;
}
