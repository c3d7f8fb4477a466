/** A real store on a small disk. */

import { statSync } from 'node:fs';
import { join } from 'node:path';
import test, { type ExecutionContext } from 'ava';
import { usedBytes } from '../../../../src/consensus/store/directory/directory.ts';
import { SnapshotAbortedError } from '../../../../src/consensus/store/errors.ts';
import { JOURNAL_BYTES } from '../../../../src/consensus/store/journal/journal.ts';
import { Space } from '../../../../src/consensus/store/space/space.ts';
import { eventually } from '../../../../testbed/cluster/processes.ts';
import { diskTest, mountDisk, resizeDisk } from '../disk.ts';
import { chosen, counterWrite, deletion, persist, writeOf } from '../samples.ts';
import { temporaryDirectory } from '../temporary.ts';
import { openTestStore } from '../test-store.ts';

const MIB = 1_048_576;
const namesOf = (batch: number) => Array.from({ length: 100 }, (_, at) => `${at}/${batch}`.padEnd(500, 'x'));

async function storeOn(t: ExecutionContext, size: string) {
  const directory = await temporaryDirectory(t);
  await mountDisk(t, directory, `size=${size}`);
  const seen = { isFull: false, aborts: 0 };
  const space = {
    measured({ isFull }: Space) {
      seen.isFull = isFull;
    },
    aborted() {
      seen.aborts += 1;
    },
  };
  const store = await openTestStore({ directory, durability: 'disk', space });
  t.teardown(() => store.close());
  const write = (batch: number) =>
    persist(store, writeOf(...namesOf(batch).map((name) => counterWrite(name, chosen(1)))));
  return { directory, store, seen, write };
}

diskTest(
  'a store that reports a full disk can still update and delete its rows, which gives it space again',
  async (t) => {
    const small = await storeOn(t, '24m');
    const { store, seen, write } = small;
    let batches = 0;
    for (; !seen.isFull; batches += 1) await write(batches);
    t.true(batches > 10);
    for (let batch = 0; batch < batches; batch += 1) await write(batch);
    t.true(seen.isFull);
    for (let batch = 0; batch < batches; batch += 1)
      await persist(store, writeOf(...namesOf(batch).map((name) => deletion(name))));
    await eventually('the store has space', async () => (seen.isFull ? null : true));
  },
);

diskTest('a snapshot is aborted before it fills the disk, and the store keeps working', async (t) => {
  const small = await storeOn(t, '26m');
  const { store, seen, write } = small;
  await write(0);
  const records = store.snapshot().counters()[Symbol.iterator]();
  records.next();
  for (let batch = 0; seen.aborts === 0; batch += 1) await write(batch % 20);
  t.throws(() => records.next(), { instanceOf: SnapshotAbortedError });
  await write(0);
  t.false(seen.isFull);
  t.is([...store.snapshot().counters()].length, 2_000);
});

diskTest('a store opens on a full disk by releasing the unused part of its journal', async (t) => {
  const small = await storeOn(t, '256m');
  const { directory, store, write } = small;
  for (let batch = 0; batch < 50; batch += 1) await write(batch);
  await store.close();
  const journalBytes = () =>
    statSync(join(directory, 'journal-0')).size + statSync(join(directory, 'journal-1')).size;
  t.true(journalBytes() >= 4 * MIB);
  await resizeDisk(directory, String(await usedBytes(directory)));
  for (const _start of [1, 2]) {
    const reopened = await openTestStore({ directory, durability: 'disk' });
    t.is(reopened.names(null, Infinity).length, 5_000);
    await reopened.close();
  }
  t.is(journalBytes(), 3 * MIB);
});

test('on a large disk, a snapshot may pin twice the data, whether or not the file has to grow for that', (t) => {
  const pages = (file: number) => ({ file: file * MIB, live: 100 * MIB, pageSize: 4_096 });
  const space = (file: number) => new Space({ ...pages(file), free: Infinity, journal: 0 });
  t.like(space(100), { isFull: false, journalBytes: JOURNAL_BYTES });
  t.is(space(300).reasonToAbort(pages(100), 0), null);
  t.truthy(space(301).reasonToAbort(pages(100), 0));
  t.is(space(900).reasonToAbort(pages(900), 200 * MIB), null);
  t.truthy(space(900).reasonToAbort(pages(900), 201 * MIB));
});
