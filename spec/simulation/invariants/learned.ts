import type { CounterMessage } from '../../../src/cluster/messages.ts';
import type { VoteId } from '../../../src/paxos/ballot.ts';
import { InvariantViolation } from '../../history/operation.ts';
import { nameOf } from '../history.ts';
import type { Sending } from '../sending.ts';

/** A vote that a message reports as chosen must be chosen. `History` checks the same for disks. */
export function learned({ from, counter, message, history }: Sending): void {
  const id = reportedChosen(message);
  if (id !== null && !history.isChosen(counter, id))
    throw new InvariantViolation(`${from} claims in ${message.type} that ${nameOf(counter, id)} is chosen`);
}

function reportedChosen(message: CounterMessage): VoteId | null {
  switch (message.type) {
    case 'chosen':
      return message;
    case 'piggybackedReply':
      return message.vote;
    case 'promise':
    case 'learn':
    case 'readReply':
      return message.chosen;
    default:
      return null;
  }
}
