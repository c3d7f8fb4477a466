import { join } from 'node:path';
import test, { type ExecutionContext } from 'ava';
import { replay } from '../../src/store/data-directory.ts';
import {
  applyMutations,
  checkpoint,
  type Database,
  openDatabase,
  RECORDS_PER_CHECKPOINT_COMMIT,
} from '../../src/store/database.ts';
import { temporaryDirectory } from './temporary.ts';

type Change = readonly [number, string | null];

async function opener(t: ExecutionContext): Promise<() => Database> {
  const directory = await temporaryDirectory(t);
  return () => openDatabase(join(directory, 'data'), 'process');
}

/** Puts each entry into the change index, or removes it if its counter is null. */
function change(database: Database, ...changes: Change[]): void {
  const { changes: table } = database;
  const mutations = changes.map(([key, counter]) =>
    counter === null ? table.remove(key) : table.put(key, counter),
  );
  applyMutations(database, mutations);
}

const all = ({ changes }: Database) => changes.entries({ after: null, limit: Infinity });

test('a key that is put and removed between checkpoints never reaches LMDB', async (t) => {
  const database = (await opener(t))();
  await checkpoint(database, 1);
  change(database, [1, 'a'], [2, 'b'], [1, null], [3, 'a']);
  t.deepEqual(all(database), [
    [2, 'b'],
    [3, 'a'],
  ]);
  t.is([...database.changes.checkpoint()].length, 2);
  await database.root.close();
});

test('a key is removed from LMDB if it was checkpointed or is being checkpointed', async (t) => {
  const database = (await opener(t))();
  change(database, [1, 'a'], [2, 'b']);
  await checkpoint(database, 1);
  change(database, [1, null], [3, 'a'], [4, 'c']);
  const checkpointing = checkpoint(database, 2);
  change(database, [3, null], [5, 'a']);
  const left: Change[] = [
    [2, 'b'],
    [4, 'c'],
    [5, 'a'],
  ];
  t.deepEqual(all(database), left);
  await checkpointing;
  await checkpoint(database, 3);
  t.deepEqual(all(database), left);
  await database.root.close();
});

test('after a replay, a counter is in the change index once, even if an earlier move was checkpointed', async (t) => {
  const open = await opener(t);
  const moved = ({ registers }: Database, from: number, to: number) => [
    registers.put('a', { register: { promise: null, vote: null, chosen: null }, change: to }, { from, to }),
  ];
  const before = open();
  applyMutations(before, moved(before, 0, 1));
  await checkpoint(before, 1);
  await before.root.close();

  const database = open();
  replay('data', database, { transactions: [moved(database, 0, 1), moved(database, 1, 2)] });
  await checkpoint(database, 1);
  t.deepEqual(all(database), [[2, 'a']]);
  await database.root.close();
});

test('replaying the journal removes the leftovers of an interrupted checkpoint', async (t) => {
  const open = await opener(t);
  const before = open();
  change(before, [1, 'a'], [2, 'b']);
  await checkpoint(before, 1);
  await before.root.close();

  const database = open();
  change(database, [1, 'a'], [2, 'b'], [1, null], [3, 'a']);
  await checkpoint(database, 1);
  t.deepEqual(all(database), [
    [2, 'b'],
    [3, 'a'],
  ]);
  await database.root.close();
});

test('each transaction of a checkpoint has its own timeout, and a timeout aborts the checkpoint', async (t) => {
  const database = (await opener(t))();
  const many = Array.from(
    { length: 2 * RECORDS_PER_CHECKPOINT_COMMIT + 1 },
    (_, index): Change => [index + 1, 'a'],
  );
  change(database, ...many);
  let transactions = 0;
  await checkpoint(database, 1, (transaction) => {
    transactions += 1;
    return transaction;
  });
  t.is(transactions, 4, 'three for the records, one for the generation');
  change(database, ...many);
  const late = checkpoint(database, 2, () => Promise.reject(new Error('too late')));
  await t.throwsAsync(late, { message: 'too late' });
  t.is(all(database).length, many.length, 'records stay readable after a failed checkpoint');
  await database.root.close();
});

test('LMDB returns keys with any bytes and records of any length unchanged', async (t) => {
  const database = (await opener(t))();
  const { allPending } = database;
  const names = ['\0', '\0\0', '\x04', 'a', 'ä'.repeat(256), '\uffff', '😀'.repeat(128)];
  const records = names.map((name, at) => {
    const open = { number: { incarnation: 1, sequence: 1 }, amount: 255n << BigInt(10 ** at) };
    return [name, { sealed: null, open }] as const;
  });
  applyMutations(
    database,
    records.toReversed().map(([name, pending]) => allPending.put(name, pending)),
  );
  await checkpoint(database, 1);
  t.deepEqual(allPending.entries({ after: null, limit: Infinity }), records);
  for (const [at, [name, pending]] of records.entries()) {
    t.deepEqual(allPending.read(name), pending);
    t.deepEqual(allPending.keys({ after: name, limit: Infinity }), names.slice(at + 1));
  }
  await database.root.close();
});
