interface Queue {
  running: number;
  /** In the order in which they start. */
  readonly waiting: { readonly dueAt: number; readonly start: () => void }[];
}

/** Queues by name, each of which runs at most `concurrency` tasks at a time. */
export class Queues {
  /** The tasks of all names that have not started. */
  length = 0;
  /** When a task last had to wait, on the `performance.now()` clock. */
  lastQueuedAt = 0;
  readonly #concurrency: number;
  readonly #queues = new Map<string, Queue>();

  constructor(concurrency: number) {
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

  /** Tasks start in the order of `dueAt`, and then of their arrival. */
  async run<T>(name: string, task: () => Promise<T>, dueAt = 0): Promise<T> {
    const queue = this.#queues.get(name) ?? { running: 0, waiting: [] };
    if (queue.running === 0) this.#queues.set(name, queue);
    if (queue.running < this.#concurrency) queue.running += 1;
    else {
      this.length += 1;
      this.lastQueuedAt = performance.now();
      // A finishing task hands its slot directly to the next one.
      await new Promise<void>((start) => queue.waiting.splice(indexFor(dueAt, queue), 0, { dueAt, start }));
      this.length -= 1;
    }
    try {
      return await task();
    } finally {
      const next = queue.waiting.shift();
      if (next !== undefined) next.start();
      else if (--queue.running === 0) this.#queues.delete(name);
    }
  }
}

function indexFor(dueAt: number, { waiting }: Queue): number {
  let [low, high] = [0, waiting.length];
  while (low < high) {
    const middle = (low + high) >> 1;
    if ((waiting[middle]?.dueAt ?? 0) > dueAt) high = middle;
    else low = middle + 1;
  }
  return low;
}
