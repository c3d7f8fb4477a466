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
 * transactions, and their CRC-32 is seeded with the store's identity. Otherwise a client could choose a counter name
 * that looks like an entry, and recovery could find it among the leftovers of an older generation.
 */
import { closeSync, fdatasync, openSync, writeSync } from 'node:fs';
import { open, rename } from 'node:fs/promises';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { crc32 } from 'node:zlib';
import { ByteReader, ByteWriter, MalformedError } from '../bytes.ts';
import type { Durability } from './database.ts';
import { syncDirectory } from './directory.ts';
import { StoreError } from './errors.ts';
import type { Mutation } from './table.ts';

/** The size of each file. Startup reads at most two files, and the memtables hold the contents of at most two. */
export const JOURNAL_BYTES = 4_194_304;
const PAGE_BYTES = 4_096;
const HEADER_BYTES = 16;
/** Not 0, because a new file is filled with zeros. */
export const FIRST_GENERATION = 1;

const flush = promisify(fdatasync);
const writer = new ByteWriter();

const fileOf = (directory: string, generation: number) => join(directory, `journal-${generation % 2}`);

export interface JournalLocation {
  readonly directory: string;
  readonly identity: string;
  readonly durability: Durability;
  /** The size of each file. */
  readonly bytes: number;
}

export class Journal {
  readonly #location: JournalLocation;
  /** Keyed by generation modulo 2. */
  readonly #descriptors = new Map<number, number>();
  #generation: number;
  /** The offset and sequence number of the next entry. */
  #end = 0;
  #next = 0;

  private constructor(location: JournalLocation, generation: number) {
    this.#location = location;
    this.#generation = generation;
  }

  /** Starts `generation` by writing its preamble. The file that it replaces must be fully checkpointed. */
  static async begin(
    location: JournalLocation,
    generation: number,
    previousEntries: number,
  ): Promise<Journal> {
    const journal = new Journal(location, generation - 1);
    journal.#next = previousEntries;
    try {
      await journal.makeNext();
      await journal.beginNext();
    } catch (error) {
      journal.close();
      throw error;
    }
    return journal;
  }

  get generation(): number {
    return this.#generation;
  }

  get isFull(): boolean {
    return this.#end >= this.#location.bytes;
  }

  /** Resolves with the bytes written once the mutations are durable. Only one append may be in flight. */
  append(mutations: readonly Mutation[]): Promise<number> {
    return this.#write((to) => encodeMutations(to, mutations));
  }

  /** Creates the next file early, so that beginNext needs no free space. The file it replaces must be checkpointed. */
  async makeNext(): Promise<void> {
    const { directory, durability, bytes } = this.#location;
    const generation = this.#generation + 1;
    const file = fileOf(directory, generation);
    const descriptor = preallocate(`${file}.new`, bytes);
    this.#descriptors.set(generation % 2, descriptor);
    if (durability === 'disk') await flush(descriptor);
    await rename(`${file}.new`, file);
    if (durability === 'disk') await syncDirectory(directory);
  }

  /** Starts the next generation in the other file, which must be fully checkpointed. */
  async beginNext(): Promise<void> {
    const { identity, bytes } = this.#location;
    const previousEntries = this.#next;
    this.#generation += 1;
    this.#end = 0;
    this.#next = 0;
    await this.#write((to) => encodePreamble(to, { identity, fileBytes: bytes, previousEntries }));
  }

  close(): void {
    for (const descriptor of this.#descriptors.values()) closeSync(descriptor);
    this.#descriptors.clear();
  }

  async #write(encode: (to: ByteWriter) => void): Promise<number> {
    const descriptor = this.#descriptors.get(this.#generation % 2);
    if (descriptor === undefined) throw new Error('the journal is closed');
    const bytes = entry(this.#location, this.#generation, this.#next, encode);
    // A write only copies into the page cache, which is faster than handing it to the thread pool.
    for (let at = 0; at < bytes.length; ) {
      at += writeSync(descriptor, bytes, at, bytes.length - at, this.#end + at);
    }
    if (this.#location.durability === 'disk') await flush(descriptor);
    this.#end += bytes.length;
    this.#next += 1;
    return bytes.length;
  }
}

/** Fills the file with zeros now, so that later fsyncs write only data and no metadata. */
function preallocate(file: string, bytes: number): number {
  const descriptor = openSync(file, 'w', 0o600);
  // Write page by page: Linux may cache a larger write as one folio, and rewrite all of it on every change.
  const page = Buffer.alloc(PAGE_BYTES);
  try {
    for (let at = 0; at < bytes; at += PAGE_BYTES) writeSync(descriptor, page, 0, PAGE_BYTES, at);
  } catch (error) {
    closeSync(descriptor);
    throw error;
  }
  return descriptor;
}

export interface Recovered {
  /** In commit order. */
  readonly transactions: readonly (readonly Mutation[])[];
  /** The latest generation that was started. */
  readonly generation: number;
  /** The number of entries in that generation. */
  readonly entries: number;
}

interface Generation extends Omit<Recovered, 'generation'> {
  readonly previousEntries: number;
}

/**
 * Reads the journal, starting at `generation`. It fsyncs the files first, because a killed process may have left
 * entries in the page cache only, and the node is about to rely on them.
 */
export async function recover(location: JournalLocation, generation: number): Promise<Recovered> {
  if (location.durability === 'disk') await syncDirectory(location.directory);
  const older = await read(location, generation);
  if (older === null) throw damaged(location, generation, `generation ${generation} is missing`);
  const newer = await read(location, generation + 1);
  if (newer === null) return { ...older, generation };
  if (newer.previousEntries !== older.entries) {
    const found = `expected ${newer.previousEntries} valid entries, found ${older.entries}`;
    throw damaged(location, generation, found);
  }
  const transactions = [...older.transactions, ...newer.transactions];
  return { ...newer, transactions, generation: generation + 1 };
}

/** Null if the generation was never started. */
async function read(location: JournalLocation, generation: number): Promise<Generation | null> {
  const bytes = await readDurably(location, generation).catch((cause: NodeJS.ErrnoException) => {
    // The second file is created when the store is first opened.
    if (cause.code === 'ENOENT' && generation <= FIRST_GENERATION + 1) return null;
    throw damaged(location, generation, 'it cannot be read', { cause });
  });
  if (bytes === null) return null;
  if (bytes.length === 0) throw damaged(location, generation, 'it is empty');
  const contents = contentsOf(location, generation, bytes);
  const [first] = contents;
  if (first === undefined) return null;
  const { identity, fileBytes, previousEntries } = decoded(location, generation, 0, first, decodePreamble);
  if (identity !== location.identity) throw damaged(location, generation, `it belongs to store ${identity}`);
  if (bytes.length < fileBytes) {
    const found = `expected ${fileBytes} bytes, found ${bytes.length}: it was truncated`;
    throw damaged(location, generation, found);
  }
  const transactions = contents
    .slice(1)
    .map((content, index) => decoded(location, generation, index + 1, content, decodeMutations));
  return { previousEntries, entries: contents.length, transactions };
}

async function readDurably({ directory, durability }: JournalLocation, generation: number): Promise<Buffer> {
  const file = await open(fileOf(directory, generation), durability === 'disk' ? 'r+' : 'r');
  try {
    if (durability === 'disk') await file.datasync();
    return await file.readFile();
  } finally {
    await file.close();
  }
}

function contentsOf(location: JournalLocation, generation: number, bytes: Buffer): Buffer[] {
  const contents: Buffer[] = [];
  let end = 0;
  for (;;) {
    const content = contentAt(location, bytes, end, generation, contents.length);
    if (content === null) break;
    contents.push(content);
    end += HEADER_BYTES + content.length;
  }
  // Entries are written one at a time, so a valid entry after an invalid one means corruption rather than a crash.
  const later = laterEntry(location, bytes, end, generation, contents.length);
  if (later === null) return contents;
  throw damaged(location, generation, `entry ${contents.length} is damaged, entry ${later} is not`);
}

/** Searches from `start` for a valid entry with a sequence number above `number`. Null if there is none. */
function laterEntry(
  location: JournalLocation,
  bytes: Buffer,
  start: number,
  generation: number,
  number: number,
): number | null {
  const pattern = Buffer.alloc(4);
  pattern.writeUInt32BE(generation);
  const written = bytes.subarray(0, endOfWritten(bytes) + pattern.length);
  for (let at = written.indexOf(pattern, start + 8); at >= 0; at = written.indexOf(pattern, at + 1)) {
    if (at + 8 > bytes.length) return null;
    const found = bytes.readUInt32BE(at + 4);
    if (found > number && contentAt(location, bytes, at - 8, generation, found) !== null) return found;
  }
  return null;
}

/** Skips the trailing zeros, which make up most of a new file and are slow to search. */
function endOfWritten(bytes: Buffer): number {
  const zeros = Buffer.alloc(PAGE_BYTES);
  let end = bytes.length;
  while (end >= PAGE_BYTES && zeros.equals(bytes.subarray(end - PAGE_BYTES, end))) end -= PAGE_BYTES;
  return end;
}

/** The result is valid until the next call. */
function entry(
  location: JournalLocation,
  generation: number,
  number: number,
  encode: (to: ByteWriter) => void,
): Buffer {
  const to = writer.begin(HEADER_BYTES);
  encode(to);
  const bytes = to.written;
  bytes.writeUInt32BE(bytes.length - HEADER_BYTES, 0);
  bytes.writeUInt32BE(generation, 8);
  bytes.writeUInt32BE(number, 12);
  bytes.writeUInt32BE(checksum(location, number, bytes.subarray(8)), 4);
  return bytes;
}

/** Null if the entry is missing or incomplete. */
function contentAt(
  location: JournalLocation,
  bytes: Buffer,
  at: number,
  generation: number,
  number: number,
): Buffer | null {
  if (at + HEADER_BYTES > bytes.length) return null;
  const end = at + HEADER_BYTES + bytes.readUInt32BE(at);
  if (bytes.readUInt32BE(at + 8) !== generation || bytes.readUInt32BE(at + 12) !== number) return null;
  if (end > bytes.length) return null;
  if (bytes.readUInt32BE(at + 4) !== checksum(location, number, bytes.subarray(at + 8, end))) return null;
  return bytes.subarray(at + HEADER_BYTES, end);
}

function checksum({ identity }: JournalLocation, number: number, bytes: Buffer): number {
  return crc32(bytes, number === 0 ? 0 : crc32(identity));
}

/** An entry that has a valid checksum but cannot be decoded is also treated as damage. */
function decoded<T>(
  location: JournalLocation,
  generation: number,
  number: number,
  content: Buffer,
  decode: (from: ByteReader) => T,
): T {
  try {
    return decode(new ByteReader(content));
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
  return new StoreError(`${file}: the journal is damaged: ${what}`, options);
}

type Preamble = ReturnType<typeof decodePreamble>;

function encodePreamble(to: ByteWriter, { identity, fileBytes, previousEntries }: Preamble): void {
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

/** Tags the key of a mutation. MOVED is a name followed by a Move. */
const [NAME, NUMBER, MOVED] = [0, 1, 2];

function encodeMutations(to: ByteWriter, mutations: readonly Mutation[]): void {
  for (const { table, key, content, move } of mutations) {
    to.text(table);
    if (typeof key === 'number') {
      to.natural(NUMBER);
      to.natural(key);
    } else {
      to.natural(move === null ? NAME : MOVED);
      to.text(key);
    }
    if (move !== null) {
      to.natural(move.from);
      to.natural(move.to);
    }
    to.optional(content, (bytes) => to.bytes(bytes));
  }
}

function decodeMutations(from: ByteReader): Mutation[] {
  const mutations: Mutation[] = [];
  while (!from.isAtEnd) {
    const table = from.text('table');
    const type = from.choice(3, 'key tag');
    const key = type === NUMBER ? from.natural('key') : from.text('key');
    const move =
      type === MOVED ? { from: from.natural('previous change'), to: from.natural('change') } : null;
    const content = from.optional('content', () => from.bytes('content'));
    mutations.push({ table, key, content, move });
  }
  return mutations;
}
