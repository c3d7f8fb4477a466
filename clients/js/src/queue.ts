import type { Clock } from './clock.ts';

interface Queue {
  running: number;
  /** Oldest first. */
  readonly waiting: { readonly dueAt: number; readonly start: () => void }[];
  isOldestNext: boolean;
}

/** Queues by name, each of which runs at most `concurrency` tasks at a time. */
export class Queues {
  /** The tasks of all names that have not started. */
  length = 0;
  /** When a task last had to wait, on the monotonic clock. */
  lastQueuedAt = 0;
  readonly #clock: Clock;
  readonly #concurrency: number;
  readonly #queues = new Map<string, Queue>();

  constructor(clock: Clock, concurrency: number) {
    this.#clock = clock;
    this.#concurrency = concurrency;
  }

  /** Whether a task with this name is running. */
  has(name: string): boolean {
    return this.#queues.has(name);
  }

  /** Whether a task with this name would have to wait. */
  isFull(name: string): boolean {
    return this.#queues.get(name)?.running === this.#concurrency;
  }

  /** Tasks start in order. With `dueAt`, every other slot goes to the one that is due first, so that none starves. */
  async run<T>(name: string, task: () => Promise<T>, dueAt = 0): Promise<T> {
    const queue = this.#queues.get(name) ?? { running: 0, waiting: [], isOldestNext: false };
    if (queue.running === 0) this.#queues.set(name, queue);
    if (queue.running < this.#concurrency) queue.running += 1;
    else {
      this.length += 1;
      this.lastQueuedAt = this.#clock.monotonic();
      // A finishing task hands its slot directly to the next one.
      await new Promise<void>((start) => queue.waiting.push({ dueAt, start }));
      this.length -= 1;
    }
    try {
      return await task();
    } finally {
      const next = takeNext(queue);
      if (next !== undefined) next.start();
      else if (--queue.running === 0) this.#queues.delete(name);
    }
  }
}

function takeNext(queue: Queue): Queue['waiting'][number] | undefined {
  const { waiting, isOldestNext } = queue;
  queue.isOldestNext = !isOldestNext;
  if (isOldestNext || !waiting[0]?.dueAt) return waiting.shift();
  const next = waiting.reduce((first, one) => (one.dueAt < first.dueAt ? one : first));
  waiting.splice(waiting.indexOf(next), 1);
  return next;
}
