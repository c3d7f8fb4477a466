import {
  type Ballot,
  compareBallots,
  isTermBallot,
  type NodeId,
} from '../../../src/consensus/paxos/ballot.ts';
import { InvariantViolation } from '../../history/operation.ts';
import { describeBallot } from '../journal.ts';
import type { Sending } from '../sending.ts';

/**
 * A proposer must durably promise its ballot before sending it to another node, so that no ballot is reused.
 * It must never propose in another node's ballot.
 */
export function promised({ from, message, durable, standing }: Sending): void {
  if (message.type !== 'prepare' && message.type !== 'accept') return;
  const ballot = message.type === 'prepare' ? message.ballot : message.vote.ballot;
  promisedBallot(from, ballot, isTermBallot(ballot) ? standing : (durable?.promise ?? null));
}

/** Checks the use of `ballot` against the durable `promise` that has to cover it. */
export function promisedBallot(from: NodeId, ballot: Ballot, promise: Ballot | null): void {
  if (ballot.node !== from) throw new InvariantViolation(`${from} proposes in a ballot of ${ballot.node}`);
  if (compareBallots(promise, ballot) < 0)
    throw new InvariantViolation(`${from} uses ${describeBallot(ballot)}, which it has not promised durably`);
}
