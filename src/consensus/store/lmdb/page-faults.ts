/** Tells whether the data file has dropped out of the page cache. */
import type { Clock } from '../../../base/clock.ts';

/** A sample is a system call that visits every thread, so it waits for this many reads and milliseconds. */
const SAMPLE = { reads: 8, ms: 100 };
/**
 * The store counts as cold from this many major page faults per read, and for this long afterward. That slows down every request,
 * so the sample must also have more `faults` than one lookup can cause.
 */
const COLD = { faultsPerRead: 0.1, faults: 6, ms: 5_000 };

/**
 * Counts faults instead of timing reads, which would mistake a garbage collection or a busy core for the disk. The count
 * covers all threads, so the store stays cold while prefetching hides the faults from the event loop.
 */
export class PageFaults {
  readonly #clock: Clock;
  readonly #count: () => number;
  #faults: number;
  #reads = 0;
  #sampledAt = -Infinity;
  /** 0 while the store is warm. */
  #coldUntil = 0;

  constructor(clock: Clock, count = () => process.resourceUsage().majorPageFault) {
    this.#clock = clock;
    this.#count = count;
    this.#faults = count();
  }

  get isCold(): boolean {
    if (this.#coldUntil > 0 && this.#clock.monotonic() >= this.#coldUntil) this.#coldUntil = 0;
    return this.#coldUntil > 0;
  }

  /** Call this after each read from the data file. */
  read(): void {
    this.#reads += 1;
    if (this.#reads % SAMPLE.reads !== 0) return;
    const now = this.#clock.monotonic();
    if (now < this.#sampledAt + SAMPLE.ms) return;
    const faults = this.#count();
    if (faults - this.#faults >= Math.max(COLD.faults, COLD.faultsPerRead * this.#reads))
      this.#coldUntil = now + COLD.ms;
    [this.#faults, this.#reads, this.#sampledAt] = [faults, 0, now];
  }
}
