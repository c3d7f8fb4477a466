/**
 * Rebuilds LMDB's list of free pages before LMDB opens the file. Quorate 1.0 used lmdb-js 3, whose list has a format of its
 * own under the same data version, and LMDB would take its entries for page numbers. The new list is derived from the pages
 * in use, so any errors in the old one don't carry over.
 */
import { type FileHandle, open } from 'node:fs/promises';
import { dirname } from 'node:path';
import {
  AT,
  corruption,
  type Layout,
  LEAF,
  NODE_HEADER_BYTES,
  ON_OVERFLOW_PAGES,
  OVERFLOW,
  PAGE_HEADER_BYTES,
  POINTER_BYTES,
  Use,
  verifyDataFile,
  WORD_BYTES,
} from './data-file.ts';
import { assertFreeSpace } from './directory.ts';
import { StoreError } from './errors.ts';

/** Whether a store format has the free list of lmdb-js 3. */
export const needsRebuild = (format: number) => format < 15;

/** Null if the list is valid. After a lost write, for example, a tree can refer to an outdated page that is listed as free. */
export function freeListDamage(file: string, layout: Layout): StoreError | null {
  return hasValidFreeList(layout)
    ? null
    : corruption(file, 'its free list is invalid, or has a page that is in use');
}

/** Whether each record is a count followed by unused pages in descending order, and no page is listed twice. */
export function hasValidFreeList({ uses, freeRecords }: Omit<Layout, 'meta'>): boolean {
  const listed = new Uint8Array(uses.length);
  for (const record of freeRecords) {
    const word = (at: number) => Number(record.readBigUInt64LE(at * WORD_BYTES));
    const count = record.length < WORD_BYTES ? Infinity : word(0);
    if ((count + 1) * WORD_BYTES > record.length) return false;
    for (let at = 1, previous = Infinity; at <= count; at += 1) {
      const page = word(at);
      if (page >= previous || uses[page] !== Use.Unknown || listed[page] === 1) return false;
      listed[page] = 1;
      previous = page;
    }
  }
  return true;
}

/**
 * Replaces the free list with a leaf that has a single record. Like a commit, it writes only to unused pages, and then
 * switches to them with a write to one sector of the meta page, so it is safe to interrupt. Rejects with a StoreError.
 */
export async function rebuildFreeList(file: string): Promise<void> {
  const { meta, uses } = verifyDataFile(file, { maxLeaves: 0, findsOverflow: true });
  const unused = BigUint64Array.from(
    uses.keys().filter((page) => uses[page] !== Use.Data),
    BigInt,
  ).reverse();
  const overflowPages = Math.ceil((PAGE_HEADER_BYTES + WORD_BYTES + unused.byteLength) / meta.pageSize);
  const root = findRun(uses, 1 + overflowPages);
  const free = unused.filter((page) => page < root || page > root + overflowPages);

  const updated = Buffer.from(meta.bytes);
  writeWord(updated, AT.meta.lastPage, Math.max(uses.length - 1, root + overflowPages));
  const tree = updated.subarray(AT.meta.freePages);
  tree.writeUInt16LE(1, AT.tree.depth);
  writeWord(tree, AT.tree.branchPages, 0);
  writeWord(tree, AT.tree.leafPages, 1);
  writeWord(tree, AT.tree.overflowPages, overflowPages);
  writeWord(tree, AT.tree.entries, 1);
  writeWord(tree, AT.tree.root, root);

  let handle: FileHandle | undefined;
  try {
    handle = await open(file, 'r+');
    // Until the latest transaction is on disk, the one before it needs the pages that it has freed.
    await handle.datasync();
    await writeDurably(handle, encodeTree(meta, root, overflowPages, free), root * meta.pageSize);
    await writeDurably(handle, updated, meta.position);
  } catch (cause) {
    await assertFreeSpace(dirname(file), cause);
    throw new StoreError(`${file}: its free list cannot be written`, { cause });
  } finally {
    await handle?.close();
  }
}

/** The first of `length` consecutive unused pages. They extend the file only if necessary, because the disk may be full. */
export function findRun(uses: Uint8Array, length: number): number {
  let start = 0;
  for (let page = 0; page < uses.length && page < start + length; page += 1)
    if (uses[page] !== Use.Unknown) start = page + 1;
  return start;
}

/** The leaf with the page number `root`, followed by the overflow pages of its record. */
function encodeTree(
  { pageSize, transaction }: Layout['meta'],
  root: number,
  overflowPages: number,
  free: BigUint64Array,
): Buffer {
  const pages = Buffer.alloc((1 + overflowPages) * pageSize);
  const startPage = (number: number, flags: number) => {
    const page = pages.subarray((number - root) * pageSize);
    writeWord(page, 0, number);
    writeWord(page, AT.page.transaction, transaction);
    page.writeUInt16LE(flags, AT.page.flags);
    return page;
  };

  // The node ends the leaf. It has one word for its key, and three that refer to its overflow pages.
  const nodeAt = pageSize - PAGE_HEADER_BYTES - NODE_HEADER_BYTES - 4 * WORD_BYTES;
  const leaf = startPage(root, LEAF);
  leaf.writeUInt16LE(POINTER_BYTES, AT.page.lower);
  leaf.writeUInt16LE(nodeAt, AT.page.upper);
  leaf.writeUInt16LE(nodeAt, PAGE_HEADER_BYTES);

  const node = leaf.subarray(PAGE_HEADER_BYTES + nodeAt);
  node.writeUInt32LE(WORD_BYTES + free.byteLength, 0);
  node.writeUInt16LE(ON_OVERFLOW_PAGES, AT.node.flags);
  node.writeUInt16LE(WORD_BYTES, AT.node.keyBytes);
  // The key is the transaction that freed the pages. This is the latest one whose pages the next commit may reuse.
  writeWord(node, NODE_HEADER_BYTES, transaction - 1n);
  const reference = node.subarray(NODE_HEADER_BYTES + WORD_BYTES);
  writeWord(reference, 0, root + 1);
  writeWord(reference, AT.overflow.transaction, transaction);
  writeWord(reference, AT.overflow.pages, overflowPages);

  const overflow = startPage(root + 1, OVERFLOW);
  overflow.writeUInt32LE(overflowPages, AT.page.overflowPages);
  writeWord(overflow, PAGE_HEADER_BYTES, free.length);
  overflow.set(new Uint8Array(free.buffer), PAGE_HEADER_BYTES + WORD_BYTES);
  return pages;
}

function writeWord(bytes: Buffer, offset: number, value: number | bigint): void {
  bytes.writeBigUInt64LE(BigInt(value), offset);
}

async function writeDurably(handle: FileHandle, bytes: Buffer, position: number): Promise<void> {
  const { bytesWritten } = await handle.write(bytes, 0, bytes.length, position);
  if (bytesWritten < bytes.length) throw new Error(`wrote only ${bytesWritten} of ${bytes.length} bytes`);
  await handle.datasync();
}
