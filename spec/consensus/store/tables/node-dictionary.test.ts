import test from 'ava';
import { ByteReader, MalformedError } from '../../../../src/base/bytes.ts';
import { NodeDictionary } from '../../../../src/consensus/store/tables/codec.ts';
import { COUNTER_MACHINE } from '../../../../src/counter/machine.ts';
import { fields, written } from '../../codec/written.ts';

test('each node gets one index, in order of first use', (t) => {
  const dictionary = new NodeDictionary(COUNTER_MACHINE);
  t.deepEqual(
    ['b', 'a', 'b', '__proto__', 'a'].map((node) => dictionary.intern(node)),
    [0, 1, 0, 2, 1],
  );
  for (const [index, node] of ['b', 'a', '__proto__'].entries()) {
    t.deepEqual(
      written((to) => dictionary.encode(to, node)),
      fields(index),
    );
    t.is(dictionary.decode(new ByteReader(fields(index)), 'node'), node);
  }
});

test('an unassigned or missing index is rejected', (t) => {
  const dictionary = new NodeDictionary(COUNTER_MACHINE);
  dictionary.intern('a');
  for (const [bytes, found] of [
    [fields(1), '1'],
    [fields('a'), '1'],
    [fields(), '"the end after 0"'],
  ] as const) {
    const error = t.throws(() => dictionary.decode(new ByteReader(bytes), 'ballot node'), {
      instanceOf: MalformedError,
    });
    t.true(error.message.startsWith('ballot node: expected ') && error.message.endsWith(`found ${found}`));
  }
});

test('the entries are returned for storing only after one was added', (t) => {
  const dictionary = new NodeDictionary(COUNTER_MACHINE);
  dictionary.restore(['a']);
  t.is(dictionary.takeIfGrown(), null);
  dictionary.intern('b');
  t.deepEqual(dictionary.takeIfGrown(), ['a', 'b']);
  dictionary.intern('a');
  t.is(dictionary.takeIfGrown(), null);
});
