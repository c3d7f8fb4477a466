import { MAX_ADAPTIVE_TIMEOUT_TICKS, MIN_ADAPTIVE_TIMEOUT_TICKS, ticks } from '../../base/limits.ts';

/** The adaptive timeout, as a multiple of the average batch latency. */
const ADAPTIVE_TIMEOUT_FACTOR = 6;
/** When an accept also goes to nodes outside the quorum: the minimum, and a multiple of the average batch latency. */
export const MIN_HEDGE_TICKS = ticks(20);
export const HEDGE_FACTOR = 3;
/** The moving average of the latency covers about this many batches. */
const AVERAGE_WINDOW = 16;

/** How long to wait for a response before retrying: a small multiple of the average batch latency. */
export class AdaptiveTimeout {
  #average = 0;

  get ticks(): number {
    return Math.min(
      MAX_ADAPTIVE_TIMEOUT_TICKS,
      Math.max(MIN_ADAPTIVE_TIMEOUT_TICKS, Math.ceil(ADAPTIVE_TIMEOUT_FACTOR * this.#average)),
    );
  }

  /** Ticks after which an accept also goes to the nodes outside the quorum. */
  get hedge(): number {
    return Math.min(this.ticks, Math.max(MIN_HEDGE_TICKS, Math.ceil(HEDGE_FACTOR * this.#average)));
  }

  /** Records the latency of a batch. */
  settled(ticks: number): void {
    this.#average += (ticks - this.#average) / AVERAGE_WINDOW;
  }
}
