import type { CounterMessage, PeerMessage } from '../../src/cluster/messages.ts';
import type { CounterState } from '../../src/counter/state.ts';
import type { Ballot, NodeId, VoteId } from '../../src/paxos/ballot.ts';
import { counting } from '../counter/words.ts';
import type { Agenda } from './agenda.ts';

/** The events of a run, for people. It is kept only for the run that is printed. */
export class Journal {
  readonly lines: string[] = [];
  readonly #withMessages: boolean;
  readonly #agenda: Agenda;

  constructor(agenda: Agenda, withMessages: boolean) {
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
  const said: string[] = [message.type];
  if ('ballot' in message)
    said.push('slot' in message ? describeVote(message) : describeBallot(message.ballot));
  if ('vote' in message) said.push(`vote ${message.vote === null ? 'none' : describeVote(message.vote)}`);
  if ('chosen' in message)
    said.push(`chosen ${message.chosen === null ? 'none' : describeVote(message.chosen)}`);
  if ('command' in message) said.push(counting.command(message.command));
  if ('outcome' in message) said.push(counting.outcome(message.outcome));
  return said.join(' ');
}
