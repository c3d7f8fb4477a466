/** A node's ID. It is generated when the node's store is created and is never reused. */
export type NodeId = string;

/**
 * Interns a string, so that V8 can compare it by address, as it does property names. Comparing two UUIDs that
 * are not interned takes seven times as long, and ballots are compared constantly.
 */
export function interned(node: NodeId): NodeId {
  return Object.keys({ [node]: true })[0] ?? node;
}

/**
 * Ballots are ordered by their fields, in this order. Only `node` may propose in its ballot, and only the voters of
 * `epoch` vote in it. Round 0 is a term ballot, which all registers share. Higher rounds belong to a single register.
 */
export interface Ballot {
  readonly epoch: number;
  readonly term: number;
  readonly round: number;
  readonly node: NodeId;
}

export function isTermBallot({ round }: Ballot): boolean {
  return round === 0;
}

/** The lowest ballot of `epoch`. No node proposes in it; promising it fences off all earlier epochs. */
export function startOf(epoch: number): Ballot {
  return { epoch, term: 0, round: 0, node: '' };
}

/** A per-register ballot of `node` that is above `highest`, the highest ballot seen up to `epoch`. */
export function nextRound(highest: Ballot | null, epoch: number, node: NodeId): Ballot {
  const { term, round } = highest?.epoch === epoch ? highest : startOf(epoch);
  return { epoch, term, round: round + 1, node };
}

/** A term ballot of `node` that is above `highest`, the highest ballot seen up to `epoch`. */
export function nextTerm(highest: Ballot | null, epoch: number, node: NodeId): Ballot {
  return { epoch, term: (highest?.epoch === epoch ? highest.term : 0) + 1, round: 0, node };
}

/**
 * Identifies a vote within its register. The slots of a term ballot come from one sequence for all registers, so an ID
 * can also serve as a commit point.
 */
export interface VoteId {
  readonly ballot: Ballot;
  readonly slot: number;
}

/** A state that an acceptor has accepted. Votes are ordered by ballot, then slot. */
export interface Vote<S> extends VoteId {
  readonly state: S;
}

/** A comparator for `Array.sort`. Null sorts below every ballot. */
export function compareBallots(a: Ballot | null, b: Ballot | null): number {
  if (a === b) return 0;
  if (a === null) return -1;
  if (b === null) return 1;
  const order = a.epoch - b.epoch || a.term - b.term || a.round - b.round;
  return order || (a.node === b.node ? 0 : a.node < b.node ? -1 : 1);
}

/** A comparator for `Array.sort`. Null sorts below every vote. */
export function compareVotes(a: VoteId | null, b: VoteId | null): number {
  if (a === null || b === null) return compareBallots(a?.ballot ?? null, b?.ballot ?? null);
  return compareBallots(a.ballot, b.ballot) || a.slot - b.slot;
}

/** Returns `a` if they are equal. */
export function higherBallot(a: Ballot | null, b: Ballot | null): Ballot | null {
  return compareBallots(b, a) > 0 ? b : a;
}

/** Returns `a` if they have the same ID. */
export function higherVote<V extends VoteId>(a: V | null, b: V | null): V | null {
  return compareVotes(b, a) > 0 ? b : a;
}

export function highestVote<V extends VoteId>(votes: Iterable<V | null>): V | null {
  let highest: V | null = null;
  for (const vote of votes) highest = higherVote(highest, vote);
  return highest;
}

/** Drops the state, so that keeping the ID doesn't keep the state in memory. */
export function voteId({ ballot, slot }: VoteId): VoteId {
  return { ballot, slot };
}
