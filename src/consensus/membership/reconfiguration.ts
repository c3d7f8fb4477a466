/**
 * Coordinates a membership change that an operator has requested (docs/internals/protocol.md, "Membership changes"): probes the
 * listed addresses, proposes the new configuration, and waits for the state transfer. A node that can't coordinate
 * the change forwards it to one that can.
 */

import * as z from 'zod';
import type { Clock } from '../../base/clock.ts';
import { isErrorCode } from '../../base/error-codes.ts';
import { tryParseJson } from '../../base/json.ts';
import { GOSSIP_INTERVAL_MS, LOOKUP_TIMEOUT_MS, QUERY_ROUND_TRIPS } from '../../base/limits.ts';
import { type Address, isListedIn, type Member, type NodeChange } from '../cluster/configuration.ts';
import { type KnownNode, type Membership, membersOf } from '../cluster/membership.ts';
import type { PeerTimeouts } from '../cluster/peer-timeouts.ts';
import type { NodeId } from '../paxos/ballot.ts';
import { majority } from '../paxos/environment.ts';
import { FORBIDDEN, type HelloResult } from '../transport/hello.ts';
import type { Links } from '../transport/links.ts';
import { type JoinStatus, joinStatusSchema, queryPeer } from '../transport/peer-routes.ts';
import { MAX_CLONE_CHECK_PEERS } from './clone-detection.ts';
import type { LocalNode } from './members.ts';
import type { ConfigRequest, ConfigResult } from './results.ts';
import { conflict, SEE_RECOVERY, unavailable } from './results.ts';
import { sameNode } from './self-discovery.ts';

/** How long a membership change waits for the new configuration to be chosen, and then for the nodes to catch up. */
export const DECISION_TIMEOUT_MS = 5_000;
const TRANSFER_TIMEOUT_MS = 10_000;
/** The timeout of a forwarded membership change: both timeouts above, plus the initial probes of the listed nodes. */
const forwardedChangeTimeout = ({ request }: PeerTimeouts): number =>
  DECISION_TIMEOUT_MS + TRANSFER_TIMEOUT_MS + LOOKUP_TIMEOUT_MS + 3 * request;
/** How often the progress of a membership change is checked. */
const RECONFIGURATION_POLL_INTERVAL_MS = 20;

interface ChangeLinks extends Pick<Links, 'identify' | 'helloResults' | 'requestPeer'> {
  readonly mesh: Pick<Links['mesh'], 'nearestFirst' | 'isSlow' | 'farthest' | 'timeouts'>;
}

interface ReconfigurationOptions {
  readonly clock: Clock;
  readonly links: ChangeLinks;
  /** Sends a handshake to each address. The results appear in `links.helloResults`. */
  readonly greet: (addresses: readonly Address[]) => Promise<unknown>;
  /** Returns null if this node has left the cluster in the meantime. */
  readonly core: () => LocalNode | null;
}

const CHANGING =
  'the change is committed and the state transfer is in progress: keep removed nodes running until GET /config shows "carriedOver": 1 for every node';

const MISSED_CHANGE =
  'this node has missed a membership change: check GET /config on another node; nothing was changed';

export class Reconfiguration {
  readonly #options: ReconfigurationOptions;

  constructor(options: ReconfigurationOptions) {
    this.#options = options;
  }

  async change(request: ConfigRequest): Promise<ConfigResult> {
    const core = this.#options.core();
    if (core === null) return unavailable('this node has left the cluster');
    const { membership } = core.members;
    const { epoch } = membership.configuration;
    const { voters, leavers } = membersOf(membership);
    if (request.epoch !== null && request.epoch !== epoch)
      return conflict(`the epoch is ${epoch}, not ${request.epoch}; nothing was changed`);
    const isVoter = voters.some(({ name }) => name === membership.self);
    if (!isVoter || !core.members.isCaughtUp) {
      const reached = voters.filter(({ name }) => core.status.alive.has(name));
      const { nearestFirst } = this.#options.links.mesh;
      const nearest = (among: typeof voters) => among.toSorted((a, b) => nearestFirst(a.name, b.name))[0];
      const to = nearest(caughtUpVoters(core)) ?? (isVoter ? undefined : nearest(reached));
      if (to !== undefined) return forward(this.#options.links, to.address, request);
      if (!isVoter)
        return unavailable(
          `this node was removed from the cluster; send the request to one of ${listOf(voters)}`,
        );
    }
    const found = await probe(this.#options, core, request.addresses);
    if ('type' in found) return found;
    const { forget } = request;
    const isListed = (node: KnownNode) => isListedIn(found.members, node);
    const forgotten = [...leavers, ...voters.filter((voter) => !isListed(voter))].filter(
      ({ name, address }) => forget.includes(name) || forget.includes(address),
    );
    const note = forget.length === 0 ? undefined : forgetNote(forgotten);
    const changed = !found.isUnchanged || forgotten.length > 0;
    if (changed) {
      const remaining = voters.filter(isListed).length;
      if (request.epoch === null && remaining < majority(voters.length))
        return unconfirmed(remaining, voters.length, epoch);
      const drained = forgotten.map(({ name }) => name);
      const rejection = await this.#decide(core, epoch, found, { voters: found.members, drained }, request);
      if (rejection !== null) return rejection;
    } else if ((await latestEpoch(this.#options, core, found)) > epoch)
      return { type: 'conflict', reason: MISSED_CHANGE, isTransient: true };
    const isFirst = epoch === 1 && !changed && !found.hasMoved;
    if (isFirst || (await this.#awaitTransfer(core, found)))
      return { type: 'configured', self: membership.address, changed, note };
    return { type: 'changing', reason: note === undefined ? CHANGING : `${CHANGING}; ${note}` };
  }

  /**
   * Replaces one damaged voter with the new store at its address. Unlike `change`, it probes no other address: a node whose disk is
   * only unmounted would look new too. Resolves with null once the change is chosen.
   */
  async replaceDamaged(replacement: Replacement): Promise<ConfigResult | null> {
    const core = this.#options.core();
    if (core === null) return unavailable('this node has left the cluster');
    const plan = planRepair(core, replacement);
    if ('type' in plan) return plan;
    return this.#decide(core, core.members.membership.configuration.epoch, plan.found, plan.change, {});
  }

  /**
   * Waits for the awaited nodes and all other reachable voters to finish the state transfer. Returns false on
   * timeout.
   */
  async #awaitTransfer(core: LocalNode, { awaited }: ProbeResult): Promise<boolean> {
    const missing = () => awaited.filter((address) => !isAlive(core, address));
    const isDone = () => isTransferred(core, this.#options) && missing().length === 0;
    for (let waited = 0; waited < TRANSFER_TIMEOUT_MS; waited += GOSSIP_INTERVAL_MS) {
      if (await until(this.#options.clock, isDone, GOSSIP_INTERVAL_MS)) return true;
      // A node that has moved may not have known its new address at the first handshake, and no other node dials it
      // there.
      void this.#options.greet(missing());
    }
    return false;
  }

  /** Proposes `change` to the voters of `epoch`. Returns null if they chose it. */
  async #decide(
    core: LocalNode,
    epoch: number,
    found: ProbeResult,
    change: NodeChange,
    request: Pick<ConfigRequest, 'checkJoining'>,
  ): Promise<ConfigResult | null> {
    // A competing change may be chosen during any await. Proposing after that would undo it.
    const isDecided = () => core.members.membership.configuration.epoch > epoch;
    const { address } = core.members.membership;
    if (!isDecided()) {
      const rejection =
        checkPreconditions(core, found) ??
        (await vetoOf(request, found.joining)) ??
        (await reserve(this.#options, found.joining, address));
      if (rejection !== null && !isDecided()) return rejection;
    }
    if (!isDecided()) core.propose(change);
    if (!(await until(this.#options.clock, isDecided, DECISION_TIMEOUT_MS))) {
      core.members.stopProposing();
      const reason = 'timed out waiting for the current nodes to commit the change';
      return { type: 'undecided', reason: `${reason}; outcome unknown, check GET /config` };
    }
    const { voters, leavers } = membersOf(core.members.membership);
    const areForgotten = !leavers.some(({ name }) => change.drained.includes(name));
    if (areForgotten && isSame(idsOf(voters), idsOf(change.voters))) return null;
    return conflict(`another change was committed first: the members are ${listOf(voters)}`);
  }
}

/** Returns the reason why a change can't start now, or null if it can. */
export function checkPreconditions(
  core: LocalNode,
  { members, responded }: ProbeResult,
): ConfigResult | null {
  const { membership } = core.members;
  if (core.status.alive.size < majority(membership.configuration.voters.length))
    return unavailable(`cannot reach a majority of the current nodes; nothing was changed; ${SEE_RECOVERY}`);
  if (responded < majority(members.length))
    return unavailable('cannot reach a majority of the listed nodes; nothing was changed');
  const { voters } = membersOf(membership);
  if (core.members.isCaughtUp && caughtUpVoters(core).length >= majority(voters.length)) return null;
  const progress = voters.map(
    ({ name, address }) => `${address} ${Math.floor(100 * core.members.carriedOver(name))}%`,
  );
  return {
    type: 'conflict',
    reason: `the state transfer for the previous change is still in progress (${progress.join(', ')}); nothing was changed`,
    isTransient: true,
  };
}

type Replacement = NonNullable<JoinStatus['replacement']>;

/** The change that replaces a damaged voter, or why this node can't propose it. It does no I/O, so that the simulation can call it. */
export function planRepair(
  core: LocalNode,
  { id, predecessor, drainedAt }: Omit<Replacement, 'fingerprint'>,
): { readonly found: ProbeResult; readonly change: NodeChange } | ConfigResult {
  const damaged = replaceableVoter(core, predecessor);
  if ('type' in damaged) return damaged;
  const { membership } = core.members;
  if (isRemoved(membership, id))
    return needsEmptyStore(damaged.address, 'was previously removed from this cluster');
  const members = membersOf(membership).voters.map((voter) => ({
    address: voter.address,
    id: voter.name === predecessor ? id : voter.id,
  }));
  const joining = [damaged.address];
  const responded = core.status.alive.size + 1;
  const found = { members, responded, awaited: joining, joining, isUnchanged: false, hasMoved: false };
  // If this node has seen a later write of the old store, that write may have been a pending increment.
  const isDrained = drainedAt !== null && drainedAt >= (core.status.instanceOf(predecessor)?.position ?? 0);
  return { found, change: { voters: members, drained: isDrained ? [predecessor] : [] } };
}

/** The voter `id` if this node can coordinate its repair, and otherwise why it can't. */
export function replaceableVoter(core: LocalNode, id: NodeId): KnownNode | ConfigResult {
  const { membership } = core.members;
  const { voters } = membersOf(membership);
  const voter = voters.find(({ name }) => name === id);
  // In the first epoch, a founder that no node has met has no ID that a change could replace.
  if (voter === undefined && membership.configuration.epoch === 1 && voters.some((one) => one.id === null))
    return conflict(
      `${membership.address} has never met the damaged store ${id}. Once all other nodes are connected and this is still so, stop that node, ` +
        'move both of its data directories elsewhere, and start it again',
    );
  if (voter === undefined)
    return conflict(
      `the damaged store ${id} is not a voter. If the node has lost its data since it was repaired, run: quorate members replace ADDRESS ADDRESS --forget`,
    );
  if (core.status.alive.has(id)) return conflict(`the store ${id} is still running at ${voter.address}`);
  if (!voters.some(({ name }) => name === membership.self))
    return unavailable(`${membership.address} was removed from the cluster`);
  return voter;
}

/** A typo or a stale script must not be enough to remove most of a cluster: removed nodes cannot rejoin. */
function unconfirmed(remaining: number, size: number, epoch: number): ConfigResult {
  const reason =
    `this list keeps only ${remaining} of the ${size} current nodes, and removed nodes cannot rejoin with their data; ` +
    `to confirm it, add "epoch": ${epoch} to the request; nothing was changed`;
  return { type: 'unconfirmed', reason };
}

function forgetNote(forgotten: readonly KnownNode[]): string {
  if (forgotten.length === 0)
    return '"forget" had no effect: it lists no removed node that is still being waited for';
  return `increments that ${listOf(forgotten)} acknowledged with 202 but had not replicated are abandoned`;
}

function listOf(members: readonly Member[]): string {
  return members.map(({ address }) => address).join(', ');
}

/** The reachable voters that have finished the state transfer. */
function caughtUpVoters({ members, status: { alive } }: LocalNode): KnownNode[] {
  return membersOf(members.membership).voters.filter(
    ({ name }) => alive.has(name) && members.carriedOver(name) === 1,
  );
}

function isAlive({ members, status: { alive } }: LocalNode, address: Address): boolean {
  const voter = membersOf(members.membership).voters.find((member) => member.address === address);
  return voter !== undefined && alive.has(voter.name);
}

/** Whether a majority of the voters has finished the state transfer, including all that are reachable and not slow. */
function isTransferred(
  { members, status: { alive } }: LocalNode,
  { links }: ReconfigurationOptions,
): boolean {
  const { voters } = membersOf(members.membership);
  const isDone = (node: NodeId) => members.carriedOver(node) === 1;
  const reached = voters.map(({ name }) => name).filter((node) => alive.has(node));
  return (
    reached.filter(isDone).length >= majority(voters.length) &&
    reached.every((node) => isDone(node) || links.mesh.isSlow(node))
  );
}

function idsOf(members: readonly Member[]): string[] {
  return members.map(({ address, id }) => id ?? address);
}

async function until(clock: Clock, isTrue: () => boolean, timeoutMs: number): Promise<boolean> {
  const end = clock.monotonic() + timeoutMs;
  while (!isTrue()) {
    if (clock.monotonic() > end) return false;
    await clock.pause(RECONFIGURATION_POLL_INTERVAL_MS);
  }
  return true;
}

/** The nodes that were found at the listed addresses. */
interface ProbeResult {
  readonly members: readonly Member[];
  /** The number of listed nodes that are reachable. */
  readonly responded: number;
  /** The addresses of nodes that responded but aren't connected yet. */
  readonly awaited: readonly Address[];
  /** The addresses of the nodes that are not in the cluster yet. */
  readonly joining: readonly Address[];
  /** Whether the listed nodes are exactly the current voters. */
  readonly isUnchanged: boolean;
  /** Whether the listed addresses differ from those of the current voters. */
  readonly hasMoved: boolean;
}

/** Identifies the node at each address, and checks that it may be a member. Connected nodes aren't queried. */
async function probe(
  { links, greet }: ReconfigurationOptions,
  core: LocalNode,
  addresses: readonly Address[],
): Promise<ProbeResult | ConfigResult> {
  const { membership } = core.members;
  const { self, address: own } = membership;
  const { voters } = membersOf(membership);
  const current = new Map(voters.map((voter) => [voter.address, voter]));
  const isKnown = (address: Address) =>
    address === own || core.status.alive.has(current.get(address)?.name ?? '');
  const others = addresses.filter((address) => !isKnown(address));
  const [ids] = await Promise.all([links.identify(others), greet(others)]);
  const isSameList = isSame([...current.keys()], addresses);
  const members: Member[] = [];
  const joining: Address[] = [];
  for (const address of addresses) {
    const voter = current.get(address);
    // A guess could remove the member that moved there, and keep the dead one.
    if (
      others.includes(address) &&
      !ids.has(address) &&
      voters.filter((one) => one.address === address).length > 1
    )
      return unavailable(
        `several members have the address ${address}, and none of them responds; nothing was changed. ` +
          `Start the node there, or to remove them all, run: quorate members remove ${address}`,
      );
    const id = address === own ? self : (ids.get(address) ?? voter?.id ?? null);
    const handshake = links.helloResults.get(address);
    if (id === null && !isSameList)
      return unavailable(`${unreachableReason(address, handshake)}; nothing was changed`);
    const same = members.find((member) => id !== null && member.id === id);
    if (same !== undefined) return sameNode([same.address, address]);
    members.push({ address, id });
    if (id === null || !ids.has(address)) continue;
    if (isRemoved(membership, id))
      return needsEmptyStore(address, 'was previously removed from this cluster');
    const isVoter = voters.some(({ name }) => name === id);
    // In the first epoch, the list may include nodes whose IDs aren't known yet.
    if (handshake === 'admitted' && (isVoter || voter?.id === null)) continue;
    if (!isVoter) joining.push(address);
    if (handshake === 'unconfigured' || (isSameList && voter?.id === null)) continue;
    const status = await joinStatusOf(links, address, null);
    const rejection = isVoter ? checkVoter(address, status) : checkJoiningNode(address, status);
    if (rejection !== null) return rejection;
  }
  const awaited = others.filter((address) => ids.has(address));
  const responded = addresses.length - others.length + awaited.length;
  // One node can match two voters: itself, and one without an ID whose address it has taken.
  const isUnchanged =
    members.length === voters.length &&
    voters.every((voter) => isListedIn(members, voter)) &&
    members.every((member) => voters.some((voter) => isListedIn([member], voter)));
  return { members, responded, awaited, joining, isUnchanged, hasMoved: !isSameList };
}

/**
 * The latest epoch of this node and a sample of its peers. A node that was offline may not have learned of a change
 * yet.
 */
async function latestEpoch(
  { links }: ReconfigurationOptions,
  { members, status: { alive } }: LocalNode,
  { awaited }: ProbeResult,
): Promise<number> {
  const { self } = members.membership;
  const linked = membersOf(members.membership).voters.filter(({ name }) => name !== self && alive.has(name));
  linked.sort((a, b) => links.mesh.nearestFirst(a.name, b.name));
  const queried = [...new Set([...linked.map(({ address }) => address), ...awaited])].slice(
    0,
    MAX_CLONE_CHECK_PEERS,
  );
  const timeout = links.mesh.timeouts.cloneCheck + QUERY_ROUND_TRIPS * links.mesh.farthest;
  const statuses = await Promise.all(queried.map((address) => joinStatusOf(links, address, null, timeout)));
  return Math.max(members.membership.configuration.epoch, ...statuses.map((one) => one?.epoch ?? 0));
}

/** Returns null if the application admits all of the `joining` nodes. */
async function vetoOf(
  { checkJoining }: Pick<ConfigRequest, 'checkJoining'>,
  joining: readonly Address[],
): Promise<ConfigResult | null> {
  if (checkJoining === undefined) return null;
  return (await Promise.all(joining.map(checkJoining))).find((rejection) => rejection !== null) ?? null;
}

/**
 * Prevents the joining nodes from voting under another node list (spec/tla/membership, JoiningNode.tla). Returns null
 * if all of them can join.
 */
async function reserve(
  { links }: ReconfigurationOptions,
  joining: readonly Address[],
  reservedBy: Address,
): Promise<ConfigResult | null> {
  const rejections = await Promise.all(
    joining.map(async (address) => checkJoiningNode(address, await joinStatusOf(links, address, reservedBy))),
  );
  return rejections.find((rejection) => rejection !== null) ?? null;
}

export function joinStatusOf(
  { requestPeer }: Pick<Links, 'requestPeer'>,
  node: Address,
  reservedBy: Address | null,
  timeoutMs?: number,
) {
  const query = { type: 'joinStatus', reservedBy } as const;
  return queryPeer(requestPeer, node, query, joinStatusSchema, timeoutMs);
}

function isRemoved(membership: Membership, id: NodeId): boolean {
  return (
    membership.configuration.gone.includes(id) || membersOf(membership).leavers.some((one) => one.id === id)
  );
}

function unreachableReason(address: Address, handshake: HelloResult | undefined): string {
  if (typeof handshake === 'object' && handshake.status === FORBIDDEN) return handshake.reason;
  return `${address} is not responding: start a node there first`;
}

function checkVoter(address: Address, status: JoinStatus | null): ConfigResult | null {
  if (status?.isOldCopy) return needsEmptyStore(address, 'runs on an old copy of its data');
  const own = status?.address ?? address;
  if (own === address) return null;
  const advice = `list it under that address, or restart it with --advertise ${address}`;
  return conflict(`the node at ${address} advertises itself as ${own}: ${advice}; nothing was changed`);
}

function checkJoiningNode(address: Address, status: JoinStatus | null): ConfigResult | null {
  if (status === null)
    return unavailable(
      `${address} did not respond, or runs another major release of Quorate; nothing was changed`,
    );
  return status.obstacle === null ? null : needsEmptyStore(address, status.obstacle);
}

function needsEmptyStore(address: Address, reason: string): ConfigResult {
  return conflict(`${address} ${reason}: start it with an empty data directory; nothing was changed`);
}

export function isSame(some: readonly string[], others: readonly string[]): boolean {
  return some.length === others.length && some.every((one) => others.includes(one));
}

const report = z.object({ actors: z.array(z.string()), epoch: z.int().min(1) });

/** The JSON response to POST /config: `changed` and `note` with 200, `reason` with 202, and otherwise a problem. */
const result = z
  .object({
    changed: z.boolean(),
    note: z.string(),
    reason: z.string(),
    code: z.string().refine(isErrorCode),
    detail: z.string(),
  })
  .partial();

/**
 * Asks `to` to readmit this rejected node, provided that `request` matches the current membership there. Any other
 * list may come from an outdated startup script and must not undo a change, so it gets `rejection`.
 */
export async function relay(
  links: ChangeLinks,
  to: Address,
  request: ConfigRequest,
  rejection: ConfigResult,
): Promise<ConfigResult> {
  const { addresses, authorization } = request;
  // Send the operator's token only to a node that the operator has listed.
  if (!addresses.includes(to)) return rejection;
  const current = tryParseJson(report, (await links.requestPeer(to, '/config', { authorization }))?.body);
  if (current === null || !isSame(current.actors, addresses)) return rejection;
  return forward(links, to, { ...request, epoch: request.epoch ?? current.epoch });
}

/** Posts the request to `to`, and converts its response back into an outcome. */
export async function forward(
  links: Pick<Links, 'requestPeer'> & { readonly mesh: Pick<Links['mesh'], 'timeouts'> },
  to: Address,
  request: ConfigRequest,
): Promise<ConfigResult> {
  const { addresses: actors, forget, epoch, authorization } = request;
  const json = { actors, forget, epoch };
  const response = await links.requestPeer(to, '/config', {
    json,
    authorization,
    accept: 'application/json',
    timeoutMs: forwardedChangeTimeout(links.mesh.timeouts),
  });
  if (response === null)
    return { type: 'undecided', reason: `${to} did not respond; outcome unknown, check GET /config` };
  const {
    changed = true,
    note,
    code,
    detail,
    reason = detail ?? response.body.trim(),
  } = tryParseJson(result, response.body) ?? {};
  if (response.status === 200) return { type: 'configured', self: to, changed, note };
  if (response.status === 202) return { type: 'changing', reason };
  switch (code) {
    case 'bad-request':
    case 'address-mismatch':
      return { type: 'unidentified', reason };
    case 'config-conflict':
    case 'change-in-progress':
      return { type: 'conflict', reason, isTransient: code === 'change-in-progress' };
    case 'epoch-required':
      return { type: 'unconfirmed', reason };
    case 'outcome-unknown':
      return { type: 'undecided', reason };
    default:
      return unavailable(reason);
  }
}
