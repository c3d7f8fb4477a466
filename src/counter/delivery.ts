import { MAX_ADAPTIVE_TIMEOUT_TICKS } from '../limits.ts';
import { type Ballot, type NodeId, roundInEpoch } from '../paxos/ballot.ts';
import { type Release, send } from '../paxos/effects.ts';
import { backoff, type Environment } from '../paxos/environment.ts';
import { type BatchNumber, type Command, compareNumbers } from './state.ts';

/** What a batcher needs to know about the local replica. */
export interface LocalReplica {
  /** The highest known ballot. Its node is the leader. */
  readonly highest: Ballot | null;
  readonly isProposing: boolean;
}

/** The progress of a sealed batch on its way to a leader. */
export interface Delivery {
  /** The preferred leader that the batch was sent to, or null if it went to the local replica. */
  sentTo: NodeId | null;
  /** The node that has until `resendAt` to reply. Null before the first send, and after a timeout. */
  awaited: NodeId | null;
  resendAt: number;
  tries: number;
}

/**
 * Sends the batch to the local replica, which proposes it or forwards it to the leader. The batch goes to the preferred
 * leader instead if there is no live leader, or if this node leads the counter in its first ballot, so that leadership
 * moves at most once. Resending to the same node doesn't extend its timeout.
 */
export function submit(
  environment: Environment,
  { highest, isProposing }: LocalReplica,
  delivery: Delivery,
  command: Command,
  { replacesLeader, release }: { readonly replacesLeader: boolean; readonly release: Release },
) {
  const { self, now, adaptiveTimeout, alive } = environment;
  const isFirstBallot = highest?.node === self && roundInEpoch(highest) === 1;
  const hasLeader = highest !== null && alive.has(highest.node) && !isFirstBallot;
  const to = hasLeader || isProposing || delivery.tries > 0 ? self : environment.preferredLeader;
  const awaited = hasLeader ? highest.node : to;
  const isResend = delivery.awaited === awaited || (delivery.sentTo !== null && to !== self);
  if (!isResend) {
    delivery.resendAt =
      now + backoff(environment, 2 * adaptiveTimeout, delivery.tries, 2 * MAX_ADAPTIVE_TIMEOUT_TICKS);
  }
  delivery.awaited = awaited;
  delivery.sentTo = to === self ? null : to;
  const leader = replacesLeader || to !== self ? highest : null;
  return send(to, { type: 'submit', leader, command }, release, { type: 'submit' });
}

/**
 * Another process is using this node's id, or this node has lost data. Its next batches could reuse numbers that were
 * already applied, so clients would get a 200 for increments that are never added.
 */
export class StolenIdentity extends Error {
  override readonly name = 'StolenIdentity';
}

/** Throws StolenIdentity if this node can't have sent `applied`, which a chosen state lists as its last batch. */
export function assertOwnBatch({ self, incarnation, lastSequence }: Environment, applied: BatchNumber): void {
  if (compareNumbers(applied, { incarnation, sequence: lastSequence }) <= 0) return;
  throw new StolenIdentity(
    `the cluster has applied batch ${applied.incarnation}.${applied.sequence} from ${self}, but the last batch that this ` +
      `node sent is ${incarnation}.${lastSequence}: this node or another one runs on an old copy of its data; ` +
      'stop the copy and keep the original',
  );
}
