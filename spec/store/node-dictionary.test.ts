import test from 'ava';
import { open } from 'lmdb';
import { ByteReader, MalformedError } from '../../src/bytes.ts';
import { NodeDictionary } from '../../src/store/codec.ts';
import { CorruptStoreError } from '../../src/store/errors.ts';
import { openLmdbStore } from '../../src/store/lmdb-store.ts';
import { fields, written } from '../codec/written.ts';
import { chosen, counterWrite, persist, vote, writeOf } from './samples.ts';
import { temporaryDirectory } from './temporary.ts';

test('each node gets one index, in order of first use', (t) => {
  const dictionary = new NodeDictionary();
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
  const dictionary = new NodeDictionary();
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

test('takeNew returns each entry once', (t) => {
  const dictionary = new NodeDictionary();
  t.deepEqual(dictionary.takeNew(), []);
  dictionary.intern('a');
  dictionary.intern('b');
  t.deepEqual(dictionary.takeNew(), [
    [0, 'a'],
    [1, 'b'],
  ]);
  dictionary.intern('a');
  t.deepEqual(dictionary.takeNew(), []);
  dictionary.intern('c');
  t.deepEqual(dictionary.takeNew(), [[2, 'c']]);
});

const registerOf = (node: string) => {
  const register = chosen(1);
  const last = { ...vote(1), ballot: { round: 1, node } };
  return { ...register, promise: last.ballot, vote: last, chosen: last };
};

test('the dictionary survives restarts and keeps accepting new nodes', async (t) => {
  const directory = await temporaryDirectory(t);
  const nodes = ['10.0.0.7', '10.0.0.5', '10.0.0.9', '10.0.0.5:7778'];
  for (const [run, node] of nodes.entries()) {
    const store = await openLmdbStore({ directory, durability: 'disk' });
    for (const [before, other] of nodes.slice(0, run).entries()) {
      t.deepEqual(store.load(`c${before}`)?.register, registerOf(other));
    }
    await persist(store, writeOf(counterWrite(`c${run}`, registerOf(node))));
    t.deepEqual(store.load(`c${run}`)?.register, registerOf(node));
    await store.close();
  }
});

test('a gap in the dictionary is damage, because later indexes would resolve to the wrong node', async (t) => {
  const directory = await temporaryDirectory(t);
  for (const run of [1, 2]) {
    const store = await openLmdbStore({ directory, durability: 'disk' });
    if (run === 1) await persist(store, writeOf(counterWrite('hits', registerOf('10.0.0.7'))));
    await store.close();
  }
  const root = open({ path: `${directory}/quorate.mdb`, encoding: 'binary' });
  const nodes = root.openDB<Buffer, number>('nodes', { encoding: 'binary', keyEncoding: 'ordered-binary' });
  t.deepEqual([...nodes.getKeys()], [0, 1]);
  await nodes.remove(0);
  await root.close();
  const error = await t.throwsAsync(openLmdbStore({ directory, durability: 'disk' }), {
    instanceOf: CorruptStoreError,
  });
  t.is(error.key, 'nodes/1');
  t.regex(
    error.message,
    /quorate\.mdb: the record nodes\/1 is damaged: an earlier entry is missing or has the same node ID/,
  );
});
