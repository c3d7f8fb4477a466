import test from 'ava';
import fc from 'fast-check';
import { ByteWriter } from '../../src/bytes.ts';
import { offsetOf, pack, unpack } from '../../src/counter/answers.ts';
import { answer } from '../codec/arbitraries.ts';
import { holds } from '../paxos/properties.ts';
import { keysOf } from './kept.ts';

test('an answer is packed as version 0.3.0 encoded it, and unpacked as it was', (t) => {
  const types = ['counted', 'out of bounds', 'not met', 'too many windows', 'too large'];
  const to = new ByteWriter();
  holds(
    fc.property(answer, (one) => {
      const { id, number, digest, type, age, before, total, ends } = one;
      const parts = (before === null ? 0 : 1) + (total === null ? 0 : 2) + (ends === null ? 0 : 4);
      to.begin().characters(id);
      for (const natural of [number, digest, 8 * types.indexOf(type) + parts, age]) to.natural(natural);
      if (total !== null) to.integer(total);
      if (before !== null) to.integer((total ?? 0n) - before);
      if (ends !== null) to.natural(ends);
      t.is(pack(one), to.toString());
      t.deepEqual(unpack(`front${pack(one)}`, 5), { ...one });
    }),
  );
});

test('neither bytes within an answer nor an id that ends alike are taken for a key', (t) => {
  const total = BigInt(`0x${'61'.repeat(16)}`);
  const id = 'a'.repeat(16);
  const first = {
    id: `b${id.slice(1)}`,
    number: 1,
    digest: 1,
    age: 0,
    type: 'counted',
    before: null,
    total,
    ends: null,
  } as const;
  t.true(pack(first).includes(id));
  t.is(offsetOf(keysOf([first]), id), -1);
  t.is(offsetOf(keysOf([first, { ...first, id }]), id), pack(first).length);
});
