import { setImmediate } from 'node:timers/promises';

/** Requests for many counters take turns: one handles a page or a batch, then the node serves everything else. */
export class RoundRobin {
  #last: Promise<unknown> = Promise.resolve();
  /** Requests that have not read all their pages. */
  underWay = 0;

  next(): Promise<unknown> {
    this.#last = this.#last.then(() => setImmediate());
    return this.#last;
  }
}
