/**
 * Verifies the data file before LMDB opens it. LMDB memory-maps the file and trusts its contents, so corruption would
 * crash the process without a message. The check covers both meta pages, and the position and header of every page in
 * use, except for the leaves of a large file at startup. It assumes LMDB data version 2, 64-bit, little-endian.
 */
import { closeSync, fstatSync, openSync, readSync } from 'node:fs';
import { DamageError, StoreError } from '../errors.ts';

const MAGIC = 0xbeefc0de;
const DATA_VERSION = 2;
/** MDB_INTEGERKEY, MDB_SAFE_RESTORE, MDB_OVERLAPPINGSYNC and MDB_NOSUBDIR. */
const KNOWN_META_FLAGS = 0x08 | 0x800 | 0x1000 | 0x4000;
const META_BYTES = 160;
const PAGE_HEADER_BYTES = 24;
const NODE_HEADER_BYTES = 8;
const POINTER_BYTES = 2;
export const WORD_BYTES = 8;
const META_PAGES = 2;
/** LMDB doesn't write trailing free pages. This is the most pages that a transaction can have in memory (MDB_IDL_UM_SIZE). */
const MAX_UNWRITTEN_PAGES = 2 ** 17;
const EMPTY_TREE = 0xffff_ffff_ffff_ffffn;

const BRANCH = 0x01;
const LEAF = 0x02;
const META = 0x08;

const ON_OVERFLOW_PAGES = 0x01;
const NAMED_DATABASE = 0x02;

/** Byte offsets in LMDB's MDB_meta, MDB_db, MDB_page_header, MDB_node and MDB_ovpage (mdb.c). */
const AT = {
  meta: { version: 4, pageSize: 24, flags: 28, freePages: 24, main: 72, lastPage: 120, transaction: 128 },
  tree: { depth: 6, overflowPages: 24, entries: 32, root: 40 },
  page: { flags: 18, lower: 20 },
  node: { flags: 4, keyBytes: 6 },
  overflow: { pages: 16 },
} as const;

/** What verification has learned about the latest transaction. */
export interface Layout {
  /** 1 for each page that was found to be in use. That may leave out the overflow pages of tables. */
  readonly isUsed: Uint8Array;
  readonly freeRecords: readonly Buffer[];
}

interface Extent {
  /** How many leaves of named databases may be read. The others are only checked to be within the file. */
  readonly maxLeaves?: number;
  /** No more of them are read once this returns true. */
  readonly isLate?: () => boolean;
}

interface DataFile {
  readonly name: string;
  readonly descriptor: number;
  readonly bytes: number;
}

type Tree = ReturnType<typeof tree>;

interface PageReader {
  readonly file: DataFile;
  readonly size: number;
  readonly count: number;
  readonly isUsed: Uint8Array;
  leavesLeft: number;
  readonly isLate: () => boolean;
}

/**
 * A starting node reads this many leaves, about 250,000 counters' worth. Reading all leaves of a large file would
 * delay startup by seconds. LMDB rejects a leaf of the wrong kind by itself, and records have checksums.
 */
export const LEAVES_AT_STARTUP = 8_192;
/** It stops early after this long. Each uncached leaf is a random read, which takes milliseconds on a busy disk. */
export const LEAVES_AT_STARTUP_MS = 1_000;

/** Throws a StoreError that names the file. */
export function verifyDataFile(name: string, extent: Extent = {}): Layout {
  let descriptor: number;
  try {
    descriptor = openSync(name, 'r');
  } catch (cause) {
    throw new StoreError(`${name}: the data file cannot be opened`, { cause });
  }
  try {
    return verify({ name, descriptor, bytes: fstatSync(descriptor).size }, extent);
  } catch (cause) {
    if (cause instanceof StoreError) throw cause;
    // An offset that leads out of its page.
    if (cause instanceof RangeError) throw corruption(name, `it cannot be read: ${cause.message}`);
    throw corruption(name, 'it cannot be read', { cause });
  } finally {
    closeSync(descriptor);
  }
}

function verify(file: DataFile, { maxLeaves = Infinity, isLate = () => false }: Extent): Layout {
  if (file.bytes === 0) throw corruption(file.name, 'it is empty');
  const first = readMeta(file, 0);
  const second = readMeta(file, first.pageSize);
  if (second.pageSize !== first.pageSize)
    throw corruption(file.name, 'its meta pages have different page sizes');
  const latest = second.transaction > first.transaction ? second : first;
  const count = Math.floor(file.bytes / latest.pageSize);
  if (latest.lastPage > count + MAX_UNWRITTEN_PAGES) throw truncated(file, count, latest.lastPage);
  const isUsed = new Uint8Array(Number(latest.lastPage) + 1).fill(1, 0, META_PAGES);
  const pages: PageReader = {
    file,
    size: latest.pageSize,
    count,
    isUsed,
    leavesLeft: maxLeaves,
    isLate,
  };
  const freeRecords: Buffer[] = [];
  visitTree(pages, latest.freePages, (node) => {
    visitOverflow(pages, node);
    freeRecords.push(readValue(pages, node));
  });
  // Values on overflow pages have checksums, so they need a check only if the file ends before its last page.
  const visitNode = count < isUsed.length ? (node: Buffer) => visitOverflow(pages, node) : null;
  visitTree(pages, latest.main, (node) => {
    visitOverflow(pages, node);
    if ((node.readUInt16LE(AT.node.flags) & NAMED_DATABASE) === 0) return;
    const named = tree(data(node), 0);
    visitTree(pages, named, named.overflowPages > 0n ? visitNode : null);
  });
  return { isUsed, freeRecords };
}

function readMeta(file: DataFile, offset: number) {
  const page = readInto(Buffer.alloc(PAGE_HEADER_BYTES + META_BYTES), file, offset);
  const meta = page.subarray(PAGE_HEADER_BYTES);
  if ((page.readUInt16LE(AT.page.flags) & META) === 0 || meta.readUInt32LE(0) !== MAGIC) {
    throw corruption(file.name, `no LMDB meta page at byte ${offset}`);
  }
  const version = meta.readUInt32LE(AT.meta.version) & 0xffff;
  if (version !== DATA_VERSION) {
    throw corruption(file.name, `expected LMDB data version ${DATA_VERSION}, found ${version}`);
  }
  if ((meta.readUInt16LE(AT.meta.flags) & ~KNOWN_META_FLAGS) !== 0)
    throw corruption(file.name, `the meta page at byte ${offset} has unknown flags`);
  const pageSize = meta.readUInt32LE(AT.meta.pageSize);
  if (pageSize < 512 || pageSize > 65_536 || (pageSize & (pageSize - 1)) !== 0) {
    throw corruption(file.name, `invalid page size ${pageSize}`);
  }
  return {
    pageSize,
    freePages: tree(meta, AT.meta.freePages),
    main: tree(meta, AT.meta.main),
    lastPage: meta.readBigUInt64LE(AT.meta.lastPage),
    transaction: meta.readBigUInt64LE(AT.meta.transaction),
  };
}

const leafHeader = Buffer.alloc(PAGE_HEADER_BYTES);

type VisitNode = (node: Buffer) => void;

/** Checks every page of a tree, and that the tree has as many entries as its header says. */
function visitTree(pages: PageReader, { root, depth, entries }: Tree, visitNode: VisitNode | null): void {
  const found = root === EMPTY_TREE ? 0 : visitPage(pages, Number(root), depth, visitNode);
  if (Number.isNaN(found) || BigInt(found) === entries) return;
  throw corruption(pages.file.name, `expected ${entries} entries under page ${root}, found ${found}`);
}

/** Checks a page and its descendants, and returns the number of entries in them, or NaN if it has skipped a leaf. */
function visitPage(pages: PageReader, number: number, height: number, visitNode: VisitNode | null): number {
  if (height < 1) throw corruption(pages.file.name, `page ${number} is below the depth of its tree`);
  assertInBounds(pages, number);
  pages.isUsed[number] = 1;
  // Most leaves need only their header, so they share one buffer.
  const needsOnlyHeader = height === 1 && visitNode === null;
  if (needsOnlyHeader && (pages.leavesLeft <= 0 || pages.isLate())) return Number.NaN;
  if (needsOnlyHeader) pages.leavesLeft -= 1;
  const page = needsOnlyHeader ? leafHeader : Buffer.alloc(pages.size);
  readInto(page, pages.file, number * pages.size);
  const kind = height === 1 ? LEAF : BRANCH;
  if (
    page.readUInt32LE(0) + page.readUInt32LE(4) * 2 ** 32 !== number ||
    (page.readUInt16LE(AT.page.flags) & kind) === 0
  ) {
    throw corruption(pages.file.name, `page ${number} has an invalid header`);
  }
  if (height > 1) {
    let entries = 0;
    for (const at of nodeOffsets(page)) entries += visitPage(pages, child(page, at), height - 1, visitNode);
    return entries;
  }
  if (visitNode !== null) for (const at of nodeOffsets(page)) visitNode(page.subarray(at));
  return page.readUInt16LE(AT.page.lower) / POINTER_BYTES;
}

function visitOverflow(pages: PageReader, node: Buffer): void {
  if (!isOverflow(node)) return;
  const first = Number(data(node).readBigUInt64LE(0));
  const end = first + Number(data(node).readBigUInt64LE(AT.overflow.pages));
  assertInBounds(pages, end - 1);
  pages.isUsed.fill(1, first, end);
}

const isOverflow = (node: Buffer) => (node.readUInt16LE(AT.node.flags) & ON_OVERFLOW_PAGES) !== 0;

function readValue({ file, size }: PageReader, node: Buffer): Buffer {
  const length = node.readUInt32LE(0);
  if (!isOverflow(node)) return data(node).subarray(0, length);
  return readInto(
    Buffer.alloc(length),
    file,
    Number(data(node).readBigUInt64LE(0)) * size + PAGE_HEADER_BYTES,
  );
}

function assertInBounds({ file, count, isUsed }: PageReader, number: number): void {
  if (number >= count) throw truncated(file, count, number);
  if (number >= isUsed.length) throw corruption(file.name, `page ${number} is after its last page`);
}

function truncated({ name }: DataFile, count: number, number: number | bigint): StoreError {
  return corruption(name, `it has ${count} pages and refers to page ${number}: it was truncated`);
}

function tree(bytes: Buffer, offset: number) {
  return {
    depth: bytes.readUInt16LE(offset + AT.tree.depth),
    overflowPages: bytes.readBigUInt64LE(offset + AT.tree.overflowPages),
    entries: bytes.readBigUInt64LE(offset + AT.tree.entries),
    root: bytes.readBigUInt64LE(offset + AT.tree.root),
  };
}

function nodeOffsets(page: Buffer): number[] {
  const offsets: number[] = [];
  const pointers = page.readUInt16LE(AT.page.lower);
  for (let at = 0; at < pointers; at += POINTER_BYTES)
    offsets.push(PAGE_HEADER_BYTES + page.readUInt16LE(PAGE_HEADER_BYTES + at));
  return offsets;
}

function data(node: Buffer): Buffer {
  return node.subarray(NODE_HEADER_BYTES + node.readUInt16LE(AT.node.keyBytes));
}

/** A branch node has no flags: that field holds the high bits of the page number. */
function child(page: Buffer, at: number): number {
  return page.readUIntLE(at, 6);
}

function readInto(buffer: Buffer, file: DataFile, offset: number): Buffer {
  const { length } = buffer;
  if (readSync(file.descriptor, buffer, 0, length, offset) === length) return buffer;
  throw corruption(
    file.name,
    `expected at least ${offset + length} bytes, found ${file.bytes}: it was truncated`,
  );
}

export function corruption(name: string, what: string, options?: ErrorOptions): StoreError {
  return new DamageError(`${name}: the data file is damaged: ${what}`, options);
}
