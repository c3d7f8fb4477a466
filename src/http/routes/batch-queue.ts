import type { Socket } from 'node:net';
import { MAX_BATCH_WAIT_MS, SMALL_BATCH_BYTES } from '../../limits.ts';
import type { Holder } from '../../net/pool.ts';
import type { Shedder } from '../../net/shedder.ts';
import { MEMORY } from '../../observe/memory.ts';
import { RoundRobin } from './round-robin.ts';

/**
 * Paces `POST /counters`. The shedder counts a batch as one request, but it is the work of up to a thousand. Without a limit, a
 * node starts batches faster than it finishes them, until all of them time out. Each `size` is that of a body, in bytes.
 */
export class BatchQueue {
  readonly #shedder: Shedder;
  readonly #turns = new RoundRobin();
  /** The bodies of the batches that are partly parsed. */
  #parsingBytes = 0;
  /** Small and large batches don't wait for each other. */
  readonly #inFlight = { small: new Increments(), large: new Increments() };
  #timer: NodeJS.Timeout | undefined;

  constructor(shedder: Shedder) {
    this.#shedder = shedder;
  }

  /** Resolves to true on the batch's first turn, or to false if it is shed while it waits. Rejects like `turn`. */
  async admit(holder: Holder, socket: Socket, size: number): Promise<boolean> {
    const [shedder, kind, since] = [this.#shedder, kindOf(size), performance.now()];
    let isShed = false;
    await this.#turns.next(socket, () => {
      // Batches that are stalled wouldn't wake the queue in time.
      this.#timer ??= setTimeout(this.#review, MAX_BATCH_WAIT_MS).unref();
      isShed = shedder.shedsWaiting(socket, performance.now() - since);
      const canParse = kind === 'small' || this.#parsingBytes < MEMORY.parsingBytes;
      return isShed || (canParse && this.#inFlight[kind].hasRoom(holder, shedder.maxBatchIncrements));
    });
    return !isShed;
  }

  readonly #review = (): void => {
    this.#timer = undefined;
    this.#turns.wake();
  };

  /** See `RoundRobin.next`. */
  turn(socket: Socket): Promise<void> {
    return this.#turns.next(socket);
  }

  async run<T>(holder: Holder, size: number, increments: number, run: () => Promise<T>): Promise<T> {
    this.#inFlight[kindOf(size)].add(holder, increments);
    try {
      return await run();
    } finally {
      this.#inFlight[kindOf(size)].add(holder, -increments);
      this.#turns.wake();
    }
  }

  /** Calls `run` once `count` more operations fit in the token's limit. Resolves to null if the batch is shed instead. */
  async whenFits<T>(holder: Holder, socket: Socket, count: number, run: () => Promise<T>): Promise<T | null> {
    const { budget } = this.#shedder;
    const { promise, resolve } = Promise.withResolvers<void>();
    const isOverdue = (waitedMs: number) => this.#shedder.shedsWaiting(socket, waitedMs);
    const permit = budget.acquire(holder, { count, isCounted: true, isOverdue, decided: resolve });
    try {
      if (permit.state === 'waiting') await promise;
      return permit.state === 'shed' ? null : await run();
    } finally {
      budget.release(permit);
    }
  }

  async parse<T>(size: number, parse: () => Promise<T>): Promise<T> {
    this.#parsingBytes += size;
    try {
      return await parse();
    } finally {
      this.#parsingBytes -= size;
      this.#turns.wake();
    }
  }
}

class Increments {
  #total = 0;
  readonly #byToken = new Map<Holder, number>();

  /** A token with less than an equal share may exceed the limit, so that it doesn't wait in a busy token's queue. */
  hasRoom(holder: Holder, limit: number): boolean {
    const isWithinShare = (this.#byToken.get(holder) ?? 0) < limit / this.#byToken.size;
    return this.#total < (isWithinShare ? 2 : 1) * limit;
  }

  add(holder: Holder, count: number): void {
    const own = (this.#byToken.get(holder) ?? 0) + count;
    this.#total += count;
    if (own === 0) this.#byToken.delete(holder);
    else this.#byToken.set(holder, own);
  }
}

function kindOf(size: number): 'small' | 'large' {
  return size <= SMALL_BATCH_BYTES ? 'small' : 'large';
}
