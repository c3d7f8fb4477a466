import type { Acceptor } from './acceptor.ts';
import { type Ballot, epochOf, highestBallot, highestVote, type NodeId, startOf } from './ballot.ts';
import { type Effect, persist, send } from './effects.ts';
import { type Environment, isMajority } from './environment.ts';
import type { Message, Register, TypeConfig, VoteOf } from './message.ts';

/** A request that a voter may answer only after it has transferred the register to the current epoch. */
export type Query<T extends TypeConfig> = Message<T> & { readonly type: 'prepare' | 'read' };

/** What a node reports to a peer that is transferring the register. */
export interface PriorVote<T extends TypeConfig> {
  readonly vote: VoteOf<T> | null;
  /** Whether the sender is a voter in this epoch and has already completed its own transfer. */
  readonly isTransferred: boolean;
}

/**
 * Transfers a register to a new epoch (protocol.md, "Membership changes"). Afterward, this node holds a vote
 * at least as high as any vote chosen in an earlier epoch.
 *
 * It queries the voters of both the previous and the current epoch. It needs replies from a majority of the
 * previous voters, or from one current voter that has completed its transfer.
 */
export class Transfer<T extends TypeConfig> {
  readonly #environment: Environment;
  readonly #acceptor: Acceptor<T['state']>;
  readonly #durable: () => Register<T>;
  readonly #isBehindCursor: () => boolean;
  /** Deferred queries: the latest of each type from each node. */
  #queries: readonly (readonly [NodeId, Query<T>])[] = [];
  #replies: Map<NodeId, PriorVote<T>> | null = null;
  #resendAt = 0;

  /** `isBehindCursor` returns whether this epoch's bulk state transfer has already passed this register. */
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

  /** Reads are answered from the durable register, so they also wait for the transfer to be flushed. */
  canAnswer(query: Query<T>): boolean {
    return query.type === 'read' ? this.#isInCurrentEpoch(this.#durable().promise) : this.isDone;
  }

  /** Defers `query` until it can be answered. */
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

  receive(from: NodeId, priorVote: PriorVote<T>): void {
    this.#replies?.set(from, priorVote);
  }

  /** Once enough nodes have replied, adopts the highest vote among the replies. */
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

  /** Removes and returns the deferred queries that can now be answered. */
  takeReady(): (readonly [NodeId, Query<T>])[] {
    const ready = this.#queries.filter(([, query]) => this.canAnswer(query));
    this.#queries = this.#queries.filter((one) => !ready.includes(one));
    return ready;
  }

  tick(): Effect<T>[] {
    if (this.#replies === null || this.#environment.now < this.#resendAt) return [];
    // The bulk state transfer may have passed this register by now, and the previous voters may be gone.
    return this.isDone ? [this.#wake] : this.#ask();
  }

  /** Discards the deferred queries and the replies when the epoch ends. */
  reset(): void {
    this.#queries = [];
    this.#replies = null;
  }

  /** A message to this node, delivered once the register is durable, that resumes the deferred queries. */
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
    // Include nodes that have already replied: they may have completed their transfer since.
    const others = new Set([...before, ...nodes].filter((node) => node !== self));
    return [...others].map((node) => send(node, { type: 'transfer', epoch }));
  }
}
