import type { ClusterTime } from '../cluster/clocks.ts';
import { type CounterState, hasTtl } from '../counter/state.ts';
import type { Vote } from '../paxos/ballot.ts';
import type { Environment } from '../paxos/environment.ts';
import type { Cache } from './cache.ts';
import type { Engine, EngineTracer } from './engine.ts';
import { Repairs } from './repairs.ts';
import type { Done } from './requests.ts';

interface ValuesOptions {
  readonly environment: Pick<Environment, 'epoch'> & { readonly isVoter: boolean };
  readonly clock: ClusterTime;
  readonly cache: Cache;
  readonly engine: Engine;
  readonly tracing: EngineTracer | undefined;
  /** Reads the counter consistently. */
  readonly read: (counter: string, done: Done) => void;
}

/** Answers `value` from this node alone. */
export class Values {
  readonly #options: ValuesOptions;
  readonly #repairs: Repairs;

  constructor(options: ValuesOptions) {
    this.#options = options;
    this.#repairs = new Repairs(options.cache, options.read);
  }

  /**
   * Answers the value of the durable chosen vote, so it never goes down. A newer chosen vote is flushed
   * first, so that a client sees the increment for which it got a 200. If the chosen vote may be old, a read
   * round refreshes it for later clients.
   */
  show(counter: string, done: Done): void {
    const { environment, engine, read } = this.#options;
    // A removed node hears of no increments any more. The read refuses, and names the voters.
    if (
      environment.epoch > 1 &&
      (!environment.isVoter || engine.attempt(() => this.#isUnknown(counter)) === true)
    ) {
      // The vote that the read has found is flushed first, too.
      read(counter, (reply) => (reply.type === 'read' ? this.#showKnown(counter, done) : done(reply)));
    } else this.#showKnown(counter, done);
  }

  #showKnown(counter: string, done: Done): void {
    const { clock, cache, engine, tracing, read } = this.#options;
    // Taken before any wait for a flush, during which the TTL may be renewed.
    const { now: time, isSet } = clock;
    const respond = (vote: Vote<CounterState> | null) => {
      // Right after a start there is only the local wall clock, which may be wrong.
      if (!isSet && hasTtl(vote?.state)) return read(counter, done);
      tracing?.shown(counter, vote);
      done({ type: 'read', vote, time, isSynchronized: isSet, unheard: [], began: null });
    };
    const isAdopting = cache.isAdopting(counter);
    const entry = isAdopting ? engine.attempt(() => engine.load(counter)) : cache.peek(counter);
    if (entry === null) {
      // The register of a page that is being stored is not durable, so it must not be shown.
      const stored = isAdopting ? null : engine.attempt(() => cache.load(counter));
      if (stored !== null) {
        respond(stored.register.chosen);
        this.#repairs.shown(counter);
      } else if (engine.failure !== null) done({ type: 'failed', error: engine.failure });
      return;
    }
    this.#repairs.shown(counter);
    const show = () => {
      const { chosen } = entry.durable.register;
      const isLost = engine.failure !== null && chosen === null && entry.counter.chosen !== null;
      // The store failed before it had the first chosen vote. To answer 0 would be wrong.
      if (isLost) done({ type: 'failed', error: engine.failure });
      else respond(chosen);
    };
    const isDurable = engine.failure !== null || entry.counter.chosen === entry.durable.register.chosen;
    if (!isDurable) engine.groupCommit.flushNow(entry);
    if (isDurable || !engine.groupCommit.hold(entry, { show })) show();
    else engine.schedule();
  }

  /** Whether a vote of an earlier epoch may be chosen, though this node knows no chosen one: then it has to ask. */
  #isUnknown(counter: string): boolean {
    const { cache, engine } = this.#options;
    // A store that has failed will not get the chosen vote that `value` would wait for.
    const isWritten = cache.peek(counter)?.durable.register.chosen !== null && !cache.isAdopting(counter);
    if (engine.failure !== null && !isWritten) return true;
    if (cache.chosen(counter) !== null) return false;
    return !cache.isTransferred(counter) || cache.register(counter).vote !== null;
  }
}
