import { LATENCY_MARGIN } from './limits.ts';

/**
 * A timeout that follows a node's slowest recent response. All-or-nothing requests queue at a busy counter, and the node finishes
 * even those that were abandoned. So retrying them at another node would multiply the counter's load, until none succeeds in time.
 */
export class AdaptiveTimeout {
  #ms = 0;
  /** A sample expires, so that failover is quick again once the queue has drained. */
  #until = 0;

  /** 0 without a recent response. */
  get ms(): number {
    return performance.now() < this.#until ? this.#ms : 0;
  }

  record(latencyMs: number): void {
    const ms = LATENCY_MARGIN * latencyMs;
    const until = performance.now() + ms;
    if (until > this.#until) [this.#ms, this.#until] = [ms, until];
  }
}
