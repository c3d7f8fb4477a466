/** The wire format of all messages between nodes. A frame's payload is a sequence of messages, each preceded by its code. */
import { ByteReader, ByteWriter, MalformedError } from '../bytes.ts';
import type { ClockMessage } from '../cluster/clocks.ts';
import type { CounterAnswer, CounterMessage, PeerMessage, TransferredCounter } from '../cluster/messages.ts';
import { MAX_NAME_BYTES, MAX_TIME_MS } from '../limits.ts';
import { type Ballot, compareVotes, type VoteId } from '../paxos/ballot.ts';
import { memberMessageSchema, parseJson } from './configuration.ts';
import { fillHeader, HEADER_BYTES } from './frame.ts';
import { byName, type ReceivedNames, type SentNames } from './name-table.ts';
import {
  decodeBallot,
  decodeChosen,
  decodeCommand,
  decodeCounter,
  decodeNumber,
  decodeOutcome,
  decodeState,
  decodeVote,
  decodeVoteId,
  encodeBallot,
  encodeChosen,
  encodeCommand,
  encodeNumber,
  encodeOutcome,
  encodeState,
  encodeVote,
  encodeVoteId,
  type NodeCodec,
} from './protocol.ts';

type NodeMessage = Exclude<PeerMessage, { readonly type: 'counter' }>;

/** The messages that a link consumes itself. */
type LinkMessageType = 'traceClock' | 'counterNumber' | 'clockProbe' | 'clockReading';

/** Every message code. Changing the meaning of one needs a new protocol version. */
const CODES = {
  /** The sender's Lamport clock. Only valid at the start of a frame. */
  traceClock: 0,

  // About one counter. The counter's number or name follows the code.
  prepare: 1,
  promise: 2,
  accept: 3,
  accepted: 4,
  nack: 5,
  chosen: 6,
  fetch: 7,
  learn: 8,
  submit: 9,
  counted: 10,
  piggybackedRead: 11,
  piggybackedReply: 12,
  read: 13,
  readReply: 14,
  flushPending: 15,
  transfer: 16,
  transferReply: 17,

  changes: 32,
  changed: 33,
  /** Assigns a number to a counter's name for the rest of the connection. */
  counterNumber: 34,
  // These three share a JSON encoding, which includes the type.
  configuration: 35,
  status: 35,
  nextConfiguration: 35,
  transferRequest: 36,
  transferPage: 37,
  readPage: 38,
  readPageReply: 39,
  clockProbe: 40,
  clockReading: 41,
} as const satisfies Record<CounterMessage['type'] | NodeMessage['type'] | LinkMessageType, number>;

interface Codec<M> {
  encode(to: ByteWriter, message: M, nodes: NodeCodec): void;
  decode(from: ByteReader, nodes: NodeCodec): M;
}

/** One codec per message type, so that the compiler reports a missing one. */
type Codecs<M extends { readonly type: string }> = {
  readonly [T in M['type']]: Codec<Extract<M, { readonly type: T }>>;
};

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

const counterCodecs: Codecs<CounterMessage> = {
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
    encode(to, { slot, outcome }) {
      to.natural(slot);
      encodeOutcome(to, outcome);
    },
    decode: (from) => ({
      type: 'counted',
      slot: from.natural('vote slot'),
      outcome: decodeOutcome(from),
    }),
  },
  piggybackedRead: {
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
      promised: from.optional('promise', () => decodeBallot(from, nodes)),
      vote: from.optional('vote', () => decodeVote(from, nodes)),
      chosen: from.optional('chosen vote', () => decodeVoteId(from, nodes)),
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

/** For rare messages with many fields. */
function json<M extends NodeMessage>(): Codec<M> {
  return {
    encode: (to, message) => to.text(JSON.stringify(message)),
    decode: (from) =>
      parseJson(memberMessageSchema, 'membership message', from.text('membership message')) as M,
  };
}

/** Flags of `changed`. */
const [HAS_MORE, IS_BEHIND] = [1, 2];

/** Pages send counter names in full. Numbering them would evict the busy counters from the name table. */
const nodeCodecs: Codecs<NodeMessage> = {
  changes: {
    encode(to, { identity, since }) {
      to.text(identity);
      to.natural(since);
    },
    decode: (from) => ({
      type: 'changes',
      identity: from.text('store identity', MAX_NAME_BYTES),
      since: from.natural('change number'),
    }),
  },
  changed: {
    encode(to, { identity, since, until, more, isBehind, changes }, nodes) {
      to.text(identity);
      to.natural(since);
      to.natural(until);
      to.natural((more ? HAS_MORE : 0) + (isBehind ? IS_BEHIND : 0));
      to.list(changes, ({ counter, chosen }) => {
        to.text(counter);
        encodeVoteId(to, chosen, nodes);
      });
    },
    decode(from, nodes) {
      const identity = from.text('store identity', MAX_NAME_BYTES);
      const since = from.natural('change number');
      const until = from.natural('change number');
      const flags = from.choice(4, 'change page flags');
      const changes = from.list('changes', () => ({
        counter: decodeCounter(from),
        chosen: decodeVoteId(from, nodes),
      }));
      const more = (flags & HAS_MORE) !== 0;
      return {
        type: 'changed',
        identity,
        since,
        until,
        more,
        ...((flags & IS_BEHIND) !== 0 && { isBehind: true }),
        changes,
      };
    },
  },
  configuration: json(),
  status: json(),
  nextConfiguration: json(),
  transferRequest: {
    encode(to, { epoch, after, withStates }) {
      to.natural(epoch);
      to.text(after);
      to.natural(withStates ? 1 : 0);
    },
    decode: (from) => ({
      type: 'transferRequest',
      epoch: from.natural('epoch'),
      after: from.text('page start', MAX_NAME_BYTES),
      withStates: from.choice(2, 'withStates') === 1,
    }),
  },
  transferPage: {
    encode(to, { epoch, after, until, isTransferred, size, counters }, nodes) {
      to.natural(epoch);
      to.text(after);
      to.optional(until, (name) => to.text(name));
      to.natural(isTransferred ? 1 : 0);
      to.natural(size);
      to.list(counters, (counter) => encodeTransferred(to, counter, nodes));
    },
    decode: (from, nodes) => ({
      type: 'transferPage',
      epoch: from.natural('epoch'),
      after: from.text('page start', MAX_NAME_BYTES),
      until: from.optional('page end', () => decodeCounter(from)),
      isTransferred: from.choice(2, 'isTransferred') === 1,
      size: from.natural('store size'),
      counters: from.list('counters', () => decodeTransferred(from, nodes)),
    }),
  },
  readPage: {
    encode(to, { epoch, round, after, limit }) {
      to.natural(epoch);
      encodeNumber(to, round);
      to.text(after);
      to.natural(limit);
    },
    decode: (from) => ({
      type: 'readPage',
      epoch: from.natural('epoch'),
      round: decodeNumber(from),
      after: from.text('page start', MAX_NAME_BYTES),
      limit: from.natural('page limit'),
    }),
  },
  readPageReply: {
    encode(to, { round, until, counters }, nodes) {
      encodeNumber(to, round);
      to.optional(until, (name) => to.text(name));
      to.list(counters, (answer) => encodeAnswer(to, answer, nodes));
    },
    decode: (from, nodes) => ({
      type: 'readPageReply',
      round: decodeNumber(from),
      until: from.optional('page end', () => decodeCounter(from)),
      counters: from.list('counters', () => decodeAnswer(from, nodes)),
    }),
  },
};

function byCode<M>(codecs: Readonly<Record<string, Codec<M>>>): (Codec<M> | undefined)[] {
  const table: Codec<M>[] = [];
  for (const [type, codec] of Object.entries(codecs)) table[CODES[type as keyof typeof CODES]] = codec;
  return table;
}

const counterCodecsByCode = byCode<CounterMessage>(counterCodecs);
const nodeCodecsByCode = byCode<NodeMessage>(nodeCodecs);

const writer = new ByteWriter();

/**
 * Encodes messages as one frame, which must be the next one sent, because it may assign numbers to names.
 *
 * @param clock The Lamport clock of a node that writes a trace.
 */
export function encodeFrame(
  messages: readonly PeerMessage[],
  nodes: NodeCodec,
  sent: SentNames,
  clock?: number,
): Buffer {
  const to = writer.begin(HEADER_BYTES);
  encodeClock(to, clock);
  for (const message of messages) encodeMessage(to, message, nodes, sent);
  return fillHeader(to.copied());
}

/**
 * Encodes one message for joinFrame. All names are spelled out, because the outbox may drop the message that announces
 * a number. The message gets its own buffer, since a slice of Node's shared pool would keep the whole pool in memory
 * while the message is queued.
 */
export function encodeOne(message: PeerMessage): Buffer {
  const to = writer.begin();
  encodeMessage(to, message, byName);
  const own = Buffer.alloc(to.written.length);
  own.set(to.written);
  return own;
}

/** Joins messages from encodeOne into one frame. */
export function joinFrame(encoded: readonly Buffer[], clock?: number): Buffer {
  const to = writer.begin(HEADER_BYTES);
  encodeClock(to, clock);
  return fillHeader(Buffer.concat([to.written, ...encoded]));
}

function encodeClock(to: ByteWriter, clock: number | undefined): void {
  if (clock === undefined) return;
  to.natural(CODES.traceClock);
  to.natural(clock);
}

export function clockFrame(message: ClockMessage): Buffer {
  const to = writer.begin(HEADER_BYTES);
  to.natural(message.type === 'probe' ? CODES.clockProbe : CODES.clockReading);
  to.natural(message.round);
  if (message.type === 'reading') {
    // A wall clock can be set to any date, and must not break the link.
    const encodeTime = (time: number) => to.natural(Math.min(Math.max(0, time), MAX_TIME_MS - 1));
    encodeTime(message.wall);
    to.optional(message.time, encodeTime);
    to.natural(message.isSuspect ? 1 : 0);
  }
  return fillHeader(to.copied());
}

function decodeClockMessage(code: number, from: ByteReader): ClockMessage {
  const round = from.natural('probe round');
  if (code === CODES.clockProbe) return { type: 'probe', round };
  const decodeTime = () => from.choice(MAX_TIME_MS, 'clock reading');
  return {
    type: 'reading',
    round,
    wall: decodeTime(),
    time: from.optional('cluster time', decodeTime),
    isSuspect: from.choice(2, 'isSuspect') === 1,
  };
}

/** Receives the clock information in a frame. */
export interface ClockListener {
  /** The sender's Lamport clock. */
  readonly clock: (clock: number) => void;
  readonly time: (message: ClockMessage) => void;
}

/** Decodes a frame's payload. Throws a MalformedError. */
export function decodeFrame(
  payload: Buffer,
  nodes: NodeCodec,
  received: ReceivedNames,
  clocks: ClockListener,
): PeerMessage[] {
  const from = new ByteReader(payload);
  const messages: PeerMessage[] = [];
  if (payload[0] === CODES.traceClock) {
    from.natural('message code');
    clocks.clock(from.natural('clock'));
  }
  while (!from.isAtEnd) {
    const message = decodeMessage(from, nodes, received, clocks);
    if (message !== null) messages.push(message);
  }
  return messages;
}

/** A counter is written as its number plus one, or as BY_NAME followed by its name. */
const BY_NAME = 0;

/** Without `sent`, counter names are spelled out. */
function encodeMessage(to: ByteWriter, message: PeerMessage, nodes: NodeCodec, sent?: SentNames): void {
  if (message.type !== 'counter') {
    to.natural(CODES[message.type]);
    (nodeCodecs[message.type] as Codec<NodeMessage>).encode(to, message, nodes);
    return;
  }
  const number = sent === undefined ? null : numberOf(to, message.counter, sent);
  const code = CODES[message.message.type];
  to.natural(code);
  to.natural(number === null ? BY_NAME : number + 1);
  if (number === null) to.text(message.counter);
  (counterCodecsByCode[code] as Codec<CounterMessage>).encode(to, message.message, nodes);
}

/** Returns the counter's number, and first writes the assignment if it is new. Null if the name must be spelled out. */
function numberOf(to: ByteWriter, counter: string, sent: SentNames): number | null {
  const known = sent.of(counter);
  if (known !== undefined) return known;
  const number = sent.assign(counter);
  if (number === null) return null;
  to.natural(CODES.counterNumber);
  to.natural(number);
  to.text(counter);
  return number;
}

/** Null if the link consumes the message itself. */
function decodeMessage(
  from: ByteReader,
  nodes: NodeCodec,
  received: ReceivedNames,
  clocks: ClockListener,
): PeerMessage | null {
  const code = from.natural('message code');
  const counterCodec = counterCodecsByCode[code];
  if (counterCodec !== undefined) {
    const number = from.natural('counter number');
    const counter = number === BY_NAME ? decodeCounter(from) : received.name(number - 1);
    return { type: 'counter', counter, message: counterCodec.decode(from, nodes) };
  }
  const nodeCodec = nodeCodecsByCode[code];
  if (nodeCodec !== undefined) return nodeCodec.decode(from, nodes);
  if (code === CODES.counterNumber) received.learn(from.natural('counter number'), decodeCounter(from));
  else if (code === CODES.clockProbe || code === CODES.clockReading)
    clocks.time(decodeClockMessage(code, from));
  else throw new MalformedError('message code', 'a known code', code);
  return null;
}

function encodeLeader(to: ByteWriter, leader: Ballot | null, nodes: NodeCodec): void {
  to.optional(leader, (ballot) => encodeBallot(to, ballot, nodes));
}

function decodeLeader(from: ByteReader, nodes: NodeCodec): Ballot | null {
  return from.optional('leader', () => decodeBallot(from, nodes));
}

/** Flags of a transferred counter. */
const [HAS_STATE, IS_CHOSEN] = [1, 2];

function encodeTransferred(
  to: ByteWriter,
  { counter, vote, state, isChosen }: TransferredCounter,
  nodes: NodeCodec,
): void {
  to.text(counter);
  encodeVoteId(to, vote, nodes);
  to.natural((state === null ? 0 : HAS_STATE) + (isChosen ? IS_CHOSEN : 0));
  if (state !== null) encodeState(to, state, nodes);
}

function decodeTransferred(from: ByteReader, nodes: NodeCodec): TransferredCounter {
  const counter = decodeCounter(from);
  const vote = decodeVoteId(from, nodes);
  const flags = from.choice(4, 'counter flags');
  const state = (flags & HAS_STATE) === 0 ? null : decodeState(from, nodes);
  return { counter, vote, state, isChosen: (flags & IS_CHOSEN) !== 0 };
}

/** Flags of a counter in a read page. IS_SAME means that the vote is the chosen one. */
const [HAS_VOTE, HAS_CHOSEN, IS_SAME, HAS_WATERMARK] = [1, 2, 4, 8];

function encodeAnswer(
  to: ByteWriter,
  { counter, vote, chosen, watermark }: CounterAnswer,
  nodes: NodeCodec,
): void {
  const isSame = vote !== null && compareVotes(vote, chosen) === 0;
  const hasChosen = chosen !== null && !isSame;
  to.text(counter);
  to.natural(
    (vote === null ? 0 : HAS_VOTE) +
      (hasChosen ? HAS_CHOSEN : 0) +
      (isSame ? IS_SAME : 0) +
      (watermark === null ? 0 : HAS_WATERMARK),
  );
  if (vote !== null) encodeVoteId(to, vote, nodes);
  if (hasChosen) encodeVoteId(to, chosen, nodes);
  if (watermark !== null) encodeNumber(to, watermark);
}

function decodeAnswer(from: ByteReader, nodes: NodeCodec): CounterAnswer {
  const counter = decodeCounter(from);
  const flags = from.choice(16, 'counter flags');
  const has = (flag: number) => (flags & flag) !== 0;
  const vote = has(HAS_VOTE) ? decodeVoteId(from, nodes) : null;
  const chosen = has(HAS_CHOSEN) ? decodeVoteId(from, nodes) : has(IS_SAME) ? vote : null;
  return { counter, vote, chosen, watermark: has(HAS_WATERMARK) ? decodeNumber(from) : null };
}
