/** The numbered configurations of a cluster (docs/protocol.md, "Changing the nodes"). */
import { interned, type NodeId } from '../paxos/ballot.ts';

/** Where a node is reached, as POST /config lists it: `10.0.0.1` or `10.0.0.1:7778`. */
export type Address = string;

/** A node of a configuration. */
export interface Member {
  readonly address: Address;
  /** Null in the first configuration, whose addresses are posted before any node has been heard there. */
  readonly id: NodeId | null;
}

/** The nodes of one epoch. The voters of each epoch decide on the next configuration, once. */
export interface Configuration {
  readonly epoch: number;
  /** The nodes that promise and vote, by address. */
  readonly voters: readonly Member[];
  /** Removed nodes that may still have pending increments. */
  readonly leavers: readonly Member[];
  /** Removed nodes whose increments are all counted, or given up. */
  readonly gone: readonly NodeId[];
  /** The voters of the epoch before. */
  readonly before: readonly Member[];
}

/** The ids of all nodes that have taken the first list at each of its addresses, as far as this node has heard. */
export type Stores = Readonly<Record<Address, readonly NodeId[]>>;

/** Where nodes are reached that have moved since they were listed. The report of the latest start counts. */
export type Moves = Readonly<Record<NodeId, { readonly address: Address; readonly incarnation: number }>>;

/** A configuration as the roles see it: nodes by name. */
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

/** The id of a member: its own, or that of the one node that was heard of at its address. Null if there is none. */
export function idOf({ address, id }: Member, stores: Stores): NodeId | null {
  const [store, ...others] = stores[address] ?? [];
  return id ?? (store === undefined || others.length > 0 ? null : store);
}

/** The id of a member. If it has none, its address stands for it: no node has that name, so nothing counts. */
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

/** The change that a driver proposes. */
export interface NodeChange {
  /** By address, with the ids of the nodes that were found there. */
  readonly voters: readonly Member[];
  /** Nodes whose pending increments are all counted, and nodes that the operator gives up. */
  readonly drained: readonly NodeId[];
}

/** A listed node that was removed before. Its increments may be counted already, so it never comes back. */
export function formerNode(current: Configuration, { voters }: NodeChange): Member | null {
  const isFormer = ({ id }: Member) =>
    id !== null && (current.gone.includes(id) || current.leavers.some((leaver) => leaver.id === id));
  return voters.find(isFormer) ?? null;
}

/**
 * The configuration after `present`. Former voters become leavers, unless they are listed or have drained. A voter that
 * the driver has not met has no id yet: the first node that comes from its address takes its place. In `before`, the
 * voters of the first epoch keep no id, since other nodes may know of a second node at the same address.
 */
export function nextConfiguration(
  current: Configuration,
  stores: Stores,
  { voters, drained }: NodeChange,
): Configuration {
  const former = [...current.leavers, ...current.voters].flatMap((member) => knownAt(member, stores));
  const isListed = ({ address, id }: Member) =>
    voters.some((voter) => (id === null ? voter.address === address : voter.id === id));
  const removed = former.filter((member) => !isListed(member));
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

function knownAt(member: Member, stores: Stores): readonly Member[] {
  const { address, id } = member;
  const known = id === null ? stores[address] : undefined;
  return known?.map((store) => ({ address, id: store })) ?? [member];
}

/** Whether the first node that comes from `address` is a member that no node has met yet. */
export function isAwaited(
  { epoch, leavers, before }: Configuration,
  stores: Stores,
  address: Address,
): boolean {
  const isUnknown = (member: Member) => member.id === null && member.address === address;
  return epoch === 1 || (stores[address] === undefined && [...leavers, ...before].some(isUnknown));
}

/** Returns `stores` with the node `id` at `address`; null if `stores` has it already. */
export function withStore(stores: Stores, address: Address, id: NodeId): Stores | null {
  const known = stores[address] ?? [];
  return known.includes(id) ? null : { ...stores, [address]: [...known, id].sort() };
}
