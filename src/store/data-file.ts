/**
 * Verifies the data file before LMDB opens it. LMDB memory-maps the file and trusts its contents, so corruption would
 * crash the process without a message. The check covers both meta pages, and the position and header of every page in
 * use, except for the leaves of a large file at startup. It assumes LMDB data version 2, 64-bit, little-endian.
 */
import { closeSync, fstatSync, openSync, readSync } from 'node:fs';
import { StoreError } from './errors.ts';

const MAGIC = 0xbeefc0de;
const DATA_VERSION = 2;
const META_BYTES = 160;
const PAGE_HEADER_BYTES = 24;
const NODE_HEADER_BYTES = 8;
const POINTER_BYTES = 2;
const EMPTY_TREE = 0xffff_ffff_ffff_ffffn;

const BRANCH = 0x01;
const LEAF = 0x02;
const META = 0x08;

const ON_OVERFLOW_PAGES = 0x01;
const NAMED_DATABASE = 0x02;

interface DataFile {
  readonly name: string;
  readonly descriptor: number;
  readonly bytes: number;
}

type Tree = ReturnType<typeof tree>;

interface Pages {
  readonly file: DataFile;
  readonly size: number;
  readonly count: number;
  /**
   * The file ends before its last page. That alone is not corruption, because LMDB doesn't write trailing free pages.
   */
  readonly short: boolean;
  /** How many more leaves of named databases may be read. The others are only checked to be within the file. */
  leavesLeft: number;
  /** No more of them are read after this time, by `performance.now()`. */
  readonly deadline: number;
}

/**
 * A starting node reads this many leaves, about 400,000 counters' worth. Reading all leaves of a large file would
 * delay startup by seconds. LMDB rejects a leaf of the wrong kind by itself, and records have checksums.
 */
export const LEAVES_AT_STARTUP = 8_192;
/** It stops early after this long. Each uncached leaf is a random read, which takes milliseconds on a busy disk. */
export const LEAVES_AT_STARTUP_MS = 1_000;

/** Throws a StoreError that names the file. */
export function verifyDataFile(name: string, maxLeaves = Infinity, deadline = Infinity): void {
  let descriptor: number;
  try {
    descriptor = openSync(name, 'r');
  } catch (cause) {
    throw new StoreError(`${name}: the data file cannot be opened`, { cause });
  }
  try {
    verify({ name, descriptor, bytes: fstatSync(descriptor).size }, maxLeaves, deadline);
  } catch (cause) {
    if (cause instanceof StoreError) throw cause;
    throw corruption(name, 'it cannot be read', { cause });
  } finally {
    closeSync(descriptor);
  }
}

function verify(file: DataFile, leavesLeft: number, deadline: number): void {
  if (file.bytes === 0) throw corruption(file.name, 'it is empty');
  const first = readMeta(file, 0);
  const second = readMeta(file, first.pageSize);
  if (second.pageSize !== first.pageSize)
    throw corruption(file.name, 'its meta pages have different page sizes');
  const latest = second.transaction > first.transaction ? second : first;
  const count = Math.floor(file.bytes / latest.pageSize);
  const pages = { file, size: latest.pageSize, count, short: count <= latest.lastPage, leavesLeft, deadline };
  visitTree(pages, latest.freePages, (node) => visitOverflow(pages, node));
  visitTree(pages, latest.main, (node) => {
    visitOverflow(pages, node);
    if ((node.readUInt16LE(4) & NAMED_DATABASE) === 0) return;
    const named = tree(data(node), 0);
    visitTree(pages, named, visitOverflowIfShort(pages, named));
  });
}

function readMeta(file: DataFile, offset: number) {
  const page = readInto(Buffer.alloc(PAGE_HEADER_BYTES + META_BYTES), file, offset);
  const meta = page.subarray(PAGE_HEADER_BYTES);
  if ((page.readUInt16LE(18) & META) === 0 || meta.readUInt32LE(0) !== MAGIC) {
    throw corruption(file.name, `no LMDB meta page at byte ${offset}`);
  }
  const version = meta.readUInt32LE(4) & 0xffff;
  if (version !== DATA_VERSION) {
    throw corruption(file.name, `expected LMDB data version ${DATA_VERSION}, found ${version}`);
  }
  const pageSize = meta.readUInt32LE(24);
  if (pageSize < 512 || pageSize > 65_536 || (pageSize & (pageSize - 1)) !== 0) {
    throw corruption(file.name, `invalid page size ${pageSize}`);
  }
  return {
    pageSize,
    freePages: tree(meta, 24),
    main: tree(meta, 72),
    lastPage: meta.readBigUInt64LE(120),
    transaction: meta.readBigUInt64LE(128),
  };
}

const leafHeader = Buffer.alloc(PAGE_HEADER_BYTES);

type VisitNode = (node: Buffer) => void;

/** Checks every page of a tree, and that the tree has as many entries as its header says. */
function visitTree(pages: Pages, { root, depth, entries }: Tree, visitNode: VisitNode | null): void {
  const found = root === EMPTY_TREE ? 0 : visitPage(pages, Number(root), depth, visitNode);
  if (Number.isNaN(found) || BigInt(found) === entries) return;
  throw corruption(pages.file.name, `expected ${entries} entries under page ${root}, found ${found}`);
}

/** Checks a page and its descendants, and returns the number of entries in them, or NaN if it has skipped a leaf. */
function visitPage(pages: Pages, number: number, height: number, visitNode: VisitNode | null): number {
  if (height < 1) throw corruption(pages.file.name, `page ${number} is below the depth of its tree`);
  assertInBounds(pages, number);
  // Most leaves need only their header, so they share one buffer.
  const needsOnlyHeader = height === 1 && visitNode === null;
  if (needsOnlyHeader && (pages.leavesLeft <= 0 || performance.now() > pages.deadline)) return Number.NaN;
  if (needsOnlyHeader) pages.leavesLeft -= 1;
  const page = needsOnlyHeader ? leafHeader : Buffer.alloc(pages.size);
  readInto(page, pages.file, number * pages.size);
  const kind = height === 1 ? LEAF : BRANCH;
  if (
    page.readUInt32LE(0) + page.readUInt32LE(4) * 2 ** 32 !== number ||
    (page.readUInt16LE(18) & kind) === 0
  ) {
    throw corruption(pages.file.name, `page ${number} has an invalid header`);
  }
  if (height > 1) {
    let entries = 0;
    for (const at of nodeOffsets(page)) entries += visitPage(pages, child(page, at), height - 1, visitNode);
    return entries;
  }
  if (visitNode !== null) for (const at of nodeOffsets(page)) visitNode(page.subarray(at));
  return page.readUInt16LE(20) / POINTER_BYTES;
}

/** Values on overflow pages have checksums. They need a check only if the file may be truncated, and that reads every leaf. */
function visitOverflowIfShort(pages: Pages, { overflowPages }: Tree): VisitNode | null {
  return pages.short && overflowPages > 0n ? (node) => visitOverflow(pages, node) : null;
}

function visitOverflow(pages: Pages, node: Buffer): void {
  if ((node.readUInt16LE(4) & ON_OVERFLOW_PAGES) === 0) return;
  const overflow = data(node);
  assertInBounds(pages, Number(overflow.readBigUInt64LE(0) + overflow.readBigUInt64LE(16) - 1n));
}

function assertInBounds({ file, count }: Pages, number: number): void {
  if (number < count) return;
  throw corruption(file.name, `it has ${count} pages and refers to page ${number}: it was truncated`);
}

function tree(bytes: Buffer, offset: number) {
  return {
    depth: bytes.readUInt16LE(offset + 6),
    overflowPages: bytes.readBigUInt64LE(offset + 24),
    entries: bytes.readBigUInt64LE(offset + 32),
    root: bytes.readBigUInt64LE(offset + 40),
  };
}

function nodeOffsets(page: Buffer): number[] {
  const offsets: number[] = [];
  const pointers = page.readUInt16LE(20);
  for (let at = 0; at < pointers; at += POINTER_BYTES)
    offsets.push(PAGE_HEADER_BYTES + page.readUInt16LE(PAGE_HEADER_BYTES + at));
  return offsets;
}

function data(node: Buffer): Buffer {
  return node.subarray(NODE_HEADER_BYTES + node.readUInt16LE(6));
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

function corruption(name: string, what: string, options?: ErrorOptions): StoreError {
  return new StoreError(`${name}: the data file is damaged: ${what}`, options);
}
