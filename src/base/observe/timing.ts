/** Measures where a node's time goes. */
import type { Clock } from '../clock.ts';
import type { Histogram } from './prometheus.ts';

/** Times consecutive phases. */
export class Phases {
  /** Whole milliseconds, as log fields: phase `replay` becomes `replayMs`. */
  readonly durations: Record<string, number> = {};
  readonly #clock: Clock;
  #since: number;

  constructor(clock: Clock) {
    this.#clock = clock;
    this.#since = clock.monotonic();
  }

  /** Attributes the time since the previous call to `phase`. */
  readonly end = (phase: string): void => {
    const now = this.#clock.monotonic();
    this.durations[`${phase}Ms`] = Math.round(now - this.#since);
    this.#since = now;
  };
}

/**
 * Wraps the callback of an interval timer, and records how late each call is. Unlike `monitorEventLoopDelay`, this needs no
 * timer of its own to wake an idle node.
 */
export function recordingDelay(
  delays: Histogram,
  intervalMs: number,
  clock: Pick<Clock, 'monotonic'>,
  callback: () => void,
): () => void {
  let previous = clock.monotonic();
  return () => {
    const now = clock.monotonic();
    delays.add(Math.max(0, now - previous - intervalMs) / 1_000);
    previous = now;
    callback();
  };
}
