import type { Membership } from '../../../src/consensus/cluster/membership.ts';
import { firstMembership } from '../../../src/consensus/cluster/membership.ts';
import type { NodeId } from '../../../src/consensus/paxos/ballot.ts';

/** The membership of `self` in a cluster whose node IDs equal their addresses. */
export function membershipOf(self: NodeId, nodes: readonly NodeId[]): Membership {
  const membership = firstMembership(self, self, nodes);
  const voters = nodes.map((node) => ({ address: node, id: node }));
  return { ...membership, configuration: { ...membership.configuration, voters } };
}

/** The environment fields of a cluster whose membership has never changed. */
export const FIRST_EPOCH = {
  epoch: 1,
  leavers: [],
  drained: [],
  before: [],
  gone: [],
  isVoter: true,
} as const;
