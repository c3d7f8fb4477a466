/**
 * Limits the all-or-nothing requests that a node coordinates for one counter (docs/internals/state-machine.md, "Hot counters"). Once a request has
 * placed a hold, it can't be shed, and leaving it unfinished costs its counters more than finishing it. So the excess waits here.
 */
import { COMMIT_TIMEOUT_TICKS } from '../../base/limits.ts';
import type { Unavailable } from './execute.ts';
import { COUNTER_OVERLOADED } from './reasons.ts';

interface Queue {
  readonly counter: string;
  /** The requests that name this counter, whichever queue they are in. */
  named: number;
  running: number;
  /** Oldest first. */
  readonly waiting: Ticket[];
  isAdvancing: boolean;
}

interface Ticket {
  /** Those of all its counters. */
  readonly queues: readonly Queue[];
  readonly concurrency: number;
  readonly since: number;
  /** The request must call `leave` when it ends. */
  readonly start: (leave: () => void) => void;
  /** Called instead of `start`. */
  readonly fail: (failure: Unavailable) => void;
}

export class Turnstile {
  readonly #queues = new Map<string, Queue>();
  #now = 0;

  get isEmpty(): boolean {
    return this.#queues.size === 0;
  }

  /** The operations of the requests that haven't started. */
  get waiting(): number {
    const tickets = this.#queues.values().flatMap(({ waiting }) => waiting);
    return tickets.reduce((sum, { queues }) => sum + queues.length, 0);
  }

  /**
   * A request starts once fewer than `concurrency` are running. It waits only for its busiest counter, so that it can't starve
   * between two, or block one while it waits for another.
   */
  enter(
    counters: readonly string[],
    concurrency: number,
    start: Ticket['start'],
    fail: Ticket['fail'],
  ): void {
    const queues = counters.toSorted().map((counter) => this.#join(counter));
    const queue = queues.reduce((busiest, one) => (one.named > busiest.named ? one : busiest));
    queue.waiting.push({ queues, concurrency, since: this.#now, start, fail });
    this.#advance(queue);
  }

  /** Call this every TICK_MS, unless it is empty. `commitTimeout` is in ticks. */
  tick(commitTimeout: number): void {
    this.#now += 1;
    const target = Math.max(COMMIT_TIMEOUT_TICKS, commitTimeout / 3);
    for (const { waiting } of this.#queues.values()) {
      if (waiting[0] === undefined) continue;
      const { concurrency } = waiting[0];
      const ageOf = (fromEnd: number) => this.#now - (waiting.at(-fromEnd)?.since ?? -Infinity);
      // Shedding only helps if newer requests can take all places, and keep coming. A burst gets the time of both its rounds.
      const isOverloaded = ageOf(concurrency) < target && ageOf(concurrency / 2) < target / 2;
      this.#expire(waiting, isOverloaded ? target : Math.max(target, 2 * commitTimeout), COUNTER_OVERLOADED);
    }
  }

  /** Fails the requests that have waited for at least `ticks`. */
  reject(ticks: number, failure: Unavailable): void {
    for (const { waiting } of this.#queues.values()) this.#expire(waiting, ticks, failure);
  }

  #expire(waiting: Ticket[], ticks: number, failure: Unavailable): void {
    while ((waiting[0]?.since ?? Infinity) <= this.#now - ticks) {
      const ticket = waiting.shift() as Ticket;
      this.#forget(ticket);
      ticket.fail(failure);
    }
  }

  #advance(queue: Queue): void {
    // Requests that fail at once would otherwise recurse through the whole queue.
    if (queue.isAdvancing) return;
    queue.isAdvancing = true;
    while (queue.running < (queue.waiting[0]?.concurrency ?? 0)) {
      const ticket = queue.waiting.shift() as Ticket;
      queue.running += 1;
      ticket.start(() => {
        queue.running -= 1;
        this.#forget(ticket);
        this.#advance(queue);
      });
    }
    queue.isAdvancing = false;
  }

  #join(counter: string): Queue {
    const queue = this.#queues.get(counter) ?? {
      counter,
      named: 0,
      running: 0,
      waiting: [],
      isAdvancing: false,
    };
    if (++queue.named === 1) this.#queues.set(counter, queue);
    return queue;
  }

  #forget({ queues }: Ticket): void {
    for (const queue of queues) if (--queue.named === 0) this.#queues.delete(queue.counter);
  }
}
