/** Formats search steps as the lines of a counterexample. */

import type { CounterState } from '../../src/counter/register/state.ts';
import type { NodeId, Vote, VoteId } from '../../src/paxos/ballot.ts';
import type { NodeInput, SearchedMessage } from './node.ts';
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
      return `${self} flushes what it has learned`;
    case 'elect':
      return `${self} starts a term`;
    case 'crash':
      return `${self} crashes and restarts${input.flushed ? ' after completing its flush' : ''}`;
    case 'suspect':
      return `${self} suspects ${input.node}`;
    case 'trust':
      return `${self} no longer suspects ${input.node}`;
  }
}

function messageWords(message: SearchedMessage): string {
  switch (message.type) {
    case 'prepare':
    case 'prepareAll':
      return `${message.type} ${ballotName(message.ballot)}`;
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
    case 'submit': {
      const { origin, number } = message.command;
      return `submit ${origin}#${number.incarnation}.${number.sequence}`;
    }
    case 'promiseAll':
      return `promiseAll ${ballotName(message.ballot)}, vote ${idWords(message.votes[0]?.vote ?? null)}, commit point ${idWords(message.commitPoint)}`;
    case 'advance':
      return `advance ${ballotName(message.ballot)} from ${message.from} to ${message.to}`;
    case 'catchUpPage':
      return `catchUpPage, commit point ${idWords(message.commitPoint)}`;
    case 'piggybackedRead':
      return `piggybackedRead for ${message.reader}`;
    case 'piggybackedReply':
      return `piggybackedReply ${voteWords(message.vote)}`;
    case 'transfer':
    case 'transferReply':
    case 'read':
      return message.type;
    case 'readReply':
      return `readReply, vote ${voteWords(message.vote)}, chosen ${idWords(message.chosen)}`;
    case 'flushPending':
      return 'flushPending';
  }
}

function idWords(id: VoteId | null): string {
  return id === null ? '-' : nameOf(id);
}

function voteWords(vote: Vote<CounterState> | null): string {
  return vote === null ? '-' : `${nameOf(vote)} (0o${vote.state.total.toString(8)})`;
}
