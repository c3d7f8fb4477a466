import { MAX_CONCURRENT_RESUBMISSIONS } from '../limits.ts';
import { majorityAlive } from '../paxos/environment.ts';
import type { Engine } from './engine.ts';
import type { Entry } from './entry.ts';

/**
 * Resubmits pending increments after a restart, and when the node regains a majority. It loads only a few counters at
 * a time, because a long partition can leave pending increments in all of them.
 */
export class Resubmission {
  readonly #engine: Engine;
  #hasMajority = false;
  /** The last counter that the current scan has loaded. Null at the start of a scan, and undefined between scans. */
  #after: string | null | undefined;
  #inFlight: Entry[] = [];

  constructor(engine: Engine) {
    this.#engine = engine;
  }

  livenessChanged(): void {
    const had = this.#hasMajority;
    this.#hasMajority = majorityAlive(this.#engine.environment);
    if (!this.#hasMajority || had) return;
    // Start over: counters that were in flight when the majority was lost may have been evicted since.
    this.#inFlight = [];
    this.#after = null;
  }

  tick(): void {
    if (this.#engine.environment.now === 1) this.livenessChanged();
    if (this.#after === undefined || !this.#hasMajority) return;
    this.#inFlight = this.#inFlight.filter(({ counter }) => counter.pending !== null);
    const capacity = MAX_CONCURRENT_RESUBMISSIONS - this.#inFlight.length;
    if (capacity <= 0) return;
    const counters = this.#engine.store.allPending(this.#after, capacity);
    this.#after = counters.at(-1);
    for (const counter of counters) this.#inFlight.push(this.#engine.load(counter));
  }
}
