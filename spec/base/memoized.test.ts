import test from 'ava';
import * as fc from 'fast-check';
import { ByteReader } from '../../src/base/bytes.ts';
import { Memoized } from '../../src/base/memoized.ts';
import { written } from '../consensus/codec/written.ts';

const decode = (from: ByteReader) => from.text('field');
const encoded = (text: string) => Buffer.from(written((to) => to.text(text)));

function attempt(read: (from: ByteReader) => string, bytes: Buffer, offset: number) {
  // Whatever surrounds the reader's bytes in their buffer must not count.
  const whole = Buffer.concat([Buffer.alloc(3 + offset), bytes, Buffer.from('aaaa')]);
  const from = new ByteReader(whole.subarray(3, -4)).seek(offset);
  try {
    return [read(from), from.position];
  } catch (error) {
    return String(error);
  }
}

test('a memoized decoder does exactly what the decoder does, whatever it has read before', async (t) => {
  const similar = fc
    .tuple(fc.constantFrom(0, 1, 2, 3, 4, 6, 7, 8, 13, 254, 255), fc.nat(13), fc.constantFrom('a', 'b', 'é'))
    .map(([length, at, other]) =>
      encoded(Array.from({ length }, (_, index) => (index === at ? other : 'a')).join('')),
    );
  const input = fc.oneof(
    similar,
    similar.map((bytes) => bytes.subarray(0, -1)),
  );
  const inputs = fc.array(fc.tuple(input, fc.nat(3)), { maxLength: 60, size: 'max' });
  const property = fc.property(inputs, (all) => {
    const memoized = new Memoized(decode);
    for (const [bytes, offset] of all)
      t.deepEqual(
        attempt((from) => memoized.read(from), bytes, offset),
        attempt(decode, bytes, offset),
      );
  });
  await fc.assert(property);
});

test('recurring bytes are decoded once, until eight other values have displaced them', (t) => {
  const decoded: string[] = [];
  const memoized = new Memoized((from) => decoded.push(decode(from)));
  const read = (text: string) => memoized.read(new ByteReader(encoded(text)));
  const others = Array.from({ length: 8 }, (_, at) => `plan ${at}`);
  for (const text of ['free', ...others.slice(0, 7), 'free', ...others, 'free']) read(text);
  t.deepEqual(decoded, ['free', ...others, 'free']);
});
