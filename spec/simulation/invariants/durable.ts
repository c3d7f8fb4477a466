import {
  type Ballot,
  compareBallots,
  compareVotes,
  higherBallot,
  type NodeId,
} from '../../../src/consensus/paxos/ballot.ts';
import { InvariantViolation } from '../../history/operation.ts';
import type { Sending } from '../sending.ts';

/**
 * Promises and votes must be durable before they are reported to any node (protocol.md, "Phase 1" 2 and
 * "Phase 2" 5).
 */
export function durable({ from, counter, message, durable: disk, standing }: Sending): void {
  const promise = message.type === 'promise' ? message.ballot : null;
  const vote =
    message.type === 'accepted'
      ? message
      : message.type === 'promise' || message.type === 'readReply'
        ? message.vote
        : null;
  if (
    compareBallots(higherBallot(disk?.promise ?? null, standing), promise) < 0 ||
    compareVotes(disk?.vote ?? null, vote) < 0
  )
    throw new InvariantViolation(`${from} sends a ${message.type} for ${counter} before it is durable`);
}

/** The same holds for the standing promise behind a `promiseAll` (protocol.md, "Terms"). */
export function durableTerm(from: NodeId, ballot: Ballot, standing: Ballot | null): void {
  if (compareBallots(standing, ballot) < 0)
    throw new InvariantViolation(`${from} sends a promiseAll before it is durable`);
}
