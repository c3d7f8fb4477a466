/**
 * A table of checksummed records, keyed by name. The memtables of the last two journal generations shadow LMDB. The
 * older one is kept even after its checkpoint, so the most recent writes are always in memory.
 */
import type { RootDatabase, Transaction } from 'lmdb';
import { ByteReader } from '../../../base/bytes.ts';
import type { Clock } from '../../../base/clock.ts';
import { compareNames } from '../../register/name-order.ts';
import { type CorruptStoreError, unlessDamaged } from '../errors.ts';
import { encodeRecord, type OnDamage, type TableLocation } from '../lmdb/lmdb-format.ts';
import { PageFaults } from '../lmdb/page-faults.ts';
import type { Writes } from '../lmdb/writer.worker.ts';
import { assertValidName } from '../store.ts';
import { type StoredRecord, type TableOptions, VerifiedRecords } from '../verification/verified-records.ts';
import { type Decoder, decodeContent } from './codec.ts';
import { KeyFilter } from './key-filter.ts';
import { EncodedKey, Memtable, type RecordAt } from './memtable.ts';

/** The keys that follow `after`; null starts at the first key. */
export interface Range {
  readonly after: string | null;
  readonly limit: number;
  /** The range ends before the first key that doesn't start with this. */
  readonly prefix?: string;
}

interface InMemory {
  readonly key: string;
  readonly memtable: Memtable;
  readonly record: RecordAt;
}

/** A key with its record in a memtable, or with its verified record from LMDB. */
type Found = InMemory | StoredRecord;

/** For each memtable, the position from which writes are wanted. */
export interface Since {
  readonly previous: number;
  readonly current: number;
}

/** What a range read sees: two memtables over an LMDB read transaction, or over the latest data if there is none. */
interface TableView {
  readonly current: Memtable;
  /** Null if LMDB has all of it. */
  readonly previous: Memtable | null;
  readonly transaction?: Transaction;
}

interface TableLimits {
  readonly maxKeyBytes?: number;
  /** The most memory that a filter for its keys may take. Without this, it has none. */
  readonly filterBytes?: number | undefined;
}

export class Table {
  readonly name: string;
  readonly file: string;
  readonly onDamage: OnDamage | undefined;
  /** The records in LMDB, some of which the memtables shadow. */
  readonly stored: VerifiedRecords;
  /** The writes of the current journal generation. */
  current = new Memtable();
  previous = new Memtable();
  /** The most tombstones that one range read had to skip in this generation. */
  skippedTombstones = 0;
  /** The record in `current` that the latest `readEncoded` has found, or 0. */
  foundAt: RecordAt = 0;
  readonly faults: PageFaults;
  readonly #maxKeyBytes: number | undefined;
  readonly #filter: KeyFilter | null;
  /** Whether the checkpoint of `previous` is postponed, so that no other thread reads it. */
  isPostponed = false;
  /** Whether LMDB has everything in `previous`. */
  #isCheckpointed = false;
  /** Whether LMDB had no records after the last checkpoint, as is usual for pending increments. */
  #wasEmpty = false;

  constructor(
    location: TableLocation,
    root: RootDatabase,
    options: TableOptions & { readonly clock: Clock },
    { maxKeyBytes, filterBytes }: TableLimits = {},
  ) {
    this.#maxKeyBytes = maxKeyBytes;
    this.file = location.file;
    this.name = location.name;
    this.onDamage = location.onDamage;
    this.stored = new VerifiedRecords(location, root, options);
    this.faults = new PageFaults(options.clock);
    this.#filter = filterBytes === undefined ? null : new KeyFilter(this.stored, filterBytes, options.clock);
  }

  /** Starts a generation. `previous` is dropped, so it must have been checkpointed. */
  rotate(reusesMemory: boolean): void {
    [this.previous, this.current] = [this.current, reusesMemory ? this.previous.recycle() : new Memtable()];
    this.#isCheckpointed = false;
    this.skippedTombstones = 0;
  }

  /**
   * Deletes a record of `previous` in place if its checkpoint is postponed, so that it never reaches LMDB. The delete must be
   * durable in the current generation, which recovery replays until its own checkpoint. Returns the row, or null.
   */
  dropPrevious(key: EncodedKey): number | null {
    const { previous } = this;
    if (!this.isPostponed || previous.isPinned || previous.find(key) === 0) return null;
    return previous.set(key, previous.bytes, 0, 0, 0);
  }

  /** How many rows of `previous` change LMDB. */
  get rowsToCheckpoint(): number {
    return this.previous.size - this.previous.voids;
  }

  /** The writes that start to copy them. */
  checkpoint(): Writes {
    return { kind: 'records', table: this.name, image: this.previous.image };
  }

  /** Writes to the main thread's current transaction. A memtable that has `key` still shadows it. */
  putDirectly(key: string, bytes: Buffer): void {
    this.stored.put(key, encodeRecord(this, key, bytes, 0, bytes.length));
  }

  /** Call this once LMDB has everything in `previous`. */
  checkpointed(): void {
    this.#isCheckpointed = true;
    this.#filter?.checkpointed(this.previous);
    const { entryCount }: { entryCount?: number } = this.stored.database.getStats();
    // The table's header has no checksum, so a scan has to confirm it.
    this.#wasEmpty = entryCount === 0 && [...this.stored.after(null)].length === 0;
  }

  read<V>(key: string, decoder: Decoder<V>): V | null {
    const found = this.readRecent(key, decoder);
    return found === undefined ? this.readStored(key, decoder) : found;
  }

  /** Like `read`, for a valid key. It builds no string unless it has to read LMDB. */
  readEncoded<V>(key: EncodedKey, decoder: Decoder<V>): V | null {
    const found = this.#readRecent(key, decoder);
    if (found !== undefined) return found;
    return this.#isExcluded(key) ? null : this.#lookUp(key.toString(), decoder);
  }

  /** Like `read`, in a view that `freeze` returned. */
  readFrozen<V>(key: string, decoder: Decoder<V>, { current, previous, transaction }: TableView): V | null {
    for (const memtable of previous === null ? [current] : [current, previous]) {
      const record = memtable.find(EncodedKey.ofText(key));
      if (record !== 0) return this.decodeRecent(key, memtable, record, decoder);
    }
    const content = this.stored.get(key, transaction);
    return content && this.#decode({ key, content }, decoder);
  }

  /** Reads only the memtables. Undefined if they don't have `key`, and null if they have its tombstone. */
  readRecent<V>(key: string, decoder: Decoder<V>): V | null | undefined {
    if (this.current.size + this.previous.size === 0) return undefined;
    return this.#readRecent(EncodedKey.ofText(key), decoder);
  }

  #readRecent<V>(key: EncodedKey, decoder: Decoder<V>): V | null | undefined {
    const { current, previous } = this;
    const record = current.find(key);
    this.foundAt = record;
    if (record !== 0) return this.decodeRecent(key, current, record, decoder);
    const earlier = previous.find(key);
    return earlier === 0 ? undefined : this.decodeRecent(key, previous, earlier, decoder);
  }

  /** Whether reading `key` doesn't involve LMDB. */
  isRecent(key: string): boolean {
    const encoded = EncodedKey.ofText(key);
    if (this.#wasEmpty || this.#filter?.excludes(encoded)) return true;
    return this.current.find(encoded) !== 0 || this.previous.find(encoded) !== 0;
  }

  /** Reads the pages of `keys` into the page cache, on a thread of libuv's pool. */
  async prefetch(keys: readonly string[]): Promise<void> {
    const stored = keys.filter((key) => !this.isRecent(key));
    await this.stored.database.prefetch(stored);
    await this.stored.witnesses?.prefetch(stored);
  }

  /** Reads only LMDB, so the memtables must not have `key`. */
  readStored<V>(key: string, decoder: Decoder<V>): V | null {
    if (this.#wasEmpty) return null;
    assertValidName(key, this.#maxKeyBytes);
    return this.#isExcluded(EncodedKey.ofText(key)) ? null : this.#lookUp(key, decoder);
  }

  /** Whether memory proves that LMDB lacks `key`. If so, `key` is no longer valid. */
  #isExcluded(key: EncodedKey): boolean {
    if (this.#wasEmpty) return true;
    if (this.#filter?.excludes(key) !== true) return false;
    this.#missed();
    return true;
  }

  #lookUp<V>(key: string, decoder: Decoder<V>): V | null {
    const content = this.stored.get(key);
    this.faults.read();
    if (content === null) this.#missed();
    return content && this.#decode({ key, content }, decoder);
  }

  #missed(): void {
    // On a cold store, the scan would push out the pages that requests need.
    if (!this.faults.isCold) this.#filter?.missed();
  }

  /** Reads a range in key order and maps each record with `make`, which must not read from the store. */
  page<V, T>(range: Range, decoder: Decoder<V>, make: (key: string, value: V) => T): T[] {
    return this.#page(range, (found) => make(found.key, this.#decode(found, decoder)));
  }

  keys(range: Range): string[] {
    return this.#page(range, ({ key }) => key);
  }

  /** Like `page`, but for the keys that were written recently, and without reading LMDB. A deleted record is null. */
  recentPage<V, T>(
    { after, limit }: Range,
    since: Since,
    decoder: Decoder<V | null>,
    make: (key: string, value: V | null) => T,
  ): T[] {
    const page: T[] = [];
    const older = since.previous === Infinity ? [] : rowsOf(this.previous, after, since.previous);
    for (const { key } of merged(rowsOf(this.current, after, since.current), older)) {
      if (page.push(make(key, this.readRecent(key, decoder) ?? null)) >= limit) break;
    }
    return page;
  }

  /** The table as it is now, regardless of later writes. `transaction` must have begun in the same turn. */
  freeze(transaction: Transaction, onClose: DisposableStack): TableView {
    this.stored.pin(transaction);
    const { current, previous } = this.#view;
    for (const memtable of [current, previous]) {
      memtable?.pin();
      onClose.defer(() => memtable?.unpin());
    }
    return { current: current.view(), previous, transaction };
  }

  get #view(): TableView {
    return { current: this.current, previous: this.#isCheckpointed ? null : this.previous };
  }

  /** Yields all readable records in key order, and passes an error to `report` for each one that is damaged, missing or may be stale. */
  *intact<V>(
    decoder: Decoder<V>,
    report: (error: CorruptStoreError) => void,
    view = this.#view,
    after: string | null = null,
  ): Generator<[string, V], void> {
    for (const found of overlay(view, this.stored.readable(after, view.transaction, report), after)) {
      const value = isTombstone(found) ? null : unlessDamaged(() => this.#decode(found, decoder), report);
      if (value !== null) yield [found.key, value];
    }
  }

  #page<T>({ after, limit, prefix = '' }: Range, make: (found: Found) => T): T[] {
    const page: T[] = [];
    let tombstones = 0;
    for (const found of overlay(this.#view, this.#wasEmpty ? [] : this.stored.after(after), after)) {
      if (!found.key.startsWith(prefix) && compareNames(found.key, prefix) > 0) break;
      if (isTombstone(found)) tombstones += 1;
      else if (!found.key.startsWith(prefix) || page.push(make(found)) >= limit) break;
    }
    this.skippedTombstones = Math.max(this.skippedTombstones, tombstones);
    return page;
  }

  /** `found` must not be a tombstone. */
  #decode<V>(found: Found, decoder: Decoder<V>): V {
    const { key } = found;
    if ('record' in found) return this.decodeRecent(key, found.memtable, found.record, decoder) as V;
    const { content } = found;
    return decodeContent(this, key, new ByteReader(content), content.length, decoder);
  }

  /** Null for a tombstone. */
  decodeRecent<V>(
    key: string | EncodedKey,
    memtable: Memtable,
    record: RecordAt,
    decoder: Decoder<V>,
  ): V | null {
    if (memtable.isTombstone(record)) return null;
    return decodeContent(this, key, memtable.read(record), memtable.lengthOf(record), decoder);
  }
}

function isTombstone(found: Found): boolean {
  return 'record' in found && found.memtable.isTombstone(found.record);
}

/** Overlays the memtables on LMDB's records. The result includes tombstones. */
function overlay(
  { current, previous }: TableView,
  stored: Iterable<Found>,
  after: string | null,
): Iterable<Found> {
  const newest = rowsOf(current, after);
  return merged(previous === null ? newest : merged(newest, rowsOf(previous, after)), stored);
}

function rowsOf(memtable: Memtable, after: string | null, since?: number): IteratorObject<InMemory> {
  return memtable.from(after, since).map((row) => {
    const record = memtable.recordOf(row);
    return { key: memtable.keyOf(record), memtable, record };
  });
}

/** Merges two sorted sequences. For equal keys, `newer` wins. */
function* merged(newer: Iterator<Found>, older: Iterable<Found>): Generator<Found, void> {
  let next = newer.next();
  for (const found of older) {
    let order = 1;
    while (next.done !== true && order > 0) {
      order = compareNames(found.key, next.value.key);
      if (order < 0) break;
      yield next.value;
      next = newer.next();
    }
    if (order !== 0) yield found;
  }
  for (; next.done !== true; next = newer.next()) yield next.value;
}
