import test from 'ava';
import { open } from 'lmdb';
import { ByteReader, MalformedError } from '../../../../src/base/bytes.ts';
import { CorruptStoreError } from '../../../../src/consensus/store/errors.ts';
import { NodeDictionary } from '../../../../src/consensus/store/tables/codec.ts';
import { COUNTER_MACHINE } from '../../../../src/counter/machine.ts';
import { fields, written } from '../../codec/written.ts';
import { BALLOT, chosen, counterWrite, persist, writeOf } from '../samples.ts';
import { temporaryDirectory } from '../temporary.ts';
import { openTestStore } from '../test-store.ts';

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

const registerOf = (node: string) => ({ ...chosen(1), promise: { ...BALLOT, round: 1, node } });

test('the dictionary survives restarts and keeps accepting new nodes', async (t) => {
  const directory = await temporaryDirectory(t);
  const nodes = ['10.0.0.7', '10.0.0.5', '10.0.0.9', '10.0.0.5:7778'];
  for (const [run, node] of nodes.entries()) {
    const store = await openTestStore({ directory, durability: 'disk' });
    for (const [before, other] of nodes.slice(0, run).entries()) {
      t.deepEqual(store.load(`c${before}`)?.register, registerOf(other));
    }
    await persist(store, writeOf(counterWrite(`c${run}`, registerOf(node))));
    t.deepEqual(store.load(`c${run}`)?.register, registerOf(node));
    await store.close();
  }
});

test('a missing dictionary is damage, because indexes would resolve to the wrong nodes', async (t) => {
  const directory = await temporaryDirectory(t);
  const store = await openTestStore({ directory, durability: 'process', journalBytes: 1 });
  for (const name of ['a', 'b', 'c']) await persist(store, writeOf(counterWrite(name, chosen(1))));
  await store.close();
  const root = open({ path: `${directory}/quorate.mdb`, encoding: 'binary' });
  for (const table of ['meta', 'meta.witnesses'])
    t.true(await root.openDB(table, { encoding: 'binary' }).remove('dictionary'));
  await root.close();
  const error = await t.throwsAsync(openTestStore({ directory, durability: 'disk' }), {
    instanceOf: CorruptStoreError,
  });
  t.regex(String(error.cause), /ballot node: expected an index below 0/);
});
