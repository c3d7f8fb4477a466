import { NOTIFY_INTERVAL_TICKS } from '../limits.ts';
import { compareVotes, type NodeId, type Vote, type VoteId } from './ballot.ts';
import { type Effect, send } from './effects.ts';
import type { Environment } from './environment.ts';
import type { TypeConfig, VoteOf } from './message.ts';

/** Keeps the highest vote that this node knows to be chosen. It never goes down. */
export class Learner<S> {
  chosen: Vote<S> | null;

  constructor(chosen: Vote<S> | null) {
    this.chosen = chosen;
  }

  knows(id: VoteId): boolean {
    return compareVotes(this.chosen, id) >= 0;
  }

  /**
   * Handles the news that `id` is chosen. If `own`, the acceptor's vote, is exactly that vote, its state is
   * known. Otherwise the state is missing: another vote, even a higher one, need not be chosen.
   */
  notice(id: VoteId, own: Vote<S> | null): 'known' | 'learned' | 'missing' {
    if (this.knows(id)) return 'known';
    if (own === null || compareVotes(own, id) !== 0) return 'missing';
    this.chosen = own;
    return 'learned';
  }

  /** Takes a chosen vote with its state. Returns false if this node knew it, or a higher one. */
  learn(vote: Vote<S>): boolean {
    if (this.knows(vote)) return false;
    this.chosen = vote;
    return true;
  }
}

/** How a vote was chosen. */
interface Choice {
  /** The nodes that got the accept, and so its state. */
  readonly asked: readonly NodeId[];
  readonly accepted: readonly NodeId[];
  /** The nodes with commands that this vote counts for the first time. */
  readonly origins: readonly NodeId[];
}

/**
 * Tells all nodes which vote is chosen (Lamport, Paxos Made Simple, section 2.3).
 *
 * A node that got the accept needs only the vote's identifier. The others need the state. An origin gets it
 * at once, so that its clients see their increments in `value`. The rest get the latest state every
 * NOTIFY_INTERVAL_TICKS ticks.
 */
export class DistinguishedLearner<T extends TypeConfig> {
  readonly #environment: Environment;
  /** The nodes that have not been told the latest chosen vote. */
  #unnotified: readonly NodeId[] = [];
  #notifyAt = 0;

  constructor(environment: Environment) {
    this.#environment = environment;
  }

  /** The tick at which `tick` has something to send; null if it has nothing. */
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
        // Only a message that was due starts a new pause: a busy origin must not delay the other nodes.
        if (isDue) this.#notifyAt = now + NOTIFY_INTERVAL_TICKS;
        // A node that cannot be reached now asks for the changes when its link is back.
        if (this.#environment.isLinked(node))
          effects.push(send(node, { type: 'learn', chosen: vote }, 'lazily'));
      }
    }
    this.#unnotified = unnotified;
    return effects;
  }

  /** `chosen` is the highest chosen vote, and so replaces all that the other nodes have missed. */
  tick(chosen: VoteOf<T> | null): Effect<T>[] {
    const { now } = this.#environment;
    if (this.#unnotified.length === 0 || chosen === null || now < this.#notifyAt) return [];
    const unnotified = this.#unnotified.filter((node) => this.#environment.isLinked(node));
    this.#unnotified = [];
    this.#notifyAt = now + NOTIFY_INTERVAL_TICKS;
    return unnotified.map((node) => send(node, { type: 'learn', chosen }, 'lazily'));
  }
}
