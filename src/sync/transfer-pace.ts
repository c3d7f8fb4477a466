import {
  COUNTERS_A_NEW_PAGE,
  COUNTERS_A_PAGE,
  NEW_NODE_MAKES_UP_MS,
  NEW_PAGE_EVERY_MS,
  OLD_NODES_YIELD_FOR,
  PAGES_GROW_BY,
  PAUSES_OF_OLD_NODES,
  SWEEP_REPEATS_AFTER,
  TICK_MS,
} from '../limits.ts';

export interface PaceOptions {
  /** Whether clients of any node use counters now. */
  readonly isInUse: () => boolean;
  /** Whether a new node that can be reached still lacks counters. */
  readonly isNewNodeBehind: () => boolean;
}

/** The sizes of a sweep's pages, and the pauses that it leaves to clients after each page, in ticks. */
export class TransferPace {
  readonly #options: PaceOptions;
  /** When the present page of a new node was due. */
  #due: number;
  #pagesRead = 0;

  /** All times are milliseconds by the clock: a busy node misses ticks. */
  constructor(options: PaceOptions, time: number) {
    this.#options = options;
    this.#due = time;
  }

  /** The counters in the next page that this node reads, for itself or for another node. */
  nextPageSize(isForNewNode: boolean): number {
    this.#pagesRead += 1;
    return Math.min(this.#pagesRead * PAGES_GROW_BY, isForNewNode ? COUNTERS_A_NEW_PAGE : COUNTERS_A_PAGE);
  }

  /** The cluster lacks a copy until a new node is whole, so its rate does not depend on the load. */
  ofNewNode(time: number): number {
    // The clock may have been set back.
    const due = Math.max(Math.min(this.#due, time) + NEW_PAGE_EVERY_MS, time - NEW_NODE_MAKES_UP_MS);
    this.#due = this.#options.isInUse() ? due : time;
    return Math.max(0, Math.ceil((this.#due - time) / TICK_MS));
  }

  /** The pause of any other node grows with the ticks that the last page `took`, and so with the load. */
  ofOldNode(took: number): number {
    const { isInUse, isNewNodeBehind } = this.#options;
    if (!isInUse()) return 0;
    if (isNewNodeBehind()) return OLD_NODES_YIELD_FOR;
    return Math.min(SWEEP_REPEATS_AFTER, PAUSES_OF_OLD_NODES * Math.max(1, took));
  }
}
