/** The id of a node. It is drawn with the node's store, and never used again for another one. */
export type NodeId = string;

/**
 * An equal string that V8 compares with others of its kind by address, as it does with names of properties. Two
 * UUIDs that arrived on their own take seven times as long, and ballots are compared all the time.
 */
export function interned(node: NodeId): NodeId {
  return Object.keys({ [node]: true })[0] ?? node;
}

/**
 * Ballots are ordered by round, then node. Only `node` proposes in its ballot. The upper bits of a round are
 * the epoch in which it counts, as in a zxid of ZooKeeper. The lower 32 bits go on growing from epoch to epoch.
 */
export interface Ballot {
  readonly round: number;
  readonly node: NodeId;
}

const ROUNDS_PER_EPOCH = 2 ** 32;

/** The epoch whose voters decide in this ballot. */
export function epochOf({ round }: Ballot): number {
  return Math.floor(round / ROUNDS_PER_EPOCH) + 1;
}

/** The first ballot of `epoch`. No node proposes in it. To promise it is to close all earlier epochs. */
export function startOf(epoch: number): Ballot {
  return { round: (epoch - 1) * ROUNDS_PER_EPOCH, node: '' };
}

/** The round within its epoch, from 1 on. */
export function roundInEpoch({ round }: Ballot): number {
  return round % ROUNDS_PER_EPOCH;
}

/** A round of `epoch` above `highest`, the highest ballot seen. */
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

/** Compares as `Array.sort` expects. Null is below every ballot. */
export function compareBallots(a: Ballot | null, b: Ballot | null): number {
  if (a === b) return 0;
  if (a === null) return -1;
  if (b === null) return 1;
  if (a.round !== b.round) return a.round - b.round;
  return a.node === b.node ? 0 : a.node < b.node ? -1 : 1;
}

/** Compares as `Array.sort` expects. Null is below every vote. */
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
