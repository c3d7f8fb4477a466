import type { NodeId } from '../paxos/ballot.ts';
import type { Address } from './configuration.ts';
import { type Membership, membersOf } from './membership.ts';

/** Why the nodes of the cluster ask a removed machine to stay away. */
export const REMOVED =
  'was removed from the cluster; to use this machine again, start it with an empty data directory';

/** A node as it introduces itself. */
interface Speaker {
  readonly id: NodeId;
  /** Where it is reached. */
  readonly from: Address;
  /** Where it was listed first. */
  readonly initialAddress: Address;
}

/**
 * Why a node does not belong to the cluster although it says so. Null if it may belong. The reason continues a
 * sentence that begins with its address. In the first epoch nodes are compared by the address at which they took the
 * list, wherever they are now (spec/tla/membership, Moved.tla). Later the configuration has their ids.
 */
export function checkMembership(
  membership: Membership,
  { id, from, initialAddress }: Speaker,
): string | null {
  const { configuration, stores } = membership;
  if (configuration.epoch === 1) {
    const others = (stores[initialAddress] ?? []).filter((store) => store !== id);
    return others.length === 0 ? null : lost(others.join(' and '), id);
  }
  const { voters, leavers, before } = membersOf(membership);
  if ([...voters, ...leavers, ...before].some(({ name }) => name === id)) return null;
  // Checked only after the lists of members: the voters may need the votes of a former voter, even a forgotten one.
  if (configuration.gone.includes(id)) return REMOVED;
  const known = voters.find(({ address, listed }) => address === from || listed === from);
  return known === undefined ? null : lost(known.name, id);
}

function lost(had: string, has: NodeId): string {
  return (
    'has lost its store: its data directory was emptied or replaced ' +
    `(it had store ${had}, now it has ${has})`
  );
}
