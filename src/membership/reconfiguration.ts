/** Changes the nodes of the cluster for an operator (docs/protocol.md, "Changing the nodes"). */

import { setTimeout as pause } from 'node:timers/promises';
import { SEE_RECOVERY, unavailable } from '../api/reasons.ts';
import type { ConfigRequest, ConfigResult } from '../api/service.ts';
import type { Address, Member, NodeChange } from '../cluster/configuration.ts';
import { type KnownNode, membersOf } from '../cluster/membership.ts';
import {
  DECISION_TIMEOUT_MS,
  GOSSIP_INTERVAL_MS,
  RECONFIGURATION_POLL_INTERVAL_MS,
  TRANSFER_TIMEOUT_MS,
} from '../limits.ts';
import { majority } from '../paxos/environment.ts';
import type { LocalNode } from './members.ts';
import {
  conflict,
  isSame,
  latestEpoch,
  type ProbeOptions,
  type ProbeResult,
  probe,
  reserve,
} from './probe.ts';
import { handOn } from './relay.ts';

interface ReconfigurationOptions extends ProbeOptions {
  /** Null if this node has left the cluster meanwhile. */
  readonly core: () => LocalNode | null;
}

const CHANGING =
  'the nodes are decided, and are carrying the counters over: let removed nodes run until GET /config says 1 for all';

const MISSED =
  'this node has missed a change of the nodes: see GET /config at another node; nothing was changed';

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
      const reached = voters.filter(({ name }) => core.alive.has(name));
      const to = caughtUpVoters(core)[0] ?? (isVoter ? undefined : reached[0]);
      if (to !== undefined) return handOn(this.#options.links.requestPeer, to.address, request);
      if (!isVoter) return unavailable(`this node was removed from the cluster; ask ${listOf(voters)}`);
    }
    const found = await probe(this.#options, core, request.addresses);
    if ('type' in found) return found;
    const { forget } = request;
    const isListed = ({ id, address }: KnownNode) =>
      found.members.some((member) => (id === null ? member.address === address : member.id === id));
    const forgotten = [...leavers, ...voters.filter((voter) => !isListed(voter))].filter(
      ({ name, address }) => forget.includes(name) || forget.includes(address),
    );
    const note = forget.length === 0 ? undefined : noteOn(forgotten);
    const changed = !found.isPresent || forgotten.length > 0;
    if (changed) {
      const remaining = voters.filter(isListed).length;
      if (request.epoch === null && remaining < majority(voters.length))
        return unconfirmed(remaining, voters.length, epoch);
      const drained = forgotten.map(({ name }) => name);
      const refusal = await this.#decide(core, epoch, found, { voters: found.members, drained });
      if (refusal !== null) return refusal;
    } else if ((await latestEpoch(this.#options, core, found)) > epoch)
      return { type: 'conflict', reason: MISSED, isPassing: true };
    const isFirst = epoch === 1 && !changed && !found.hasMoved;
    if (isFirst || (await this.#transfer(core, found)))
      return { type: 'configured', self: membership.address, changed, note };
    return { type: 'changing', reason: note === undefined ? CHANGING : `${CHANGING}; ${note}` };
  }

  /** Whether the awaited nodes hold all counters in time, and all others that can be reached. */
  async #transfer(core: LocalNode, { awaited }: ProbeResult): Promise<boolean> {
    const missing = () => awaited.filter((address) => !isAlive(core, address));
    const isDone = () => isTransferred(core) && missing().length === 0;
    for (let waited = 0; waited < TRANSFER_TIMEOUT_MS; waited += GOSSIP_INTERVAL_MS) {
      if (await until(isDone, GOSSIP_INTERVAL_MS)) return true;
      // A node that has moved may not have known its address at the first hello. No other node dials it there.
      void this.#options.greet(missing());
    }
    return false;
  }

  /** Why there cannot be a change now; null if there can. */
  #refusal(core: LocalNode, { members, heard }: ProbeResult): ConfigResult | null {
    const { membership } = core.members;
    if (core.alive.size < majority(membership.configuration.voters.length))
      return unavailable(
        `no majority of the present nodes can be reached; nothing was changed; ${SEE_RECOVERY}`,
      );
    if (heard < majority(members.length))
      return unavailable('no majority of the listed nodes answers; nothing was changed');
    const { voters } = membersOf(membership);
    if (core.members.isCaughtUp && caughtUpVoters(core).length >= majority(voters.length)) return null;
    const shares = voters.map(
      ({ name, address }) => `${address} ${Math.floor(100 * core.members.carriedOver(name))} %`,
    );
    return {
      type: 'conflict',
      reason: `the nodes are still carrying the counters over after the last change (${shares.join(', ')}); nothing was changed`,
      isPassing: true,
    };
  }

  /** Asks the voters of `epoch` to decide. Returns null if they took this change. */
  async #decide(
    core: LocalNode,
    epoch: number,
    found: ProbeResult,
    change: NodeChange,
  ): Promise<ConfigResult | null> {
    // Another change can be decided during each question. A proposal after that would undo it.
    const isDecided = () => core.members.membership.configuration.epoch > epoch;
    const { address } = core.members.membership;
    if (!isDecided()) {
      const refusal = this.#refusal(core, found) ?? (await reserve(this.#options, found.newcomers, address));
      if (refusal !== null && !isDecided()) return refusal;
    }
    if (!isDecided()) core.propose(change);
    if (!(await until(isDecided, DECISION_TIMEOUT_MS))) {
      core.members.giveUp();
      const reason = 'the present nodes did not decide in time; the change may still happen, or not';
      return { type: 'undecided', reason: `${reason}: GET /config tells` };
    }
    const { voters, leavers } = membersOf(core.members.membership);
    const areForgotten = !leavers.some(({ name }) => change.drained.includes(name));
    if (areForgotten && isSame(idsOf(voters), idsOf(change.voters))) return null;
    return conflict(`another change was decided first: the nodes are ${listOf(voters)}`);
  }
}

/** A typo or a stale script must not be enough to remove most of a cluster: removed nodes cannot rejoin. */
function unconfirmed(remaining: number, size: number, epoch: number): ConfigResult {
  const reason =
    `this list keeps only ${remaining} of the ${size} current nodes, and removed nodes cannot rejoin with their data; ` +
    `to confirm it, add "epoch": ${epoch} to the request; nothing was changed`;
  return { type: 'unconfirmed', reason };
}

function noteOn(forgotten: readonly KnownNode[]): string {
  if (forgotten.length === 0)
    return '"forget" names no removed node, or only nodes that are forgotten already';
  return `the increments that only ${listOf(forgotten)} had (answered 202) are given up`;
}

function listOf(members: readonly Member[]): string {
  return members.map(({ address }) => address).join(', ');
}

/** The voters that can be reached and hold all counters. */
function caughtUpVoters({ members, alive }: LocalNode): KnownNode[] {
  return membersOf(members.membership).voters.filter(
    ({ name }) => alive.has(name) && members.carriedOver(name) === 1,
  );
}

function isAlive({ members, alive }: LocalNode, address: Address): boolean {
  const voter = membersOf(members.membership).voters.find((member) => member.address === address);
  return voter !== undefined && alive.has(voter.name);
}

/** Whether all voters that can be reached hold all counters, and a majority at least. */
function isTransferred({ members, alive }: LocalNode): boolean {
  const { voters } = membersOf(members.membership);
  const reached = voters.filter(({ name }) => alive.has(name));
  return (
    reached.length >= majority(voters.length) && reached.every(({ name }) => members.carriedOver(name) === 1)
  );
}

function idsOf(members: readonly Member[]): string[] {
  return members.map(({ address, id }) => id ?? address);
}

async function until(isTrue: () => boolean, within: number): Promise<boolean> {
  const end = performance.now() + within;
  while (!isTrue()) {
    if (performance.now() > end) return false;
    await pause(RECONFIGURATION_POLL_INTERVAL_MS);
  }
  return true;
}
