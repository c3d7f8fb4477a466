/** lmdb-js 3.5.6 can fail a valid commit (`mdb_page_alloc` in its mdb.c). These tests inject the error that we saw. */
import { join } from 'node:path';
import test, { type ExecutionContext } from 'ava';
import { openDatabase } from '../../src/store/database.ts';
import { EncodedKey, Memtable } from '../../src/store/memtable.ts';
import { OpenFile, type Writes } from '../../src/store/writer.worker.ts';
import { temporaryDirectory } from './temporary.ts';

const [MDB_BAD_VALSIZE, MDB_CORRUPTED, EIO] = [-30_781, -30_796, 5];
const NAMES = Array.from({ length: 20 }, (_, index) => `c${10 + index}`);

/** Each transaction makes its writes, and then aborts with the next of `codes`, unless that is 0 or none is left. */
async function copy(t: ExecutionContext, codes: number[]): Promise<string[]> {
  const { root, writer, registers } = openDatabase(join(await temporaryDirectory(t), 'data.mdb'), 'process');
  const file = new OpenFile(writer.target);
  t.teardown(async () => {
    await file.root.close();
    await root.close();
  });
  // Opening the table is a transaction too.
  file.commit({ kind: 'put', table: registers.name, records: new Map() }, 1);
  const transactionSync = file.root.transactionSync.bind(file.root);
  file.root.transactionSync = (action) =>
    transactionSync(() => {
      const result = action();
      const code = codes.shift();
      if (code) throw Object.assign(new Error('injected'), { code });
      return result;
    });
  const memtable = new Memtable();
  for (const name of NAMES) memtable.set(EncodedKey.ofText(name), Buffer.of(1), 0, 1, 0);
  let writes: Writes = { kind: 'records', table: registers.name, image: memtable.image };
  while (!file.commit(writes, 8).isDone) writes = { kind: 'continue' };
  root.resetReadTxn();
  return registers.keys({ after: null, limit: Infinity });
}

test('a copy loses no row, whichever of its transactions hits the free list error', async (t) => {
  for (const before of [[], [0], [0, 0]])
    t.deepEqual(await copy(t, [...before, MDB_BAD_VALSIZE, MDB_BAD_VALSIZE]), NAMES);
});

test('an error that persists, corruption and a disk error fail the copy', async (t) => {
  await t.throwsAsync(copy(t, Array(100).fill(MDB_BAD_VALSIZE)), { code: MDB_BAD_VALSIZE });
  for (const code of [MDB_CORRUPTED, EIO]) await t.throwsAsync(copy(t, [code]), { code });
});
