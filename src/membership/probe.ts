/** The first step of a change: which node is at each listed address, and may it be listed? */
import { unavailable } from '../api/reasons.ts';
import type { ConfigResult } from '../api/service.ts';
import type { Address, Member } from '../cluster/configuration.ts';
import { type Membership, membersOf } from '../cluster/membership.ts';
import { CLONE_CHECK_TIMEOUT_MS, MAX_CLONE_CHECK_PEERS } from '../limits.ts';
import type { NodeId } from '../paxos/ballot.ts';
import { FORBIDDEN } from '../transport/hello.ts';
import type { HelloResult } from '../transport/hello-exchange.ts';
import type { Links } from '../transport/links.ts';
import { type JoinStatus, joinStatusSchema, queryPeer } from '../transport/queries.ts';
import type { LocalNode } from './members.ts';

export interface ProbeOptions {
  readonly links: Pick<Links, 'identify' | 'helloResults' | 'requestPeer'>;
  /** Says hello to `addresses`. The answers are in `links.helloResults`. */
  readonly greet: (addresses: readonly Address[]) => Promise<unknown>;
}

/** Which nodes are at the listed addresses. */
export interface ProbeResult {
  readonly members: readonly Member[];
  /** How many of the nodes answered. */
  readonly heard: number;
  /** The listed addresses where a node answered that had no link yet. */
  readonly awaited: readonly Address[];
  /** The addresses of the nodes that are not in the cluster yet. */
  readonly newcomers: readonly Address[];
  /** Whether these are the present voters. */
  readonly isPresent: boolean;
  /** Whether some of the present voters are listed at new addresses. */
  readonly hasMoved: boolean;
}

/** Finds the node at each address. Nodes with a link are not asked. */
export async function probe(
  { links, greet }: ProbeOptions,
  core: LocalNode,
  addresses: readonly Address[],
): Promise<ProbeResult | ConfigResult> {
  const { membership } = core.members;
  const { self, address: own } = membership;
  const { voters } = membersOf(membership);
  const present = new Map(voters.map((voter) => [voter.address, voter]));
  const isKnown = (address: Address) => address === own || core.alive.has(present.get(address)?.name ?? '');
  const others = addresses.filter((address) => !isKnown(address));
  const [ids] = await Promise.all([links.identify(others), greet(others)]);
  const isSameList = isSame([...present.keys()], addresses);
  const members: Member[] = [];
  const newcomers: Address[] = [];
  for (const address of addresses) {
    const voter = present.get(address);
    const id = address === own ? self : (ids.get(address) ?? voter?.id ?? null);
    const said = links.helloResults.get(address);
    if (id === null && !isSameList) return unavailable(`${silence(address, said)}; nothing was changed`);
    const same = members.find((member) => id !== null && member.id === id);
    if (same !== undefined) {
      const reason = `${same.address} and ${address} are the same node; list only one of them`;
      return { type: 'unidentified', reason };
    }
    members.push({ address, id });
    if (id === null || !ids.has(address)) continue;
    if (isRemoved(membership, id)) return unfit(address, 'was removed from this cluster before');
    const isVoter = voters.some(({ name }) => name === id);
    // In the first epoch nodes may be listed that were never heard of.
    if (said === 'admitted' && (isVoter || voter?.id === null)) continue;
    if (!isVoter) newcomers.push(address);
    if (said === 'unconfigured' || (isSameList && voter?.id === null)) continue;
    const status = await queryPeer(
      links.requestPeer,
      address,
      { type: 'joinStatus', reservedBy: null },
      joinStatusSchema,
    );
    const refusal = isVoter ? againstVoter(address, status) : againstNewcomer(address, status);
    if (refusal !== null) return refusal;
  }
  const awaited = others.filter((address) => ids.has(address));
  const heard = addresses.length - others.length + awaited.length;
  const isPresent =
    members.length === voters.length &&
    voters.every(({ id, address }) =>
      members.some((member) => (id === null ? member.address === address : member.id === id)),
    );
  return { members, heard, awaited, newcomers, isPresent, hasMoved: !isSameList };
}

/** The latest epoch among this node and some of the listed ones. A node that was away hears of a change only on a link. */
export async function latestEpoch(
  { links }: ProbeOptions,
  { members, alive }: LocalNode,
  { awaited }: ProbeResult,
): Promise<number> {
  const { self } = members.membership;
  const linked = membersOf(members.membership).voters.filter(({ name }) => name !== self && alive.has(name));
  const asked = [...new Set([...linked.map(({ address }) => address), ...awaited])].slice(
    0,
    MAX_CLONE_CHECK_PEERS,
  );
  const question = { type: 'joinStatus', reservedBy: null } as const;
  const statuses = await Promise.all(
    asked.map((address) =>
      queryPeer(links.requestPeer, address, question, joinStatusSchema, CLONE_CHECK_TIMEOUT_MS),
    ),
  );
  return Math.max(members.membership.configuration.epoch, ...statuses.map((one) => one?.epoch ?? 0));
}

/** Keeps the newcomers from voting under another list (spec/tla/membership, Newcomer.tla). Null if all can join. */
export async function reserve(
  { links }: ProbeOptions,
  newcomers: readonly Address[],
  reservedBy: Address,
): Promise<ConfigResult | null> {
  const refusals = await Promise.all(
    newcomers.map(async (address) => {
      const status = await queryPeer(
        links.requestPeer,
        address,
        { type: 'joinStatus', reservedBy },
        joinStatusSchema,
      );
      return againstNewcomer(address, status);
    }),
  );
  return refusals.find((refusal) => refusal !== null) ?? null;
}

function isRemoved(membership: Membership, id: NodeId): boolean {
  return (
    membership.configuration.gone.includes(id) || membersOf(membership).leavers.some((one) => one.id === id)
  );
}

function silence(address: Address, said: HelloResult | undefined): string {
  if (typeof said === 'object' && said.status === FORBIDDEN) return said.reason;
  return `${address} does not answer: start a node there first`;
}

function againstVoter(address: Address, status: JoinStatus | null): ConfigResult | null {
  if (status?.isOldCopy) return unfit(address, 'runs on an old copy of its data');
  const own = status?.address ?? address;
  if (own === address) return null;
  const advice = `list it so, or restart it with --advertise ${address}`;
  return conflict(`${address} is the node that goes by ${own}: ${advice}; nothing was changed`);
}

function againstNewcomer(address: Address, status: JoinStatus | null): ConfigResult | null {
  if (status !== null) return status.obstacle === null ? null : unfit(address, status.obstacle);
  return unavailable(`${address} did not respond; nothing was changed`);
}

function unfit(address: Address, reason: string): ConfigResult {
  return conflict(`${address} ${reason}: start it with an empty data directory; nothing was changed`);
}

export function conflict(reason: string): ConfigResult {
  return { type: 'conflict', reason };
}

export function isSame(some: readonly string[], others: readonly string[]): boolean {
  return some.length === others.length && some.every((one) => others.includes(one));
}
