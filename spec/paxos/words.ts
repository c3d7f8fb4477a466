/** Formats messages and effects as single lines, for assertions and for people to read. */
import type { Ballot, VoteId } from '../../src/paxos/ballot.ts';
import type { Effect } from '../../src/paxos/effects.ts';
import type { Message, RoundId, TypeConfig, VoteOf } from '../../src/paxos/message.ts';
import type { ReadReply } from '../../src/paxos/reader.ts';

/** Formats a state machine's own types. */
export interface Words<T extends TypeConfig> {
  state(state: T['state']): string;
  command(command: T['command']): string;
  outcome(outcome: T['outcome']): string;
  watermark(watermark: T['watermark']): string;
}

export function ballotWords(ballot: Ballot | null): string {
  return ballot === null ? 'none' : `${ballot.round}.${ballot.node}`;
}

export function idWords(id: VoteId | null): string {
  return id === null ? 'none' : `${ballotWords(id.ballot)}/${id.slot}`;
}

export function voteWords<T extends TypeConfig>(vote: VoteOf<T> | null, words: Words<T>): string {
  return vote === null ? 'none' : `${idWords(vote)} = ${words.state(vote.state)}`;
}

function roundWords({ incarnation, sequence }: RoundId): string {
  return `round ${incarnation}.${sequence}`;
}

export function messageWords<T extends TypeConfig>(message: Message<T>, words: Words<T>): string {
  const { type } = message;
  switch (message.type) {
    case 'prepare':
      return `${type} ${ballotWords(message.ballot)}`;
    case 'promise': {
      const { ballot, vote, chosen } = message;
      return `${type} ${ballotWords(ballot)}, vote ${voteWords(vote, words)}, chosen ${voteWords(chosen, words)}`;
    }
    case 'accept':
      return `${type} ${voteWords(message.vote, words)}`;
    case 'accepted':
    case 'chosen':
    case 'fetch':
      return `${type} ${idWords(message)}`;
    case 'nack':
      return `${type} ${ballotWords(message.ballot)}, promised ${ballotWords(message.promised)}`;
    case 'learn':
      return `${type} ${voteWords(message.chosen, words)}`;
    case 'submit':
      return `${type} ${words.command(message.command)}, leader ${ballotWords(message.leader)}`;
    case 'counted':
      return `${type} ${words.outcome(message.outcome)}, slot ${message.slot}`;
    case 'piggybackedRead':
      return `${type} ${roundWords(message.round)} of ${message.reader} at ${idWords(message.highest)}, leader ${ballotWords(message.leader)}`;
    case 'piggybackedReply':
      return `${type} ${roundWords(message.round)}: ${voteWords(message.vote, words)}`;
    case 'read':
      return `${type} ${roundWords(message.round)}`;
    case 'readReply': {
      const { round, promised, vote, chosen, watermark } = message;
      const pushed = watermark === null ? 'none' : words.watermark(watermark);
      return [
        `${type} ${roundWords(round)}: promised ${ballotWords(promised)}`,
        `vote ${voteWords(vote, words)}`,
        `chosen ${idWords(chosen)}`,
        `watermark ${pushed}`,
      ].join(', ');
    }
    case 'transfer':
      return `${type} into ${message.epoch}`;
    case 'transferReply':
      return `${type} into ${message.epoch}: ${voteWords(message.vote, words)}${message.isTransferred ? ', done' : ''}`;
    case 'flushPending':
      return `${type} ${words.watermark(message.watermark)}`;
  }
}

export function readWords<T extends TypeConfig>(answer: ReadReply<T>, words: Words<T>): string {
  const unresponsive =
    answer.unresponsive.length === 0 ? '' : `, no reply from: ${answer.unresponsive.join(' ')}`;
  return answer.type === 'read'
    ? `read ${voteWords(answer.vote, words)}${unresponsive}`
    : `${answer.type}${unresponsive}`;
}

/** Omits observations, which affect only the timing of later steps. */
export function effectWords<T extends TypeConfig, A>(
  effect: Effect<T, A>,
  words: Words<T>,
  answerWords: (answer: A) => string,
): string | [] {
  if (effect.type === 'observe') return [];
  if (effect.type === 'persist') return `persist ${effect.what} ${effect.when}`;
  const gated = effect.release === 'immediately' ? '' : `, ${effect.release}`;
  return effect.type === 'send'
    ? `to ${effect.to}${gated}: ${messageWords(effect.message, words)}`
    : `reply ${effect.request}${gated}: ${answerWords(effect.reply)}`;
}
