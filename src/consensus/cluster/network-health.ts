import type { NodeId } from '../paxos/ballot.ts';
import { type PeerTimeouts, peerTimeouts } from './peer-timeouts.ts';

/** What the transport has measured (docs/internals/protocol.md, "Partial failures"). It affects only timing and who leads. */
export interface NetworkHealth {
  readonly timeouts: PeerTimeouts;
  /** Whether the peer responds to this node much more slowly than a majority does to the best-connected node. */
  isSlow(node: NodeId): boolean;
  /** Whether the node, which may be this one, lacks fast, direct links to a majority, although another node has them. */
  isDegraded(node: NodeId): boolean;
  /** The lowest round trip to the peer in milliseconds, or 0 if it is unknown. Queuing doesn't raise it. */
  distance(node: NodeId): number;
  /** The distance to the farthest peer, even if its link is down, up to MAX_DISTANCE_MS. */
  readonly farthest: number;
  /** Bounds on the milliseconds that one write from each reachable voter would take in all, if this node led. */
  readonly remoteness: { readonly lowest: number; readonly highest: number };
  /** The ticks that a round trip to the peer takes right now. */
  lag(node: NodeId): number;
  /** What the peer has sent in response to messages that are at least this many ticks old has arrived. */
  echoAge(node: NodeId): number;
  /** The lag of the nearest majority, and its sustained value. Both are 0 without a majority. */
  readonly majorityLag: number;
  readonly majorityDelay: number;
  /** The age of the peer's inbox in ticks, and the same for the least busy majority. */
  queuing(node: NodeId): number;
  readonly majorityQueuing: number;
}

export const UNMEASURED: NetworkHealth = {
  timeouts: peerTimeouts(),
  isSlow: () => false,
  isDegraded: () => false,
  distance: () => 0,
  farthest: 0,
  remoteness: { lowest: 0, highest: 0 },
  lag: () => 0,
  echoAge: () => 0,
  majorityLag: 0,
  majorityDelay: 0,
  queuing: () => 0,
  majorityQueuing: 0,
};
