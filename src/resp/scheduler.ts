/**
 * Shares the event loop among Redis connections, and between them and the rest of the node.
 *
 * Work is counted in units of roughly one operation on a counter. A connection that has used up its quota, or finds
 * the shared quota used up, joins a round-robin queue and continues in a later turn. Quotas are refilled at the end
 * of a turn, but only once some work has added up, so a lightly loaded node schedules almost nothing.
 */
import { WORK_PER_CONNECTION, WORK_PER_TURN } from '../limits.ts';

/** The units of work just done, the next part of the reply, or the estimated bytes of memory that the work now holds. */
export type Progress = number | string | { readonly holds: number };

/** A reply that takes several turns to compute. */
export type Work = Generator<Progress, void, void>;

/** Parsing, hashing or formatting this many bytes costs about one unit. */
export const BYTES_PER_UNIT = 128;

export class Scheduler {
  /** Increases whenever quotas are refilled. */
  round = 0;
  /** Units that all connections have spent since then. */
  spent = 0;
  readonly #queue = new Set<() => void>();
  #isScheduled = false;

  spend(units: number): void {
    this.spent += units;
    // Refill early: running out in the middle of an ordinary turn would split its commands into two consensus rounds.
    if (this.spent >= WORK_PER_CONNECTION / 2) this.#schedule();
  }

  enqueue(resume: () => void): void {
    this.#queue.add(resume);
    this.#schedule();
  }

  cancel(resume: () => void): void {
    this.#queue.delete(resume);
  }

  #schedule(): void {
    if (this.#isScheduled) return;
    this.#isScheduled = true;
    setImmediate(this.#run);
  }

  readonly #run = (): void => {
    this.#isScheduled = false;
    this.round += 1;
    this.spent = 0;
    let left = this.#queue.size;
    for (const resume of this.#queue) {
      if (left === 0 || this.spent >= WORK_PER_TURN) break;
      left -= 1;
      this.#queue.delete(resume);
      resume();
    }
    // New commands get a shared quota of their own, so that they don't wait behind a long queue of busy connections.
    this.spent = 0;
    if (this.#queue.size > 0) this.#schedule();
  };
}

/** One connection's share of the event loop. */
export class Quota {
  readonly #scheduler: Scheduler;
  readonly #resume: () => void;
  #round = 0;
  #spent = 0;
  #isQueued = false;

  /** `resume` is called in a later turn, after `isAvailable` has returned false. */
  constructor(scheduler: Scheduler, resume: () => void) {
    this.#scheduler = scheduler;
    this.#resume = () => {
      this.#isQueued = false;
      resume();
    };
  }

  /** Whether the connection is waiting for its next turn. */
  get isQueued(): boolean {
    return this.#isQueued;
  }

  /** Whether the connection may do more work now. If not, it joins the queue. */
  isAvailable(): boolean {
    if (this.#isQueued) return false;
    const scheduler = this.#scheduler;
    if (this.#round !== scheduler.round) {
      this.#round = scheduler.round;
      this.#spent = 0;
    }
    if (this.#spent < WORK_PER_CONNECTION && scheduler.spent < WORK_PER_TURN) return true;
    this.#isQueued = true;
    scheduler.enqueue(this.#resume);
    return false;
  }

  spend(units: number): void {
    this.#spent += units;
    this.#scheduler.spend(units);
  }

  /** Leaves the queue. */
  cancel(): void {
    this.#isQueued = false;
    this.#scheduler.cancel(this.#resume);
  }
}
