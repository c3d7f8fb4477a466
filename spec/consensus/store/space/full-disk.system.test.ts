import fs, { readdir } from 'node:fs/promises';
import { syncBuiltinESMExports } from 'node:module';
import { join } from 'node:path';
import { mock } from 'node:test';
import test, { type ExecutionContext } from 'ava';
import { freeBytes } from '../../../../src/consensus/store/directory/directory.ts';
import { isOutOfSpace, StoreError } from '../../../../src/consensus/store/errors.ts';
import { JOURNAL_BYTES } from '../../../../src/consensus/store/journal/journal.ts';
import { openDatabase } from '../../../../src/consensus/store/lmdb/database.ts';
import { diskTest, mountDisk, resizeDisk } from '../disk.ts';
import { run } from '../programs/child.ts';
import { temporaryDirectory } from '../temporary.ts';
import { openTestStore } from '../test-store.ts';

/** Runs `body` on a new tmpfs, or skips it if this user cannot mount one. */
async function withDisk(
  t: ExecutionContext,
  options: string,
  body: (disk: string) => Promise<void>,
): Promise<void> {
  const disk = await temporaryDirectory(t);
  await mountDisk(t, disk, options);
  await body(disk);
}

diskTest('a full disk fails writes but not reads, and loses nothing acknowledged', (t) =>
  withDisk(t, 'size=24m', async (disk) => {
    const directory = join(disk, 'data');
    const filled = await run(t, 'fill', directory, String(JOURNAL_BYTES));
    t.is(filled.end, 0, 'no unhandled rejection and no LMDB crash');
    const report = JSON.parse(filled.lines.join());
    t.true(report.acknowledged > 0);
    t.regex(
      report.message,
      /: the disk is full, so the store accepts no more writes: .*no space left on device/i,
    );
    t.true(report.sameErrorNext);
    t.is(report.readSlot, report.acknowledged);
    t.is(report.position, report.acknowledged);

    await resizeDisk(disk, '80m');
    const { lines } = await run(t, 'open', directory);
    const counters = 19 * report.acknowledged + 2;
    t.like(JSON.parse(lines.join()), { outcome: 'read', counters, sum: String(report.acknowledged) });
    const store = await openTestStore({ directory, durability: 'disk' });
    t.is(store.names(null, Infinity).length, counters);
    await store.close();
  }),
);

diskTest(
  'a checkpoint that fits only in part is reported as a full disk, although the LMDB of lmdb-js 2.9.4 calls that EIO',
  (t) =>
    withDisk(t, 'size=1m', async (disk) => {
      const { root, writer, meta } = openDatabase(join(disk, 'data.mdb'), 'disk');
      const records = new Map([['large', Buffer.alloc(2_000_000)]]);
      const error = await t.throwsAsync(writer.commit({ kind: 'put', table: meta.name, records }));
      await writer.close();
      await root.close();
      t.true(isOutOfSpace(error), error.message);
      t.deepEqual(await readdir(disk), ['data.mdb', 'data.mdb-lock']);
    }),
);

for (const [disk, needed] of [
  ['size=64k', '16777216 bytes of free space, found '],
  ['size=60m,nr_inodes=2', '8 free inodes, found '],
  ['size=60m,nr_inodes=5', '8 free inodes, found '],
] as const) {
  diskTest(`creating a store on a full disk reports the path and the space needed: ${disk}`, (t) =>
    withDisk(t, disk, async (path) => {
      const directory = join(path, 'data');
      const { lines, end } = await run(t, 'open', directory);
      t.is(end, 0, 'LMDB does not crash');
      const { message } = JSON.parse(lines.join());
      t.true(message.startsWith(`${directory}: the disk is full: expected at least ${needed}`), message);
    }),
  );
}

diskTest('a disk without space for the data directory is reported as full', (t) =>
  withDisk(t, 'nr_inodes=1', async (disk) => {
    const directory = join(disk, 'data');
    const opened = openTestStore({ directory, durability: 'disk' });
    await t.throwsAsync(opened, { message: `${directory}: the disk is full` });
  }),
);

test('the blocks that ext4 withholds even from root do not count as free', async (t) => {
  t.teardown(syncBuiltinESMExports);
  t.teardown(() => mock.restoreAll());
  mock.method(fs, 'statfs', async () => ({ blocks: 250_000, bsize: 4_096, bfree: 4_096, bavail: 0 }));
  syncBuiltinESMExports();
  t.is(await freeBytes('.'), 0);
});

test('free space is counted in blocks, and not in the larger transfer size of virtiofs', async (t) => {
  t.teardown(syncBuiltinESMExports);
  t.teardown(() => mock.restoreAll());
  const virtiofs = { blocks: 250_000, bsize: 1_048_576, frsize: 4_096, bfree: 1_000, bavail: 1_000 };
  mock.method(fs, 'statfs', async () => virtiofs);
  syncBuiltinESMExports();
  t.is(await freeBytes('.'), 4_096_000);
});

diskTest('reopening a store on a full disk reports the full disk', (t) =>
  withDisk(t, 'size=24m', async (disk) => {
    const directory = join(disk, 'data');
    t.is((await run(t, 'fill', directory, '1048576')).end, 0);
    const { lines, end } = await run(t, 'open', directory);
    t.is(end, 0);
    const { message } = JSON.parse(lines.join());
    t.true(message.startsWith(`${directory}: the disk is full: expected at least 16777216 bytes`), message);
  }),
);

diskTest('a read-only disk is reported', (t) =>
  withDisk(t, 'ro', async (directory) => {
    const opened = openTestStore({ directory, durability: 'disk' });
    const error = await t.throwsAsync(opened, { instanceOf: StoreError });
    t.is(error.message, `${directory}: expected a directory that this user can read and write`);
    t.like(error.cause, { code: 'EROFS' });
  }),
);
