/** The numbered configurations of a cluster (docs/internals/protocol.md, "Membership changes"). */
import { interned, type NodeId } from '../paxos/ballot.ts';
import type { RegisterMachine } from '../paxos/environment.ts';

/** A node's network address, as listed in POST /config: `10.0.0.1` or `10.0.0.1:7778`. */
export type Address = string;

/** A node in a configuration. */
export interface Member {
  readonly address: Address;
  /** Null in the first configuration, which is a list of addresses posted before any IDs are known. */
  readonly id: NodeId | null;
}

/** The nodes of one epoch. Each epoch's voters choose exactly one next configuration. */
export interface Configuration {
  readonly epoch: number;
  /** The acceptors, sorted by address. */
  readonly voters: readonly Member[];
  /** Removed nodes that may still have pending increments. */
  readonly leavers: readonly Member[];
  /** Removed nodes whose increments have all been committed, or that the operator has told the cluster to forget. */
  readonly gone: readonly NodeId[];
  /** The voters of the previous epoch. */
  readonly before: readonly Member[];
}

/** For each address in the bootstrap list, the IDs of all nodes known to have bootstrapped there. */
export type Stores = Readonly<Record<Address, readonly NodeId[]>>;

/** The current addresses of nodes that have moved since they were listed. The highest incarnation wins. */
export type Moves = Readonly<Record<NodeId, { readonly address: Address; readonly incarnation: number }>>;

/** A configuration as the Paxos roles see it, with IDs instead of addresses. */
export interface View {
  readonly epoch: number;
  readonly self: NodeId;
  readonly nodes: readonly NodeId[];
  readonly leavers: readonly NodeId[];
  readonly drained?: readonly NodeId[];
  readonly before: readonly NodeId[];
  readonly gone: readonly NodeId[];
}

export function firstConfiguration(addresses: readonly Address[]): Configuration {
  const voters = addresses.toSorted().map((address) => ({ address, id: null }));
  return { epoch: 1, voters, leavers: [], gone: [], before: [] };
}

/** A member's ID: the configured one, or else that of the only node known at its address. Null if there is neither. */
export function idOf({ address, id }: Member, stores: Stores): NodeId | null {
  const [store, ...others] = stores[address] ?? [];
  return id ?? (store === undefined || others.length > 0 ? null : store);
}

/**
 * Like `idOf`, but falls back to the address as a placeholder. No node has that ID, so it never counts toward a
 * quorum.
 */
export function nameOf(member: Member, stores: Stores): NodeId {
  return idOf(member, stores) ?? member.address;
}

export function viewOf(
  self: NodeId,
  configuration: Configuration,
  stores: Stores,
  drained: readonly NodeId[] = [],
): View {
  const names = (members: readonly Member[]) => members.map((member) => interned(nameOf(member, stores)));
  const { epoch, voters, leavers, before, gone } = configuration;
  return {
    epoch,
    self: interned(self),
    nodes: names(voters),
    leavers: names(leavers),
    drained,
    before: names(before),
    gone,
  };
}

/** A proposed membership change. */
export interface NodeChange {
  /** The listed addresses, with the IDs of the nodes that were found there. */
  readonly voters: readonly Member[];
  /** Nodes whose pending increments are all committed, and nodes that the operator wants to forget. */
  readonly drained: readonly NodeId[];
}

/** Finds a listed node that was removed earlier. It can never rejoin, because its increments could be applied twice. */
export function formerNode(current: Configuration, { voters }: NodeChange): Member | null {
  const isFormer = ({ id }: Member) =>
    id !== null && (current.gone.includes(id) || current.leavers.some((leaver) => leaver.id === id));
  return voters.find(isFormer) ?? null;
}

/**
 * The configuration that follows `current`. Voters that are no longer listed become departing nodes (`leavers`),
 * unless they have drained. A voter that the coordinator never reached has no ID yet, and the first node to connect
 * from its address fills that slot. In `before`, the first epoch's voters keep their null IDs, because other nodes
 * may know of a second node at the same address.
 */
export function nextConfiguration(
  current: Configuration,
  stores: Stores,
  { voters, drained }: NodeChange,
): Configuration {
  const former = [...current.leavers, ...current.voters].flatMap((member) => knownAt(member, stores));
  const removed = former.filter((member) => !isListedIn(voters, member));
  const isGone = ({ id, address }: Member) => drained.includes(id ?? address);
  const gone = removed.filter(isGone).flatMap(({ id }) => (id === null ? [] : [id]));
  return {
    epoch: current.epoch + 1,
    voters: voters.toSorted((a, b) => (a.address < b.address ? -1 : 1)),
    leavers: removed.filter((member) => !isGone(member)),
    gone: [...current.gone, ...gone],
    before: current.voters,
  };
}

/** Compares IDs, or addresses if the node's ID isn't known. */
export function isListedIn(members: readonly Member[], { address, id }: Member): boolean {
  return members.some((member) => (id === null ? member.address === address : member.id === id));
}

function knownAt(member: Member, stores: Stores): readonly Member[] {
  const { address, id } = member;
  const known = id === null ? stores[address] : undefined;
  return known?.map((store) => ({ address, id: store })) ?? [member];
}

/** Whether a node that connects from `address` may be a member whose ID isn't known yet. */
export function isAwaited(
  { epoch, leavers, before }: Configuration,
  stores: Stores,
  address: Address,
): boolean {
  const isUnknown = (member: Member) => member.id === null && member.address === address;
  return epoch === 1 || (stores[address] === undefined && [...leavers, ...before].some(isUnknown));
}

/** Returns `stores` with `id` added at `address`, or null if it is already there. */
export function withStore(stores: Stores, address: Address, id: NodeId): Stores | null {
  const known = stores[address] ?? [];
  return known.includes(id) ? null : { ...stores, [address]: [...known, id].sort() };
}

/** The types of the write-once register that holds a cluster's next configuration. */
export interface ConfigurationTypes {
  /** Null until a configuration is proposed. */
  readonly state: Configuration | null;
  readonly command: Proposal;
}

export interface Proposal {
  readonly origin: NodeId;
  readonly configuration: Configuration;
}

/** The first proposal wins. A proposer that finds an existing vote proposes that configuration instead of its own. */
export const configurationMachine: RegisterMachine<ConfigurationTypes> = {
  zero: null,
  vote: (ballot, slot, state) => ({ ballot, slot, state }),
  rebased: (state) => state,
  apply: (state, { configuration }) => state ?? configuration,
  needsTime: () => false,
  conflicts: () => false,
  origin: ({ origin }) => origin,
  isSameLane: (proposal, other) => proposal.origin === other.origin,
  isLater: () => true,
  counts: (state) => state !== null,
  isAcknowledged: () => false,
  compacted: (state) => state,
  covers: () => true,
};
