import test from 'ava';
import fc from 'fast-check';
import { ByteReader } from '../../src/bytes.ts';
import type { PeerMessage } from '../../src/cluster/messages.ts';
import { HEADER_BYTES } from '../../src/codec/frame.ts';
import { encodeFrame } from '../../src/codec/messages.ts';
import { NodeTable, SentNames } from '../../src/codec/name-table.ts';
import { COUNTER_TABLE_SIZE, MAX_INTERNED_NAME_LENGTH, NODE_TABLE_SIZE } from '../../src/limits.ts';
import { nodes, reader } from '../transport/messages.ts';
import { fields } from './written.ts';

function about(counter: string): PeerMessage {
  return {
    type: 'counter',
    counter,
    message: { type: 'chosen', ballot: { round: 1, node: '10.0.0.1' }, slot: 2 },
  };
}

/** Both ends of a link. */
function ends() {
  const given = new SentNames();
  const read = reader();
  const frame = (...counters: string[]) =>
    encodeFrame(counters.map(about), nodes, given).subarray(HEADER_BYTES);
  const heard = (payload: Buffer) =>
    read(payload).map((message) => (message.type === 'counter' ? message.counter : message.type));
  return { given, frame, heard };
}

/** The code of each message of a frame, and how it names its counter. */
function named(payload: Buffer): unknown[] {
  const from = new ByteReader(payload);
  const found: unknown[] = [];
  while (!from.isAtEnd) {
    const code = from.natural('code');
    const number = from.natural('number');
    if (code === 34) found.push([code, number, from.text('counter')]);
    else {
      found.push([code, number === 0 ? from.text('counter') : number - 1]);
      for (const what of ['round', 'node', 'slot']) from.natural(what);
    }
  }
  return found;
}

test('a counter is named once, and goes by its number from then on', (t) => {
  const { frame, heard } = ends();
  const first = frame('visits', 'stock', 'visits');
  t.deepEqual(named(first), [
    [34, 0, 'visits'],
    [6, 0],
    [34, 1, 'stock'],
    [6, 1],
    [6, 0],
  ]);
  const second = frame('stock');
  t.deepEqual(named(second), [[6, 1]]);
  t.deepEqual(heard(first), ['visits', 'stock', 'visits']);
  t.deepEqual(heard(second), ['stock']);
});

test('a long name has no number', (t) => {
  const { frame, heard } = ends();
  const [longest, long] = ['x'.repeat(MAX_INTERNED_NAME_LENGTH), 'x'.repeat(MAX_INTERNED_NAME_LENGTH + 1)];
  const first = frame(longest, long, long);
  t.deepEqual(named(first), [
    [34, 0, longest],
    [6, 0],
    [6, long],
    [6, long],
  ]);
  t.deepEqual(heard(first), [longest, long, long]);
});

test('when all numbers are given, the one that was given first goes to the next counter', (t) => {
  const { frame, heard } = ends();
  const counters = Array.from({ length: COUNTER_TABLE_SIZE }, (_, at) => `c${at}`);
  heard(frame(...counters));
  const more = frame('c0', 'more', 'c0', 'c1', 'c2');
  const expected = [
    [6, 0],
    [34, 0, 'more'],
    [6, 0],
    [34, 1, 'c0'],
    [6, 1],
    [34, 2, 'c1'],
    [6, 2],
  ];
  t.deepEqual(named(more), [...expected, [34, 3, 'c2'], [6, 3]]);
  t.deepEqual(heard(more), ['c0', 'more', 'c0', 'c1', 'c2']);
});

test('whatever is sent, it is read as it was sent; also after a frame that did not leave', (t) => {
  const counters = fc.array(fc.stringMatching(/^[a-e]{1,2}$/), { maxLength: 8 });
  fc.assert(
    fc.property(fc.array(fc.record({ counters, leaves: fc.boolean() })), (frames) => {
      const { given, frame, heard } = ends();
      for (const one of frames) {
        const payload = frame(...one.counters);
        if (one.leaves) t.deepEqual(heard(payload), one.counters);
        else given.forget();
      }
    }),
  );
});

/** A ballot of each node: the places of the message are that of its counter, a round and a node. */
const prepare = (node: string): PeerMessage => ({
  type: 'counter',
  counter: 'c',
  message: { type: 'prepare', ballot: { round: 1, node } },
});

test('a node is named once, and takes one byte from then on', (t) => {
  const [one, other] = [new NodeTable(), new NodeTable()];
  const read = reader(other);
  const given = new SentNames();
  const node = '0b1f7a52-6a5c-4f0e-9d0f-2f5a4a8f2f11';
  const [first, second] = [0, 1].map(() => {
    const payload = encodeFrame([prepare(node), prepare('')], one, given).subarray(HEADER_BYTES);
    t.deepEqual(read(payload), [prepare(node), prepare('')]);
    return payload;
  });
  t.deepEqual(first, fields(34, 0, 'c', 1, 1, 1, 1, 0, node, 1, 1, 1, 1, 1, ''));
  t.deepEqual(second, fields(1, 1, 1, 2, 1, 1, 1, 3));
  // The other direction has numbers of its own.
  const back = encodeFrame([prepare('')], other, new SentNames()).subarray(HEADER_BYTES);
  t.deepEqual(back, fields(34, 0, 'c', 1, 1, 1, 1, 0, ''));
});

test('whichever nodes are named, each is read as it was meant; also after a frame that did not leave', (t) => {
  const name = fc.oneof(
    fc.nat(2 * NODE_TABLE_SIZE).map(String),
    fc.constant('x'.repeat(MAX_INTERNED_NAME_LENGTH + 1)),
  );
  const frames = fc.array(fc.record({ names: fc.array(name, { maxLength: 8 }), leaves: fc.boolean() }));
  const all = Array.from({ length: NODE_TABLE_SIZE - 2 }, (_, at) => prepare(String(at)));
  fc.assert(
    fc.property(frames, (some) => {
      const sender = new NodeTable();
      const read = reader(new NodeTable());
      const given = new SentNames();
      read(encodeFrame(all, sender, given).subarray(HEADER_BYTES));
      for (const { names, leaves } of some) {
        const messages = names.map(prepare);
        const payload = encodeFrame(messages, sender, given).subarray(HEADER_BYTES);
        if (leaves) t.deepEqual(read(payload), messages);
        else sender.forget();
      }
    }),
  );
});
