import {
  COUNTERS_PER_JOIN_PAGE,
  COUNTERS_PER_PAGE,
  JOIN_MAX_BURST_MS,
  JOIN_PAGE_INTERVAL_MS,
  PAGE_SIZE_INCREMENT,
  TICK_MS,
  TRANSFER_PAUSE_FACTOR,
  TRANSFER_RETRY_TICKS,
  TRANSFER_YIELD_TICKS,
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
    return Math.min(
      this.#pagesRead * PAGE_SIZE_INCREMENT,
      isForNewNode ? COUNTERS_PER_JOIN_PAGE : COUNTERS_PER_PAGE,
    );
  }

  /** The cluster lacks a copy until a new node is whole, so its rate does not depend on the load. */
  ofNewNode(time: number): number {
    // The clock may have been set back.
    const due = Math.max(Math.min(this.#due, time) + JOIN_PAGE_INTERVAL_MS, time - JOIN_MAX_BURST_MS);
    this.#due = this.#options.isInUse() ? due : time;
    return Math.max(0, Math.ceil((this.#due - time) / TICK_MS));
  }

  /** The pause of any other node grows with the ticks that the last page `took`, and so with the load. */
  ofOldNode(took: number): number {
    const { isInUse, isNewNodeBehind } = this.#options;
    if (!isInUse()) return 0;
    if (isNewNodeBehind()) return TRANSFER_YIELD_TICKS;
    return Math.min(TRANSFER_RETRY_TICKS, TRANSFER_PAUSE_FACTOR * Math.max(1, took));
  }
}
