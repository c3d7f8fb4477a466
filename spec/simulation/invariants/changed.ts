import { type Membership, membersOf } from '../../../src/cluster/membership.ts';
import { compareVotes } from '../../../src/paxos/ballot.ts';
import type { Cluster } from '../cluster.ts';

/**
 * After a change, all voters are in the latest epoch and have carried all counters over, and no other change is half
 * decided. The removed nodes have ended, and a majority knows that they have drained. Returns the first violation, or
 * null.
 */
export function unchanged(cluster: Cluster): string | null {
  const { voters, epoch } = cluster;
  for (const { node, life, isWiped, hasLeft } of cluster.hosts) {
    if (isWiped) continue;
    const members = life?.core.members;
    if (!voters.includes(node)) {
      if (members !== undefined && !isOutOfReach(cluster, members.membership))
        return `${node} was removed, but still runs`;
      const aware = voters.filter((voter) => isAware(cluster, voter, node));
      if (hasLeft && 2 * aware.length <= voters.length) return `no majority knows that ${node} has drained`;
      continue;
    }
    if (members === undefined) return `${node} is a voter of epoch ${epoch}, but does not run`;
    const { configuration, next } = members.membership;
    if (configuration.epoch !== epoch)
      return `${node} is in epoch ${configuration.epoch}, the others are in ${epoch}`;
    if (!members.isCaughtUp) return `${node} has not carried all counters over`;
    // A later ballot may have decided that nothing changes: it did not hear of that vote.
    if (next.vote !== null && next.vote.state !== null && compareVotes(next.vote, next.chosen) > 0)
      return `${node} has voted for a change that is not decided`;
  }
  return null;
}

/** Whether `voter` knows that nothing of `node` is left to count. One that has lost its disk is as good as any other here. */
function isAware(cluster: Cluster, voter: string, node: string): boolean {
  const { life, isWiped } = cluster.host(voter);
  const membership = life?.core.members.membership;
  if (isWiped || membership === undefined) return true;
  return membership.drained.includes(node) || membership.configuration.gone.includes(node);
}

/**
 * The cluster needs nothing more of the node and has dropped its address, and all nodes that it knows were removed while it
 * was down. No message can tell it to end: the operator stops it (docs/operations.md, "Remove a node").
 */
function isOutOfReach({ hosts, voters }: Cluster, membership: Membership): boolean {
  const known = Object.values(membersOf(membership)).flat();
  const latest = [...hosts].find(({ node }) => voters.includes(node))?.life?.core.members.membership
    .configuration;
  const isDropped =
    latest?.gone.includes(membership.self) === true &&
    !latest.before.some(({ id }) => id === membership.self);
  return isDropped && !known.some(({ name }) => voters.includes(name));
}
