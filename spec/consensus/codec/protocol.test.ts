import { mock } from 'node:test';
import test from 'ava';
import * as fc from 'fast-check';
import { ByteReader, type ByteWriter, MalformedError } from '../../../src/base/bytes.ts';
import { KEYS_PER_BATCH } from '../../../src/base/limits.ts';
import * as codec from '../../../src/consensus/codec/protocol.ts';
import { ID_LENGTH } from '../../../src/consensus/register/recent-entries.ts';
import { decodeNumber, encodeNumber } from '../../../src/consensus/register/state.ts';
import { decodeContent, encodeContent } from '../../../src/counter/entries/entry.ts';
import { decodeVerdicts } from '../../../src/counter/entries/keys.ts';
import { decodeCommand, encodeCommand } from '../../../src/counter/state/command-format.ts';
import * as arbitrary from './arbitraries.ts';
import { BY_NAME } from './numbered.ts';
import { fields, written } from './written.ts';

type Encode<T> = (to: ByteWriter, value: T, nodes: typeof BY_NAME) => void;
type Decode<T> = (from: ByteReader, nodes: typeof BY_NAME) => T;

function roundTrip<T>(title: string, values: fc.Arbitrary<T>, encode: Encode<T>, decode: Decode<T>): void {
  test(`${title}: survives a round trip, and decoding consumes exactly its bytes`, async (t) => {
    await fc.assert(
      fc.property(values, (value) => {
        const from = new ByteReader(written((to) => encode(to, value, BY_NAME)));
        t.deepEqual(decode(from, BY_NAME), value);
        t.true(from.isAtEnd);
      }),
    );
  });

  test(`${title}: random bytes are either malformed or encoded back unchanged`, async (t) => {
    await fc.assert(
      fc.property(fc.uint8Array(), (given) => {
        const bytes = Buffer.from(given);
        try {
          const value = decode(new ByteReader(bytes), BY_NAME);
          const again = written((to) => encode(to, value, BY_NAME));
          t.deepEqual(bytes.subarray(0, again.length), again);
        } catch (error) {
          t.true(error instanceof MalformedError, String(error));
        }
      }),
    );
  });
}

roundTrip('ballot', arbitrary.ballot, codec.encodeBallot, codec.decodeBallot);
roundTrip('ballot and slot', arbitrary.voteId, codec.encodeVoteId, codec.decodeVoteId);
roundTrip('vote', arbitrary.vote, codec.encodeVote, codec.decodeVote);
roundTrip('batch number', arbitrary.batchNumber, encodeNumber, decodeNumber);
roundTrip('command', arbitrary.command, encodeCommand, decodeCommand);
roundTrip('ack numbers', arbitrary.acks, codec.encodeAcks, codec.decodeAcks);

test('entries and verdicts survive a round trip', async (t) => {
  await fc.assert(
    fc.property(arbitrary.content, arbitrary.verdicts, (content, verdicts) => {
      t.deepEqual(decodeContent(encodeContent(content)), content);
      t.deepEqual(decodeVerdicts(arbitrary.encodeVerdicts(verdicts)), verdicts);
    }),
  );
});

/** A batch with an addition, up to its limits. */
const ADD = fields(1, 0, 'a', 1, 1, 1, 0, 1, 2, 1, 0, 0);

for (const [what, decode, encoded, message] of [
  ['an unknown node', codec.decodeBallot, fields(1, 1, 1, 10), /^ballot node: .* found 10$/],
  ['a truncated ballot', codec.decodeBallot, fields(1, 1, 1), /^ballot node: expected more bytes/],
  [
    'a second ack number of an origin',
    codec.decodeAcks,
    fields(0, 0, 0, 0, 2, 0, 'a', 1, 1, 0, 'a', 1, 2),
    /^ack numbers: expected each origin once, found "a"$/,
  ],
  ['a batch without an amount', decodeCommand, fields(0, 0, 'a', 1, 1), /^batch amount: expected more bytes/],
  [
    'an unknown condition',
    decodeCommand,
    fields(1, 0, 'a', 1, 1, 1, 2, 0, 1, 8),
    /^condition: expected an integer below 8, found 8$/,
  ],
  [
    'an expiry beyond MAX_TIME_MS',
    decodeCommand,
    fields(1, 0, 'a', 1, 1, 1, 2, 3, 2 ** 52),
    /^expiry time: expected an integer below 4503599627370496, found 4503599627370496$/,
  ],
  [
    'an unknown kind of operation',
    decodeCommand,
    fields(1, 0, 'a', 1, 1, 1, 99),
    /^operation code: .* found 99$/,
  ],
  [
    'an operation on a hold without a key',
    decodeCommand,
    fields(1, 0, 'a', 1, 1, 1, 11),
    /^operation: expected a key/,
  ],
  [
    'a batch with too many keys',
    decodeCommand,
    fields(1, 0, 'a', 1, 1, 0, KEYS_PER_BATCH + 1),
    /^keys in a batch/,
  ],
  [
    'a fifth limit',
    decodeCommand,
    fields(ADD, 10, ...Array(5).fill(fields(0, 2, 9)), 0, 0, 0),
    /^rate limits: expected an integer below 10/,
  ],
  [
    'a window of no length',
    decodeCommand,
    fields(ADD, 1, 0, 2, 0),
    /^length of a limit: expected at least 1/,
  ],
  [
    'a bucket that never refills',
    decodeCommand,
    fields(ADD, 1, 2, 2, 9, 0),
    /^rate of a bucket: expected at least 1/,
  ],
  [
    'an entry ID that is not ASCII',
    codec.decodeRows,
    fields(1, 'x', Buffer.alloc(ID_LENGTH, 0xe4)),
    /^entry ID: expected/,
  ],
  ['empty input', codec.decodeVote, fields(), /^ballot epoch: expected more bytes/],
] as const) {
  test(`${what} is malformed, and the error names the field`, (t) => {
    t.throws(() => decode(new ByteReader(encoded), BY_NAME), { instanceOf: MalformedError, message });
  });
}

test('a received state stays encoded until it is used, so that a full inbox fits in memory', async (t) => {
  const reads = mock.method(ByteReader, 'ofLatin1').mock;
  t.teardown(() => reads.restore());
  for (const vote of await fc.sample(arbitrary.vote)) {
    const bytes = written((to) => codec.encodeVote(to, vote, BY_NAME));
    const received = codec.decodeVote(new ByteReader(bytes), BY_NAME);
    reads.resetCalls();
    t.deepEqual(received.state, vote.state);
    t.is(reads.callCount(), 1);
  }
});
