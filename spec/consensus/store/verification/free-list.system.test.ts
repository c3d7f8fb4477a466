import { readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import test from 'ava';
import { StoreError } from '../../../../src/consensus/store/errors.ts';
import { DATA_FILE } from '../../../../src/consensus/store/lmdb-store.ts';
import { checkStore } from '../../../../src/consensus/store/repair/offline.ts';
import { verifyDataFile } from '../../../../src/consensus/store/verification/data-file.ts';
import { hasValidFreeList } from '../../../../src/consensus/store/verification/free-list.ts';
import { COUNTER_MACHINE } from '../../../../src/counter/machine.ts';
import { chosen, counterWrite, deletion, persist, writeOf } from '../samples.ts';
import { temporaryDirectory } from '../temporary.ts';
import { openTestStore } from '../test-store.ts';

/** Writes and deletes enough for several checkpoints. */
async function churn(directory: string): Promise<void> {
  const store = await openTestStore({ directory, durability: 'process', journalBytes: 16_384 });
  for (let slot = 1; slot <= 20; slot += 1) {
    const names = Array.from({ length: 200 }, (_, at) => `${at}/${slot % 7}`);
    const writes = names.map((name) => (slot % 3 === 0 ? deletion(name) : counterWrite(name, chosen(slot))));
    await persist(store, writeOf(...writes));
  }
  await store.close();
}

test("a store keeps its free list in LMDB's own format, which lmdb-js 3.5.6 doesn't (`mdb_midl_insert` in its midl.c)", async (t) => {
  const directory = await temporaryDirectory(t);
  await churn(directory);
  const layout = verifyDataFile(join(directory, DATA_FILE));
  t.true(layout.freeRecords.length > 0 && hasValidFreeList(layout));
});

test('an invalid free list is reported as damage', async (t) => {
  const directory = await temporaryDirectory(t);
  const file = join(directory, DATA_FILE);
  await churn(directory);
  const record = verifyDataFile(file).freeRecords.at(-1) as Buffer;
  const bytes = await readFile(file);
  for (let at = bytes.indexOf(record); at >= 0; at = bytes.indexOf(record, at + 1))
    bytes.fill(0, at + 8, at + 16);
  await writeFile(file, bytes);
  t.regex(String((await checkStore(COUNTER_MACHINE, directory)).damages), /damaged: its free list/);
  await t.throwsAsync(churn(directory), { instanceOf: StoreError, message: /damaged: its free list/ });
});

test('a free list is valid only if LMDB can allocate every page in it', (t) => {
  const isUsed = new Uint8Array([1, 1, 0, 0, 1, 0]);
  const isValid = (...records: number[][]) => {
    const freeRecords = records.map((words) => Buffer.from(BigInt64Array.from(words, BigInt).buffer));
    return hasValidFreeList({ isUsed, freeRecords });
  };
  t.true(isValid([2, 5, 2], [0], [1, 3, 99]));
  t.false(isValid([2, 2, 5]), 'ascending');
  t.false(isValid([2, -2, 2]), 'a run length');
  t.false(isValid([2, 5, 0]), 'a gap');
  t.false(isValid([1, 4]), 'in use');
  t.false(isValid([1, 6]), 'after the last page');
  t.false(isValid([1, 5], [1, 5]), 'listed twice');
  t.false(isValid([2, 5]), 'too short');
});
