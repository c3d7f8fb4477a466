/**
 * Ack numbers (docs/internals/protocol.md, "Ack numbers"; Lee et al., Implementing Linearizability at Large Scale and Low
 * Latency, 2015). An origin's ack number says that it no longer waits for any batch with a lower number.
 */

import { present } from '../../base/assert.ts';
import { compareVotes, type NodeId, type VoteId } from '../paxos/ballot.ts';
import { compareNumbers } from '../paxos/message.ts';
import { type ClosedTime, type ClosedTimes, withClosedTime } from './closed-time.ts';
import type { BatchNumber } from './state.ts';

export interface Ack {
  readonly origin: NodeId;
  readonly number: BatchNumber;
}

/**
 * What a node stores with every flush and sends ahead of every message: the highest ack number that it has seen from each
 * origin, what it knows about purged entries, and the closed time. None of them ever decreases.
 */
export interface Acks {
  /** At most one per origin. */
  readonly origins: readonly Ack[];
  /** The latest expiry of any entry whose row was purged, as Unix time in milliseconds. */
  readonly horizon: number;
  /** The highest entry floor of any record that was purged. */
  readonly floor: VoteId | null;
  readonly closed: ClosedTimes;
}

/** Adds nothing when it is merged. */
export const NO_ACKS: Acks = { origins: [], horizon: 0, floor: null, closed: [] };

export function ackOf({ origins }: Acks, origin: NodeId): BatchNumber | null {
  for (const ack of origins) if (ack.origin === origin) return ack.number;
  return null;
}

/** Returns `acks` itself unless `ack` is higher than the one it has. Other origins keep their position and identity. */
export function withAck(acks: Acks, ack: Ack): Acks {
  const { origins, horizon, floor, closed } = acks;
  const at = origins.findIndex(({ origin }) => origin === ack.origin);
  if (at < 0) return { origins: [...origins, ack], horizon, floor, closed };
  const isHigher = compareNumbers(ack.number, present(origins[at], 'an ack').number) > 0;
  return isHigher ? { origins: origins.with(at, ack), horizon, floor, closed } : acks;
}

export function withHorizon(acks: Acks, horizon: number): Acks {
  return horizon > acks.horizon ? { ...acks, horizon } : acks;
}

export function withFloor(acks: Acks, floor: VoteId | null): Acks {
  return compareVotes(floor, acks.floor) > 0 ? { ...acks, floor } : acks;
}

export function withClosed(acks: Acks, added: ClosedTime): Acks {
  const closed = withClosedTime(acks.closed, added);
  return closed === acks.closed ? acks : { ...acks, closed };
}

/** Returns `acks` itself if `received` adds nothing. */
export function mergeAcks(acks: Acks, received: Acks): Acks {
  const { origins, horizon, floor, closed } = received;
  const merged = closed.reduce(withClosed, origins.reduce(withAck, acks));
  return withFloor(withHorizon(merged, horizon), floor);
}
