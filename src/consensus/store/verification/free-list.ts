/** Checks LMDB's list of free pages, which LMDB trusts: a commit would overwrite a page that is wrongly listed. */

import type { StoreError } from '../errors.ts';
import { corruption, type Layout, WORD_BYTES } from './data-file.ts';

/** Null if the list is valid. After a lost write, for example, a tree can refer to an outdated page that is listed as free. */
export function freeListDamage(file: string, layout: Layout): StoreError | null {
  return hasValidFreeList(layout)
    ? null
    : corruption(file, 'its free list is invalid, or has a page that is in use');
}

/** Whether each record is a count followed by unused pages in descending order, and no page is listed twice. */
export function hasValidFreeList({ isUsed, freeRecords }: Layout): boolean {
  const listed = new Uint8Array(isUsed.length);
  for (const record of freeRecords) {
    const word = (at: number) => Number(record.readBigUInt64LE(at * WORD_BYTES));
    const count = record.length < WORD_BYTES ? Infinity : word(0);
    if ((count + 1) * WORD_BYTES > record.length) return false;
    for (let at = 1, previous = Infinity; at <= count; at += 1) {
      const page = word(at);
      if (page >= previous || isUsed[page] !== 0 || listed[page] === 1) return false;
      listed[page] = 1;
      previous = page;
    }
  }
  return true;
}
