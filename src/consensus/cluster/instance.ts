import type { NodeId } from '../paxos/ballot.ts';

/** Identifies a node's store and process. Peers remember it, so that they notice if the node loses its promises. */
export interface Instance {
  /** A random ID, generated when the store was created. */
  readonly identity: string;
  /** How many times the store has been opened, including this time. */
  readonly incarnation: number;
  /** A random ID, generated when the process starts. It distinguishes two copies of one store. */
  readonly boot: string;
}

/** An instance together with its node's ID. */
export interface NodeInstance extends Instance {
  readonly id: NodeId;
}

/** An instance as a peer remembers it. */
export interface RememberedInstance extends NodeInstance {
  /** The node has reported this store position to the peer, so that many writes were durable on the node. */
  readonly position: number;
  /** The `boot` of a clone: a second process that tried to connect while this one was running. */
  readonly clone?: string | undefined;
}

/**
 * Returns a reason to reject a node whose store is at position `own` although a peer has seen a later one, or
 * null. The incarnation alone doesn't reveal an old copy, because the copy may have been restarted more often.
 */
export function staleness({ position }: RememberedInstance, own: number): string | null {
  if (position <= own) return null;
  return `runs on an old copy of its data (the copy ends at write ${own}, but the cluster has seen write ${position})`;
}

/**
 * Returns why the instance `claimed` must not act as the node that its peers remember as `known`, or null if it may.
 * The caller prefixes the reason with the node's address.
 */
export function checkInstance(
  known: (Instance & Pick<RememberedInstance, 'clone'>) | null,
  claimed: Instance,
): string | null {
  if (known === null) return null;
  if (known.identity !== claimed.identity) return lostStore(known.identity, claimed.identity);
  if (known.clone === claimed.boot)
    return `runs on a copy of a running node's data (store ${claimed.identity})`;
  const isSame = known.incarnation === claimed.incarnation && known.boot === claimed.boot;
  if (isSame || claimed.incarnation > known.incarnation) return null;
  return (
    'runs on an old copy of its data, or another node runs on a copy ' +
    `(store ${claimed.identity} is at incarnation ${claimed.incarnation}, but the cluster has already seen incarnation ${known.incarnation})`
  );
}

export function lostStore(had: string, has: string): string {
  return `has lost its store: its data directory was emptied or replaced (it had store ${had}, now it has ${has})`;
}
