/** lmdb-js 3.5.6 writes a free list that LMDB's own allocator can't read (`mdb_midl_insert` in its midl.c). */
import { open, readFile, stat, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { DatabaseSync } from 'node:sqlite';
import { mock } from 'node:test';
import test, { type ExecutionContext } from 'ava';
import { AT, Use, verifyDataFile } from '../../src/store/data-file.ts';
import { openDatabase } from '../../src/store/database.ts';
import { StoreError } from '../../src/store/errors.ts';
import { findRun, hasValidFreeList, rebuildFreeList } from '../../src/store/free-list.ts';
import { DATA_FILE, openLmdbStore } from '../../src/store/lmdb-store.ts';
import { FORMAT, MANIFEST_FILE } from '../../src/store/manifest.ts';
import { checkStore } from '../../src/store/offline.ts';
import { run } from './programs/child.ts';
import { chosen, counterWrite, deletion, persist, writeOf } from './samples.ts';
import { temporaryDirectory } from './temporary.ts';

const FORMAT_OF_1_0 = 13;

/** Writes and deletes enough for several checkpoints. */
async function churn(directory: string): Promise<void> {
  const store = await openLmdbStore({ directory, durability: 'process', journalBytes: 16_384 });
  for (let slot = 1; slot <= 20; slot += 1) {
    const names = Array.from({ length: 200 }, (_, at) => `${at}/${slot % 7}`);
    const writes = names.map((name) => (slot % 3 === 0 ? deletion(name) : counterWrite(name, chosen(slot))));
    await persist(store, writeOf(...writes));
  }
  await store.close();
}

async function fragmented(t: ExecutionContext, values: number, format = FORMAT_OF_1_0) {
  const directory = await temporaryDirectory(t);
  const file = join(directory, DATA_FILE);
  await churn(directory);
  t.is((await run(t, 'fragment', file, `${values}`)).end, 0);
  t.false(hasValidFreeList(verifyDataFile(file)));
  using manifest = new DatabaseSync(join(directory, MANIFEST_FILE));
  manifest.exec(`PRAGMA user_version = ${format}`);
  return { directory, file };
}

function assertEveryPageIsUsedOrFree(t: ExecutionContext, file: string): void {
  const layout = verifyDataFile(file, { findsOverflow: true });
  t.true(hasValidFreeList(layout));
  const listed = layout.freeRecords.reduce((sum, record) => sum + record.readUInt32LE(), 0);
  t.is(listed, layout.uses.filter((use) => use === Use.Unknown).length);
}

test("a store keeps its free list in LMDB's own format, which lmdb-js 3 doesn't", async (t) => {
  const directory = await temporaryDirectory(t);
  await churn(directory);
  assertEveryPageIsUsedOrFree(t, join(directory, DATA_FILE));
});

for (const values of [8, 4_000]) {
  test(`a file of lmdb-js 3 with ${values} values keeps them, and its free pages are reused`, async (t) => {
    const { directory, file } = await fragmented(t, values);
    await churn(directory);
    assertEveryPageIsUsedOrFree(t, file);

    const { root } = openDatabase(file, 'process');
    const table = root.openDB<Buffer, number>('other', { encoding: 'binary' });
    const { size } = await stat(file);
    // This overwrites every page that is listed as free.
    root.transactionSync(() => {
      for (let page = 0; page < size / 4_096; page += 1) table.putSync(values + page, Buffer.alloc(3_000));
    });
    for (let key = 0; key < values; key += 4)
      t.true(table.get(key)?.equals(Buffer.alloc(1_000 * (1 + (key % 11)), key)));
    await root.close();
    t.true((await stat(file)).size < 2 * size);
    assertEveryPageIsUsedOrFree(t, file);
  });
}

test('a rebuild needs no disk space if the file has a run of free pages', async (t) => {
  const { file } = await fragmented(t, 200);
  const { size } = await stat(file);
  await rebuildFreeList(file);
  t.is((await stat(file)).size, size);
  assertEveryPageIsUsedOrFree(t, file);
});

test.serial('a rebuild that stops after any flush leaves a file that opens', async (t) => {
  const { directory, file } = await fragmented(t, 200);
  const original = await readFile(file);
  const handle = await open(file);
  await handle.close();
  const rebuilt: boolean[] = [];
  for (const failing of [2, 0, 1]) {
    await writeFile(file, original);
    const flush = mock.method(Object.getPrototypeOf(handle), 'datasync').mock;
    flush.mockImplementationOnce(() => Promise.reject(new Error('EIO')), failing);
    await t.throwsAsync(
      rebuildFreeList(file).finally(() => flush.restore()),
      { instanceOf: StoreError },
    );
    rebuilt[failing] = hasValidFreeList(verifyDataFile(file));
  }
  t.deepEqual(rebuilt, [false, false, true]);
  await churn(directory);
  assertEveryPageIsUsedOrFree(t, file);
});

test("a rebuild doesn't overwrite the old free list, which the file needs after a crash", (t) => {
  const { Data, FreeList, Unknown } = Use;
  const uses = new Uint8Array([Data, Data, Unknown, FreeList, Unknown, Unknown, FreeList]);
  t.is(findRun(uses, 2), 4);
  t.is(findRun(uses, 3), uses.length);
});

test('`check` accepts the free list of 1.0, and reports that format', async (t) => {
  const { directory } = await fragmented(t, 8);
  const { contents, damages } = await checkStore(directory);
  t.deepEqual([contents?.format, damages], [FORMAT_OF_1_0, []]);
});

test('an invalid free list in the current format is damage, which a rebuild would hide', async (t) => {
  const { directory } = await fragmented(t, 8, FORMAT);
  t.regex(String((await checkStore(directory)).damages), /damaged: its free list/);
  await t.throwsAsync(churn(directory), { instanceOf: StoreError, message: /damaged: its free list/ });
});

const DAMAGED_META: Record<string, (meta: Buffer) => void> = {
  'a last page that is too low': (meta) => meta.writeUInt32LE(1, AT.meta.lastPage),
  'a last page far beyond its end': (meta) => meta.writeUInt32LE(200_000, AT.meta.lastPage),
  'no tables': (meta) => {
    meta.writeBigInt64LE(0n, AT.meta.main + AT.tree.entries);
    meta.writeBigInt64LE(-1n, AT.meta.main + AT.tree.root);
  },
};

for (const [what, damage] of Object.entries(DAMAGED_META)) {
  test(`a file of 1.0 with ${what} is rejected and left unchanged`, async (t) => {
    const { directory, file } = await fragmented(t, 8);
    const bytes = await readFile(file);
    damage(bytes.subarray(verifyDataFile(file).meta.position));
    await writeFile(file, bytes);
    await t.throwsAsync(churn(directory), { instanceOf: StoreError });
    t.true(bytes.equals(await readFile(file)));
  });
}

test('a free list is valid only if LMDB can allocate every page in it', (t) => {
  const uses = new Uint8Array([Use.Data, Use.Data, Use.Unknown, Use.Unknown, Use.FreeList, Use.Unknown]);
  const isValid = (...records: number[][]) => {
    const freeRecords = records.map((words) => Buffer.from(BigInt64Array.from(words, BigInt).buffer));
    return hasValidFreeList({ uses, freeRecords });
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
