import type { CounterMessage, PeerMessage } from '../../src/cluster/messages.ts';
import type { CounterState } from '../../src/counter/state.ts';
import type { Ballot, NodeId, VoteId } from '../../src/paxos/ballot.ts';
import { counting } from '../counter/words.ts';
import type { EventQueue } from './agenda.ts';

/** A human-readable log of a run. It is kept only for runs that are printed. */
export class Journal {
  readonly lines: string[] = [];
  readonly #withMessages: boolean;
  readonly #agenda: EventQueue;

  constructor(agenda: EventQueue, withMessages: boolean) {
    this.#agenda = agenda;
    this.#withMessages = withMessages;
  }

  note(text: string): void {
    this.lines.push(`${this.#agenda.now.toFixed(1).padStart(9)} ms  ${text}`);
  }

  arrived(from: NodeId, to: NodeId, message: PeerMessage): void {
    if (this.#withMessages && message.type === 'counter')
      this.note(`  ${to} <- ${from}: ${message.counter}: ${describeMessage(message.message)}`);
    else if (this.#withMessages && message.type !== 'status')
      this.note(
        `  ${to} <- ${from}: ${JSON.stringify(message, (_, value) => (typeof value === 'bigint' ? `${value}` : value))}`,
      );
  }
}

/** `12.a/3 = 0o17`: ballot, slot and total. */
function describeVote(vote: VoteId & { readonly state?: CounterState }): string {
  const total = vote.state === undefined ? '' : ` = 0o${vote.state.total.toString(8)}`;
  return `${describeBallot(vote.ballot)}/${vote.slot}${total}`;
}

function describeBallot({ round, node }: Ballot): string {
  return `${round}.${node}`;
}

function describeMessage(message: CounterMessage): string {
  const parts: string[] = [message.type];
  if ('ballot' in message)
    parts.push('slot' in message ? describeVote(message) : describeBallot(message.ballot));
  if ('vote' in message) parts.push(`vote ${message.vote === null ? 'none' : describeVote(message.vote)}`);
  if ('chosen' in message)
    parts.push(`chosen ${message.chosen === null ? 'none' : describeVote(message.chosen)}`);
  if ('command' in message) parts.push(counting.command(message.command));
  if ('outcome' in message) parts.push(counting.outcome(message.outcome));
  return parts.join(' ');
}
