import { MAX_IN_FLIGHT, MAX_IN_FLIGHT_SLOW_DISK, MAX_INBOX, MAX_UNFLUSHED } from '../limits.ts';
import { type Environment, majorityAlive } from '../paxos/environment.ts';
import type { Counters } from './cache.ts';
import type { Turns } from './engine.ts';
import type { CounterMessage } from './ports.ts';

/**
 * Load shedding (docs/how-it-works.md, "Overload"). It limits how many counters have work in flight, since each one holds
 * memory and retries until its work is done. More work for a counter that is already in flight joins its batch.
 */
export class Overload {
  readonly #environment: Environment;
  readonly #counters: Counters;
  readonly #turns: Turns;

  constructor(environment: Environment, counters: Counters, turns: Turns) {
    this.#environment = environment;
    this.#counters = counters;
    this.#turns = turns;
  }

  /**
   * Whether a change to `counter`, from a client or forwarded by a peer, must be turned away. Without a majority none is:
   * a recorded increment doesn't retry then, and its counter can leave memory.
   */
  rejects(counter: string): boolean {
    const { flushes } = this.#turns;
    const limit = flushes.isSlow ? MAX_IN_FLIGHT_SLOW_DISK : MAX_IN_FLIGHT;
    if (this.#counters.inFlight < limit && flushes.backlog < MAX_UNFLUSHED) return false;
    return this.#counters.peek(counter)?.isInFlight !== true && majorityAlive(this.#environment);
  }

  /** Whether the inbox is so long that all counter messages of a frame are dropped. */
  get isInboxFull(): boolean {
    return this.#turns.backlog >= MAX_INBOX;
  }

  /**
   * Whether to drop a peer's message, which the protocol tolerates. Votes depend only on the local disk. If they were also
   * dropped because of work in flight, overloaded nodes could wait for each other forever.
   */
  drops(counter: string, { type }: CounterMessage): boolean {
    if (type === 'submit') return this.rejects(counter);
    if (this.#turns.flushes.backlog < MAX_UNFLUSHED) return false;
    const writes = type === 'prepare' || type === 'accept' || type === 'chosen' || type === 'learn';
    return writes && this.#counters.peek(counter) === null;
  }
}
