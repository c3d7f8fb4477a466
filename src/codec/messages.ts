/**
 * Encodes the messages between two nodes. A frame's payload is a sequence of messages, each behind its code.
 */

import { ByteReader, ByteWriter } from '../bytes.ts';
import type { ClockMessage } from '../cluster/clocks.ts';
import type { PeerMessage } from '../cluster/messages.ts';
import { MAX_NAME_BYTES, MAX_TIME_MS } from '../limits.ts';
import { codecOf, decoderOf } from './counter-messages.ts';
import { fillHeader, HEADER_BYTES } from './frame.ts';
import { decodeMember, encodeMember } from './member-messages.ts';
import type { ReceivedNames, SentNames } from './name-table.ts';
import { byName, type NodeCodec } from './node-names.ts';
import { decodePage, encodePage, READ_PAGE, READ_PAGE_REPLY } from './page-messages.ts';
import { decodeCounter, decodeVoteId, encodeVoteId } from './protocol.ts';

/** Codes of messages. counter-codec.ts has those below CHANGES, member-codec.ts and page-codec.ts those from 35 to 39. */
const CLOCK = 0;
const CHANGES = 32;
const CHANGED = 33;
/** Flags of `changed`. */
const [HAS_MORE, IS_BEHIND] = [1, 2];
/** Assigns a number to a counter for the rest of the connection. */
const NUMBER = 34;
const CLOCK_PROBE = 40;
const CLOCK_READING = 41;

/** Written where a counter's number plus one would be; the counter's name follows. */
const BY_NAME = 0;

const writer = new ByteWriter();

/** Without `given`, counters go by name. */
function encodeMessage(to: ByteWriter, message: PeerMessage, nodes: NodeCodec, given?: SentNames): void {
  switch (message.type) {
    case 'counter': {
      const number = given === undefined ? null : numberOf(to, message.counter, given);
      const codec = codecOf(message.message);
      to.natural(codec.code);
      to.natural(number === null ? BY_NAME : number + 1);
      if (number === null) to.text(message.counter);
      codec.encode(to, message.message, nodes);
      return;
    }
    case 'changes':
      to.natural(CHANGES);
      to.text(message.identity);
      to.natural(message.since);
      return;
    case 'changed':
      to.natural(CHANGED);
      to.text(message.identity);
      to.natural(message.since);
      to.natural(message.until);
      to.natural((message.more ? HAS_MORE : 0) + (message.isBehind ? IS_BEHIND : 0));
      to.list(message.changes, ({ counter, chosen }) => {
        to.text(counter);
        encodeVoteId(to, chosen, nodes);
      });
      return;
    case 'readPage':
    case 'readPageReply':
      encodePage(to, message, nodes);
      return;
    default:
      encodeMember(to, message, nodes);
  }
}

/** The counter's number. Writes the assignment first if it is new. Null if the counter must go by name. */
function numberOf(to: ByteWriter, counter: string, given: SentNames): number | null {
  const known = given.of(counter);
  if (known !== undefined) return known;
  const number = given.give(counter);
  if (number === null) return null;
  to.natural(NUMBER);
  to.natural(number);
  to.text(counter);
  return number;
}

/** Null if the message was for the link itself. */
function decodeMessage(
  from: ByteReader,
  nodes: NodeCodec,
  known: ReceivedNames,
  hear: Hear,
): PeerMessage | null {
  const code = from.natural('code of a message');
  if (code === CLOCK_PROBE || code === CLOCK_READING) {
    hear.time(decodeClockMessage(code, from));
    return null;
  }
  if (code === NUMBER) {
    const number = from.natural('number of a counter');
    known.learn(number, decodeCounter(from));
    return null;
  }
  if (code === CHANGES) {
    return { type: 'changes', identity: decodeIdentity(from), since: from.natural('number of a change') };
  }
  if (code === CHANGED) return decodeChanged(from, nodes);
  if (code === READ_PAGE || code === READ_PAGE_REPLY) return decodePage(code, from, nodes);
  if (code > NUMBER) return decodeMember(code, from, nodes);
  const decode = decoderOf(code);
  const number = from.natural('number of a counter');
  const counter = number === BY_NAME ? decodeCounter(from) : known.name(number - 1);
  return { type: 'counter', counter, message: decode(from, nodes) };
}

function decodeChanged(from: ByteReader, nodes: NodeCodec): PeerMessage {
  const identity = decodeIdentity(from);
  const since = from.natural('number of a change');
  const until = from.natural('number of a change');
  const flags = from.choice(4, 'flags of a page of changes');
  return {
    type: 'changed',
    identity,
    since,
    until,
    more: (flags & HAS_MORE) !== 0,
    ...((flags & IS_BEHIND) !== 0 && { isBehind: true }),
    changes: from.list('changes', () => ({
      counter: decodeCounter(from),
      chosen: decodeVoteId(from, nodes),
    })),
  };
}

function decodeIdentity(from: ByteReader): string {
  return from.text('store identity', MAX_NAME_BYTES);
}

/**
 * Encodes messages as one frame. It must be the next frame sent, because it may assign numbers to names. A
 * node that writes a trace sends its logical clock first.
 */
export function encodeFrame(
  messages: readonly PeerMessage[],
  nodes: NodeCodec,
  given: SentNames,
  clock?: number,
): Buffer {
  const to = writer.begin(HEADER_BYTES);
  encodeClock(to, clock);
  for (const message of messages) encodeMessage(to, message, nodes, given);
  return fillHeader(to.copied());
}

/**
 * Encodes one message for joinFrame. It names its counter and all nodes in full, because the outbox may drop
 * messages that would have announced numbers. The message gets a buffer of its own: a
 * slice of Node's shared pool would keep the whole pool in memory while it waits.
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
  to.natural(CLOCK);
  to.natural(clock);
}

export function clockFrame(message: ClockMessage): Buffer {
  const to = writer.begin(HEADER_BYTES);
  to.natural(message.type === 'probe' ? CLOCK_PROBE : CLOCK_READING);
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
  const round = from.natural('round of a clock probe');
  if (code === CLOCK_PROBE) return { type: 'probe', round };
  const decodeTime = () => from.choice(MAX_TIME_MS, 'clock reading');
  return {
    type: 'reading',
    round,
    wall: decodeTime(),
    time: from.optional('cluster time', decodeTime),
    isSuspect: from.choice(2, 'whether a time is suspect') === 1,
  };
}

/** Receives the clocks of the sender. */
export interface Hear {
  /** The logical clock of a trace. */
  readonly clock: (clock: number) => void;
  readonly time: (message: ClockMessage) => void;
}

/** Decodes a frame's payload. Throws a MalformedError. */
export function decodeFrame(
  payload: Buffer,
  nodes: NodeCodec,
  known: ReceivedNames,
  hear: Hear,
): PeerMessage[] {
  const from = new ByteReader(payload);
  const messages: PeerMessage[] = [];
  if (payload[0] === CLOCK) {
    from.natural('code of a message');
    hear.clock(from.natural('clock'));
  }
  while (!from.isAtEnd) {
    const message = decodeMessage(from, nodes, known, hear);
    if (message !== null) messages.push(message);
  }
  return messages;
}
