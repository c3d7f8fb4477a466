import type { Membership } from '../src/cluster/membership.ts';
import { firstMembership } from '../src/cluster/membership.ts';
import type { NodeId } from '../src/paxos/ballot.ts';

/** The membership of `self` in a cluster whose nodes are named by their addresses. */
export function membershipOf(self: NodeId, nodes: readonly NodeId[]): Membership {
  const membership = firstMembership(self, self, nodes);
  const voters = nodes.map((node) => ({ address: node, id: node }));
  return { ...membership, configuration: { ...membership.configuration, voters } };
}

/** The fields of an environment for a cluster whose nodes never changed. */
export const FIRST_EPOCH = {
  epoch: 1,
  leavers: [],
  drained: [],
  before: [],
  gone: [],
  isVoter: true,
} as const;
