import { upperBound } from '../counter/name-order.ts';

/** Sorting this many rows blocks the event loop only briefly. */
export const ROWS_PER_RUN = 4_096;

interface Cursor {
  readonly run: readonly number[];
  at: number;
  row: number;
}

/** Lists row numbers in the order of their keys. They are kept in short sorted runs, so that no sort stalls the event loop. */
export class SortedRows {
  readonly #compare: (a: number, b: number) => number;
  readonly #runs: number[][] = [];
  #open: number[] = [];
  #isOpenSorted = true;

  constructor(compare: (a: number, b: number) => number) {
    this.#compare = compare;
  }

  /** Makes this empty list equal to `other`. A full run never changes, so it can be shared. */
  copyFrom(other: SortedRows): void {
    this.#runs.push(...other.#runs);
    this.#open = [...other.#open];
    this.#isOpenSorted = other.#isOpenSorted;
  }

  add(row: number): void {
    this.#isOpenSorted = false;
    if (this.#open.push(row) < ROWS_PER_RUN) return;
    this.#runs.push(this.#sortedOpenRun());
    this.#open = [];
  }

  /**
   * Yields the rows for which `compareWithStart` is positive, by merging the runs with a binary heap. A row that `includes`
   * rejects costs no comparison. Don't add rows in the meantime.
   */
  *from(
    compareWithStart: (row: number) => number,
    includes: (row: number) => boolean,
  ): Generator<number, void> {
    const advance = (cursor: Cursor): boolean => {
      const { run } = cursor;
      do cursor.at += 1;
      while (cursor.at < run.length && !includes(run[cursor.at] as number));
      if (cursor.at === run.length) return false;
      cursor.row = run[cursor.at] as number;
      return true;
    };
    const heap = [...this.#runs, this.#sortedOpenRun()]
      .map((run) => ({ run, at: upperBound(run, null, compareWithStart) - 1, row: 0 }))
      .filter(advance)
      .sort((a, b) => this.#compare(a.row, b.row));
    for (let first = heap[0]; first !== undefined; first = heap[0]) {
      yield first.row;
      const next = advance(first) ? first : (heap.pop() as Cursor);
      if (heap.length > 0) this.#siftDown(heap, next);
    }
  }

  #sortedOpenRun(): number[] {
    if (!this.#isOpenSorted) this.#open.sort(this.#compare);
    this.#isOpenSorted = true;
    return this.#open;
  }

  /** Replaces the root of `heap` with `cursor`. */
  #siftDown(heap: Cursor[], cursor: Cursor): void {
    let at = 0;
    for (let child = 1; child < heap.length; child = 2 * at + 1) {
      const right = heap[child + 1];
      if (right !== undefined && this.#compare(right.row, (heap[child] as Cursor).row) < 0) child += 1;
      if (this.#compare(cursor.row, (heap[child] as Cursor).row) < 0) break;
      heap[at] = heap[child] as Cursor;
      at = child;
    }
    heap[at] = cursor;
  }
}
