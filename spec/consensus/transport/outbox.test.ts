import assert from 'node:assert/strict';
import test from 'ava';
import * as fc from 'fast-check';
import { Outbox } from '../../../src/consensus/transport/outbox.ts';

const limits = { messages: 10, bytes: 100 };

const bytesOf = (messages: readonly Buffer[]) => messages.reduce((sum, { length }) => sum + length, 0);

function message(text: string): Buffer {
  return Buffer.from(text);
}

test('an overflow drops the oldest messages and counts them', (t) => {
  const outbox = new Outbox(limits);
  for (let number = 0; number < 13; number += 1) outbox.put(message(`${number}`));
  t.is(outbox.length, 10);
  t.is(outbox.dropped, 3);
  t.deepEqual(outbox.take(1_000).map(String), ['3', '4', '5', '6', '7', '8', '9', '10', '11', '12']);
  t.is(outbox.dropped, 0, 'the count resets when the outbox is empty');
});

test('exceeding the byte limit drops as many messages as needed', (t) => {
  const outbox = new Outbox(limits);
  outbox.put(message('a'.repeat(60)));
  outbox.put(message('b'.repeat(30)));
  outbox.put(message('c'.repeat(50)));
  t.deepEqual([outbox.length, outbox.bytes, outbox.dropped], [2, 80, 1]);
  outbox.put(message('d'.repeat(101)));
  t.deepEqual([outbox.length, outbox.bytes, outbox.dropped], [0, 0, 4]);
});

test('take returns the messages that fit, but at least one', (t) => {
  const outbox = new Outbox(limits);
  for (const text of ['aaaa', 'bb', 'cc', 'd']) outbox.put(message(text));
  t.deepEqual(outbox.take(3).map(String), ['aaaa']);
  t.deepEqual(outbox.take(4).map(String), ['bb', 'cc']);
  t.deepEqual(outbox.take(4).map(String), ['d']);
  t.deepEqual(outbox.take(4), []);
});

test('the outbox behaves like a bounded queue for any sequence of puts and takes', async (t) => {
  const step = fc.oneof(
    fc.record({ kind: fc.constant<'put'>('put'), size: fc.nat(30) }),
    fc.record({ kind: fc.constant<'take'>('take'), size: fc.nat(60) }),
  );
  await fc.assert(
    fc.property(fc.array(step, { maxLength: 3_000, size: 'max' }), (steps) => {
      const outbox = new Outbox(limits);
      let model: Buffer[] = [];
      for (const { kind, size } of steps) {
        if (kind === 'put') {
          model.push(Buffer.alloc(size));
          outbox.put(Buffer.alloc(size));
          while (model.length > limits.messages || bytesOf(model) > limits.bytes) model.shift();
        } else {
          const taken = outbox.take(size);
          assert.deepEqual(taken, model.slice(0, taken.length));
          assert.equal(taken.length === 0, model.length === 0);
          model = model.slice(taken.length);
        }
        if (outbox.length !== model.length || outbox.bytes !== bytesOf(model)) t.fail('differs');
      }
      t.pass();
    }),
    { numRuns: 30 },
  );
});
