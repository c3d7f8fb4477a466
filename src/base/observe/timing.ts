/** Measures where a node's time goes. Each clock is monotonic, and in milliseconds. */
import type { Histogram } from './prometheus.ts';

/** Times consecutive phases. */
export class Phases {
  /** Whole milliseconds, as log fields: phase `replay` becomes `replayMs`. */
  readonly durations: Record<string, number> = {};
  #since = performance.now();

  /** Attributes the time since the previous call to `phase`. */
  readonly end = (phase: string): void => {
    const now = performance.now();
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
  callback: () => void,
  clock = () => performance.now(),
): () => void {
  let previous = clock();
  return () => {
    const now = clock();
    delays.add(Math.max(0, now - previous - intervalMs) / 1_000);
    previous = now;
    callback();
  };
}
