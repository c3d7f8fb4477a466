import { isDeepStrictEqual } from 'node:util';
import test from 'ava';
import * as fc from 'fast-check';
import { MalformedError } from '../../../src/base/bytes.ts';
import { FRAME_TARGET_BYTES, MAX_NAME_BYTES } from '../../../src/base/limits.ts';
import type { ClockMessage } from '../../../src/consensus/cluster/clocks.ts';
import type { PeerMessage } from '../../../src/consensus/cluster/messages.ts';
import { FrameDecoder, HEADER_BYTES } from '../../../src/consensus/codec/frame.ts';
import * as codec from '../../../src/consensus/codec/messages.ts';
import { MAX_SLOTS_PER_RANGE } from '../../../src/consensus/codec/term-messages.ts';
import { withId } from '../../../src/consensus/register/vote.ts';
import { MAX_FRAME_BYTES } from '../../../src/consensus/transport/channel.ts';
import { COUNTER_MACHINE, counterVote } from '../../../src/counter/machine.ts';
import { zero } from '../../../src/counter/state/state.ts';
import { sized } from '../../extent.ts';
import { memberMessage, withType } from '../transport/member-messages.ts';
import {
  aboutCounter,
  counterMessages,
  decodeMessages,
  IGNORING,
  nodeMessages,
  nodes,
  peerMessage,
} from '../transport/messages.ts';
import { numbered } from '../transport/nodes.ts';
import { acks } from './arbitraries.ts';
import { BY_NAME } from './numbered.ts';
import { fields } from './written.ts';

const encodeOne = (message: PeerMessage) => codec.encodeOne(message, COUNTER_MACHINE);
const joinFrame = (encoded: readonly Buffer[]) => codec.joinFrame(encoded, nodes);
const encodeFrame = (messages: readonly PeerMessage[]) => codec.encodeFrame(messages, nodes).frame;

function read(frame: Buffer): PeerMessage[] {
  return new FrameDecoder().push(frame, MAX_FRAME_BYTES).flatMap(decodeMessages);
}

for (const [type, message] of Object.entries(counterMessages)) {
  test(`${type} survives an encode and decode round trip`, async (t) => {
    await fc.assert(
      fc.property(aboutCounter(message), (sent) => void t.deepEqual(read(encodeFrame([sent])), [sent])),
    );
  });
}

for (const [type, rest] of Object.entries<fc.Arbitrary<object>>(nodeMessages)) {
  test(`${type} survives an encode and decode round trip`, async (t) => {
    const message = rest.map((others) => withType<PeerMessage>(type, others));
    await fc.assert(fc.property(message, (sent) => void t.deepEqual(read(encodeFrame([sent])), [sent])));
  });
}

test('the clock and the ack numbers arrive ahead of the messages', async (t) => {
  const optional = <T>(values: fc.Arbitrary<T>) => fc.option(values, { nil: undefined });
  await fc.assert(
    fc.property(fc.record({ clock: optional(fc.nat()), acks: optional(acks) }), (preamble) => {
      const sent = [numbered(1)];
      const { frame } = codec.encodeFrame(sent, nodes, preamble);
      t.deepEqual(codec.joinFrame(sent.map(encodeOne), nodes, preamble), frame);
      const heard: unknown[] = [];
      const hear = (value: unknown) => void heard.push(value);
      t.deepEqual(
        codec.decodeFrame(frame.subarray(HEADER_BYTES), nodes, { clock: hear, acks: hear, time: hear }),
        sent,
      );
      t.deepEqual(
        heard,
        [preamble.clock, preamble.acks].filter((value) => value !== undefined),
      );
    }),
  );
});

test('a frame ends with the message that reaches the target size', (t) => {
  const sent = Array.from({ length: 3_000 }, (_, at) => numbered(at, 'x'.repeat(500)));
  const { frame, count } = codec.encodeFrame(sent, nodes);
  t.true(frame.length >= FRAME_TARGET_BYTES && frame.length < FRAME_TARGET_BYTES + 520);
  t.true(isDeepStrictEqual(read(frame), sent.slice(0, count)));
});

test('the messages in a frame are decoded in order', async (t) => {
  await fc.assert(
    fc.property(
      fc.array(peerMessage, { maxLength: 10 }),
      (sent) => void t.deepEqual(read(encodeFrame(sent)), sent),
    ),
  );
});

test('messages that were encoded separately and then joined decode the same way', async (t) => {
  await fc.assert(
    fc.property(fc.array(peerMessage, { maxLength: 10 }), (sent) => {
      t.deepEqual(read(joinFrame(sent.map(encodeOne))), sent);
    }),
  );
});

test('a chosen vote that equals the latest vote is sent only once', (t) => {
  const vote = counterVote({ epoch: 1, term: 1, round: 3, node: '10.0.0.1' }, 9, {
    ...zero,
    total: 1n << 1_000n,
  });
  const promise = (chosen: typeof vote | null): PeerMessage => ({
    type: 'counter',
    counter: 'visits',
    message: { type: 'promise', ballot: { ...vote.ballot, round: 4 }, vote, chosen },
  });
  t.is(encodeFrame([promise(vote)]).length, encodeFrame([promise(null)]).length);
  const [same] = read(encodeFrame([promise(withId(vote, vote))]));
  t.deepEqual(same, promise(vote));
  const other = withId(vote, { ballot: vote.ballot, slot: 8 });
  t.deepEqual(read(encodeFrame([promise(other)])), [promise(other)]);
});

test('any message is malformed if it is truncated or has a trailing byte', async (t) => {
  await fc.assert(
    fc.property(peerMessage, (message) => {
      const whole = encodeOne(message);
      for (let length = 1; length < whole.length; length += 1) {
        t.throws(() => decodeMessages(whole.subarray(0, length)), { instanceOf: MalformedError });
      }
      t.throws(() => decodeMessages(Buffer.concat([whole, Buffer.alloc(1)])), { instanceOf: MalformedError });
    }),
    { numRuns: sized(30, 100) },
  );
});

test('a frame can hold 70,000 messages', (t) => {
  const sent = Array.from({ length: 70_000 }, (_, at) => numbered(at));
  // t.deepEqual would take seconds on this many.
  t.true(isDeepStrictEqual(read(encodeFrame(sent)), sent));
  t.true(isDeepStrictEqual(read(joinFrame(sent.map(encodeOne))), sent));
});

const c = fields('c');
/** A term ballot and a per-register ballot of the first node in the table, and a vote ID. */
const ballot = fields(1, 1, 0, 1);
const perRegister = fields(1, 1, 1, 1);
const id = fields(ballot, 2);
const prepare = fields(2, c, ballot);
const noAcks = fields(1, 0, 0, 0, 0, 0);
const long = 'x'.repeat(MAX_NAME_BYTES + 1);
const malformed: readonly [string, Buffer, RegExp][] = [
  ['an unknown code', fields(99, c, ballot), /^message code: expected a known code, found 99/],
  ['a clock in the middle of a frame', fields(prepare, 0, 7, prepare), /^message code: .* found 0/],
  ['a second clock', fields(0, 7, 0, 7, prepare), /^message code: .* found 0/],
  ['ack numbers after a message', fields(prepare, noAcks), /^message code: .* found 1/],
  ['a second set of ack numbers', fields(noAcks, noAcks, prepare), /^message code: .* found 1/],
  ['a counter with an empty name', fields(2, '', ballot), /^counter: expected at least 1 byte/],
  ['an oversized name', fields(2, long, ballot), /^counter: expected at most 512 bytes/],
  [
    'a name with too many UTF-8 bytes',
    fields(2, 'ä'.repeat(MAX_NAME_BYTES / 2 + 1), ballot),
    /^counter: .* at most/,
  ],
  ['a name with invalid UTF-8', fields(2, Buffer.from([2, 0xc3, 0x28]), ballot), /^counter: expected UTF-8/],
  [
    'a round beyond 2^53',
    fields(2, c, 1, 1, Buffer.from([...Array(7).fill(0x80), 0x10]), 1),
    /^ballot round: /,
  ],
  ['a round with an overlong encoding', fields(2, c, 1, 1, Buffer.from([0x81, 0]), 1), /^ballot round: /],
  ['an unknown node', fields(2, c, 1, 1, 1, 3), /^ballot node: .* found 3/],
  ['a node whose name is too long', fields(2, c, 1, 1, 1, 0, long), /^ballot node: expected at most/],
  ['an unknown node as the origin of a batch', fields(10, c, 0, 0, 3, 1, 1, 2), /^batch origin: /],
  ['an invalid leader tag', fields(10, c, 2, ballot, 1, 1, 1, 2), /^leader: .* below 2, found 2/],
  [
    'a chosen vote that refers to a missing vote',
    fields(3, c, ballot, 0, 1),
    /^chosen vote: expected a vote/,
  ],
  ['an invalid chosen vote tag', fields(3, c, ballot, 0, 3), /^chosen vote: .* below 3, found 3/],
  ['a vote without a state', fields(4, c, id), /^state head: expected more bytes/],
  [
    'a vote with an invalid state',
    fields(4, c, id, 0, 1),
    /^state total: expected a minimal integer encoding/,
  ],
  ['an unknown reader', fields(11, c, 0, 1, 1, 3, id), /^reader: .* found 3/],
  ['a reader that is too long', fields(11, c, 0, 1, 1, 0, long, id), /^reader: expected at most 512 bytes/],
  [
    'a commit point in a per-register ballot',
    fields(32, 1, 1, perRegister, 2, 0, 0, 0, 0),
    /^commit point: expected round 0/,
  ],
  [
    'a leader with a per-register ballot',
    fields(32, 1, 0, 0, 1, perRegister, 0, 0),
    /^leader: expected round 0/,
  ],
  [
    'an advance in a per-register ballot',
    fields(33, perRegister, 1, 2, 0, 0),
    /^advance ballot: expected round 0/,
  ],
  ['an advance that moves back', fields(33, ballot, 2, 1, 0, 0), /^advance: expected a range .* "2 to 1"/],
  [
    'an advance over too many slots',
    fields(33, ballot, 0, MAX_SLOTS_PER_RANGE + 1, 0, 0),
    /^advance: expected a range/,
  ],
  [
    'chosen slots below their advance',
    fields(33, ballot, 5, 9, 1, 4, 6, 0),
    /as sent: expected a range within 5 to 9/,
  ],
  [
    'chosen slots above their advance',
    fields(33, ballot, 5, 9, 1, 8, 10, 0),
    /as sent: expected a range within 5 to 9/,
  ],
  [
    'chosen slots that overlap',
    fields(33, ballot, 5, 9, 2, 5, 7, 6, 8, 0),
    /as sent: expected a range within 7 to 9/,
  ],
  ['chosen slots in reverse', fields(33, ballot, 5, 9, 1, 7, 6, 0), /as sent: expected a range of/],
  [
    'a run count that exceeds the input',
    fields(33, ballot, 5, 9, 0, 2 ** 40),
    /^chosen runs: expected more bytes/,
  ],
  [
    'a vote count that exceeds the input',
    fields(33, ballot, 5, 9, 0, 0, 2 ** 40),
    /^votes: expected more bytes/,
  ],
  [
    'an advance with an oversized name',
    fields(33, ballot, 5, 9, 0, 0, 1, long, id, 0, 0),
    /^counter: expected at most/,
  ],
  [
    'accepted slots in a per-register ballot',
    fields(34, perRegister, 1, 2),
    /^accepted ballot: expected round 0/,
  ],
  ['accepted slots in reverse', fields(34, ballot, 2, 1), /^accepted slots: expected a range/],
  [
    'too many accepted slots',
    fields(34, ballot, 7, MAX_SLOTS_PER_RANGE + 8),
    /^accepted slots: expected a range/,
  ],
  [
    'a prepareAll in a per-register ballot',
    fields(35, perRegister, '', 0),
    /^prepared ballot: expected round 0/,
  ],
  [
    'a promiseAll in a per-register ballot',
    fields(36, perRegister, '', 0, 0, 0),
    /^promised ballot: expected round 0/,
  ],
  ['an oversized page start', fields(37, 0, long), /^page start: expected at most 512 bytes/],
  ['an empty page end', fields(38, 0, '', 1, '', 0, 0, 0, 0, 0), /^counter: expected at least 1 byte/],
];

test('a range can have exactly MAX_SLOTS_PER_RANGE slots', (t) => {
  t.like(decodeMessages(fields(34, ballot, 7, MAX_SLOTS_PER_RANGE + 7)), [
    { type: 'acceptedSlots', from: 7 },
  ]);
});

for (const [what, payload, message] of malformed) {
  test(`a frame with ${what} is rejected`, (t) => {
    t.throws(() => decodeMessages(payload), { instanceOf: MalformedError, message });
  });
}

test('decoding random bytes throws nothing but MalformedError', async (t) => {
  await fc.assert(
    fc.property(fc.uint8Array({ minLength: 1, maxLength: 200 }), (bytes) => {
      try {
        decodeMessages(Buffer.from(bytes));
      } catch (error) {
        t.true(error instanceof MalformedError, String(error));
      }
      t.pass();
    }),
    { numRuns: 2_000 },
  );
});

test('an invalid membership message is malformed, and the error names the field', async (t) => {
  const read = (value: unknown) => decodeMessages(fields(41, JSON.stringify(value)));
  const member = { address: '10.0.0.1', id: null };
  const configuration = { epoch: 1, voters: [member], leavers: [], gone: [], before: [] };
  const message = (other: object) => ({
    type: 'configuration',
    configuration: { ...configuration, ...other },
    stores: {},
    moves: {},
    drained: [],
  });
  t.is(read(message({})).length, 1);
  for (const [other, where] of [
    [{ epoch: 0 }, 'epoch'],
    [{ epoch: 2 ** 22 }, 'epoch'],
    [{ voters: [] }, 'voters'],
    [{ voters: [{ ...member, address: '10.0.0.1:7777' }] }, 'voters.0.address'],
    [{ leavers: [{ ...member, id: '' }] }, 'leavers.0.id'],
    [{ gone: ['\n'] }, 'gone.0'],
  ] as const) {
    t.throws(() => read(message(other)), {
      instanceOf: MalformedError,
      message: new RegExp(`^membership message: expected a valid value \\(configuration\\.${where}: `),
    });
  }
  t.throws(() => decodeMessages(fields(41, '{')), { message: /^membership message: expected JSON/ });
  await fc.assert(
    fc.property(fc.jsonValue(), memberMessage, fc.nat(), (value, { type, ...rest }, at) => {
      const [key = ''] = Object.keys(rest).slice(at % Object.keys(rest).length);
      for (const garbage of [value, { type, ...rest, [key]: value }]) {
        try {
          read(garbage);
        } catch (error) {
          t.true(error instanceof MalformedError, String(error));
        }
      }
      t.pass();
    }),
  );
});

test('a queued message does not retain a larger buffer', async (t) => {
  await fc.assert(
    fc.property(peerMessage, (message) => {
      const encoded = encodeOne(message);
      t.is(encoded.buffer.byteLength, encoded.length);
    }),
  );
});

test('clock probes and readings survive the codec, and a wall clock before 1970 is sent as 0', (t) => {
  const reading = {
    type: 'reading',
    round: 7,
    wall: 1_700_000_000_000,
    time: null,
    isSuspect: false,
  } as const;
  const sent = [{ type: 'probe', round: 7 }, reading, { ...reading, time: 5, isSuspect: true }] as const;
  const received: ClockMessage[] = [];
  for (const message of [...sent, { ...reading, wall: -1 }]) {
    const clocks = { ...IGNORING, time: (one: ClockMessage) => received.push(one) };
    t.deepEqual(codec.decodeFrame(codec.clockFrame(message).subarray(HEADER_BYTES), BY_NAME, clocks), []);
  }
  t.deepEqual(received, [...sent, { ...reading, wall: 0 }]);
});
