import { type Ballot, higherBallot, higherVote, highestVote, type NodeId, startOf } from './ballot.ts';
import { type Environment, isMajority } from './environment.ts';
import type { Message, Register, TypeConfig, VoteOf } from './message.ts';

/** A request that a voter may answer only after it has transferred the register to the current epoch. */
export type Query<T extends TypeConfig> = Message<T> & { readonly type: 'prepare' | 'read' };

/** What a node reports to a peer that is transferring the register, besides its effective chosen vote. */
export interface PriorVote<T extends TypeConfig> {
  readonly vote: VoteOf<T> | null;
  /** Whether the sender is a voter in this epoch and has already completed its own transfer. */
  readonly isTransferred: boolean;
}

/**
 * Transfers one register to a new epoch, while the node's commit point is still in an earlier one (docs/internals/protocol.md,
 * "Membership changes"). Afterward, this node holds or has learned a vote at least as high as any that was chosen in
 * an earlier epoch.
 *
 * It queries the voters of both the previous and the current epoch. It needs replies from a majority of the
 * previous voters, or from one current voter that has completed its transfer.
 */
export class Transfer<T extends TypeConfig> {
  /** Deferred queries: the latest of each type from each node. */
  queries: readonly (readonly [NodeId, Query<T>])[] = [];
  /** The tick at which to query the voters, for the first time or again. */
  resendAt = 0;
  readonly #replies = new Map<NodeId, PriorVote<T>>();

  defer(from: NodeId, query: Query<T>): void {
    const at = this.queries.findIndex(([node, { type }]) => node === from && type === query.type);
    this.queries = this.queries.toSpliced(at < 0 ? Infinity : at, 1, [from, query]);
  }

  /** The caller must already have learned the chosen vote in the reply. */
  receive(from: NodeId, priorVote: PriorVote<T>): void {
    this.#replies.set(from, priorVote);
  }

  /** Returns `register` with the highest vote among the replies, or null until enough nodes have replied. */
  complete(register: Register<T>, { self, before, epoch }: Environment): Register<T> | null {
    const replies = [...this.#replies.values()];
    const isEnough =
      replies.some(({ isTransferred }) => isTransferred) ||
      isMajority(before, [self, ...this.#replies.keys()]);
    if (!isEnough) return null;
    const vote = higherVote(register.vote, highestVote(replies.map((reply) => reply.vote)));
    const floor: Ballot | null = higherBallot(startOf(epoch), vote?.ballot ?? null);
    return { promise: higherBallot(register.promise, floor), vote, chosen: register.chosen };
  }
}
