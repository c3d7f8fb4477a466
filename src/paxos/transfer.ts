import type { Acceptor } from './acceptor.ts';
import { type Ballot, epochOf, highestBallot, highestVote, type NodeId, startOf } from './ballot.ts';
import { type Effect, persist, send } from './effects.ts';
import { type Environment, isMajority } from './environment.ts';
import type { Message, Register, TypeConfig, VoteOf } from './message.ts';

/** A message that a voter answers only once it has carried the register over. */
export type Query<T extends TypeConfig> = Message<T> & { readonly type: 'prepare' | 'read' };

/** A node's answer to a node that carries the register over. */
export interface PriorVote<T extends TypeConfig> {
  readonly vote: VoteOf<T> | null;
  /** The node is a voter of this epoch, and has carried the register over itself. */
  readonly isTransferred: boolean;
}

/**
 * Carries a register over into a new epoch (docs/protocol.md, "Carrying over"). From then on this node holds a
 * vote at least as high as all that was chosen in earlier epochs. It asks the voters of the epoch before and
 * those of this one. A majority of the former is enough, and so is one of the latter that is done.
 */
export class Transfer<T extends TypeConfig> {
  readonly #environment: Environment;
  readonly #acceptor: Acceptor<T['state']>;
  readonly #durable: () => Register<T>;
  readonly #isBehindCursor: () => boolean;
  /** The latest query of each node and type. */
  #queries: readonly (readonly [NodeId, Query<T>])[] = [];
  #replies: Map<NodeId, PriorVote<T>> | null = null;
  #resendAt = 0;

  /** `isBehindCursor`: whether this node has gone through all registers up to this one in this epoch. */
  constructor(
    environment: Environment,
    acceptor: Acceptor<T['state']>,
    durable: () => Register<T>,
    isBehindCursor: () => boolean,
  ) {
    this.#environment = environment;
    this.#acceptor = acceptor;
    this.#durable = durable;
    this.#isBehindCursor = isBehindCursor;
  }

  get isDone(): boolean {
    return this.#isInCurrentEpoch(this.#acceptor.promise);
  }

  get alarm(): number | null {
    return this.#replies === null ? null : this.#resendAt;
  }

  get priorVote(): PriorVote<T> {
    return { vote: this.#acceptor.vote, isTransferred: this.#environment.isVoter && this.isDone };
  }

  /** Whether this node can answer `query` now. A read is answered from the durable register. */
  canAnswer(query: Query<T>): boolean {
    return query.type === 'read' ? this.#isInCurrentEpoch(this.#durable().promise) : this.isDone;
  }

  /** Keeps `query` until it can be answered. */
  wait(from: NodeId, query: Query<T>): Effect<T>[] {
    const at = this.#queries.findIndex(([node, { type }]) => node === from && type === query.type);
    this.#queries = this.#queries.toSpliced(at < 0 ? Infinity : at, 1, [from, query]);
    return this.isDone ? [this.#wake] : this.begin();
  }

  begin(): Effect<T>[] {
    if (this.#replies !== null) return [];
    const { self, before } = this.#environment;
    this.#replies = new Map();
    if (before.includes(self)) this.#replies.set(self, this.priorVote);
    return this.#ask();
  }

  /** Notes the answer of `from`. */
  receive(from: NodeId, priorVote: PriorVote<T>): void {
    this.#replies?.set(from, priorVote);
  }

  /** Takes the highest vote heard, if that is enough. */
  tryComplete(): Effect<T>[] {
    const replies = this.#replies;
    const { before, epoch } = this.#environment;
    if (replies === null || this.isDone) {
      this.#replies = null;
      return [];
    }
    const isEnough =
      [...replies.values()].some(({ isTransferred }) => isTransferred) ||
      isMajority(before, [...replies.keys()]);
    if (!isEnough) return [];
    this.#replies = null;
    const vote = highestVote([
      this.#acceptor.vote,
      ...[...replies.values()].map((priorVote) => priorVote.vote),
    ]);
    this.#acceptor.vote = vote;
    this.#acceptor.promise = highestBallot(this.#acceptor.promise, startOf(epoch), vote?.ballot ?? null);
    return [persist('register', 'now'), this.#wake];
  }

  /** Removes and returns the queries that can be answered now. */
  takeReady(): (readonly [NodeId, Query<T>])[] {
    const ready = this.#queries.filter(([, query]) => this.canAnswer(query));
    this.#queries = this.#queries.filter((one) => !ready.includes(one));
    return ready;
  }

  tick(): Effect<T>[] {
    if (this.#replies === null || this.#environment.now < this.#resendAt) return [];
    // The node may have gone through all registers meanwhile. The others may have ended since.
    return this.isDone ? [this.#wake] : this.#ask();
  }

  /** The epoch ends, and with it all queries. */
  reset(): void {
    this.#queries = [];
    this.#replies = null;
  }

  /** Comes back to this node when the register is durable. */
  get #wake(): Effect<T> {
    const { self, epoch } = this.#environment;
    return send(self, { type: 'transferReply', epoch, chosen: null, ...this.priorVote });
  }

  #isInCurrentEpoch(promise: Ballot | null): boolean {
    const { epoch } = this.#environment;
    return epoch === 1 || (promise !== null && epochOf(promise) === epoch) || this.#isBehindCursor();
  }

  #ask(): Effect<T>[] {
    const { self, before, nodes, epoch, now, adaptiveTimeout } = this.#environment;
    this.#resendAt = now + adaptiveTimeout;
    // Also asks the nodes that have answered: they may have carried the register over since.
    const others = new Set([...before, ...nodes].filter((node) => node !== self));
    return [...others].map((node) => send(node, { type: 'transfer', epoch }));
  }
}
