/** Finds the pages of an LMDB file, and damages them. For the offsets, see src/consensus/store/verification/data-file.ts. */
import { closeSync, openSync, writeSync } from 'node:fs';
import type { SeededRandom } from '../../../../testbed/random.ts';

export const PAGE = 4_096;
export const SECTOR = 512;
const HEADER = 24;

export interface Page {
  /** The name of its table. LMDB's own pages are `(header)`, `(roots)` and `(free)`. */
  readonly table: string;
  readonly kind: 'header' | 'branch' | 'leaf' | 'overflow';
  readonly number: number;
  readonly bytes: Buffer;
  readonly nodes: readonly Node[];
}

/** `at` is the offset of its header in the page, which has the length of its key at +6. The key follows at +8. */
export interface Node {
  readonly at: number;
  readonly key: Buffer;
}

const bytesOf = (file: Buffer, number: number) => file.subarray(number * PAGE, (number + 1) * PAGE);

/** All pages that the latest transaction uses, with those of each table in key order. */
export function pagesOf(file: Buffer): Page[] {
  const pages: Page[] = [];
  const add = (table: string, kind: Page['kind'], number: number, nodes: Node[] = []) =>
    pages.push({ table, kind, number, bytes: bytesOf(file, number), nodes });
  const visit = (table: string, number: number): void => {
    if (number < 0) return;
    const bytes = bytesOf(file, number);
    const nodes = Array.from({ length: bytes.readUInt16LE(20) / 2 }, (_, index) => {
      const at = HEADER + bytes.readUInt16LE(HEADER + 2 * index);
      return { at, key: bytes.subarray(at + 8, at + 8 + bytes.readUInt16LE(at + 6)) };
    });
    const isBranch = (bytes.readUInt16LE(18) & 1) !== 0;
    add(table, isBranch ? 'branch' : 'leaf', number, nodes);
    for (const { at, key } of nodes) {
      const word = (offset: number) => Number(bytes.readBigInt64LE(at + 8 + key.length + offset));
      if (isBranch) visit(table, bytes.readUIntLE(at, 6));
      else if (bytes.readUInt16LE(at + 4) & 2) visit(key.toString().replace('\0', ''), word(40));
      else if (bytes.readUInt16LE(at + 4) & 1)
        for (let index = 0; index < word(16); index += 1) add(table, 'overflow', word(0) + index);
    }
  };
  for (const number of [0, 1]) add('(header)', 'header', number);
  const latest = file.readBigUInt64LE(PAGE + HEADER + 128) > file.readBigUInt64LE(HEADER + 128) ? PAGE : 0;
  visit('(free)', Number(file.readBigInt64LE(latest + HEADER + 64)));
  visit('(roots)', Number(file.readBigInt64LE(latest + HEADER + 112)));
  return pages;
}

/** A copy of `bytes` with the number of `page`, so that no check of its header notices. */
export function renumbered(bytes: Buffer, page: Page): Buffer {
  const copy = Buffer.from(bytes);
  if (page.kind === 'leaf' || page.kind === 'branch') page.bytes.copy(copy, 0, 0, 8);
  return copy;
}

export function withFlippedBit(page: Page, at: number, bit = 0): Buffer {
  const copy = Buffer.from(page.bytes);
  copy[at] = (copy[at] as number) ^ (1 << bit);
  return copy;
}

export function withZeroedSector(page: Page, sector: number): Buffer {
  return Buffer.from(page.bytes).fill(0, sector * SECTOR, (sector + 1) * SECTOR);
}

/** The page that had the same keys in `earlier`, an older copy of the file. */
export function earlierVersion(page: Page, earlier: Buffer): Buffer | null {
  const key = page.nodes.at(-1)?.key ?? Buffer.alloc(0);
  const alike = pagesOf(earlier).filter(({ table, kind }) => table === page.table && kind === page.kind);
  const found =
    alike.findLast(({ nodes: [first] }) => first !== undefined && first.key.compare(key) <= 0) ?? alike[0];
  return found === undefined ? null : renumbered(found.bytes, page);
}

/** Writes in place, so that a store that is open sees it. */
export function overwrite(file: string, number: number, bytes: Buffer): void {
  const descriptor = openSync(file, 'r+');
  writeSync(descriptor, bytes, 0, PAGE, number * PAGE);
  closeSync(descriptor);
}

export interface Surroundings {
  readonly pages: readonly Page[];
  /** Earlier copies of the file, from the oldest on. */
  readonly history: readonly Buffer[];
  readonly random: SeededRandom;
}

/** An offset in the page's header, its pointers or its nodes. */
function usedOffset({ kind, bytes, nodes }: Page, random: SeededRandom): number {
  if (kind === 'header') return random.below(HEADER + 136);
  if (kind === 'overflow') return random.below(PAGE);
  const [lower, upper] = [HEADER + bytes.readUInt16LE(20), Math.min(PAGE, ...nodes.map(({ at }) => at))];
  const at = random.below(lower + PAGE - upper);
  return at < lower ? at : at - lower + upper;
}

/** Each returns the damaged page, or null if it doesn't apply. Some of them make LMDB abort, so use them only in a child process. */
export const DAMAGES: Record<string, (page: Page, surroundings: Surroundings) => Buffer | null> = {
  'flipped bit': (page, { random }) => withFlippedBit(page, usedOffset(page, random), random.below(8)),
  'zeroed sector': (page, { random }) =>
    withZeroedSector(page, Math.floor(usedOffset(page, random) / SECTOR)),
  'zeroed page': () => Buffer.alloc(PAGE),
  misplaced(page, { pages, random }) {
    const others = pages.filter((other) => other !== page);
    const alike = others.filter(({ table, kind }) => table === page.table && kind === page.kind);
    const { bytes } = random.pick(alike.length > 0 && random.chance(0.5) ? alike : others);
    return random.chance(0.5) ? renumbered(bytes, page) : bytes;
  },
  'earlier version': (page, { history }) => earlierVersion(page, history.at(-1) as Buffer),
  // LMDB never writes a page in place, so a lost write leaves whatever had that place before.
  'lost write': ({ number, bytes }, { history }) =>
    history
      .map((file) => bytesOf(file, number))
      .findLast((old) => old.length === PAGE && !old.equals(bytes)) ?? null,
};
