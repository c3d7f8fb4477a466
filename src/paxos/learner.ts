import { NOTIFY_INTERVAL_TICKS } from '../limits.ts';
import { compareVotes, type NodeId, type Vote, type VoteId } from './ballot.ts';
import { type Effect, send } from './effects.ts';
import type { Environment } from './environment.ts';
import type { TypeConfig, VoteOf } from './message.ts';

/** Tracks the highest vote that this node knows to be chosen. That vote never decreases. */
export class Learner<S> {
  chosen: Vote<S> | null;

  constructor(chosen: Vote<S> | null) {
    this.chosen = chosen;
  }

  knows(id: VoteId): boolean {
    return compareVotes(this.chosen, id) >= 0;
  }

  /**
   * Handles a notice that `id` was chosen. The notice carries no state, so the state is known only if `own`,
   * the local acceptor's vote, is exactly that vote. Any other vote, even a higher one, might not be chosen.
   */
  notice(id: VoteId, own: Vote<S> | null): 'known' | 'learned' | 'missing' {
    if (this.knows(id)) return 'known';
    if (own === null || compareVotes(own, id) !== 0) return 'missing';
    this.chosen = own;
    return 'learned';
  }

  /**
   * Records a chosen vote and its state. Returns false if this node already knew that vote or a higher one.
   */
  learn(vote: Vote<S>): boolean {
    if (this.knows(vote)) return false;
    this.chosen = vote;
    return true;
  }
}

/** How a vote was chosen. */
interface Choice {
  /** The nodes that were sent the accept and therefore have its state. */
  readonly asked: readonly NodeId[];
  readonly accepted: readonly NodeId[];
  /** The origins of the commands that this vote includes for the first time. */
  readonly origins: readonly NodeId[];
}

/**
 * Notifies all nodes of the chosen vote (Lamport, Paxos Made Simple, section 2.3).
 *
 * A node that was sent the accept needs only the vote's ID, while the others need the full state. Origins get
 * it right away, so that their clients can read their own writes with `value`. All other nodes get the latest
 * state once every NOTIFY_INTERVAL ticks.
 */
export class DistinguishedLearner<T extends TypeConfig> {
  readonly #environment: Environment;
  /** The nodes that have not been sent the latest chosen vote. */
  #unnotified: readonly NodeId[] = [];
  #notifyAt = 0;

  constructor(environment: Environment) {
    this.#environment = environment;
  }

  /** The tick at which `tick` next has something to send, or null. */
  get alarm(): number | null {
    return this.#unnotified.length === 0 ? null : this.#notifyAt;
  }

  chosen(vote: VoteOf<T>, { asked, accepted, origins }: Choice): Effect<T>[] {
    const { self, nodes, leavers, now } = this.#environment;
    const { ballot, slot } = vote;
    const traceInfo = { type: 'chosen', accepted } as const;
    const effects: Effect<T>[] = [send(self, { type: 'learn', chosen: vote }, undefined, traceInfo)];
    const isDue = now >= this.#notifyAt;
    const unnotified: NodeId[] = [];
    for (const node of leavers.length === 0 ? nodes : [...nodes, ...leavers]) {
      if (node === self) continue;
      if (asked.includes(node)) {
        effects.push(send(node, { type: 'chosen', ballot, slot }));
      } else if (!isDue && !origins.includes(node)) {
        unnotified.push(node);
      } else {
        // Restart the interval only when it has elapsed, so that a busy origin can't starve the other nodes.
        if (isDue) this.#notifyAt = now + NOTIFY_INTERVAL_TICKS;
        // An unreachable node catches up by itself when its link is restored.
        if (this.#environment.isLinked(node))
          effects.push(send(node, { type: 'learn', chosen: vote }, 'lazily'));
      }
    }
    this.#unnotified = unnotified;
    return effects;
  }

  /** `chosen` is the highest chosen vote, which supersedes any that the other nodes missed. */
  tick(chosen: VoteOf<T> | null): Effect<T>[] {
    const { now } = this.#environment;
    if (this.#unnotified.length === 0 || chosen === null || now < this.#notifyAt) return [];
    const unnotified = this.#unnotified.filter((node) => this.#environment.isLinked(node));
    this.#unnotified = [];
    this.#notifyAt = now + NOTIFY_INTERVAL_TICKS;
    return unnotified.map((node) => send(node, { type: 'learn', chosen }, 'lazily'));
  }
}
