/**
 * The write-ahead log (Gray and Reuter, Transaction Processing, chapter 9). A transaction costs one write and one
 * fsync, where LMDB would need two fsyncs and write whole pages. The journal alternates between two preallocated files:
 * while one is being checkpointed into LMDB, new entries go to the other.
 *
 * Each file holds one generation of entries. An entry starts with four big-endian 32-bit numbers: the length of its
 * content, the CRC-32 of everything after that field, the generation, and the entry's sequence number.
 *
 * The first entry is a preamble with the store's identity, the file size and the number of entries in the previous
 * generation. That count distinguishes a corrupted last entry from a write torn by a crash. All other entries are
 * transactions (see contents.ts), and their CRC-32 is seeded with the store's identity. Otherwise a client could choose
 * a counter name that looks like an entry, and recovery could find it among the leftovers of an older generation.
 */
import {
  closeSync,
  existsSync,
  fdatasync,
  fstatSync,
  ftruncate,
  openSync,
  readSync,
  writeSync,
} from 'node:fs';
import { open } from 'node:fs/promises';
import { join } from 'node:path';
import { setImmediate } from 'node:timers/promises';
import { promisify } from 'node:util';
import { crc32 } from 'node:zlib';
import { ByteReader, ByteWriter, MalformedError } from '../../../base/bytes.ts';
import { syncDirectory } from '../directory/directory.ts';
import { DamageError, StoreError } from '../errors.ts';
import type { Durability } from '../store.ts';

/**
 * The full size of each file. The larger it is, the more writes to a counter or to an LMDB page a checkpoint merges.
 * Startup reads both files.
 */
export const JOURNAL_BYTES = 50_331_648;
/** The files of a new store are this many times smaller, so that creating one is fast. Each grows when it is reused. */
export const GROWTH = 48;
const PAGES_PER_TURN = 128;
/** A file grows by this much per flush, because an append may have to wait for that flush. */
const GROWTH_STEP_BYTES = 1_048_576;
const PAGE_BYTES = 4_096;
const HEADER_BYTES = 16;
/** Not 0, because a new file is filled with zeros. */
export const FIRST_GENERATION = 1;

const flush = promisify(fdatasync);
const truncate = promisify(ftruncate);

const fileOf = (directory: string, generation: number) =>
  join(directory, `journal-${(generation - FIRST_GENERATION) % 2}`);

export interface JournalLocation {
  readonly directory: string;
  readonly identity: string;
  readonly durability: Durability;
  /** The full size of each file. */
  readonly bytes: number;
}

interface JournalFile {
  readonly descriptor: number;
  /** Its durable size in bytes, up to the full size. */
  size: number;
}

/** Where the next entry goes: its generation, its sequence number and its offset. */
interface Tail {
  readonly generation: number;
  readonly entries: number;
  readonly end: number;
}

export class Journal {
  readonly #location: JournalLocation;
  /** The file of the current generation, then the other one. Empty once the journal is closed. */
  readonly #files: JournalFile[] = [];
  #generation: number;
  #next: number;
  #end: number;
  /** The full size of a file, or less while the disk is short of space. */
  #limit: number;
  /** Starts with what the last page of the file holds before `#end`. */
  #pages = Buffer.alloc(PAGE_BYTES);

  /**
   * Continues the journal at `tail`. Append an entry before relying on anything that was recovered: it overwrites a
   * torn one, which a later torn write could otherwise complete.
   */
  constructor(location: JournalLocation, { generation, entries, end }: Tail, flags: 'r+' | 'w' = 'r+') {
    this.#location = location;
    this.#limit = location.bytes;
    this.#generation = generation;
    this.#next = entries;
    this.#end = end;
    try {
      for (const each of [generation, generation + 1]) {
        const descriptor = openSync(fileOf(location.directory, each), flags, 0o600);
        this.#files.push({ descriptor, size: Math.min(location.bytes, fstatSync(descriptor).size) });
      }
      const kept = end % PAGE_BYTES;
      if (kept > 0) readSync(this.#file(0).descriptor, this.#pages, 0, kept, end - kept);
    } catch (error) {
      this.close();
      throw error;
    }
  }

  /** Creates both files, and starts the first generation. */
  static async create(location: JournalLocation): Promise<void> {
    const journal = new Journal(location, { generation: FIRST_GENERATION, entries: 0, end: 0 }, 'w');
    try {
      for (const file of journal.#files) await journal.#grow(file, Math.ceil(location.bytes / GROWTH));
      await journal.#appendPreamble(0);
      await syncDirectory(location.directory);
    } finally {
      journal.close();
    }
  }

  get generation(): number {
    return this.#generation;
  }

  get location(): JournalLocation {
    return this.#location;
  }

  get paths(): string[] {
    return [0, 1].map((later) => fileOf(this.#location.directory, this.#generation + later));
  }

  /** The appends before it have finished, and their bytes don't change during this generation. */
  get tail(): Tail {
    return { generation: this.#generation, entries: this.#next, end: this.#end };
  }

  /** The used fraction of the file. It is 0 until the first transaction, however small the file is. */
  get fill(): number {
    return this.#next > 1 ? this.#end / Math.min(this.#limit, this.#file(0).size) : 0;
  }

  /** Resolves with the bytes written once the entry is durable. Only one append may be in flight. */
  async append(content: Buffer): Promise<number> {
    const { descriptor } = this.#file(0);
    // Only whole pages are written. For part of a page that isn't cached, the kernel would first read it from the disk.
    const start = this.#end % PAGE_BYTES;
    const end = start + HEADER_BYTES + content.length;
    const padded = PAGE_BYTES * Math.ceil(end / PAGE_BYTES);
    if (padded > this.#pages.length)
      this.#pages = Buffer.concat([this.#pages.subarray(0, start)], 2 * padded);
    const pages = this.#pages.subarray(0, padded).fill(0, end);
    const bytes = pages.subarray(start, end);
    encodeEntry(bytes, this.#location, this.#generation, this.#next, content);
    // A write only copies into the page cache, which is faster than handing it to the thread pool.
    writeAll(descriptor, pages, this.#end - start);
    if (this.#location.durability === 'disk') await flush(descriptor);
    pages.copyWithin(0, end - (end % PAGE_BYTES), end);
    this.#end += bytes.length;
    this.#next += 1;
    return bytes.length;
  }

  /** Starts the next generation in the other file, which must be fully checkpointed. */
  async beginNext(): Promise<void> {
    const previousEntries = this.#next;
    this.#files.reverse();
    this.#generation += 1;
    this.#end = 0;
    this.#next = 0;
    await this.#appendPreamble(previousEntries);
  }

  /** The size of the current generation's file. */
  get fileBytes(): number {
    return this.#file(0).size;
  }

  /** The size of the previous generation's file, as a fraction of the full size. */
  get otherGrowth(): number {
    return this.#file(1).size / this.#limit;
  }

  /** Extends that file by one step toward its full size. This must finish before `beginNext`. */
  growOther(): Promise<void> {
    const file = this.#file(1);
    return this.#grow(file, Math.min(this.#limit, file.size + GROWTH_STEP_BYTES));
  }

  /** Truncates that file, which must be fully checkpointed, to the limit. This must finish before `beginNext`. */
  async shrinkOther(): Promise<void> {
    const file = this.#file(1);
    // A file is much longer than its full size if the node had more memory before.
    const isOversized = fstatSync(file.descriptor).size > this.#location.bytes + GROWTH_STEP_BYTES;
    if (file.size <= this.#limit && !isOversized) return;
    file.size = this.#limit;
    await truncate(file.descriptor, file.size);
  }

  /** The size of both files. */
  get bytes(): number {
    return this.#file(0).size + this.#file(1).size;
  }

  /** Limits generations to `bytes`, starting with the current one. */
  limit(bytes: number): void {
    this.#limit = Math.min(bytes, this.#location.bytes);
  }

  close(): void {
    for (const { descriptor } of this.#files.splice(0)) closeSync(descriptor);
  }

  #file(index: 0 | 1): JournalFile {
    const file = this.#files[index];
    if (file === undefined) throw new Error('the journal is closed');
    return file;
  }

  #appendPreamble(previousEntries: number): Promise<number> {
    const to = new ByteWriter();
    encodePreamble(to, { identity: this.#location.identity, fileBytes: this.#file(0).size, previousEntries });
    return this.append(to.written);
  }

  /** Appends zeros now, so that later fsyncs write only data and no metadata. */
  async #grow(file: JournalFile, size: number): Promise<void> {
    if (file.size >= size) return;
    // Write page by page: Linux may cache a larger write as one folio, and rewrite all of it on every change.
    const page = Buffer.alloc(PAGE_BYTES);
    for (let at = fstatSync(file.descriptor).size, pages = 1; at < size; at += PAGE_BYTES, pages += 1) {
      writeAll(file.descriptor, page, at);
      if (pages % PAGES_PER_TURN === 0) await setImmediate();
    }
    if (this.#location.durability === 'disk') await flush(file.descriptor);
    file.size = size;
  }
}

function writeAll(descriptor: number, bytes: Buffer, position: number): void {
  for (let at = 0; at < bytes.length; )
    at += writeSync(descriptor, bytes, at, bytes.length - at, position + at);
}

export interface Generation extends Tail {
  /** The offset of each transaction's entry, in commit order. */
  readonly transactions: readonly number[];
  readonly previousEntries: number;
}

export interface Recovered {
  /** The latest generation that was started. */
  readonly current: Generation;
  /** The one before it. Null if it is both checkpointed and gone. */
  readonly previous: Generation | null;
}

/**
 * Reads the journal. `generation` is the first one that is not checkpointed. It fsyncs the files first, because a killed
 * process may have left entries in the page cache only, and the node is about to rely on them.
 */
export async function recover(location: JournalLocation, generation: number): Promise<Recovered> {
  for (const each of [generation, generation + 1]) await syncFile(location, each);
  const older = parse(location, generation);
  if (older === null) throw damaged(location, generation, `generation ${generation} is missing`);
  const newer = parse(location, generation + 1);
  if (newer === null) return { current: older, previous: checkpointedBefore(location, older) };
  if (newer.previousEntries === older.entries) return { current: newer, previous: older };
  const found = `expected ${newer.previousEntries} valid entries, found ${older.entries}`;
  throw damaged(location, generation, found);
}

/** What the preamble of the later file says, for a store that has lost its own record of that. Null if neither preamble is intact. */
export function latestPreamble(
  directory: string,
): { readonly identity: string; readonly generation: number } | null {
  // The checksum of a preamble doesn't depend on the identity.
  const location = { directory, identity: '', durability: 'process', bytes: JOURNAL_BYTES } as const;
  const preambleIn = (file: FileReader) => {
    const generation = file.size < HEADER_BYTES ? 0 : file.read(0, HEADER_BYTES).readUInt32BE(8);
    const end = endOfEntry(location, file, 0, generation, 0);
    return end === null
      ? []
      : [{ ...decodePreamble(new ByteReader(file.read(HEADER_BYTES, end))), generation }];
  };
  const found = [0, 1].flatMap((each) =>
    existsSync(fileOf(directory, each)) ? reading(location, each, preambleIn) : [],
  );
  return found.sort((a, b) => b.generation - a.generation)[0] ?? null;
}

/** From here up to JOURNAL_BYTES, all sizes have encodings of the same length. */
const MIN_TRIMMED_BYTES = 2 ** 21;

/**
 * Releases the unused end of the current generation's file, before the journal is opened. The preamble gets the new size
 * first, so that the file never looks truncated. It is overwritten within one sector, which disks write atomically.
 */
export async function trim(
  location: JournalLocation,
  { generation, end, previousEntries }: Generation,
): Promise<void> {
  const fileBytes = Math.max(MIN_TRIMMED_BYTES, PAGE_BYTES * (Math.ceil(end / PAGE_BYTES) + 1));
  const to = new ByteWriter();
  encodePreamble(to, { identity: location.identity, fileBytes, previousEntries });
  const preamble = Buffer.alloc(HEADER_BYTES + to.length);
  const file = await open(fileOf(location.directory, generation), 'r+');
  try {
    await file.read(preamble, 0, preamble.length, 0);
    if ((await file.stat()).size <= fileBytes || preamble.readUInt32BE(0) !== to.length) return;
    encodeEntry(preamble, location, generation, 0, to.written);
    writeAll(file.fd, preamble, 0);
    await file.datasync();
    await file.truncate(fileBytes);
    await file.sync();
  } finally {
    await file.close();
  }
}

/** Replaying more of a checkpointed generation would delay a restart, and rarely spare a peer's catch-up a scan. */
const CHECKPOINTED_BYTES = 4_194_304;

/**
 * The end of a checkpointed generation, which only saves scans. It may be incomplete, because the next one was about to
 * overwrite it.
 */
function checkpointedBefore(location: JournalLocation, next: Generation): Generation | null {
  if (next.generation === FIRST_GENERATION) return null;
  try {
    const found = parse(location, next.generation - 1);
    if (found?.entries !== next.previousEntries) return null;
    const first = Math.max(
      0,
      found.transactions.findLastIndex((at) => found.end - at >= CHECKPOINTED_BYTES),
    );
    return { ...found, transactions: found.transactions.slice(first) };
  } catch (error) {
    if (error instanceof StoreError) return null;
    throw error;
  }
}

/** Calls `apply` with each transaction, which is valid only during the call, and reports a MalformedError from it as damage. */
export function replay(
  location: JournalLocation,
  { generation, entries, transactions, end }: Generation,
  apply: (transaction: Buffer) => void,
): void {
  reading(location, generation, (file) => {
    for (const [index, at] of transactions.entries()) {
      const transaction = file.read(at + HEADER_BYTES, transactions[index + 1] ?? end);
      decoded(location, generation, entries - transactions.length + index, () => apply(transaction));
    }
  });
}

/** Checks the entries before a tail against their checksums, a piece of the file at a time, however long an entry is. */
export class EntryVerifier {
  readonly #location: JournalLocation;
  readonly #tail: Tail;
  readonly #header = Buffer.alloc(HEADER_BYTES);
  /** The entry that is being read: its sequence number, its offset, how many of its bytes were seen, and their checksum. */
  #number = 0;
  #at = 0;
  #seen = 0;
  #checksum = 0;

  constructor(location: JournalLocation, tail: Tail) {
    this.#location = location;
    this.#tail = tail;
  }

  get generation(): number {
    return this.#tail.generation;
  }

  get path(): string {
    return fileOf(this.#location.directory, this.generation);
  }

  get isDone(): boolean {
    return this.#number === this.#tail.entries;
  }

  /** Takes the next bytes of the file. Throws a StoreError. */
  push(bytes: Buffer, isLast: boolean): void {
    for (let rest = bytes; rest.length > 0 && !this.isDone; ) rest = rest.subarray(this.#take(rest));
    if (isLast && !this.isDone) throw this.#damaged();
  }

  /** Reads up to the end of a header or an entry, and returns how many bytes that took. */
  #take(bytes: Buffer): number {
    const header = this.#header;
    let count: number;
    if (this.#seen < HEADER_BYTES) {
      count = bytes.copy(header, this.#seen);
      this.#checksum = checksum(this.#location, this.#number, header.subarray(8));
    } else {
      count = Math.min(bytes.length, HEADER_BYTES + header.readUInt32BE(0) - this.#seen);
      this.#checksum = crc32(bytes.subarray(0, count), this.#checksum);
    }
    this.#seen += count;
    if (this.#seen < HEADER_BYTES) return count;
    const length = HEADER_BYTES + header.readUInt32BE(0);
    if (!isHeaderOf(header, this.generation, this.#number) || this.#at + length > this.#tail.end)
      throw this.#damaged();
    if (this.#seen < length) return count;
    if (this.#checksum !== header.readUInt32BE(4)) throw this.#damaged();
    [this.#number, this.#at, this.#seen] = [this.#number + 1, this.#at + length, 0];
    return count;
  }

  #damaged(): StoreError {
    return damaged(this.#location, this.generation, `entry ${this.#number} ${LOST_ENTRY}`);
  }
}

/**
 * Ends the message of a running node that misses an entry which it has acknowledged. Only that node knew where its journal ended. To a later
 * reader, the loss may look like a torn write, or leave no trace, so a successful replay doesn't refute this verdict.
 */
export const LOST_ENTRY = 'on the disk is not what was written';

/**
 * Null unless something follows the generation's last valid entry. A crash leaves a torn entry there, which was never acknowledged.
 * But damage to the last entry looks the same.
 */
export function tornEntry(location: JournalLocation, tail: Tail): StoreError | null {
  if (reading(location, tail.generation, (file) => remainsAt(file, tail)) === null) return null;
  const what = `the last entry of the journal, number ${tail.entries}, was torn by a crash or is damaged`;
  return new StoreError(`${fileOf(location.directory, tail.generation)}: ${what}`);
}

/** What is left of an entry at `tail`, or null. An append fills its last page with zeros, and older generations follow that. */
function remainsAt(file: FileReader, { generation, entries, end }: Tail): Buffer | null {
  const pageEnd = Math.min(file.size, PAGE_BYTES * Math.ceil(end / PAGE_BYTES));
  const header = file.read(end, Math.min(file.size, end + HEADER_BYTES));
  if (header.length === HEADER_BYTES && isHeaderOf(header, generation, entries)) {
    const claimedEnd = end + HEADER_BYTES + header.readUInt32BE(0);
    return file.read(end, Math.max(end + HEADER_BYTES, claimedEnd <= file.size ? claimedEnd : pageEnd));
  }
  const rest = file.read(end, pageEnd);
  return rest.some((byte) => byte !== 0) ? rest : null;
}

/** `corrected`: the checksum matches after flipping one bit. `lost`: the bytes are whatever is in the place of one or more transactions. */
export type EntryCondition = 'intact' | 'corrected' | 'lost';

/** Calls `visit` with each transaction of a generation that may be damaged, in commit order. The bytes are valid only during the call. */
export function salvageGeneration(
  location: JournalLocation,
  generation: number,
  visit: (transaction: Buffer, condition: EntryCondition) => void,
): void {
  const visitDamaged = (bytes: Buffer, number: number) => {
    const content = corrected(location, generation, number, bytes);
    visit(content ?? bytes.subarray(HEADER_BYTES), content === null ? 'lost' : 'corrected');
  };
  try {
    reading(location, generation, (file) => {
      let tail: Tail = { generation, entries: 0, end: 0 };
      for (const { number, at, end } of validEntries(location, generation, file)) {
        const gap = file.read(Math.min(tail.end, at), at);
        // The preamble is no transaction, so losing it loses nothing.
        if (number > Math.max(1, tail.entries)) visitDamaged(gap, tail.entries);
        if (number > 0) visit(file.read(at + HEADER_BYTES, end), 'intact');
        tail = { generation, entries: number + 1, end };
      }
      const remains = remainsAt(file, tail);
      if (remains !== null) visitDamaged(remains, tail.entries);
    });
  } catch (error) {
    // The file is missing or can't be read any further, which `recover` has reported.
    if (!(error instanceof StoreError)) throw error;
  }
}

/** All valid entries in the file, wherever they are, by sequence number. */
function validEntries(location: JournalLocation, generation: number, file: FileReader) {
  const found = new Map<number, { number: number; at: number; end: number }>();
  for (let next: EntryAt | null = { number: 0, at: 0 }; next !== null; ) {
    const { number, at }: EntryAt = next;
    const end = endOfEntry(location, file, at, generation, number);
    if (end !== null) found.set(number, { number, at, end });
    next = end === null ? laterEntry(location, file, at, generation, 0) : { number: number + 1, at: end };
  }
  return [...found.values()].sort((a, b) => a.number - b.number);
}

/** The reversed polynomial of CRC-32. */
const POLYNOMIAL = 0xedb8_8320;

/**
 * The content of the entry that fills `bytes`, if at most one bit of its content or checksum has flipped. Each bit changes a CRC by a
 * value of its own. Worse damage may match one of those by chance, so the result is good enough for a salvage, but not for a node.
 */
function corrected(
  location: JournalLocation,
  generation: number,
  number: number,
  bytes: Buffer,
): Buffer | null {
  if (number === 0 || bytes.length <= HEADER_BYTES) return null;
  const entry = Buffer.alloc(bytes.length);
  encodeEntry(entry, location, generation, number, bytes.subarray(HEADER_BYTES));
  const content = entry.subarray(HEADER_BYTES);
  const difference = entry.readInt32BE(4) ^ bytes.readInt32BE(4);
  if ((difference & (difference - 1)) === 0) return content;
  // The longer the entry, the likelier a match by chance.
  if (content.length > WINDOW_BYTES) return null;
  for (let [bit, change] = [8 * content.length - 1, POLYNOMIAL | 0]; bit >= 0; bit -= 1) {
    if (change === difference) {
      (content[bit >> 3] as number) ^= 1 << (bit & 7);
      return content;
    }
    change = (change >>> 1) ^ (change & 1 ? POLYNOMIAL : 0);
  }
  return null;
}

/** Null if the generation was never started. */
function parse(location: JournalLocation, generation: number): Generation | null {
  return reading(location, generation, (file) => {
    if (file.size === 0) throw damaged(location, generation, 'it is empty');
    const { offsets, end } = entriesOf(location, generation, file);
    if (offsets.length === 0) return null;
    const first = file.read(HEADER_BYTES, offsets[1] ?? end);
    const { identity, fileBytes, previousEntries } = decoded(location, generation, 0, () =>
      decodePreamble(new ByteReader(first)),
    );
    if (identity !== location.identity)
      throw damaged(location, generation, `it belongs to store ${identity}`);
    if (file.size < fileBytes) {
      const found = `expected ${fileBytes} bytes, found ${file.size}: it was truncated`;
      throw damaged(location, generation, found);
    }
    return { generation, entries: offsets.length, end, previousEntries, transactions: offsets.slice(1) };
  });
}

async function syncFile(location: JournalLocation, generation: number): Promise<void> {
  if (location.durability !== 'disk') return;
  try {
    const file = await open(fileOf(location.directory, generation), 'r+');
    await file.datasync().finally(() => file.close());
  } catch (cause) {
    throw damaged(location, generation, 'it cannot be read', { cause });
  }
}

/** Recovery reads this much at a time, because the files may have been written under a higher memory limit. */
const WINDOW_BYTES = 1_048_576;

interface FileReader {
  readonly size: number;
  /** The bytes from `start` up to `end`, which must be within the file. They are valid until the next call. */
  read(start: number, end: number): Buffer;
}

function reading<T>(location: JournalLocation, generation: number, use: (file: FileReader) => T): T {
  const attempt = <Result>(call: () => Result): Result => {
    try {
      return call();
    } catch (cause) {
      throw damaged(location, generation, 'it cannot be read', { cause });
    }
  };
  const descriptor = attempt(() => openSync(fileOf(location.directory, generation), 'r'));
  try {
    const { size } = attempt(() => fstatSync(descriptor));
    let window = Buffer.allocUnsafe(Math.min(size, WINDOW_BYTES));
    let [from, to] = [0, 0];
    const read = (start: number, end: number) => {
      if (start < from || end > to) {
        if (end - start > window.length) window = Buffer.allocUnsafe(end - start);
        [from, to] = [start, Math.min(size, start + window.length)];
        attempt(() => readAll(descriptor, window.subarray(0, to - from), from));
      }
      return window.subarray(start - from, end - from);
    };
    return use({ size, read });
  } finally {
    closeSync(descriptor);
  }
}

function readAll(descriptor: number, bytes: Buffer, position: number): void {
  for (let at = 0; at < bytes.length; ) {
    const count = readSync(descriptor, bytes, at, bytes.length - at, position + at);
    if (count === 0) throw new Error('it was truncated while it was being read');
    at += count;
  }
}

/** The offsets of the valid entries, and the end of the last one. */
function entriesOf(location: JournalLocation, generation: number, file: FileReader) {
  const offsets: number[] = [];
  let end = 0;
  for (;;) {
    const next = endOfEntry(location, file, end, generation, offsets.length);
    if (next === null) break;
    offsets.push(end);
    end = next;
  }
  // Entries are written one at a time, so a valid entry after an invalid one means corruption rather than a crash.
  const later = laterEntry(location, file, end, generation, offsets.length);
  if (later === null) return { offsets, end };
  throw damaged(location, generation, `entry ${offsets.length} is damaged, entry ${later.number} is not`);
}

interface EntryAt {
  readonly number: number;
  readonly at: number;
}

/** Searches from `start` for a valid entry with a sequence number above `number`. Null if there is none. */
function laterEntry(
  location: JournalLocation,
  file: FileReader,
  start: number,
  generation: number,
  number: number,
): EntryAt | null {
  const pattern = Buffer.alloc(4);
  pattern.writeUInt32BE(generation);
  // Zeros make up most of a new file, and are slow to search.
  const zeros = Buffer.alloc(PAGE_BYTES + pattern.length - 1);
  for (let page = start + 8; page < file.size; page += PAGE_BYTES) {
    // A pattern that starts in this page may end in the next.
    const bytes = () => file.read(page, Math.min(file.size, page + zeros.length));
    if (zeros.equals(bytes())) continue;
    for (let hit = bytes().indexOf(pattern); hit >= 0; hit = bytes().indexOf(pattern, hit + 1)) {
      const at = page + hit;
      if (at + 8 > file.size) return null;
      const found = file.read(at + 4, at + 8).readUInt32BE();
      if (found > number && endOfEntry(location, file, at - 8, generation, found) !== null)
        return { number: found, at: at - 8 };
    }
  }
  return null;
}

function encodeEntry(
  bytes: Buffer,
  location: JournalLocation,
  generation: number,
  number: number,
  content: Buffer,
): void {
  bytes.set(content, HEADER_BYTES);
  bytes.writeUInt32BE(bytes.length - HEADER_BYTES, 0);
  bytes.writeUInt32BE(generation, 8);
  bytes.writeUInt32BE(number, 12);
  bytes.writeUInt32BE(checksum(location, number, bytes.subarray(8)), 4);
}

/** Null if the entry is missing or incomplete. */
function endOfEntry(
  location: JournalLocation,
  file: FileReader,
  at: number,
  generation: number,
  number: number,
): number | null {
  if (at + HEADER_BYTES > file.size) return null;
  const header = file.read(at, at + HEADER_BYTES);
  if (!isHeaderOf(header, generation, number)) return null;
  const [end, expected] = [at + HEADER_BYTES + header.readUInt32BE(0), header.readUInt32BE(4)];
  return end <= file.size && checksum(location, number, file.read(at + 8, end)) === expected ? end : null;
}

function isHeaderOf(header: Buffer, generation: number, number: number): boolean {
  return header.readUInt32BE(8) === generation && header.readUInt32BE(12) === number;
}

function checksum({ identity }: JournalLocation, number: number, bytes: Buffer): number {
  return crc32(bytes, number === 0 ? 0 : crc32(identity));
}

/** An entry that has a valid checksum but cannot be decoded is also treated as damage. */
function decoded<T>(location: JournalLocation, generation: number, number: number, decode: () => T): T {
  try {
    return decode();
  } catch (cause) {
    if (!(cause instanceof MalformedError)) throw cause;
    throw damaged(location, generation, `entry ${number} cannot be decoded: ${cause.message}`, { cause });
  }
}

function damaged(
  { directory }: JournalLocation,
  generation: number,
  what: string,
  options?: ErrorOptions,
): StoreError {
  const file = fileOf(directory, generation);
  return new DamageError(`${file}: the journal is damaged: ${what}`, options);
}

type JournalPreamble = ReturnType<typeof decodePreamble>;

function encodePreamble(to: ByteWriter, { identity, fileBytes, previousEntries }: JournalPreamble): void {
  to.text(identity);
  to.natural(fileBytes);
  to.natural(previousEntries);
}

function decodePreamble(from: ByteReader) {
  return {
    identity: from.text('store identity'),
    fileBytes: from.natural('journal size'),
    previousEntries: from.natural('previous entry count'),
  };
}
