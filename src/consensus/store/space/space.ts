/**
 * Keeps the store from filling its disk. LMDB copies every page that it changes, so even a delete needs space, and a store
 * that has none left can never purge. Four things take space, and each is bounded here by what is available:
 *
 * - The application rejects new rows once only the reserve is left, unless a majority has space (see `Election.fullNode`).
 * - Rows that were admitted take their space later, in a checkpoint, so journal generations get smaller.
 * - A transaction needs a copy of its pages, so transactions get smaller too.
 * - A snapshot keeps freed pages from being reused, so it is aborted once it pins too many.
 */

import { GROWTH, JOURNAL_BYTES } from '../journal/journal.ts';
import type { Database } from '../lmdb/database.ts';
import { ROWS_PER_TRANSACTION } from '../lmdb/writer.ts';

const MIB = 1_048_576;

export const MIN_RESERVE_BYTES = 16 * MIB;
/** `share` is of all the space that the store could use. It must get `recovered` times the reserve back to accept rows again. */
const RESERVE = { share: 0.2, min: MIN_RESERVE_BYTES, max: 128 * MIB, recovered: 1.125 };

/** Two generations can await their checkpoints, and with its index and their witnesses, a row takes up to eight times its journal bytes in LMDB. */
const SPACE_PER_JOURNAL_BYTE = 40;

/** A row and its witness may each dirty a leaf and a branch, and about ten transactions can be in flight or have pages that aren't reusable yet. */
const PAGES_PER_ROW = 64;
export const MIN_ROWS_PER_TRANSACTION = 32;

/** Even on a large disk, a snapshot may pin only a multiple of the data, because the file never shrinks. */
const PINNED = { perLiveByte: 2, min: 64 * MIB };

/** The data file, in bytes. `live` is the part of it that the latest transaction uses. */
export interface Pages {
  readonly file: number;
  readonly live: number;
  readonly pageSize: number;
}

/** What lmdb-js reports for a table. Its types lack these fields. */
interface TableStats {
  readonly pageSize: number;
  readonly lastPageNumber: number;
  readonly treeBranchPageCount: number;
  readonly treeLeafPageCount: number;
  readonly overflowPages: number;
  /** The free list, which is a table itself. */
  readonly free: TableStats;
}

/** Reads only the tables' headers. */
export function pagesOf(database: Database): Pages {
  const tables = database.tables
    .flatMap((table) => [table.database, table.witnesses ?? []].flat())
    .map((table) => table.getStats() as TableStats);
  const { pageSize, lastPageNumber, free } = tables[0] as TableStats;
  const live = [free, ...tables].reduce(
    (sum, one) => sum + one.treeBranchPageCount + one.treeLeafPageCount + one.overflowPages,
    0,
  );
  return { file: pageSize * (lastPageNumber + 1), live: pageSize * live, pageSize };
}

/** In bytes. `free` is the file system's, or Infinity if it doesn't report any. `journal` covers both files. */
export interface DiskUsage extends Pages {
  readonly free: number;
  readonly journal: number;
}

/** The bounds that follow from one measurement. Sizes are in bytes. */
export class Space {
  /** The free space, plus the free pages of the data file. Pinned pages count, because snapshots give way. */
  readonly available: number;
  readonly reserve: number;
  readonly isFull: boolean;
  readonly #usage: DiskUsage;

  constructor(usage: DiskUsage, wasFull = false) {
    const { free, file, live, journal } = usage;
    this.#usage = usage;
    this.available = free + file - live;
    this.reserve = clamp(RESERVE.share * (free + file + journal), RESERVE.min, RESERVE.max);
    this.isFull = this.available < this.reserve * (wasFull ? RESERVE.recovered : 1);
  }

  /** The size for each journal file. It changes by halves, so that the files are rarely resized. */
  get journalBytes(): number {
    const { free, journal } = this.#usage;
    // The journal can't use the data file's free pages.
    const most = Math.min((this.available + journal) / SPACE_PER_JOURNAL_BYTE, (free + journal) / 4);
    const halvings = Math.ceil(Math.log2(JOURNAL_BYTES / most));
    return clamp(JOURNAL_BYTES / 2 ** halvings, JOURNAL_BYTES / GROWTH, JOURNAL_BYTES);
  }

  rowsPerTransaction(hasSnapshots: boolean, max = ROWS_PER_TRANSACTION): number {
    const { free, pageSize } = this.#usage;
    const pages = (hasSnapshots ? free : this.available) / pageSize;
    return clamp(pages / PAGES_PER_ROW, MIN_ROWS_PER_TRANSACTION, max);
  }

  /**
   * Why a snapshot must end before the next transaction, or null.
   *
   * @param since The file when the snapshot was taken.
   * @param written The bytes of all pages written since, each of which took an unused one. It is 0 if unknown.
   */
  reasonToAbort(since: Pages, written: number): string | null {
    const { file, live } = this.#usage;
    // The file grows only once its free pages are used up.
    const taken = file > since.file ? file - since.live : Math.min(written, file - since.live);
    const pinned = taken - (live - since.live);
    // A node that is already down to its reserve must still be able to take a backup.
    const affordable = Math.max(this.available - this.reserve, this.available / 4);
    const limit = Math.min(affordable, Math.max(PINNED.min, PINNED.perLiveByte * since.live));
    return pinned > limit ? `its snapshot pins ${Math.round(pinned / 1e6)} MB of disk space` : null;
  }
}

function clamp(value: number, min: number, max: number): number {
  return Math.floor(Math.min(max, Math.max(min, value)));
}
