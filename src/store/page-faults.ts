/** Tells whether the data file has dropped out of the page cache. */

/** The store counts as cold once this many reads have come with this many major page faults. */
const [READS_PER_SAMPLE, FAULTS_PER_SAMPLE] = [16, 2];
/** It counts as warm again after this many samples with fewer faults. */
const WARM_SAMPLES = 256;

/**
 * Counts faults instead of timing reads, which would mistake a garbage collection or a busy core for the disk. The count
 * covers all threads, so the store stays cold while prefetching hides the faults from the event loop.
 */
export class PageFaults {
  readonly #count: () => number;
  #faults: number;
  #reads = 0;
  #samplesUntilWarm = 0;

  constructor(count = () => process.resourceUsage().majorPageFault) {
    this.#count = count;
    this.#faults = count();
  }

  get isCold(): boolean {
    return this.#samplesUntilWarm > 0;
  }

  /** Call this after each read from the data file. */
  read(): void {
    this.#reads += 1;
    if (this.#reads < READS_PER_SAMPLE) return;
    const faults = this.#count();
    if (faults - this.#faults >= FAULTS_PER_SAMPLE) this.#samplesUntilWarm = WARM_SAMPLES;
    else if (this.isCold) this.#samplesUntilWarm -= 1;
    [this.#faults, this.#reads] = [faults, 0];
  }
}
