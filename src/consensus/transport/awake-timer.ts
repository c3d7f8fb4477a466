import type { Clock, Timer } from '../../base/clock.ts';
import { TICK_MS } from '../../base/limits.ts';

/** A longer gap between two turns of the event loop counts as only this long. */
const MAX_STEP_MS = 10 * TICK_MS;

/**
 * A timeout that leaves out the time in which this process was paused or blocked, like those that count ticks. After a
 * pause, `setTimeout` would blame a peer for a request that was never sent, or for a response that is waiting to be read.
 */
export class AwakeTimer {
  readonly #clock: Clock;
  readonly #interval: Timer;
  #steps = 0;

  constructor(clock: Clock, milliseconds: number, expired: () => void) {
    this.#clock = clock;
    const steps = Math.ceil(milliseconds / MAX_STEP_MS);
    this.#interval = clock.setInterval(() => {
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
    this.#clock.clear(this.#interval);
  }
}
