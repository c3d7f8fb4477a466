/** Encodes the body of each message about one counter. codec.ts writes the code and the counter before it. */

import { type ByteReader, type ByteWriter, MalformedError } from '../bytes.ts';
import type { CounterMessage } from '../cluster/messages.ts';
import type { CounterState } from '../counter/state.ts';
import { type Ballot, compareVotes, type Vote } from '../paxos/ballot.ts';
import type { NodeCodec } from './node-names.ts';
import { decodeNumber, encodeNumber } from './number.ts';
import {
  decodeBallot,
  decodeCommand,
  decodeOutcome,
  decodeVote,
  decodeVoteId,
  encodeBallot,
  encodeCommand,
  encodeOutcome,
  encodeVote,
  encodeVoteId,
} from './protocol.ts';

type Type = CounterMessage['type'];
type Of<T extends Type> = Extract<CounterMessage, { readonly type: T }>;

interface MessageCodec<M> {
  /** Names the type on the wire. Never reuse the code of another type. */
  readonly code: number;
  encode(to: ByteWriter, message: M, nodes: NodeCodec): void;
  decode(from: ByteReader, nodes: NodeCodec): M;
}

/** The type makes the compiler report a missing message type. */
const codecs: { readonly [T in Type]: MessageCodec<Of<T>> } = {
  prepare: {
    code: 1,
    encode: (to, { ballot }, nodes) => encodeBallot(to, ballot, nodes),
    decode: (from, nodes) => ({ type: 'prepare', ballot: decodeBallot(from, nodes) }),
  },
  promise: {
    code: 2,
    encode(to, { ballot, vote, chosen }, nodes) {
      encodeBallot(to, ballot, nodes);
      to.optional(vote, (one) => encodeVote(to, one, nodes));
      encodeChosen(to, chosen, vote, nodes);
    },
    decode(from, nodes) {
      const ballot = decodeBallot(from, nodes);
      const vote = from.optional('vote of a promise', () => decodeVote(from, nodes));
      return { type: 'promise', ballot, vote, chosen: decodeChosen(from, vote, nodes) };
    },
  },
  accept: {
    code: 3,
    encode: (to, { vote }, nodes) => encodeVote(to, vote, nodes),
    decode: (from, nodes) => ({ type: 'accept', vote: decodeVote(from, nodes) }),
  },
  accepted: {
    code: 4,
    encode: encodeVoteId,
    decode(from, nodes) {
      const { ballot, slot } = decodeVoteId(from, nodes);
      return { type: 'accepted', ballot, slot };
    },
  },
  nack: {
    code: 5,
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
  chosen: {
    code: 6,
    encode: encodeVoteId,
    decode(from, nodes) {
      const { ballot, slot } = decodeVoteId(from, nodes);
      return { type: 'chosen', ballot, slot };
    },
  },
  fetch: {
    code: 7,
    encode: encodeVoteId,
    decode: (from, nodes) => ({ type: 'fetch', ...decodeVoteId(from, nodes) }),
  },
  learn: {
    code: 8,
    encode: (to, { chosen }, nodes) => encodeVote(to, chosen, nodes),
    decode: (from, nodes) => ({ type: 'learn', chosen: decodeVote(from, nodes) }),
  },
  submit: {
    code: 9,
    encode(to, { leader, command }, nodes) {
      encodeLeader(to, leader, nodes);
      encodeCommand(to, command, nodes);
    },
    decode: (from, nodes) => ({
      type: 'submit',
      leader: decodeLeader(from, nodes),
      command: decodeCommand(from, nodes),
    }),
  },
  counted: {
    code: 10,
    encode(to, { slot, outcome }) {
      to.natural(slot);
      encodeOutcome(to, outcome);
    },
    decode: (from) => ({
      type: 'counted',
      slot: from.natural('slot of a vote'),
      outcome: decodeOutcome(from),
    }),
  },
  piggybackedRead: {
    code: 11,
    encode(to, { leader, round, reader, highest }, nodes) {
      encodeLeader(to, leader, nodes);
      encodeNumber(to, round);
      nodes.encode(to, reader);
      encodeVoteId(to, highest, nodes);
    },
    decode: (from, nodes) => ({
      type: 'piggybackedRead',
      leader: decodeLeader(from, nodes),
      round: decodeNumber(from),
      reader: nodes.decode(from, 'reader'),
      highest: decodeVoteId(from, nodes),
    }),
  },
  piggybackedReply: {
    code: 12,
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
    code: 13,
    encode(to, { epoch, round }) {
      to.natural(epoch);
      encodeNumber(to, round);
    },
    decode: (from) => ({ type: 'read', epoch: from.natural('epoch'), round: decodeNumber(from) }),
  },
  readReply: {
    code: 14,
    encode(to, { round, promised, vote, chosen, watermark }, nodes) {
      encodeNumber(to, round);
      to.optional(promised, (ballot) => encodeBallot(to, ballot, nodes));
      to.optional(vote, (one) => encodeVote(to, one, nodes));
      to.optional(chosen, (id) => encodeVoteId(to, id, nodes));
      to.optional(watermark, (number) => encodeNumber(to, number));
    },
    decode: (from, nodes) => ({
      type: 'readReply',
      round: decodeNumber(from),
      promised: from.optional('promise of an answer', () => decodeBallot(from, nodes)),
      vote: from.optional('vote of an answer', () => decodeVote(from, nodes)),
      chosen: from.optional('chosen of an answer', () => decodeVoteId(from, nodes)),
      watermark: from.optional('watermark of an answer', () => decodeNumber(from)),
    }),
  },
  flushPending: {
    code: 15,
    encode: (to, { watermark }) => encodeNumber(to, watermark),
    decode: (from) => ({ type: 'flushPending', watermark: decodeNumber(from) }),
  },
  transfer: {
    code: 16,
    encode: (to, { epoch }) => to.natural(epoch),
    decode: (from) => ({ type: 'transfer', epoch: from.natural('epoch') }),
  },
  transferReply: {
    code: 17,
    encode(to, { epoch, vote, chosen, isTransferred }, nodes) {
      to.natural(epoch);
      to.optional(vote, (one) => encodeVote(to, one, nodes));
      encodeChosen(to, chosen, vote, nodes);
      to.natural(isTransferred ? 1 : 0);
    },
    decode(from, nodes) {
      const epoch = from.natural('epoch');
      const vote = from.optional('vote of a register', () => decodeVote(from, nodes));
      const chosen = decodeChosen(from, vote, nodes);
      const isTransferred = from.choice(2, 'whether a register is carried over') === 1;
      return { type: 'transferReply', epoch, vote, chosen, isTransferred };
    },
  },
};

function encodeLeader(to: ByteWriter, leader: Ballot | null, nodes: NodeCodec): void {
  to.optional(leader, (ballot) => encodeBallot(to, ballot, nodes));
}

function decodeLeader(from: ByteReader, nodes: NodeCodec): Ballot | null {
  return from.optional('leader', () => decodeBallot(from, nodes));
}

type Chosen = Vote<CounterState> | null;

/** Precedes the chosen vote of a promise. SAME: it is the promise's own vote, and is not sent twice. */
const [NO_CHOSEN, SAME, OTHER] = [0, 1, 2];

function encodeChosen(to: ByteWriter, chosen: Chosen, vote: Chosen, nodes: NodeCodec): void {
  if (chosen === null) to.natural(NO_CHOSEN);
  else if (compareVotes(chosen, vote) === 0) to.natural(SAME);
  else {
    to.natural(OTHER);
    encodeVote(to, chosen, nodes);
  }
}

function decodeChosen(from: ByteReader, vote: Chosen, nodes: NodeCodec): Chosen {
  const what = from.choice(3, 'chosen of a promise');
  if (what === NO_CHOSEN) return null;
  if (what === OTHER) return decodeVote(from, nodes);
  if (vote === null) throw new MalformedError('chosen of a promise', 'a vote to refer to', vote);
  return vote;
}

const byCode: MessageCodec<CounterMessage>[] = [];
for (const codec of Object.values(codecs)) byCode[codec.code] = codec;

export function codecOf(message: CounterMessage): MessageCodec<CounterMessage> {
  return codecs[message.type] as MessageCodec<CounterMessage>;
}

export function decoderOf(code: number): (from: ByteReader, nodes: NodeCodec) => CounterMessage {
  const codec = byCode[code];
  if (codec === undefined) throw new MalformedError('code of a message', 'a known one', code);
  return codec.decode;
}
