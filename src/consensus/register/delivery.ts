import { MAX_ADAPTIVE_TIMEOUT_TICKS } from '../../base/limits.ts';
import type { Ballot, NodeId } from '../paxos/ballot.ts';
import type { Release } from '../paxos/effects.ts';
import { backoff, type Context, type Environment, majorityAlive } from '../paxos/environment.ts';
import type { ClosedTimes } from './closed-time.ts';
import type { BatchNumber, Types } from './state.ts';

/** What a node needs in order to accept writes from its clients. */
export interface OriginEnvironment extends Environment, Minority {
  readonly horizon: number;
  readonly closed: ClosedTimes;
  /** Numbers a new batch. This node's ack number stays at or below that number until the batch is closed. */
  openBatch(): BatchNumber;
  /** This node no longer waits for the batch, or has recorded it as pending. */
  closeBatch(number: BatchNumber): void;
  /** Keeps the ack number at or below `number` for as long as the store may hold that batch as pending. */
  recordBatch(number: BatchNumber): void;
}

/** What to do with increments that a majority doesn't commit in time. */
export interface Minority {
  readonly minority: 'accept' | 'reject';
  /** The number of ticks after which a client gets a response, even if its write is not committed. */
  readonly commitTimeout: number;
  /** Writes time out if their deadline is at or before this tick. It is `now`, except just after new voters were needed. */
  readonly expiredBy: number;
  /** Until this tick, increments wait for a majority, because this node is opening its first links. Otherwise 0. */
  readonly connectedBy: number;
  /**
   * Whether this node lacks a majority only because the voters that were just added have not connected yet. No other node
   * has one either, so all writes wait.
   */
  readonly awaitsNewVoters: boolean;
}

export type OriginContext<A> = Context<Types, A, OriginEnvironment>;

/** What a batcher needs to know about the local replica. */
export interface LocalReplica {
  readonly highest: Ballot | null;
  readonly liveLeader: Ballot | null;
}

/** The progress of a sealed batch on its way to a leader. */
export interface Delivery {
  /** The node that has until `resendAt` to reply. Null before the first send, and after a timeout. */
  awaited: NodeId | null;
  resendAt: number;
  /** The number of timeouts so far. */
  tries: number;
}

/**
 * Sends the batch to the local replica, which proposes it or forwards it to the leader. Resending to the same leader
 * doesn't extend its timeout. From the second timeout on, this node runs phase 1 to replace the unresponsive leader.
 */
export function submit(
  { environment, effects }: OriginContext<unknown>,
  replica: LocalReplica,
  delivery: Delivery,
  command: Types['command'],
  release: Release,
): void {
  const { self, now } = environment;
  const isTakeover = delivery.awaited === null && delivery.tries > 1;
  const awaited = replica.liveLeader?.node ?? self;
  if (delivery.awaited !== awaited) {
    const timeout = 2 * environment.adaptiveTimeout;
    delivery.resendAt = now + backoff(environment, timeout, delivery.tries, 2 * MAX_ADAPTIVE_TIMEOUT_TICKS);
  }
  delivery.awaited = awaited;
  effects.send(
    self,
    { type: 'submit', leader: isTakeover ? replica.highest : null, command },
    release,
    SEALED,
  );
}

const SEALED = { type: 'submit' } as const;

/** The tick at which the batch must be submitted again. Null while there is no majority. */
export function retryAt(delivery: Delivery, environment: Environment): number | null {
  return majorityAlive(environment) ? delivery.resendAt + environment.queuing : null;
}

/** Returns whether the batch must be submitted again now. */
export function timesOut(delivery: Delivery, environment: Environment): boolean {
  if (environment.now < (retryAt(delivery, environment) ?? Infinity)) return false;
  delivery.tries += 1;
  delivery.awaited = null;
  return true;
}

/**
 * Another process is using this node's id, or this node has lost data. Its next batches could reuse numbers that were
 * already applied, so clients would get a 200 for increments that are never added.
 */
export class StolenIdentity extends Error {
  override readonly name = 'StolenIdentity';
}

/** Throws StolenIdentity if this node can't have sent `applied`, which the cluster knows as one of its batches. */
export function checkOwnBatch(
  { self, incarnation, lastSequence }: Pick<Environment, 'self' | 'incarnation' | 'lastSequence'>,
  applied: BatchNumber,
): void {
  if ((applied.incarnation - incarnation || applied.sequence - lastSequence) <= 0) return;
  throw new StolenIdentity(
    `the cluster has applied batch ${applied.incarnation}.${applied.sequence} from ${self}, but the last batch that this ` +
      `node sent is ${incarnation}.${lastSequence}: this node or another one runs on an old copy of its data; ` +
      'stop the copy and keep the original',
  );
}
