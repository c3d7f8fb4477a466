import { MAX_WAITING } from '../../base/limits.ts';
import type { Address } from '../cluster/configuration.ts';
import type { ReadReply } from '../paxos/reader.ts';
import type { BatchReply } from '../register/machine.ts';
import type { Types } from '../register/state.ts';
import type { IncrementReply } from '../register/sum-batcher.ts';

/** The reply to a request. `T` and `B` add what a state machine puts in its states and in its replies to operations. */
export type CoreReply<T extends Types = Types, B extends BatchReply = BatchReply> =
  | IncrementReply
  | B
  | ReadReply<T>
  | { readonly type: 'overloaded' }
  /** The request depends on the time, and this node's clock is not synchronized. */
  | { readonly type: 'no time' }
  /** This node has been removed from the cluster. `voters` are the current members. */
  | { readonly type: 'removed'; readonly voters: readonly Address[] }
  | { readonly type: 'failed'; readonly error: Error }
  /** The store failed while the request was in flight. */
  | { readonly type: 'interrupted'; readonly error: Error };

/** Receives the reply to one request. */
export type Done<T extends Types = Types, B extends BatchReply = BatchReply> = (
  reply: CoreReply<T, B>,
) => void;

interface PendingRequest {
  readonly request: number;
  readonly done: Done;
}

/** The client requests that are in flight. */
export class Requests {
  /** Set whenever a request ends without a response from a majority. */
  hasTimedOut = false;
  /**
   * Indexed by request ID modulo the length, which is a power of two and at least twice `#count`. A Map is slower
   * here, because the constant turnover makes it rehash again and again.
   */
  #waiting: (PendingRequest | null)[] = new Array<null>(64).fill(null);
  #count = 0;
  #last = 0;
  #resolved: { readonly done: Done; readonly reply: CoreReply }[] = [];
  readonly #max: number;

  constructor(max = MAX_WAITING) {
    this.#max = max;
  }

  /** Whether `count` more requests stay within the limit, which they may exceed by the share `headroom`. */
  admits(count: number, headroom = 0): boolean {
    return this.#count + count <= this.#max * (1 + headroom);
  }

  /** Returns the request ID to pass to `resolve`. */
  add(done: Done): number {
    if (2 * this.#count >= this.#waiting.length) this.#grow();
    // Skip the slots that long-running requests still occupy.
    do this.#last += 1;
    while (this.#waiting[this.#indexOf(this.#last)] !== null);
    this.#waiting[this.#indexOf(this.#last)] = { request: this.#last, done };
    this.#count += 1;
    return this.#last;
  }

  resolve(request: number, reply: CoreReply): void {
    const index = this.#indexOf(request);
    const waiting = this.#waiting[index];
    if (waiting?.request !== request) return;
    this.#waiting[index] = null;
    this.#count -= 1;
    const { type } = reply;
    if (type !== 'applied' && type !== 'counted' && type !== 'read' && type !== 'key error')
      this.hasTimedOut = true;
    this.#resolved.push({ done: waiting.done, reply });
  }

  /** Delivers the replies. This happens at the end of a turn, after the messages to other nodes have been sent. */
  deliver(): void {
    if (this.#resolved.length === 0) return;
    const resolved = this.#resolved;
    this.#resolved = [];
    for (const { done, reply } of resolved) done(reply);
  }

  interrupt(error: Error): void {
    for (const waiting of this.#waiting) {
      if (waiting !== null) this.resolve(waiting.request, { type: 'interrupted', error });
    }
    this.deliver();
  }

  #indexOf(request: number): number {
    return request & (this.#waiting.length - 1);
  }

  #grow(): void {
    const previous = this.#waiting;
    this.#waiting = new Array<null>(2 * previous.length).fill(null);
    for (const waiting of previous) {
      if (waiting !== null) this.#waiting[this.#indexOf(waiting.request)] = waiting;
    }
  }
}
