/** The wire format of the messages about one counter. */

import type { CounterMessage } from '../cluster/messages.ts';
import type { VoteId } from '../paxos/ballot.ts';
import { decodeNumber, encodeNumber } from '../register/state.ts';
import {
  type Codec,
  type Codecs,
  decodeBallot,
  decodeChosen,
  decodeCommitPoint,
  decodeOptionalBallot,
  decodeVote,
  decodeVoteId,
  encodeBallot,
  encodeChosen,
  encodeOptionalBallot,
  encodeOptionalId,
  encodeVote,
  encodeVoteId,
} from './protocol.ts';

/** For messages that only identify a vote. */
function voteIdCodec<T extends string>(type: T): Codec<VoteId & { readonly type: T }> {
  return {
    encode: encodeVoteId,
    decode(from, nodes) {
      const { ballot, slot } = decodeVoteId(from, nodes);
      return { type, ballot, slot };
    },
  };
}

export const counterCodecs: Codecs<CounterMessage> = {
  prepare: {
    encode: (to, { ballot }, nodes) => encodeBallot(to, ballot, nodes),
    decode: (from, nodes) => ({ type: 'prepare', ballot: decodeBallot(from, nodes) }),
  },
  promise: {
    encode(to, { ballot, vote, chosen }, nodes) {
      encodeBallot(to, ballot, nodes);
      to.optional(vote, (one) => encodeVote(to, one, nodes));
      encodeChosen(to, chosen, vote, nodes);
    },
    decode(from, nodes) {
      const ballot = decodeBallot(from, nodes);
      const vote = from.optional('vote', () => decodeVote(from, nodes));
      return { type: 'promise', ballot, vote, chosen: decodeChosen(from, vote, nodes) };
    },
  },
  accept: {
    encode: (to, { vote }, nodes) => encodeVote(to, vote, nodes),
    decode: (from, nodes) => ({ type: 'accept', vote: decodeVote(from, nodes) }),
  },
  accepted: voteIdCodec('accepted'),
  nack: {
    encode(to, { ballot, promised }, nodes) {
      encodeBallot(to, ballot, nodes);
      encodeBallot(to, promised, nodes);
    },
    decode: (from, nodes) => ({
      type: 'nack',
      ballot: decodeBallot(from, nodes),
      promised: decodeBallot(from, nodes),
    }),
  },
  chosen: voteIdCodec('chosen'),
  fetch: voteIdCodec('fetch'),
  learn: {
    encode: (to, { chosen }, nodes) => encodeVote(to, chosen, nodes),
    decode: (from, nodes) => ({ type: 'learn', chosen: decodeVote(from, nodes) }),
  },
  submit: {
    encode(to, { leader, command }, nodes) {
      encodeOptionalBallot(to, leader, nodes);
      nodes.machine.encodeCommand(to, command, nodes);
    },
    decode: (from, nodes) => ({
      type: 'submit',
      leader: decodeOptionalBallot(from, nodes, 'leader'),
      command: nodes.machine.decodeCommand(from, nodes),
    }),
  },
  piggybackedRead: {
    encode(to, { leader, round, reader, highest }, nodes) {
      encodeOptionalBallot(to, leader, nodes);
      encodeNumber(to, round);
      nodes.encode(to, reader);
      encodeVoteId(to, highest, nodes);
    },
    decode: (from, nodes) => ({
      type: 'piggybackedRead',
      leader: decodeOptionalBallot(from, nodes, 'leader'),
      round: decodeNumber(from),
      reader: nodes.decode(from, 'reader'),
      highest: decodeVoteId(from, nodes),
    }),
  },
  piggybackedReply: {
    encode(to, { round, vote }, nodes) {
      encodeNumber(to, round);
      encodeVote(to, vote, nodes);
    },
    decode: (from, nodes) => ({
      type: 'piggybackedReply',
      round: decodeNumber(from),
      vote: decodeVote(from, nodes),
    }),
  },
  read: {
    encode(to, { epoch, round }) {
      to.natural(epoch);
      encodeNumber(to, round);
    },
    decode: (from) => ({ type: 'read', epoch: from.natural('epoch'), round: decodeNumber(from) }),
  },
  readReply: {
    encode(to, { round, promised, vote, chosen, commitPoint, standing, watermark }, nodes) {
      encodeNumber(to, round);
      encodeOptionalBallot(to, promised, nodes);
      to.optional(vote, (one) => encodeVote(to, one, nodes));
      to.optional(chosen, (one) => encodeVote(to, one, nodes));
      encodeOptionalId(to, commitPoint, nodes);
      encodeOptionalBallot(to, standing, nodes);
      to.optional(watermark, (number) => encodeNumber(to, number));
    },
    decode: (from, nodes) => ({
      type: 'readReply',
      round: decodeNumber(from),
      promised: decodeOptionalBallot(from, nodes, 'promise'),
      vote: from.optional('vote', () => decodeVote(from, nodes)),
      chosen: from.optional('chosen vote', () => decodeVote(from, nodes)),
      commitPoint: decodeCommitPoint(from, nodes),
      standing: decodeOptionalBallot(from, nodes, 'standing promise'),
      watermark: from.optional('watermark', () => decodeNumber(from)),
    }),
  },
  flushPending: {
    encode: (to, { watermark }) => encodeNumber(to, watermark),
    decode: (from) => ({ type: 'flushPending', watermark: decodeNumber(from) }),
  },
  transfer: {
    encode: (to, { epoch }) => to.natural(epoch),
    decode: (from) => ({ type: 'transfer', epoch: from.natural('epoch') }),
  },
  transferReply: {
    encode(to, { epoch, vote, chosen, isTransferred }, nodes) {
      to.natural(epoch);
      to.optional(vote, (one) => encodeVote(to, one, nodes));
      encodeChosen(to, chosen, vote, nodes);
      to.natural(isTransferred ? 1 : 0);
    },
    decode(from, nodes) {
      const epoch = from.natural('epoch');
      const vote = from.optional('vote', () => decodeVote(from, nodes));
      const chosen = decodeChosen(from, vote, nodes);
      const isTransferred = from.choice(2, 'isTransferred') === 1;
      return { type: 'transferReply', epoch, vote, chosen, isTransferred };
    },
  },
};
