import { compareBallots } from '../../../src/paxos/ballot.ts';
import { InvariantViolation } from '../../history/operation.ts';
import type { Sending } from '../sending.ts';

/**
 * A proposer must durably promise its ballot before sending it to another node, so that no ballot is reused.
 * It must never propose in another node's ballot.
 */
export function promised({ from, counter, message, durable }: Sending): void {
  if (message.type !== 'prepare' && message.type !== 'accept') return;
  const ballot = message.type === 'prepare' ? message.ballot : message.vote.ballot;
  if (ballot.node !== from) throw new InvariantViolation(`${from} proposes in a ballot of ${ballot.node}`);
  if (compareBallots(durable?.promise ?? null, ballot) < 0)
    throw new InvariantViolation(
      `${from} sends ${message.type} in ballot ${ballot.round} of ${counter}, which it has not promised durably`,
    );
}
