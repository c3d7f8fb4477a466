import { MAX_ADAPTIVE_TIMEOUT_TICKS } from '../limits.ts';
import { type Ballot, type NodeId, roundInEpoch } from '../paxos/ballot.ts';
import { type Release, send } from '../paxos/effects.ts';
import { backoff, type Environment } from '../paxos/environment.ts';
import type { Command } from './state.ts';

/** The part of this node's replica that an origin looks at. */
export interface ReplicaHere {
  /** The highest known ballot. Its node is the leader. */
  readonly highest: Ballot | null;
  readonly isProposing: boolean;
}

/** Where a sealed batch is, on its way to a leader. */
export interface Delivery {
  /** The preferred leader that got the batch; null if the replica at this node got it. */
  leftTo: NodeId | null;
  /** The node that has until `resendAt` to answer. Null if none has got the batch, or it was late. */
  awaited: NodeId | null;
  resendAt: number;
  tries: number;
}

/**
 * Sends the batch to this node's replica, which proposes it or forwards it to the leader. Without a live
 * leader, the preferred leader gets it. It also does while this node leads the counter in its first ballot,
 * so a counter moves at most once. Sending a batch again does not give the awaited node more time.
 */
export function submit(
  environment: Environment,
  { highest, isProposing }: ReplicaHere,
  delivery: Delivery,
  command: Command,
  { replacesLeader, release }: { readonly replacesLeader: boolean; readonly release: Release },
) {
  const { self, now, adaptiveTimeout, alive } = environment;
  const isFirst = highest?.node === self && roundInEpoch(highest) === 1;
  const isHeld = highest !== null && alive.has(highest.node) && !isFirst;
  const to = isHeld || isProposing || delivery.tries > 0 ? self : environment.preferredLeader;
  const awaited = isHeld ? highest.node : to;
  const isAskedAgain = delivery.awaited === awaited || (delivery.leftTo !== null && to !== self);
  if (!isAskedAgain) {
    delivery.resendAt =
      now + backoff(environment, 2 * adaptiveTimeout, delivery.tries, 2 * MAX_ADAPTIVE_TIMEOUT_TICKS);
  }
  delivery.awaited = awaited;
  delivery.leftTo = to === self ? null : to;
  const leader = replacesLeader || to !== self ? highest : null;
  return send(to, { type: 'submit', leader, command }, release, { type: 'submit' });
}
