import type { ClusterTime } from '../cluster/clocks.ts';
import { type CounterState, hasTtl } from '../counter/state.ts';
import { MAX_CONCURRENT_REPAIRS } from '../limits.ts';
import type { Vote } from '../paxos/ballot.ts';
import type { Engine } from './engine.ts';
import type { Done } from './requests.ts';

/** Serves local reads (GET …/value), which normally involve no other node. */
export class Values {
  readonly #engine: Engine;
  readonly #clock: ClusterTime;
  readonly #readConsistent: (counter: string, done: Done) => void;
  #repairsInFlight = 0;

  /** `read` performs a linearizable read. */
  constructor(engine: Engine, clock: ClusterTime, read: (counter: string, done: Done) => void) {
    this.#engine = engine;
    this.#clock = clock;
    this.#readConsistent = read;
  }

  /**
   * Returns the durable chosen vote, so that reads never go back in time, even across a crash. A newer chosen vote is
   * flushed first, so that a client sees its own acknowledged increment. If the vote may be stale, read repair
   * refreshes it for later clients.
   */
  read(counter: string, done: Done): void {
    const engine = this.#engine;
    const { environment } = engine;
    // A removed node no longer receives updates. The linearizable read rejects the request and lists the voters.
    if (
      environment.epoch > 1 &&
      (!environment.isVoter || engine.attempt(() => this.#isUnknown(counter)) === true)
    ) {
      // The vote that this read finds must also be flushed before it is returned.
      this.#readConsistent(counter, (reply) =>
        reply.type === 'read' ? this.#readDurable(counter, done) : done(reply),
      );
    } else this.#readDurable(counter, done);
  }

  #readDurable(counter: string, done: Done): void {
    const engine = this.#engine;
    const { cache, tracing } = engine;
    // Read the clock before waiting for a flush, during which the TTL may be renewed.
    const { now: time, isSet } = this.#clock;
    const respond = (vote: Vote<CounterState> | null) => {
      // Right after startup, the only time available is the local wall clock, which may be wrong.
      if (!isSet && hasTtl(vote?.state)) return this.#readConsistent(counter, done);
      tracing?.shown(counter, vote);
      done({ type: 'read', vote, time, isSynchronized: isSet, unresponsive: [], began: null });
    };
    const isAdopting = cache.isAdopting(counter);
    const entry = isAdopting ? engine.attempt(() => engine.load(counter)) : cache.peek(counter);
    if (entry === null) {
      // A register that is being adopted isn't durable yet, so it must not be returned.
      const stored = isAdopting ? null : engine.attempt(() => cache.load(counter));
      if (stored !== null) {
        respond(stored.register.chosen);
        this.#repair(counter);
      } else if (engine.failure !== null) done({ type: 'failed', error: engine.failure });
      return;
    }
    this.#repair(counter);
    const read = () => {
      const { chosen } = entry.durable.register;
      const isLost = engine.failure !== null && chosen === null && entry.counter.chosen !== null;
      // The store failed before the first chosen vote was written, so returning 0 would be wrong.
      if (isLost) done({ type: 'failed', error: engine.failure });
      else respond(chosen);
    };
    const isDurable = engine.failure !== null || entry.counter.chosen === entry.durable.register.chosen;
    if (!isDurable) engine.groupCommit.flushNow(entry);
    if (isDurable || !engine.groupCommit.hold(entry, { show: read })) read();
    else engine.schedule();
  }

  /** Starts a read round in the background if the value may be stale ("read repair": DeCandia et al., Dynamo, 2007). */
  #repair(counter: string): void {
    const { cache } = this.#engine;
    if (this.#repairsInFlight >= MAX_CONCURRENT_REPAIRS || !cache.isInDoubt(counter)) return;
    this.#repairsInFlight += 1;
    this.#readConsistent(counter, ({ type }) => {
      this.#repairsInFlight -= 1;
      if (type === 'read') cache.confirm(cache.peek(counter));
    });
  }

  /**
   * Whether this node knows no chosen vote although an earlier epoch may have chosen one. If so, it must ask its
   * peers.
   */
  #isUnknown(counter: string): boolean {
    const { cache, failure } = this.#engine;
    // A failed store will never persist the chosen vote that a local read would wait for.
    const isWritten = cache.peek(counter)?.durable.register.chosen !== null && !cache.isAdopting(counter);
    if (failure !== null && !isWritten) return true;
    if (cache.chosen(counter) !== null) return false;
    return !cache.isTransferred(counter) || cache.register(counter).vote !== null;
  }
}
