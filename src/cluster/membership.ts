import type { NodeId } from '../paxos/ballot.ts';
import { EMPTY_REGISTER, type Register } from '../paxos/message.ts';
import {
  type Address,
  type Configuration,
  firstConfiguration,
  idOf,
  type Member,
  type Moves,
  nameOf,
  type Stores,
  withStore,
} from './configuration.ts';
import type { ConfigurationTypes } from './configuration-register.ts';
import type { Instance } from './instance.ts';

/** What this node remembers of a peer. */
export interface PeerMemory extends Instance {
  /** This node knows all changes of the peer's chosen votes up to this number. */
  readonly since: number;
}

/** The durable data of a node that belong to no counter. */
export interface Membership extends GossipState {
  readonly self: NodeId;
  /** Where this node is reached now. */
  readonly address: Address;
  /** The address at which this node was listed first. Peers tell by it whether another store was there before. */
  readonly initialAddress: Address;
  /** The first list of the cluster. It tells clusters apart. */
  readonly cluster: readonly Address[];
  readonly configuration: Configuration;
  /** The register in which the voters of this epoch decide on the next configuration. */
  readonly next: Register<ConfigurationTypes>;
  /** This node has carried over all counters up to this name, in byte order. Null: all of them. */
  readonly cursor: string | null;
  readonly peers: Readonly<Record<NodeId, PeerMemory>>;
  /** This node was removed, and all its increments are counted. It has nothing to do any more. */
  readonly hasLeft: boolean;
}

/** The membership of a node that was just given its first list. */
export function firstMembership(self: NodeId, address: Address, addresses: readonly Address[]): Membership {
  const configuration = firstConfiguration(addresses);
  return {
    self,
    address,
    initialAddress: address,
    cluster: addresses,
    configuration,
    ...NO_GOSSIP,
    stores: { [address]: [self] },
    next: EMPTY_REGISTER,
    cursor: null,
    peers: {},
    hasLeft: false,
  };
}

/** The state of the cluster, as its nodes tell it to a new node. */
export type ClusterState = GossipState & Pick<Membership, 'cluster' | 'configuration'>;

/** The membership of a node that another one has told of the cluster. It has no counters yet. */
export function invited(self: NodeId, address: Address, state: ClusterState): Membership {
  const { cluster, configuration, stores, moves, drained } = state;
  const cursor = configuration.epoch === 1 ? null : '';
  return {
    self,
    address,
    initialAddress: address,
    cluster,
    configuration,
    stores,
    moves,
    drained,
    next: EMPTY_REGISTER,
    cursor,
    peers: {},
    hasLeft: false,
  };
}

/** The membership of a node that is reached at `address` since its start with that `incarnation`. */
export function relocated(membership: Membership, address: Address, incarnation: number): Membership {
  if (membership.address === address) return membership;
  const moves = { ...membership.moves, [membership.self]: { address, incarnation } };
  return { ...membership, address, moves };
}

/** A member of the present configuration as it is known now. */
export interface KnownNode {
  readonly name: NodeId;
  /** Null if no node was heard of at its address, or more than one. */
  readonly id: NodeId | null;
  /** Where it is reached. */
  readonly address: Address;
  /** Where it was listed. */
  readonly listed: Address;
}

/** The members of the present configuration, each where it is reached now. */
export function membersOf({
  configuration,
  stores,
  moves,
}: Pick<Membership, 'configuration' | 'stores' | 'moves'>) {
  const known = (member: Member): KnownNode => {
    const name = nameOf(member, stores);
    const address = moves[name]?.address ?? member.address;
    return { name, id: idOf(member, stores), address, listed: member.address };
  };
  const { voters, leavers, before } = configuration;
  return { voters: voters.map(known), leavers: leavers.map(known), before: before.map(known) };
}

export function memberNamed(membership: Membership, name: NodeId): KnownNode | null {
  const { voters, leavers, before } = membersOf(membership);
  return [...voters, ...leavers, ...before].find((member) => member.name === name) ?? null;
}

/** The addresses that a node keeps links to: voters, leavers, and the voters of the epoch before. */
export function addressesOf(membership: Membership): readonly Address[] {
  const { voters, leavers, before } = membersOf(membership);
  return [...new Set([...voters, ...leavers, ...before].map(({ address }) => address))];
}

/**
 * The name of the node that a hello to `address` is about: `id`, if the cluster knows that id. Returns null if `id` is
 * null and several nodes belong to the address, because the first one lost its disk.
 */
export function nameAt(membership: Membership, address: Address, id: NodeId | null): NodeId | null {
  if (id !== null && (memberNamed(membership, id) !== null || membership.configuration.gone.includes(id)))
    return id;
  const { voters, leavers, before } = membersOf(membership);
  const members = [...leavers, ...before, ...voters].filter((member) => member.address === address);
  const names = new Set(members.map(({ name }) => name));
  return id === null && names.size > 1 ? null : ([...names].at(-1) ?? address);
}

/** Whether `news` is of the cluster of this node: it has the same first list, and knows this node or awaits it. */
export function isOwnCluster({ self, initialAddress, cluster }: Membership, state: ClusterState): boolean {
  if (cluster.length !== state.cluster.length || !cluster.every((one) => state.cluster.includes(one)))
    return false;
  const { voters, leavers, before } = membersOf(state);
  const isAwaited = (name: NodeId) => name === initialAddress && state.stores[initialAddress] === undefined;
  const names = [...voters, ...leavers, ...before].map(({ name }) => name);
  return [...names, ...state.configuration.gone].some((name) => name === self || isAwaited(name));
}

/** Whether a node never knew a majority of its first list. Then no increment was counted with its help. */
export function neverHadMajority({ configuration, stores }: Membership): boolean {
  const met = Object.values(stores).filter((ids) => ids.length > 0).length;
  return configuration.epoch === 1 && 2 * met <= configuration.voters.length;
}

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

/** Why the nodes of the cluster ask a removed machine to stay away. */
export const REMOVED =
  'was removed from the cluster; to use this machine again, start it with an empty data directory';

/** A node as it introduces itself. */
interface PeerIdentity {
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
  { id, from, initialAddress }: PeerIdentity,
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
