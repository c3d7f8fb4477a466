import { crc32 } from 'node:zlib';
import test from 'ava';
import * as fc from 'fast-check';
import { ByteReader } from '../../../../src/base/bytes.ts';
import type { Membership } from '../../../../src/consensus/cluster/membership.ts';
import type { Formats } from '../../../../src/consensus/codec/protocol.ts';
import { CorruptStoreError } from '../../../../src/consensus/store/errors.ts';
import { contentOf, encodeRecord } from '../../../../src/consensus/store/lmdb/lmdb-format.ts';
import { type CounterRegister, isAbove } from '../../../../src/consensus/store/store.ts';
import {
  type Decoder,
  decodeContent,
  decodedRegisters,
  dictionaryRecords,
  dueTimeOf,
  dueTimes,
  encodeRegister,
  entryRecords,
  NodeDictionary,
  nodeRecords,
  pendingRecords,
  type RecordFormat,
  recentRegisters,
  registerRecords,
  registersAbove,
  sharedRecords,
  totalsRecords,
} from '../../../../src/consensus/store/tables/codec.ts';
import { COUNTER_MACHINE } from '../../../../src/counter/machine.ts';
import { membershipOf } from '../../cluster/membership.ts';
import { acks, ballot, batchNumber, integer, natural, node, vote, voteId } from '../../codec/arbitraries.ts';
import { BY_NAME } from '../../codec/numbered.ts';
import { fields, written } from '../../codec/written.ts';
import { chosen, vote as sampleVote } from '../samples.ts';

const TABLE = { file: 'quorate.mdb', name: 'registers' };

function decodeRecord<V>(key: string, record: Buffer, decoder: Decoder<V>): V {
  const content = contentOf(TABLE, key, record);
  return decodeContent(TABLE, key, new ByteReader(content), content.length, decoder);
}

const recordOf = (key: string, content: Buffer) =>
  Buffer.from(encodeRecord(TABLE, key, content, 0, content.length));
const encodeContent = <V>(format: RecordFormat<V>, value: V) => written((to) => format.encode(to, value));

const counterRecords = (nodes: Formats): RecordFormat<CounterRegister> => ({
  ...registerRecords(nodes),
  encode: (to, register) => encodeRegister(to, register, dueTimeOf(COUNTER_MACHINE, register), nodes),
});

function roundTrip<V>(title: string, format: RecordFormat<V>, values: fc.Arbitrary<V>): void {
  test(`${title}: records survive an encode and decode round trip`, async (t) => {
    await fc.assert(
      fc.property(values, fc.string(), (value, key) => {
        const record = recordOf(key, encodeContent(format, value));
        t.deepEqual(decodeRecord(key, record, format), value);
      }),
    );
  });
}

const orNull = <T>(values: fc.Arbitrary<T>) => fc.option(values, { nil: null });
const register: fc.Arbitrary<CounterRegister> = fc.oneof(
  fc.record({ promise: orNull(ballot), vote: orNull(vote), chosen: orNull(vote) }),
  fc.record({ promise: ballot, vote }).map((voted) => ({ ...voted, chosen: voted.vote })),
);
const recordedBatch = fc.record({ number: batchNumber, amount: integer });
const memberships: fc.Arbitrary<Membership> = fc
  .record({
    nodes: fc.array(node),
    self: node,
    peers: fc
      .array(
        fc.tuple(
          node,
          fc.record({
            identity: fc.uuid(),
            incarnation: natural,
            boot: fc.string(),
            since: natural,
            position: natural,
          }),
        ),
      )
      .map((peers) => Object.fromEntries(peers)),
  })
  .map(({ nodes, self, peers }) => ({ ...membershipOf(self, nodes), peers }));

for (const [names, nodes] of Object.entries({
  'by name': BY_NAME,
  'by index': new NodeDictionary(COUNTER_MACHINE),
})) {
  roundTrip(`counter, ${names}`, counterRecords(nodes), register);
}
const counterOf = counterRecords(BY_NAME);
roundTrip('counter in a memtable', { ...counterOf, ...recentRegisters(BY_NAME) }, register);
roundTrip('due counter', { ...counterOf, ...decodedRegisters(BY_NAME) }, register);

const latin1 = fc.uint8Array().map((bytes) => Buffer.from(bytes).toString('latin1'));

roundTrip('dictionary', dictionaryRecords, fc.array(node));
roundTrip(
  'totals',
  totalsRecords(BY_NAME),
  fc.record({
    position: natural,
    size: natural,
    highest: orNull(voteId),
    entries: natural,
    highestStamp: orNull(voteId),
  }),
);
roundTrip('entry', entryRecords(BY_NAME), fc.record({ expiresAt: natural, stamp: voteId, content: latin1 }));
roundTrip(
  'shared state',
  sharedRecords(BY_NAME),
  fc.record({
    standing: orNull(ballot),
    highest: orNull(ballot),
    commitPoint: orNull(voteId),
    purgePoint: orNull(voteId),
    acks,
  }),
);
roundTrip(
  'pending',
  pendingRecords,
  fc.record({ sealed: orNull(recordedBatch), open: orNull(recordedBatch) }),
);
roundTrip(
  'node',
  nodeRecords,
  fc.record({ identity: fc.uuid(), incarnation: natural, membership: orNull(memberships) }),
);

test('a chosen vote that equals the latest vote is stored once and decodes to the same object', (t) => {
  const bytes = (register: CounterRegister) => encodeContent(counterOf, register);
  const same = bytes(chosen(5));
  t.true(same.length < bytes({ ...chosen(5), chosen: sampleVote(4) }).length - 20);
  const register = decodeRecord('k', recordOf('k', same), counterOf);
  t.is(register.chosen, register.vote);
});

test("a record's head has its due time, and says whether it is above a vote ID", async (t) => {
  await fc.assert(
    fc.property(register, orNull(voteId), (one, other) => {
      const record = recordOf('k', encodeContent(counterOf, one));
      t.is(decodeRecord('k', record, dueTimes), dueTimeOf(COUNTER_MACHINE, one));
      for (const id of [other, one.vote, one.chosen])
        t.deepEqual(decodeRecord('k', record, registersAbove(BY_NAME, id)), isAbove(one, id) ? one : null);
    }),
  );
});

test('the checksum matches the CRC-32 of zlib', async (t) => {
  const keys = fc.string({ unit: 'binary' });
  await fc.assert(
    fc.property(keys, fc.uint8Array({ minLength: 1, maxLength: 300, size: 'max' }), (key, bytes) => {
      const content = Buffer.from(bytes);
      const record = recordOf(key, content);
      t.is(record.readUInt32LE(0), crc32(content, crc32(`registers/${key}`)));
      t.deepEqual(contentOf(TABLE, key, record), content);
    }),
  );
});

const record = recordOf('hits', encodeContent(counterOf, chosen(5)));
const decode = (key: string, bytes: Buffer) => decodeRecord(key, bytes, counterOf);

test('any flipped bit is detected, and the error names the file and the key', (t) => {
  for (let bit = 0; bit < record.length * 8; bit += 1) {
    const flipped = Buffer.from(record);
    flipped[bit >> 3] = (flipped[bit >> 3] ?? 0) ^ (1 << (bit & 7));
    const error = t.throws(() => decode('hits', flipped), { instanceOf: CorruptStoreError });
    t.deepEqual([error.file, error.key], ['quorate.mdb', 'registers/hits']);
    t.regex(
      error.message,
      /quorate\.mdb: the record registers\/hits is damaged: its checksum does not match/,
    );
  }
});

test('a truncated record is detected', (t) => {
  for (let length = 0; length < record.length; length += 1) {
    t.throws(() => decode('hits', record.subarray(0, length)), { instanceOf: CorruptStoreError });
  }
});

test('a record stored under the wrong key is detected', (t) => {
  t.throws(() => decode('miss', record), { instanceOf: CorruptStoreError });
});

for (const [what, content, cause] of [
  ['unrelated content', fields(7, 'not a counter'), /due time: expected an integer below 2, found 7/],
  ['a missing field', fields(0), /register flags: expected more bytes/],
  ['trailing bytes', fields(0, 0, 1), /record: expected 3 bytes, found 2/],
  ['a promise that refers to a missing vote', fields(0, 4), /register flags: expected a vote to refer to/],
  [
    'a chosen vote that refers to a missing vote',
    fields(0, 16),
    /register flags: expected a vote to refer to/,
  ],
] as const) {
  test(`a record with a valid checksum but ${what} is rejected with the cause`, (t) => {
    const other = recordOf('hits', content);
    const error = t.throws(() => decode('hits', other), { instanceOf: CorruptStoreError });
    t.regex(String(error.cause), cause);
  });
}
