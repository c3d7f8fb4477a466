import { TICK_MS } from '../../base/limits.ts';

/** A longer gap between two turns of the event loop counts as only this long. */
const MAX_STEP_MS = 10 * TICK_MS;

/**
 * A timeout that leaves out the time in which this process was paused or blocked, like those that count ticks. After a
 * pause, `setTimeout` would blame a peer for a request that was never sent, or for a response that is waiting to be read.
 */
export class AwakeTimer {
  readonly #interval: NodeJS.Timeout;
  #steps = 0;

  constructor(milliseconds: number, expired: () => void) {
    const steps = Math.ceil(milliseconds / MAX_STEP_MS);
    this.#interval = setInterval(() => {
      this.#steps += 1;
      if (this.#steps < steps) return;
      this.cancel();
      expired();
    }, milliseconds / steps);
  }

  restart(): void {
    this.#steps = 0;
    this.#interval.refresh();
  }

  cancel(): void {
    clearInterval(this.#interval);
  }
}
