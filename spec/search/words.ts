/** Formats search steps as the lines of a counterexample. */

import type { CounterMessage } from '../../src/cluster/messages.ts';
import type { CounterState } from '../../src/counter/state.ts';
import type { NodeId, Vote } from '../../src/paxos/ballot.ts';
import { counting } from '../counter/words.ts';
import type { NodeInput } from './node.ts';
import { ballotName, nameOf } from './votes.ts';

export function inputWords(self: NodeId, input: NodeInput): string {
  switch (input.type) {
    case 'message':
      return `${self} receives from ${input.from}: ${messageWords(input.message)}`;
    case 'increment':
      return `a client increments at ${self} by 0o${input.amount.toString(8)}`;
    case 'read':
      return `a client reads at ${self}`;
    case 'turn':
      return `${self}'s turn ends`;
    case 'alarm':
      return `${self}'s timeout fires`;
    case 'flush':
      return `${self}'s flush is done`;
    case 'lazyFlush':
      return `${self} flushes its chosen vote`;
    case 'crash':
      return `${self} crashes and restarts${input.flushed ? ' after completing its flush' : ''}`;
    case 'suspect':
      return `${self} suspects ${input.node}`;
    case 'trust':
      return `${self} no longer suspects ${input.node}`;
  }
}

function messageWords(message: CounterMessage): string {
  switch (message.type) {
    case 'prepare':
      return `prepare ${ballotName(message.ballot)}`;
    case 'promise':
      return `promise ${ballotName(message.ballot)}, vote ${voteWords(message.vote)}, chosen ${voteWords(message.chosen)}`;
    case 'accept':
      return `accept ${voteWords(message.vote)}`;
    case 'accepted':
    case 'chosen':
    case 'fetch':
      return `${message.type} ${nameOf(message)}`;
    case 'nack':
      return `nack ${ballotName(message.ballot)}, ${ballotName(message.promised)} is promised`;
    case 'learn':
      return `learn ${voteWords(message.chosen)}`;
    case 'submit':
      return `submit ${counting.command(message.command)}`;
    case 'counted':
      return `counted ${counting.outcome(message.outcome)}`;
    case 'piggybackedRead':
      return `piggybackedRead for ${message.reader}`;
    case 'piggybackedReply':
      return `piggybackedReply ${voteWords(message.vote)}`;
    case 'transfer':
    case 'transferReply':
    case 'read':
      return message.type;
    case 'readReply':
      return `readReply, vote ${voteWords(message.vote)}, chosen ${message.chosen === null ? '-' : nameOf(message.chosen)}`;
    case 'flushPending':
      return 'flushPending';
  }
}

function voteWords(vote: Vote<CounterState> | null): string {
  return vote === null ? '-' : `${nameOf(vote)} (0o${vote.state.total.toString(8)})`;
}
