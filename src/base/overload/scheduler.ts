/**
 * Shares the event loop among the connections of one protocol, and between them and the rest of the node.
 *
 * A connection that has used up its time slice, or finds the shared time slice used up, joins a round-robin queue and continues
 * in a later turn. Time slices are refilled at the end of a turn, but only once some work has added up, so a lightly loaded
 * node schedules almost nothing.
 */

import type { Clock } from '../clock.ts';
import { nextTurn, postpone } from './turns.ts';

/** Each protocol chooses its own unit of work. */
export interface SchedulerLimits {
  /** Units that one connection may spend per turn. */
  readonly perConnection: number;
  /** Units that all connections together may spend per turn. */
  readonly perTurn: number;
  /** The milliseconds after which no more queued connections resume in a turn, unless new requests have had more. */
  readonly maxMs?: number;
}

/** Null if it is unknown. */
type Token = object | null;

export class Scheduler {
  readonly limits: SchedulerLimits;
  readonly #clock: Clock;
  /** Increases whenever time slices are refilled. */
  round = 0;
  /** Units that all connections have spent since then. */
  spent = 0;
  /** The waiting connections, and their tokens. */
  readonly #queue = new Map<() => void, Token>();
  /** These take every other place in the queue, so that they neither wait for a long one nor starve it. */
  readonly #urgent = new Map<() => void, Token>();
  /** How many connections of each token are in either queue. */
  readonly #counts = new Map<Token, number>();
  #isScheduled = false;
  /** Units that the queue spent after `maxMs`. They come out of the slice of new requests, so that turns don't get longer. */
  #overtime = 0;

  constructor(limits: SchedulerLimits, clock: Clock) {
    this.limits = limits;
    this.#clock = clock;
  }

  spend(units: number): void {
    this.spent += units;
    // Refill early: running out in the middle of an ordinary turn would split its requests into two consensus rounds.
    if (this.spent >= this.limits.perConnection / 2) this.#schedule();
  }

  /** A token with less than half of an equal share of the waiting connections is urgent too. The gate can't see them yet. */
  enqueue(resume: () => void, isUrgent = false, token: Token = null): void {
    if (this.#queue.has(resume) || this.#urgent.has(resume)) return;
    const count = (this.#counts.get(token) ?? 0) + 1;
    this.#counts.set(token, count);
    const isLight = token !== null && 2 * count * this.#counts.size < this.#queue.size;
    (isUrgent || isLight ? this.#urgent : this.#queue).set(resume, token);
    this.#schedule();
  }

  cancel(resume: () => void): void {
    const queue = this.#urgent.has(resume) ? this.#urgent : this.#queue;
    const token = queue.get(resume) ?? null;
    if (!queue.delete(resume)) return;
    const count = this.#counts.get(token) as number;
    if (count === 1) this.#counts.delete(token);
    else this.#counts.set(token, count - 1);
  }

  #schedule(): void {
    if (this.#isScheduled) return;
    this.#isScheduled = true;
    nextTurn(this.#run);
  }

  readonly #run = (): void => {
    this.#isScheduled = false;
    this.round += 1;
    const { perTurn, maxMs = Infinity } = this.limits;
    // With less than this, a flood of new requests would starve the queue.
    const guaranteed = Math.min(this.spent - this.#overtime, perTurn / 2);
    this.spent = 0;
    this.#overtime = 0;
    const deadline = this.#clock.monotonic() + maxMs;
    // A connection that uses up its time slice again joins the end of the queue, and must not run twice.
    const queues = [this.#urgent, this.#queue].map((queue) => ({ order: queue.keys(), left: queue.size }));
    // Which queue starts alternates too, because the first connection may use up the whole turn.
    for (let at = this.round, isLate = false; ; at += 1) {
      const next = queues[at % 2]?.left ? queues[at % 2] : queues[(at + 1) % 2];
      if (!next?.left) break;
      next.left -= 1;
      const resume = next.order.next().value;
      if (resume === undefined) continue;
      this.cancel(resume);
      const before = this.spent;
      resume();
      if (isLate) this.#overtime += this.spent - before;
      isLate = this.#clock.monotonic() > deadline;
      if (this.spent >= perTurn || (isLate && this.spent >= guaranteed)) break;
    }
    // New requests get a shared time slice of their own, so that they don't wait behind a long queue of busy connections.
    this.spent = this.#overtime;
    if (this.#queue.size + this.#urgent.size > 0) this.#schedule();
  };
}

/** One connection's share of the event loop. */
export class TimeSlice {
  readonly #scheduler: Scheduler;
  readonly #resume: () => void;
  readonly #isUrgent: () => boolean;
  readonly #token: () => Token;
  #round = 0;
  #spent = 0;
  #isQueued = false;

  /** `resume` is called in a later turn, after `isAvailable` has returned false. `isUrgent` and `token` are asked at that time. */
  constructor(scheduler: Scheduler, resume: () => void, isUrgent = () => false, token = (): Token => null) {
    this.#scheduler = scheduler;
    this.#isUrgent = isUrgent;
    this.#token = token;
    this.#resume = () => {
      if (!this.#isQueued) return;
      this.#isQueued = false;
      resume();
    };
  }

  /** Whether the connection is waiting for its next turn. */
  get isQueued(): boolean {
    return this.#isQueued;
  }

  /** Units left in this turn. Only meaningful after `isAvailable`. */
  get remaining(): number {
    return this.#scheduler.limits.perConnection - this.#spent;
  }

  /** Whether the connection may do more work now. If not, it joins the queue. */
  isAvailable(): boolean {
    if (this.#isQueued) return false;
    const scheduler = this.#scheduler;
    if (this.#round !== scheduler.round) {
      this.#round = scheduler.round;
      this.#spent = 0;
    }
    if (this.remaining <= 0 || scheduler.spent >= scheduler.limits.perTurn) this.enqueue();
    else this.#isQueued = postpone(this.#resume);
    return !this.#isQueued;
  }

  /** Joins the queue, which runs once this turn has read all sockets. */
  enqueue(): void {
    this.#isQueued = true;
    this.#scheduler.enqueue(this.#resume, this.#isUrgent(), this.#token());
  }

  spend(units: number): void {
    this.#spent += units;
    this.#scheduler.spend(units);
  }

  /** Gives up the rest of this turn. */
  exhaust(): void {
    this.#round = this.#scheduler.round;
    this.#spent = Infinity;
  }

  /** Leaves the queue. */
  cancel(): void {
    this.#isQueued = false;
    this.#scheduler.cancel(this.#resume);
  }
}
