import { isDeepStrictEqual } from 'node:util';
import test from 'ava';
import fc from 'fast-check';
import { MalformedError } from '../../src/bytes.ts';
import type { ClockMessage } from '../../src/cluster/clocks.ts';
import type { PeerMessage } from '../../src/cluster/messages.ts';
import { FrameDecoder, HEADER_BYTES } from '../../src/codec/frame.ts';
import { byName } from '../../src/codec/identifiers.ts';
import * as codec from '../../src/codec/messages.ts';
import { ReceivedNames, SentNames } from '../../src/codec/name-table.ts';
import { Origins } from '../../src/counter/state.ts';
import { COUNTER_TABLE_SIZE, MAX_FRAME_BYTES, MAX_NAME_BYTES } from '../../src/limits.ts';
import { isFull } from '../extent.ts';
import { memberMessage } from '../transport/member-messages.ts';
import { aboutCounter, counterMessages, decodeMessages, nodes, peerMessage } from '../transport/messages.ts';
import { fields } from './written.ts';

const { encodeOne, joinFrame } = codec;
const encodeFrame = (messages: readonly PeerMessage[]) => codec.encodeFrame(messages, nodes, new SentNames());

function read(frame: Buffer): PeerMessage[] {
  return new FrameDecoder().push(frame, MAX_FRAME_BYTES).flatMap(decodeMessages);
}

for (const [type, message] of Object.entries(counterMessages)) {
  test(`${type} is read as it was written`, (t) => {
    fc.assert(
      fc.property(aboutCounter(message), (sent) => void t.deepEqual(read(encodeFrame([sent])), [sent])),
    );
  });
}

test('messages of one frame are read as they were written, in order', (t) => {
  fc.assert(
    fc.property(
      fc.array(peerMessage, { maxLength: 10 }),
      (sent) => void t.deepEqual(read(encodeFrame(sent)), sent),
    ),
  );
});

test('messages that were encoded one by one are read as those that were encoded together', (t) => {
  fc.assert(
    fc.property(fc.array(peerMessage, { maxLength: 10 }), (sent) => {
      t.deepEqual(read(joinFrame(sent.map(encodeOne))), sent);
    }),
  );
});

test('a chosen vote that is the vote travels once', (t) => {
  const vote = {
    ballot: { round: 3, node: '10.0.0.1' },
    slot: 9,
    state: { total: 1n << 1_000n, origins: new Origins() },
  };
  const promise = (chosen: typeof vote | null): PeerMessage => ({
    type: 'counter',
    counter: 'visits',
    message: { type: 'promise', ballot: { round: 4, node: '10.0.0.2' }, vote, chosen },
  });
  t.is(encodeFrame([promise(vote)]).length, encodeFrame([promise(null)]).length);
  const [same] = read(encodeFrame([promise({ ...vote })]));
  t.deepEqual(same, promise(vote));
  const other = { ...vote, slot: 8 };
  t.deepEqual(read(encodeFrame([promise(other)])), [promise(other)]);
});

test('a message that is cut off anywhere, or has a byte more, is malformed whatever it is', (t) => {
  fc.assert(
    fc.property(peerMessage, (message) => {
      const whole = encodeOne(message);
      for (let length = 1; length < whole.length; length += 1) {
        t.throws(() => decodeMessages(whole.subarray(0, length)), { instanceOf: MalformedError });
      }
      t.throws(() => decodeMessages(Buffer.concat([whole, Buffer.alloc(1)])), { instanceOf: MalformedError });
    }),
    { numRuns: isFull ? 100 : 30 },
  );
});

test('many messages in one frame', (t) => {
  const sent = Array.from(
    { length: 70_000 },
    (_, since): PeerMessage => ({ type: 'changes', identity: 'x', since }),
  );
  // AVA takes seconds to compare so many.
  t.true(isDeepStrictEqual(read(encodeFrame(sent)), sent));
  t.true(isDeepStrictEqual(read(joinFrame(sent.map(encodeOne))), sent));
});

/** By name. */
const c = fields(0, 'c');
/** A ballot, and a slot, of the list's first node. */
const ballot = fields(1, 1);
const id = fields(ballot, 2);
const long = 'x'.repeat(MAX_NAME_BYTES + 1);
const malformed: readonly [string, Buffer, RegExp][] = [
  ['an unknown code', fields(99, c, ballot), /^code of a message: expected a known one, found 99/],
  [
    'a clock that is not the first',
    fields(1, c, ballot, 0, 7, 1, c, ballot),
    /^code of a message: .* found 0/,
  ],
  ['a second clock', fields(0, 7, 0, 7, 1, c, ballot), /^code of a message: .* found 0/],
  ['a counter with an empty name', fields(1, 0, '', ballot), /^counter: expected at least 1 byte/],
  ['a name too long', fields(1, 0, long, ballot), /^counter: expected at most 512 bytes/],
  [
    'a name too long in bytes',
    fields(1, 0, 'ä'.repeat(MAX_NAME_BYTES / 2 + 1), ballot),
    /^counter: .* at most/,
  ],
  ['a name that is no UTF-8', fields(1, 0, Buffer.from([2, 0xc3, 0x28]), ballot), /^counter: expected UTF-8/],
  [
    'a round beyond 2^53',
    fields(1, c, Buffer.from([...Array(7).fill(0x80), 0x10]), 1),
    /^round of a ballot: /,
  ],
  ['a round of more bytes than it needs', fields(1, c, Buffer.from([0x81, 0]), 1), /^round of a ballot: /],
  ['a node beyond the list', fields(1, c, 1, 3), /^node of a ballot: .* found 3/],
  ['a node whose name is too long', fields(1, c, 1, 0, long), /^node of a ballot: expected at most/],
  [
    'a node beyond the list as an origin',
    fields(3, c, id, 2, 1, 3, 1, 1, 2),
    /^origin of a state: .* found 3/,
  ],
  [
    'an origin by place and by name',
    fields(3, c, id, 4, 2, 1, 1, 1, 2, 0, '10.0.0.1', 1, 2, 4),
    /^origins of a state: expected each origin once/,
  ],
  ['more origins than there are', fields(3, c, id, 4, 100), /expected more bytes/],
  ['a node beyond the list as the origin of a batch', fields(9, c, 0, 0, 3, 1, 1, 2), /^origin of a batch: /],
  ['a leader that is none of two', fields(9, c, 2, ballot, 1, 1, 1, 2), /^leader: .* below 2, found 2/],
  [
    'a chosen vote that is the same as no vote',
    fields(2, c, ballot, 0, 1),
    /^chosen of a promise: expected a vote/,
  ],
  [
    'a chosen vote that is none of three',
    fields(2, c, ballot, 0, 3),
    /^chosen of a promise: .* below 3, found 3/,
  ],
  ['a vote without a state', fields(3, c, id), /^total of a state: expected more bytes/],
  ['a total of no bytes', fields(3, c, id, 1, 0), /^total of a state: expected no more bytes/],
  [
    'a total of more bytes than a frame has',
    fields(3, c, id, 2_000_001, 0),
    /^total of a state: expected more bytes/,
  ],
  ['a reader beyond the list', fields(11, c, 0, 1, 1, 3, id), /^reader: .* found 3/],
  ['a reader that is too long', fields(11, c, 0, 1, 1, 0, long, id), /^reader: expected at most 512 bytes/],
  [
    'a number that was not told',
    fields(1, 1, ballot),
    /^number of a counter: expected an assigned one, found 0/,
  ],
  [
    'a number told too late',
    fields(1, 1, ballot, 34, 0, 'c'),
    /^number of a counter: expected an assigned one/,
  ],
  ['a number too high', fields(34, COUNTER_TABLE_SIZE, 'c'), /^number of a counter: expected a number below/],
  ['a number for no name', fields(34, 0, ''), /^counter: expected at least 1 byte/],
  ['a number for a name too long', fields(34, 0, long), /^counter: expected at most 512 bytes/],
  ['a number for nothing', fields(34, 0), /^counter: expected more bytes/],
  ['an identity that is too long', fields(32, long, 0), /^store identity: expected at most/],
  ['an unknown flag of changes', fields(33, 'x', 0, 1, 4, 0), /^flags of a page of changes: .* below 4/],
  ['more changes than there are', fields(33, 'x', 0, 1, 0, 2 ** 40), /^changes: expected more bytes/],
  ['a change with a name too long', fields(33, 'x', 0, 1, 0, 1, long, id), /^counter: expected at most/],
  [
    'a change in the ballot of a node beyond the list',
    fields(33, 'x', 0, 1, 0, 1, 'c', 1, 3, 2),
    /^node of a ballot/,
  ],
];

for (const [what, payload, message] of malformed) {
  test(`rejected: ${what}`, (t) => {
    t.throws(() => decodeMessages(payload), { instanceOf: MalformedError, message });
  });
}

test('bytes that are no messages are rejected, whatever they are', (t) => {
  fc.assert(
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

test('JSON that is no message about the nodes is malformed, and the error says where', (t) => {
  const read = (value: unknown) => decodeMessages(fields(35, JSON.stringify(value)));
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
      message: new RegExp(`^membership message: expected a valid one \\(configuration\\.${where}: `),
    });
  }
  t.throws(() => decodeMessages(fields(35, '{')), { message: /^membership message: expected JSON/ });
  fc.assert(
    fc.property(
      fc.jsonValue(),
      memberMessage.filter(({ type }) => type !== 'transferPage'),
      fc.nat(),
      (value, { type, ...rest }, at) => {
        const [key = ''] = Object.keys(rest).slice(at % Object.keys(rest).length);
        for (const garbage of [value, { type, ...rest, [key]: value }]) {
          try {
            read(garbage);
          } catch (error) {
            t.true(error instanceof MalformedError, String(error));
          }
        }
        t.pass();
      },
    ),
  );
});

test('a message that waits keeps nothing alive but itself', (t) => {
  fc.assert(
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
    const hear = { clock: () => {}, time: (one: ClockMessage) => received.push(one) };
    t.deepEqual(
      codec.decodeFrame(codec.clockFrame(message).subarray(HEADER_BYTES), byName, new ReceivedNames(), hear),
      [],
    );
  }
  t.deepEqual(received, [...sent, { ...reading, wall: 0 }]);
});
