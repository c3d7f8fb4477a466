/** FIFO queues by name, each of which runs at most `concurrency` tasks at a time. */
export class Queues {
  /** The tasks of all names that have not started. */
  length = 0;
  /** When a task last had to wait, on the `performance.now()` clock. */
  lastQueuedAt = 0;
  readonly #concurrency: number;
  readonly #queues = new Map<string, { running: number; readonly waiting: (() => void)[] }>();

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

  async run<T>(name: string, task: () => Promise<T>): Promise<T> {
    const queue = this.#queues.get(name) ?? { running: 0, waiting: [] };
    if (queue.running === 0) this.#queues.set(name, queue);
    if (queue.running < this.#concurrency) queue.running += 1;
    else {
      this.length += 1;
      this.lastQueuedAt = performance.now();
      // A finishing task hands its slot directly to the next one.
      await new Promise<void>((resolve) => queue.waiting.push(resolve));
      this.length -= 1;
    }
    try {
      return await task();
    } finally {
      const next = queue.waiting.shift();
      if (next !== undefined) next();
      else if (--queue.running === 0) this.#queues.delete(name);
    }
  }
}
