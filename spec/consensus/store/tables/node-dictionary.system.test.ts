import test from 'ava';
import { open } from 'lmdb';
import { CorruptStoreError } from '../../../../src/consensus/store/errors.ts';
import { BALLOT, chosen, counterWrite, persist, writeOf } from '../samples.ts';
import { temporaryDirectory } from '../temporary.ts';
import { openTestStore } from '../test-store.ts';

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
