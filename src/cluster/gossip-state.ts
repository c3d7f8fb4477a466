import type { NodeId } from '../paxos/ballot.ts';
import { type Moves, type Stores, withStore } from './configuration.ts';

/** Facts that nodes exchange beside the configuration. Facts are only ever added, and hold in every epoch. */
export interface GossipState {
  readonly stores: Stores;
  readonly moves: Moves;
  /** Removed nodes that have said that all their increments are counted. */
  readonly drained: readonly NodeId[];
}

export const NO_GOSSIP: GossipState = { stores: {}, moves: {}, drained: [] };

/** Merges `told` into `known`. Returns null if `told` has nothing new. */
export function mergeGossip(known: GossipState, received: GossipState): GossipState | null {
  let { stores, moves } = known;
  for (const [address, ids] of Object.entries(received.stores))
    for (const id of ids) stores = withStore(stores, address, id) ?? stores;
  for (const [node, move] of Object.entries(received.moves)) {
    const former = moves[node];
    if (former === undefined || move.incarnation > former.incarnation) moves = { ...moves, [node]: move };
  }
  const drained = received.drained.filter((node) => !known.drained.includes(node));
  if (stores === known.stores && moves === known.moves && drained.length === 0) return null;
  return { stores, moves, drained: [...known.drained, ...drained] };
}
