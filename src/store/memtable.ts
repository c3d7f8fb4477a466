/**
 * The latest write of each key of one table in one journal generation. Keys and records stay encoded in a buffer outside the
 * JavaScript heap, so the garbage collector never sees them, and a record is overwritten in place if it fits.
 */
import { randomInt } from 'node:crypto';
import { ByteReader } from '../bytes.ts';
import { SortedRows } from './sorted-rows.ts';

/**
 * A record starts at a multiple of four bytes with these 32-bit words. Then comes its key, padded with zeros to whole words,
 * and then the space for its content. LENGTH is 0 for a tombstone. WRITTEN is the position that was passed to `set`.
 */
const [ROW, WRITTEN, KEY_LENGTH, CAPACITY, LENGTH, HEADER_WORDS] = [0, 1, 2, 3, 4, 5];

const INITIAL_BYTES = 4_096;
/** Clients choose the keys, so the hash function must be unpredictable. */
const SEED = randomInt(2 ** 32) | 0;

/** A key in the form in which records hold it. It is valid until the next call of `ofText` or `ofBytes`. */
export class EncodedKey {
  static readonly #shared = new EncodedKey();
  /** Longer than any valid key. A longer one is cut off here, and matches nothing. */
  readonly bytes = Buffer.alloc(1_024);
  readonly words = new Int32Array(this.bytes.buffer);
  length = 0;
  hash = 0;

  static ofText(text: string): EncodedKey {
    const key = EncodedKey.#shared;
    const { bytes } = key;
    const length = Math.min(text.length, bytes.length - 4);
    // For a short key, this loop is faster than the native call.
    for (let at = 0; at < length; at += 1) {
      const unit = text.charCodeAt(at);
      if (unit > 0x7f) return key.#finish(bytes.write(text, 0, bytes.length - 4));
      bytes[at] = unit;
    }
    return key.#finish(length);
  }

  static ofBytes(source: Buffer, start: number, end: number): EncodedKey {
    const key = EncodedKey.#shared;
    const length = Math.min(end - start, key.bytes.length - 4);
    copy(source, start, length, key.bytes, 0);
    return key.#finish(length);
  }

  toString(): string {
    return this.bytes.toString('utf8', 0, this.length);
  }

  /** Pads the key and hashes it word by word, with the mixing step of MurmurHash3's finalizer. */
  #finish(length: number): this {
    const { bytes, words } = this;
    for (let at = length; (at & 3) !== 0; at += 1) bytes[at] = 0;
    let hash = SEED ^ length;
    for (let at = 0; at < wordsFor(length); at += 1) {
      hash = Math.imul(hash ^ (words[at] as number), 0x85eb_ca6b);
      hash = Math.imul(hash ^ (hash >>> 13), 0xc2b2_ae35);
      hash ^= hash >>> 16;
    }
    this.length = length;
    this.hash = hash >>> 2;
    return this;
  }
}

function wordsFor(bytes: number): number {
  return (bytes + 3) >> 2;
}

/** For a typical record, a loop is faster than creating a view for the native call. */
function copy(source: Buffer, start: number, length: number, target: Buffer, at: number): void {
  if (length > 128) target.set(source.subarray(start, start + length), at);
  else for (let index = 0; index < length; index += 1) target[at + index] = source[start + index] as number;
}

/** Identifies a record until the memtable's next write. It is the index of the record's first word, and never 0. */
export type RecordAt = number;

/** Rows are numbered in the order in which their keys first appeared. */
export class Memtable {
  #bytes: Buffer;
  #words: Int32Array;
  #reader: ByteReader;
  /** The index of the first unused word. */
  #end = 1;
  /** An open-addressing hash table of pairs: a key's hash and its record. It is at most half full. */
  #slots = new Int32Array(32);
  /** The record of each row. It grows together with `#slots`. */
  #records = new Int32Array(8);
  #size = 0;
  #tombstones = 0;
  readonly #sorted = new SortedRows((a, b) => {
    const record = this.recordOf(b);
    return this.#compare(
      this.recordOf(a),
      this.#bytes,
      this.#words,
      record + HEADER_WORDS,
      this.#field(record, KEY_LENGTH),
    );
  });

  /** @param discarded A memtable that is no longer read, whose memory is reused. */
  constructor(discarded?: Memtable) {
    this.#bytes = discarded === undefined ? Buffer.allocUnsafeSlow(INITIAL_BYTES) : discarded.#bytes;
    this.#words = new Int32Array(this.#bytes.buffer);
    this.#reader = new ByteReader(this.#bytes);
  }

  get size(): number {
    return this.#size;
  }

  get tombstones(): number {
    return this.#tombstones;
  }

  get bytes(): Buffer {
    return this.#bytes;
  }

  copy(): Memtable {
    const copy = new Memtable();
    copy.#words = this.#words.slice(0, this.#end);
    copy.#bytes = Buffer.from(copy.#words.buffer);
    copy.#reader = new ByteReader(copy.#bytes);
    copy.#end = this.#end;
    copy.#slots = this.#slots.slice();
    copy.#records = this.#records.slice();
    copy.#size = this.#size;
    copy.#tombstones = this.#tombstones;
    copy.#sorted.copyFrom(this.#sorted);
    return copy;
  }

  /** Stores `length` bytes of `source` under `key`, or a tombstone if there are none. Returns the row. */
  set(key: EncodedKey, source: Buffer, start: number, length: number, position: number): number {
    const slot = this.#slotOf(key);
    let record = this.#slots[slot + 1] as number;
    const isNew = record === 0;
    const row = isNew ? this.#size : this.#field(record, ROW);
    if (!isNew && this.isTombstone(record)) this.#tombstones -= 1;
    if (length === 0) this.#tombstones += 1;
    if (isNew || length > this.#field(record, CAPACITY)) {
      // The spare capacity keeps a record that grows a little with each write from moving each time.
      record = this.#allocate(key, row, isNew ? length : length + (length >> 3));
      this.#slots[slot] = key.hash;
      this.#slots[slot + 1] = record;
    }
    this.#words[record + WRITTEN] = position;
    this.#words[record + LENGTH] = length;
    copy(source, start, length, this.#bytes, this.startOf(record));
    if (isNew) this.#added();
    return row;
  }

  /** Returns 0 if the key isn't here. */
  find(key: EncodedKey): RecordAt {
    return this.#slots[this.#slotOf(key) + 1] as number;
  }

  recordOf(row: number): RecordAt {
    return this.#records[row] as number;
  }

  rowOf(record: RecordAt): number {
    return this.#field(record, ROW);
  }

  keyOf(record: RecordAt): string {
    const start = 4 * (record + HEADER_WORDS);
    return this.#bytes.toString('utf8', start, start + this.#field(record, KEY_LENGTH));
  }

  isTombstone(record: RecordAt): boolean {
    return this.lengthOf(record) === 0;
  }

  /** The offset of the record's content in `bytes`. */
  startOf(record: RecordAt): number {
    return 4 * (record + HEADER_WORDS + wordsFor(this.#field(record, KEY_LENGTH)));
  }

  lengthOf(record: RecordAt): number {
    return this.#field(record, LENGTH);
  }

  /** A reader at the record's content. It is valid until the next read or write. */
  read(record: RecordAt): ByteReader {
    return this.#reader.seek(this.startOf(record));
  }

  /** The rows after `after` in key order: all of them, or only the records that were written at or after `since`. */
  from(after: string | null, since?: number): Generator<number, void> {
    const text = Buffer.from(after ?? '');
    const bytes = Buffer.alloc(4 * wordsFor(text.length));
    bytes.set(text);
    const words = new Int32Array(bytes.buffer, bytes.byteOffset, bytes.length >> 2);
    const isRecent = (record: RecordAt) =>
      this.#field(record, WRITTEN) >= (since ?? 0) && !this.isTombstone(record);
    return this.#sorted.from(
      (row) => this.#compare(this.recordOf(row), bytes, words, 0, text.length),
      since === undefined ? () => true : (row) => isRecent(this.recordOf(row)),
    );
  }

  #field(record: RecordAt, field: number): number {
    return this.#words[record + field] as number;
  }

  /** Compares the record's key with the padded key of `length` bytes that starts at the word `start`. */
  #compare(record: RecordAt, bytes: Buffer, words: Int32Array, start: number, length: number): number {
    const own = record + HEADER_WORDS;
    const ownLength = this.#field(record, KEY_LENGTH);
    const common = wordsFor(Math.min(ownLength, length));
    let at = 0;
    while (at < common && this.#words[own + at] === words[start + at]) at += 1;
    if (at === common) return ownLength - length;
    for (let byte = 4 * at; ; byte += 1) {
      const order = (this.#bytes[4 * own + byte] as number) - (bytes[4 * start + byte] as number);
      if (order !== 0) return order;
    }
  }

  /** The index of the pair that holds `key`, or else of the free one that would. */
  #slotOf(key: EncodedKey): number {
    const slots = this.#slots;
    const mask = slots.length - 1;
    for (let slot = (2 * key.hash) & mask; ; slot = (slot + 2) & mask) {
      const record = slots[slot + 1] as number;
      if (record === 0) return slot;
      if (slots[slot] === key.hash && this.#compare(record, key.bytes, key.words, 0, key.length) === 0)
        return slot;
    }
  }

  #allocate(key: EncodedKey, row: number, capacity: number): RecordAt {
    const record = this.#end;
    const keyWords = wordsFor(key.length);
    this.#end += HEADER_WORDS + keyWords + wordsFor(capacity);
    if (this.#end > this.#words.length) {
      // Pages take up memory only once they are written, so growing fourfold costs nothing and saves copies.
      const before = this.#bytes;
      this.#bytes = Buffer.allocUnsafeSlow(16 * this.#end);
      before.copy(this.#bytes, 0, 0, 4 * record);
      this.#words = new Int32Array(this.#bytes.buffer);
      this.#reader = new ByteReader(this.#bytes);
    }
    const words = this.#words;
    words[record + ROW] = row;
    words[record + KEY_LENGTH] = key.length;
    words[record + CAPACITY] = 4 * wordsFor(capacity);
    for (let at = 0; at < keyWords; at += 1) words[record + HEADER_WORDS + at] = key.words[at] as number;
    this.#records[row] = record;
    return record;
  }

  #added(): void {
    this.#sorted.add(this.#size);
    this.#size += 1;
    if (this.#size < this.#records.length) return;
    const before = this.#slots;
    const slots = new Int32Array(2 * before.length);
    const mask = slots.length - 1;
    for (let from = 0; from < before.length; from += 2) {
      if (before[from + 1] === 0) continue;
      let slot = (2 * (before[from] as number)) & mask;
      while (slots[slot + 1] !== 0) slot = (slot + 2) & mask;
      slots[slot] = before[from] as number;
      slots[slot + 1] = before[from + 1] as number;
    }
    this.#slots = slots;
    const records = new Int32Array(slots.length / 4);
    records.set(this.#records.subarray(0, this.#size));
    this.#records = records;
  }
}
