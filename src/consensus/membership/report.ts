/** A node's report on its cluster: the members, which of them are reachable, and the progress of a change. */

import type { Clock } from '../../base/clock.ts';
import { type Membership, membersOf } from '../cluster/membership.ts';
import type { NodeId } from '../paxos/ballot.ts';
import type { Links } from '../transport/links.ts';
import type { LocalNode } from './members.ts';
import type { MemberReport, Readiness } from './results.ts';
import { RESTORING, SEE_RECOVERY } from './results.ts';

/** Tracks when each node last became reachable or unreachable. */
export class Reachability {
  readonly #clock: Clock;
  readonly #startedAt: Date;
  readonly #since = new Map<NodeId, Date>();

  constructor(clock: Clock) {
    this.#clock = clock;
    this.#startedAt = new Date(clock.wall());
  }

  /** Call this when the link to `node` comes up or goes down. */
  changed(node: NodeId): void {
    this.#since.set(node, new Date(this.#clock.wall()));
  }

  since(node: NodeId): Date {
    return this.#since.get(node) ?? this.#startedAt;
  }
}

interface LinkHealth extends Pick<Links, 'rejectionOf' | 'lookupErrorOf'> {
  readonly mesh: Pick<Links['mesh'], 'relayOf' | 'isToBlame'>;
}

export function reportOf(
  membership: Membership | null,
  core: LocalNode | null,
  reachability: Reachability,
  { rejectionOf, lookupErrorOf, mesh }: LinkHealth,
): MemberReport {
  if (membership === null) return { actors: [], epoch: 0, nodes: [], leavers: [] };
  const { voters, leavers } = membersOf(membership);
  const { configuration, drained, backup } = membership;
  return {
    actors: voters.map(({ address }) => address),
    epoch: configuration.epoch,
    ...(backup && { restore: { backup, complete: membership.isRestored === true } }),
    nodes: voters.map(({ address, name: id }) => {
      const lookupError = lookupErrorOf(address);
      const via = mesh.relayOf(id);
      const node = {
        address,
        id,
        carriedOver: core?.members.carriedOver(id) ?? 0,
        ...(lookupError === null ? {} : { lookupError }),
        ...(via === undefined ? {} : { via }),
        ...(mesh.isToBlame(id) ? { slow: true as const } : {}),
      };
      const since = reachability.since(id).toISOString();
      const isReached = core?.status.alive.has(id) ?? false;
      if (isReached) return { ...node, reachableSince: since };
      const rejection = rejectionOf(address);
      return { ...node, unreachableSince: since, ...(rejection === null ? {} : { rejection }) };
    }),
    leavers: leavers.map(({ address, name: id }) => ({ address, id, drained: drained.includes(id) })),
  };
}

const CATCHING_UP = 'this node is catching up on changes that it may have missed';

export function readinessOf(
  { members, status: { alive, freshness, impairment, hasMajority, awaitsNewVoters } }: LocalNode,
  warnings: string,
): Readiness {
  const { self } = members.membership;
  const { voters, before } = membersOf(members.membership);
  if (!voters.some(({ name }) => name === self)) {
    const nodes = voters.map(({ address }) => address).join(', ');
    return {
      ready: false,
      reason: `this node was removed from the cluster; the current members are ${nodes}`,
    };
  }
  const reached = `${alive.size} of ${voters.length} nodes can be reached`;
  // `voters` is ahead of `alive` while a new configuration is being stored.
  if (!hasMajority && !awaitsNewVoters)
    return { ready: false, reason: `no majority, ${reached}${warnings}; ${SEE_RECOVERY}` };
  if (members.isRestoring) return { ready: false, reason: RESTORING, code: 'restoring' };
  if (impairment !== null) return { ready: false, reason: `${impairment}; ${reached}` };
  if (members.isCaughtUp || before.some(({ name }) => name === self)) {
    if (freshness === 'behind') return { ready: false, reason: CATCHING_UP };
    // All nodes catch up after a membership change. If each reported that it isn't ready, load balancers would have
    // nowhere to send clients.
    return {
      ready: true,
      reason: `ready, ${reached}${members.isCaughtUp ? '' : '; a membership change is in progress'}`,
    };
  }
  const percent = Math.floor(100 * members.carriedOver(self));
  return {
    ready: false,
    reason: `this node is joining and has received ${percent}% of the counters; ${reached}`,
  };
}

/** Why a listing of this node's counters could be incomplete or stale, or null if the node is up to date. */
export function stalenessOf(core: LocalNode): string | null {
  if (core.status.hasMajority && core.status.freshness === 'current' && core.members.isCaughtUp) return null;
  const { ready, reason } = readinessOf(core, '');
  return ready ? null : reason;
}
