/** `quorate members`: lists the nodes of a cluster and changes its membership. */

import table from 'text-table';
import * as z from 'zod';
import { type Clock, SYSTEM_CLOCK } from '../../base/clock.ts';
import { type Address, majority, parseNode } from '../../consensus/index.ts';
import { loopbackHint, RESTORE_ADVICE } from './advice.ts';
import { CommandFailure } from './exit.ts';
import { failOver, probe } from './failover.ts';
import { ProgressLine } from './output.ts';
import {
  expectOk,
  isInDoubt,
  jsonOf,
  NoResponseError,
  peerOf,
  reasonIn,
  requestNode,
  requestOk,
  UnavailableError,
  urlOf,
} from './request.ts';
import type { Target, Targets } from './targets.ts';

export interface MembersFlags {
  readonly node: Targets;
  /** Prints the response of GET /config instead of a table. */
  readonly json?: true;
  /** Confirms a change that keeps less than a majority of the current nodes. */
  readonly force?: true;
  readonly clock?: Clock;
}

const member = { address: z.string(), id: z.string() };
const MembersResponse = z.object({
  actors: z.array(z.string()),
  epoch: z.int(),
  nodes: z.array(z.object({ ...member, carriedOver: z.number(), unreachableSince: z.string().optional() })),
  leavers: z.array(z.object({ ...member, drained: z.boolean() })),
});
type MembersResponse = z.infer<typeof MembersResponse>;
type DepartingNode = MembersResponse['leavers'][number];

/** The body of POST /config. */
interface Change {
  readonly actors: readonly Address[];
  readonly forget?: readonly string[];
}

const POLL_MS = 200;
/** How long to wait for the nodes of a new cluster to connect to each other. Between continents, it takes several seconds. */
const CONNECT_WAIT_MS = 10_000;
/** Length of an abbreviated node ID. */
const SHORT_ID = 8;

export async function showMembers(options: MembersFlags): Promise<void> {
  const { clock = SYSTEM_CLOCK } = options;
  const show = async (node: Target) => {
    const report = await clusterAt(node, options.node, clock);
    // The table would advise creating a cluster. Scripts need the JSON to find out whether there is one.
    if (report.epoch === 0 && !options.json) await expectUnclaimed([node], [], clock);
    print(report, node, options);
  };
  await failOver(options.node, show, clock);
}

export function addMembers(addresses: readonly Address[], options: MembersFlags): Promise<void> {
  return change(options, ({ actors }) => ({ actors: [...new Set([...actors, ...addresses])] }));
}

export function removeMembers(addresses: readonly Address[], options: MembersFlags): Promise<void> {
  return change(options, (report) => {
    for (const address of addresses) expectMember(report, address);
    expectDistinct(report, addresses);
    return { actors: report.actors.filter((actor) => !addresses.includes(actor)) };
  });
}

/** If `next` equals `previous`, the node at that address has lost its disk. `forget` also does what `forgetMembers` does for `previous`. */
export async function replaceMember(
  previous: Address,
  next: Address,
  options: MembersFlags & { readonly forget?: true },
): Promise<void> {
  const plan = (report: MembersResponse) => {
    expectMember(report, previous);
    expectDistinct(report);
    if (previous !== next && report.actors.includes(previous) && report.actors.includes(next)) {
      const advice = isDead(report, next)
        ? 'Start the node there, and then run: quorate status'
        : `To shrink the cluster, run: quorate members remove ${previous}`;
      throw new Error(`${next} is already a member, so nothing was changed. ${advice}`);
    }
    if (options.forget && previous !== next && !isDead(report, previous))
      throw new Error(
        `${previous} is running, so it can hand over its pending increments. Nothing was changed. Run the command without --forget.`,
      );
    const actors = [...report.actors.filter((actor) => actor !== previous && actor !== next), next];
    return { actors, ...(options.forget && { forget: [previous] }) };
  };
  // Posting the current list succeeds while a member is down, but changes nothing.
  const verify = (before: MembersResponse, after: MembersResponse) => {
    const isDown = after.nodes.some((one) => one.address === next && one.unreachableSince !== undefined);
    if (isDown && after.epoch === before.epoch)
      throw new Error(`${next} is not responding, so it was not replaced. Start a node there first.`);
  };
  return failOverInCluster(options, async (node, clock) => {
    const member = await rejecterOf(node, clock);
    await changeAt(member === null ? node : peerOf(node, member), clock, options, plan, verify);
  });
}

/** A node that lost its data doesn't know its cluster, but it knows which member rejected it. */
async function rejecterOf(node: Target, clock: Clock, signal?: AbortSignal): Promise<Address | null> {
  const { rejectedBy } = jsonOf(
    await requestNode(node, '/readyz', { accept: 'application/json', signal, clock }),
  );
  return typeof rejectedBy === 'string' ? rejectedBy : null;
}

/** In a new cluster of `actors`, a node that lost its data would serve a second database to its old cluster's clients. */
export async function expectUnclaimed(
  nodes: Targets,
  actors: readonly Address[] = [],
  clock = SYSTEM_CLOCK,
): Promise<void> {
  const check = async (node: Target) => {
    const member = await rejecterOf(node, clock, clock.timeout(COMPARE_MS)).catch(() => null);
    if (member === null || actors.includes(member)) return;
    throw new Error(
      `${node} was rejected by ${member}, whose cluster lists it as a member. If it has lost its data, run: ` +
        `quorate members replace ADDRESS ADDRESS --forget --node ${peerOf(node, member)}\n` +
        'To use it in a new cluster, remove it from that one, and start it with an empty data directory.',
    );
  };
  await Promise.all(nodes.map(check));
}

/** Each name is an address, or a full or abbreviated ID. */
export function forgetMembers(names: readonly string[], options: MembersFlags): Promise<void> {
  return change(options, (report) => {
    expectDistinct(report);
    const { actors, leavers } = report;
    const forget = names.flatMap((name) => {
      const parsed = parseNode(name);
      const wanted = parsed.kind === 'node' ? parsed.node : name;
      const named = leavers.filter(({ address, id }) => [address, id, shortId(id)].includes(wanted));
      if (named.length > 0) return named.map(({ id }) => id);
      const known = leavers.map(({ address, id }) => `${address} (${shortId(id)})`).join(', ');
      throw new Error(`${name} is not a removed node. Removed nodes: ${known || 'none'}.`);
    });
    return { actors, forget };
  });
}

/** Moves the leadership to `address` and pins it there, or with null, unpins it. Both are safe to repeat on the next node. */
export async function moveLeader(address: Address | null, nodes: Targets): Promise<void> {
  let mayTakeEffect = false;
  const attempt = async (node: Target, signal?: AbortSignal) => {
    const request = { method: 'PUT', json: { node: address }, signal } as const;
    const response = await requestNode(node, '/leader', request).catch((error: unknown) => {
      mayTakeEffect ||= error instanceof NoResponseError && error.mayHaveArrived;
      throw error;
    });
    if (response.code === 'outcome-unknown') throw new CommandFailure(reasonIn(response), 'unknown');
    mayTakeEffect ||= isInDoubt(response);
    expectOk(node, response);
    console.log(
      address === null
        ? 'Priorities and distances now choose the leader.'
        : `${address} is the leader, until it stops or you run: quorate move-leader --auto`,
    );
  };
  await failOver(nodes, attempt).catch((error: Error) => {
    if (!mayTakeEffect) throw error;
    throw new CommandFailure(
      `${error.message}\nThe outcome is unknown; check \`quorate status\`.`,
      'unknown',
    );
  });
}

/** Throws if two members share an address, unless both are unreachable and being removed. Otherwise a change could drop a healthy one. */
function expectDistinct(report: MembersResponse, removed: readonly Address[] = []): void {
  const { actors } = report;
  const shared = actors.find(
    (actor, index) => actors.indexOf(actor) !== index && !(removed.includes(actor) && isDead(report, actor)),
  );
  if (shared !== undefined)
    throw new Error(
      `Two members have the address ${shared}, so nothing was changed. To replace the one that is no longer ` +
        `running there, run: quorate members add NEW_ADDRESS\nTo only remove it, run: quorate members add ${shared}`,
    );
}

function isDead({ nodes }: MembersResponse, address: Address): boolean {
  return nodes.every((one) => one.address !== address || one.unreachableSince !== undefined);
}

function expectMember({ actors, leavers }: MembersResponse, address: Address): void {
  if ([...actors, ...leavers.map((leaver) => leaver.address)].includes(address)) return;
  if (actors.length === 0)
    throw new Error('This node does not belong to a cluster. Use --node ADDRESS to connect to a member.');
  throw new Error(`${address} is not a member of this cluster. Members: ${actors.join(', ')}.`);
}

async function reportOf(node: Target, clock: Clock, signal?: AbortSignal): Promise<MembersResponse> {
  const { body } = await requestOk(node, '/config', { signal, clock });
  return MembersResponse.parse(JSON.parse(body));
}

/** How long a hung node can delay `OneCluster` or `expectUnclaimed`. */
const COMPARE_MS = 2_000;

interface ClusterView {
  readonly node: Target;
  readonly isReady: boolean;
  readonly epoch: number;
  readonly members: readonly { readonly address: string; readonly id: string }[];
}

/** Null unless the node has a configuration. */
async function viewOf(node: Target, clock: Clock): Promise<ClusterView | null> {
  const signal = clock.timeout(COMPARE_MS);
  const { state } = await probe(node, signal, clock);
  if (state !== 'ready' && state !== 'not ready') return null;
  const { epoch, nodes, leavers } = await reportOf(node, clock, signal);
  return epoch === 0 ? null : { node, isReady: state === 'ready', epoch, members: [...nodes, ...leavers] };
}

/** Nodes of one cluster have a member in common, unless one has missed the replacement of all, in which case it isn't ready. */
function areForeign(one: ClusterView, other: ClusterView): boolean {
  const latest = Math.max(one.epoch, other.epoch);
  const areCurrent = [one, other].every(({ isReady, epoch }) => isReady || epoch === latest);
  const hasCommon = one.members.some(({ id }) => other.members.some((member) => member.id === id));
  return areCurrent && !hasCommon && !(agreesWith(one, other) && agreesWith(other, one));
}

/** Whether `other` has all members of `one`. A node reports a member that it hasn't met yet with the address as its ID. */
function agreesWith(one: ClusterView, other: ClusterView): boolean {
  return one.members.every(({ address, id }) =>
    other.members.some((member) => member.address === address && [id, member.id].includes(address)),
  );
}

/** Keeps a command from using the nodes of different clusters. */
export class OneCluster {
  readonly #listed: Targets;
  readonly #clock: Clock;
  readonly #views = new Map<Target, ClusterView>();
  #current: Target | undefined;

  constructor(listed: Targets, clock = SYSTEM_CLOCK) {
    this.#listed = listed;
    this.#clock = clock;
  }

  /** Call before each attempt. It compares all nodes at first, and `node` again after a failover, because it may have been down. */
  async expect(node: Target): Promise<void> {
    if (this.#listed.length === 1 || node === this.#current) return;
    const asked = this.#current === undefined ? this.#listed : [node];
    for (const view of await Promise.all(asked.map((one) => viewOf(one, this.#clock).catch(() => null)))) {
      if (view === null) continue;
      const foreign = this.#views.values().find((known) => areForeign(known, view));
      if (foreign !== undefined)
        throw new Error(
          `${foreign.node} and ${view.node} belong to different clusters; list the nodes of only one`,
        );
      this.#views.set(view.node, view);
    }
    this.#current = node;
  }
}

/** Like `reportOf`, but reports that there is no cluster, which lets `members add` create one, only if all `listed` nodes agree. */
async function clusterAt(node: Target, listed: Targets, clock: Clock): Promise<MembersResponse> {
  const report = await reportOf(node, clock);
  if (report.epoch > 0 || listed.length === 1) return report;
  const probes = await Promise.all(listed.map((one) => probe(one, undefined, clock)));
  if (probes.every(({ state }) => state === 'unconfigured')) return report;
  throw new UnavailableError(`${node} is not a member, but a cluster may exist`);
}

/** Whether the node is a member whose state transfer has finished. */
export async function hasAllCounters(node: Target): Promise<boolean> {
  const status = jsonOf(await requestOk(node, '/status'));
  return MembersResponse.parse(status).nodes.some(
    ({ address, carriedOver }) => address === status.node && carriedOver === 1,
  );
}

const STALLED_MS = 30_000;

/** Returns a function that takes each new report, and tells whether the transfer has made no progress for STALLED_MS. */
function stallDetector(clock: Clock): (report: MembersResponse) => boolean {
  let [shares, since] = ['', clock.monotonic()];
  return (report) => {
    const [latest, now] = [transferProgress(report).join(), clock.monotonic()];
    if (latest !== shares) [shares, since] = [latest, now];
    return now - since >= STALLED_MS;
  };
}

/** Waits for a state transfer to finish. Returns false if none is running, it stalls, or the node doesn't respond. */
export async function waitForTransfer(node: Target, clock = SYSTEM_CLOCK): Promise<boolean> {
  const hasStalled = stallDetector(clock);
  for (let hasWaited = false; ; hasWaited = true) {
    const report = await reportOf(node, clock).catch(() => null);
    if (report === null) return false;
    if (transferProgress(report).every((share) => share >= 1)) return hasWaited;
    if (hasStalled(report)) return false;
    if (!hasWaited) console.error('Waiting: counters are still being transferred after a membership change');
    await clock.pause(POLL_MS);
  }
}

function change(options: MembersFlags, plan: (report: MembersResponse) => Change): Promise<void> {
  return failOverInCluster(options, (node, clock) => changeAt(node, clock, options, plan));
}

function failOverInCluster(
  { node: listed, clock = SYSTEM_CLOCK }: MembersFlags,
  attempt: (node: Target, clock: Clock) => Promise<void>,
): Promise<void> {
  const cluster = new OneCluster(listed, clock);
  return failOver(listed, (node) => cluster.expect(node).then(() => attempt(node, clock)), clock);
}

/** Requests a membership change and waits for the state transfer to finish. `verify` throws if the result is unacceptable. */
async function changeAt(
  node: Target,
  clock: Clock,
  options: MembersFlags,
  plan: (report: MembersResponse) => Change,
  verify?: (before: MembersResponse, after: MembersResponse) => void,
): Promise<void> {
  const before = await clusterAt(node, options.node, clock);
  const { epoch } = before;
  const wanted = { ...plan(before), ...(epoch === 0 ? {} : { epoch }) };
  if (!options.force) expectMajorityRemains(before, wanted);
  if (epoch === 0)
    await expectUnclaimed([node, ...wanted.actors.map((actor) => peerOf(node, actor))], wanted.actors, clock);
  const after = await follow(node, before, wanted, clock);
  verify?.(before, after);
  print(after, node, options);
  if (options.json) return;
  const hint = epoch === 0 ? loopbackHint(unreachableIn(after)) : '';
  if (hint !== '') console.log(hint);
  for (const id of forgottenBy(wanted, before, after))
    console.log(`\nForgot ${shortId(id)}. Any increments still pending on it (status 202) were discarded.`);
  // The printed command must not point at a node that was just removed.
  const members = after.actors.map((actor) => peerOf(node, actor));
  const [next = node] = members.some((one) => urlOf(one) === urlOf(node)) ? [] : members;
  for (const leaver of after.leavers) console.log(`\n${advice(leaver, after, next)}`);
}

/** The IDs of the nodes that a change has forgotten. An address in `forget` doesn't affect a node that stays a member. */
function forgottenBy({ forget = [] }: Change, before: MembersResponse, after: MembersResponse): string[] {
  const remaining = [...after.nodes, ...after.leavers].map(({ id }) => id);
  return [...before.nodes, ...before.leavers]
    .filter(({ address, id }) => (forget.includes(id) || forget.includes(address)) && !remaining.includes(id))
    .map(({ id }) => id);
}

/**
 * The command always sends the epoch to detect concurrent changes, which disables the node's own version of this check.
 */
function expectMajorityRemains({ actors }: MembersResponse, wanted: Change): void {
  const remaining = actors.filter((actor) => wanted.actors.includes(actor)).length;
  if (actors.length === 0 || remaining >= majority(actors.length)) return;
  throw new Error(
    `This keeps only ${remaining} of the ${actors.length} current nodes, and removed nodes cannot rejoin with their ` +
      'data. Nothing was changed. To confirm, run the command again with --force.',
  );
}

async function follow(
  node: Target,
  before: MembersResponse,
  wanted: Change,
  clock: Clock,
): Promise<MembersResponse> {
  const progress = new ProgressLine(clock);
  // The initial configuration is acknowledged before the nodes have connected.
  const meetUntil = before.epoch === 0 ? clock.monotonic() + CONNECT_WAIT_MS : 0;
  const hasStalled = stallDetector(clock);
  let latest = before;
  let status: number | null = null;
  const posted = post(node, wanted, clock).then((result) => {
    status = result;
  });
  try {
    for (;;) {
      await Promise.race([posted, clock.pause(POLL_MS)]);
      const hasAnswered = status !== null;
      const peers = [...latest.actors, ...wanted.actors].map((actor) => peerOf(node, actor));
      const previous = latest;
      latest = await latestOf([node, ...peers], latest, clock);
      const isDone =
        status === 200 ? clock.monotonic() > meetUntil || areConnected(latest) : isTransferred(latest);
      if (hasAnswered && isDone) return latest;
      // A lack of progress alone proves nothing, because copying keys and holds shows none.
      const isBlocked =
        latest === previous || [before, latest].some(({ actors }) => !hasMajority(actors, latest));
      if (hasStalled(latest) && hasAnswered && isBlocked) throw stalled(latest);
      progress.show('Transferring counters', Math.min(...transferProgress(latest)));
      if (hasAnswered) await clock.pause(POLL_MS);
    }
  } finally {
    progress.end();
  }
}

function unreachableIn({ nodes }: MembersResponse): Address[] {
  return nodes.flatMap(({ address, unreachableSince }) => (unreachableSince ? [address] : []));
}

function hasMajority(actors: readonly Address[], report: MembersResponse): boolean {
  const down = unreachableIn(report);
  return actors.filter((actor) => !down.includes(actor)).length >= majority(actors.length);
}

function stalled(report: MembersResponse): CommandFailure {
  const down = unreachableIn(report);
  const cause = down.length === 0 ? '' : `, and these nodes are unreachable: ${down.join(', ')}`;
  return new CommandFailure(
    `The change is committed, but its transfer has stalled${cause}. It resumes by itself; check \`quorate members\`.`,
    'unknown',
  );
}

/**
 * Resolves once the change is committed: with 200 if the state transfer has finished, and with 202 if it is still
 * running. A change whose outcome is unknown doesn't fail over, because the next node's error would hide that.
 */
async function post(node: Target, wanted: Change, clock: Clock): Promise<number> {
  const unknown = (reason: string) =>
    new CommandFailure(`${reason}. The outcome is unknown; check \`quorate members\`.`, 'unknown');
  const response = await requestNode(node, '/config', { json: wanted, clock }).catch((error: unknown) => {
    throw error instanceof NoResponseError && error.mayHaveArrived ? unknown(error.message) : error;
  });
  const { status, code } = response;
  if (code === 'outcome-unknown') throw new CommandFailure(reasonIn(response), 'unknown');
  if (isInDoubt(response)) throw unknown(`${node} returned ${status}`);
  const [, silent] = /^(\S+) is not responding/.exec(reasonIn(response)) ?? [];
  if (silent !== undefined) throw new UnavailableError(reasonIn(response) + loopbackHint([silent]));
  return status === 202 ? status : expectOk(node, response).status;
}

/** The original node may have been removed and exited, so fall back to the others for progress. */
async function latestOf(nodes: Targets, known: MembersResponse, clock: Clock): Promise<MembersResponse> {
  for (const node of nodes) {
    const report = await reportOf(node, clock).catch(() => null);
    if (report !== null && report.epoch >= known.epoch) return report;
  }
  return known;
}

/** For each reachable node, the fraction of counters transferred to it. */
function transferProgress({ nodes }: MembersResponse): number[] {
  return nodes.flatMap(({ carriedOver, unreachableSince }) =>
    unreachableSince === undefined ? [carriedOver] : [],
  );
}

function areConnected({ nodes }: MembersResponse): boolean {
  return nodes.every(({ unreachableSince }) => unreachableSince === undefined);
}

function isTransferred(report: MembersResponse): boolean {
  const shares = transferProgress(report);
  return 2 * shares.length > report.nodes.length && shares.every((share) => share === 1);
}

function advice({ address, id, drained }: DepartingNode, { actors }: MembersResponse, node: Target): string {
  const name = `${address} (${shortId(id)})`;
  if (drained) return `${name} was removed and has no pending increments. It will exit on its own.`;
  return [
    actors.includes(address)
      ? `${name} has lost its disk.`
      : `${name} was removed but may have pending increments. Leave it running until it exits.`,
    `If it is permanently lost, run: quorate members forget ${id} --node ${node}`,
    'This discards any increments still pending on it (status 202).',
  ].join('\n');
}

function print(report: MembersResponse, node: Target, { json }: MembersFlags): void {
  if (json) {
    console.log(JSON.stringify(report));
    return;
  }
  if (report.epoch === 0) {
    console.log(
      `${node} does not belong to a cluster yet. To create one, run: quorate members add ADDRESS… --node ${node}\n${RESTORE_ADVICE}`,
    );
    return;
  }
  const nodes = report.nodes.map(({ address, id, carriedOver, unreachableSince }) => [
    address,
    shortId(id),
    unreachableSince === undefined ? 'yes' : `no, since ${unreachableSince}`,
    `${Math.floor(100 * carriedOver)}%`,
  ]);
  console.log(table([['NODE', 'ID', 'REACHABLE', 'TRANSFERRED'], ...nodes]));
  if (report.leavers.length === 0) return;
  const leavers = report.leavers.map(({ address, id, drained }) => [
    address,
    shortId(id),
    drained ? 'none' : 'unknown',
  ]);
  console.log(`\n${table([['REMOVED', 'ID', 'PENDING INCREMENTS'], ...leavers])}`);
}

function shortId(id: string): string {
  return z.uuid().safeParse(id).success ? id.slice(0, SHORT_ID) : id;
}
