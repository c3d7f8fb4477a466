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
 * Ballots are ordered by round, then by node. Only `node` may propose in its ballot. As in a ZooKeeper zxid,
 * the upper bits of the round are the epoch. The lower 32 bits keep increasing across epochs.
 */
export interface Ballot {
  readonly round: number;
  readonly node: NodeId;
}

const ROUNDS_PER_EPOCH = 2 ** 32;

/** The epoch that this ballot belongs to, which determines its voters. */
export function epochOf({ round }: Ballot): number {
  return Math.floor(round / ROUNDS_PER_EPOCH) + 1;
}

/** The lowest ballot of `epoch`. No node proposes in it; promising it fences off all earlier epochs. */
export function startOf(epoch: number): Ballot {
  return { round: (epoch - 1) * ROUNDS_PER_EPOCH, node: '' };
}

/** The round without its epoch bits, starting at 1. */
export function roundInEpoch({ round }: Ballot): number {
  return round % ROUNDS_PER_EPOCH;
}

/** Returns a round in `epoch` that is above `highest`, the highest ballot seen so far. */
export function nextRound(highest: Ballot | null, epoch: number): number {
  return startOf(epoch).round + (highest === null ? 0 : roundInEpoch(highest)) + 1;
}

/** Identifies a vote: no two different states have the same ballot and slot. */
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
  if (a.round !== b.round) return a.round - b.round;
  return a.node === b.node ? 0 : a.node < b.node ? -1 : 1;
}

/** A comparator for `Array.sort`. Null sorts below every vote. */
export function compareVotes(a: VoteId | null, b: VoteId | null): number {
  if (a === null || b === null) return compareBallots(a?.ballot ?? null, b?.ballot ?? null);
  return compareBallots(a.ballot, b.ballot) || a.slot - b.slot;
}

export function highestBallot(...ballots: (Ballot | null)[]): Ballot | null {
  return ballots.reduce((highest, ballot) => (compareBallots(ballot, highest) > 0 ? ballot : highest), null);
}

export function highestVote<V extends VoteId>(votes: Iterable<V | null>): V | null {
  let highest: V | null = null;
  for (const vote of votes) if (compareVotes(vote, highest) > 0) highest = vote;
  return highest;
}
