import type { NodeId } from '../paxos/ballot.ts';

/** Identifies a node's store and process. Peers remember it, to notice that a node has lost its promises. */
export interface Instance {
  /** Random, drawn when the store was created. */
  readonly identity: string;
  /** How many times the store has been opened, this time included. */
  readonly incarnation: number;
  /** Random, drawn at the start of the process: it tells two copies of a store apart. */
  readonly boot: string;
}

/** An instance with the id of its node. */
export interface NodeInstance extends Instance {
  readonly id: NodeId;
}

/** An instance as a peer remembers it. */
export interface RememberedInstance extends NodeInstance {
  /** The peer knows the changes of the node's chosen votes up to this number. They were durable there. */
  readonly since: number;
  /** The `boot` of a second process that said hello while this one was running. */
  readonly twin?: string | undefined;
}

/**
 * The reason to refuse a node whose data end with change `changes`, while a peer knows a later one; null if there is
 * none. The number of starts alone does not reveal an old copy, since a copy can be started more often.
 */
export function staleness({ since }: RememberedInstance, changes: number): string | null {
  if (since <= changes) return null;
  return `runs on an old copy of its data (the copy ends with change ${changes}, the cluster knows change ${since})`;
}

/**
 * Why a node that runs as `said` must not act as the node that its peers remember as `known`. Null if it may.
 * The reason continues a sentence that begins with the node.
 */
export function checkInstance(
  known: (Instance & Pick<RememberedInstance, 'twin'>) | null,
  claimed: Instance,
): string | null {
  if (known === null) return null;
  if (known.identity !== claimed.identity) {
    return (
      'has lost its store: its data directory was emptied or replaced ' +
      `(it had store ${known.identity}, now it has ${claimed.identity})`
    );
  }
  if (known.twin === claimed.boot)
    return `runs on a copy of the data of a node that is running (store ${claimed.identity})`;
  const isSame = known.incarnation === claimed.incarnation && known.boot === claimed.boot;
  if (isSame || claimed.incarnation > known.incarnation) return null;
  return (
    'runs on an old copy of its data, or another node runs on a copy ' +
    `(this is start ${claimed.incarnation} of store ${claimed.identity}, after start ${known.incarnation})`
  );
}
