import { readdir, stat } from 'node:fs/promises';
import { join } from 'node:path';
import { Readable } from 'node:stream';
import { gunzipSync, gzipSync } from 'node:zlib';
import test from 'ava';
import { type Chain, chainsOf, lastOf, storesIn } from '../../../src/service/backup/archive/archive.ts';
import { type ClusterBackups, clustersIn } from '../../../src/service/backup/archive/catalog.ts';
import { verifyChain } from '../../../src/service/backup/archive/chain.ts';
import { DirectoryArchive } from '../../../src/service/backup/archive/directory.ts';
import { prune } from '../../../src/service/backup/archive/prune.ts';
import { InvalidBackup } from '../../../src/service/backup/file.ts';
import { bucketIn } from '../../../src/service/settings.ts';
import { temporaryDirectory } from '../../consensus/store/temporary.ts';
import { FakeClock } from '../../fake-clock.ts';
import { exported } from '../../protocols/http/harness.ts';
import { ChainWriter, latestRecords, MemoryArchive, storeId } from './archives.ts';
import { parsed } from './parsed.ts';
import { A, B, C, D, write } from './written-chain.ts';

async function onlyCluster(archive: MemoryArchive): Promise<ClusterBackups> {
  const [cluster, ...others] = await clustersIn(archive);
  if (cluster === undefined || others.length > 0) throw new Error('expected one cluster');
  return cluster;
}

const DAMAGE: Record<string, (file: Buffer) => Buffer | null> = {
  missing: () => null,
  empty: () => Buffer.alloc(0),
  'cut short': (file) => file.subarray(0, -12),
  'not compressed': (file) => gunzipSync(file),
  'without its trailer': (file) => gzipSync(`${gunzipSync(file)}`.replace(/[^\n]*\n$/, '')),
  'edited and compressed again': (file) => gzipSync(`${gunzipSync(file)}`.replace('"value":"', '"value":"9')),
  'replaced by other JSON': () => gzipSync('null\n[]\n'),
};

for (const [what, damage] of Object.entries(DAMAGE)) {
  test(`a chain with a file that is ${what} is usable only up to that file`, async (t) => {
    for (const at of [0, 1]) {
      const archive = new MemoryArchive();
      const path = (await write(archive, A, [10, 20, 30]))[at] as string;
      const damaged = damage(archive.files.get(path) as Buffer);
      if (damaged === null) archive.files.delete(path);
      else archive.files.set(path, damaged);
      await t.throwsAsync(latestRecords(archive, A), { instanceOf: InvalidBackup });
      t.like(await verifyChain(archive, (await chainsOf(archive, A))[0] as Chain), { intact: at });
      t.is(await (await onlyCluster(archive)).lastUsable(Infinity), at === 0 ? null : 10);
    }
  });
}

test('an archive that cannot be read is not reported as damaged', async (t) => {
  const archive = new MemoryArchive();
  await write(archive, A, [10]);
  const [chain] = await chainsOf(archive, A);
  archive.read = () => Promise.reject(new Error('unreachable'));
  await t.throwsAsync(verifyChain(archive, chain as Chain), { message: 'unreachable' });
});

test('an incremental file does not pass as a backup', async (t) => {
  const archive = new MemoryArchive();
  const path = (await write(archive, A, [10, 20]))[1] as string;
  const file = gunzipSync(archive.files.get(path) as Buffer);
  await t.throwsAsync(parsed([file]), { message: /only the changes/ });
  t.notRegex(`${file}`, /"format":"quorate-backup"/, 'version 2.0 rejects it too');
});

test('a moment is the highest position of any node at or before the time', async (t) => {
  const archive = new MemoryArchive();
  await write(archive, A, [10, 20, 30]);
  await write(archive, B, [15, 25]);
  // This chain was written first, by clocks that were far ahead.
  await write(archive, B, [900], { slotOf: () => 1 });
  const cluster = await onlyCluster(archive);
  const times = [];
  for (const at of [10, 19, 20, 29, Infinity]) times.push(lastOf(await cluster.momentAt(at)).time);
  t.deepEqual(times, [10, 15, 20, 25, 30]);
});

test('a time at which a snapshot was under way selects the one before, unless it is the time of that file', async (t) => {
  const archive = new MemoryArchive();
  for (const [store, ...times] of [[A, 10, 20, 30] as const, [B, 22] as const]) {
    const writer = new ChainWriter(archive, store);
    for (const from of times) await writer.add(from, exported([], { cluster: [A, B] }), from + 5);
  }
  const cluster = await onlyCluster(archive);
  const times = [];
  for (const at of [12, 20, 21, 22, 24, 25, 27, 34, 35]) times.push(lastOf(await cluster.momentAt(at)).time);
  t.deepEqual(times, [10, 20, 10, 22, 10, 20, 22, 22, 30]);
});

test("the last usable time can be in another node's chain", async (t) => {
  const archive = new MemoryArchive();
  const [full] = await write(archive, A, [10, 20, 30]);
  await write(archive, B, [15, 25]);
  archive.files.delete(full as string);
  const cluster = await onlyCluster(archive);
  t.deepEqual([await cluster.lastUsable(Infinity), await cluster.lastUsable(24)], [25, 15]);
});

test('a latest file whose header is unreadable is selected, so that the restore reports it', async (t) => {
  const archive = new MemoryArchive();
  await write(archive, A, [10, 20]);
  archive.files.set((await write(archive, B, [25]))[0] as string, Buffer.from('garbage'));
  const cluster = await onlyCluster(archive);
  t.deepEqual([lastOf(await cluster.momentAt(Infinity)).time, await cluster.lastUsable(Infinity)], [25, 20]);
});

test('folders belong to one cluster if they have a founder in common', async (t) => {
  const archive = new MemoryArchive();
  await write(archive, A, [10], { cluster: [A, B] });
  await write(archive, storeId('e'), [20], { cluster: [B, C] });
  await write(archive, D, [30], { cluster: [D] });
  archive.files.set('notes/readme.txt', Buffer.from('not ours'));
  const clusters = await clustersIn(archive);
  t.deepEqual(
    clusters.map(({ id, chains }) => [id, chains.length]),
    [
      ['aaaaaaaa', 2],
      ['dddddddd', 1],
    ],
  );
  t.deepEqual(
    [C, 'eeeeeeee', 'e', D].map((id) => clusters[0]?.hasId(id)),
    [true, true, false, false],
  );
});

/** Prunes as node A, and returns the start of each chain that is left, after the first letter of its store. */
async function leftAfterPruning(archive: MemoryArchive, before: number): Promise<string[]> {
  await prune(
    archive,
    { store: A, cluster: [A, B, C], members: [A, B], before },
    new AbortController().signal,
  );
  const chains = await Promise.all((await storesIn(archive)).map((store) => chainsOf(archive, store)));
  return chains.flat().map(({ store, start }) => `${store[0]}${start}`);
}

test('a node deletes a chain once its last file has expired, and keeps its newest two', async (t) => {
  const archive = new MemoryArchive();
  for (const start of [10, 20, 30, 40]) await write(archive, A, [start, start + 5]);
  const [full] = await write(archive, A, [50, 55]);
  archive.files.delete(full as string);
  t.deepEqual(await leftAfterPruning(archive, 25), ['a20', 'a30', 'a40', 'a50']);
  t.deepEqual(await leftAfterPruning(archive, 1_000), ['a30', 'a40']);
});

test("a node with two chains prunes former members' folders, but never those of members or other clusters", async (t) => {
  const archive = new MemoryArchive();
  for (const store of [A, B, C]) await write(archive, store, [10]);
  await write(archive, C, [2_000]);
  await write(archive, D, [10], { cluster: [D] });
  t.deepEqual(await leftAfterPruning(archive, 1_000), ['a10', 'b10', 'c10', 'c2000', 'd10']);
  await write(archive, A, [20]);
  t.deepEqual(await leftAfterPruning(archive, 1_000), ['a10', 'a20', 'b10', 'c2000', 'd10']);
});

test('a location is a bucket or a path, and an error never repeats it', (t) => {
  t.deepEqual(['s3://b', 's3://b/', 's3://b.c/x//y z/'].map(bucketIn), [
    { name: 'b', prefix: '' },
    { name: 'b', prefix: '' },
    { name: 'b.c', prefix: 'x/y z/' },
  ]);
  for (const path of ['/mnt/backups', 'backups', './s3:x', 'a:b']) t.is(bucketIn(path), null);
  for (const url of [
    's3://',
    's3:/b',
    's3://key:secret@b',
    's3://key:se/cret@b',
    's3://b?secret',
    'gs://secret',
    's3://b/../secret',
  ])
    t.notRegex(t.throws(() => bucketIn(url)).message, /secret/);
});

test('a directory has only whole files, and is created only inside one that exists', async (t) => {
  const root = join(await temporaryDirectory(t), 'backups');
  await t.throwsAsync(new DirectoryArchive(join(root, 'typo'), new FakeClock()).prepare(), {
    code: 'ENOENT',
  });
  const archive = new DirectoryArchive(root, new FakeClock());
  await archive.prepare();
  t.is((await stat(root)).mode & 0o777, 0o700);
  async function* failing() {
    yield Buffer.from('half');
    throw new Error('the snapshot is closed');
  }
  await t.throwsAsync(archive.put('store/chain/file', Readable.from(failing())), { message: /closed/ });
  t.deepEqual(await readdir(root, { recursive: true }), ['store']);
  await archive.put('store/chain/file', Readable.from([Buffer.from('whole')]));
  t.like(await archive.list('store/chain/'), {
    folders: [],
    files: { length: 1, 0: { name: 'file', size: 5 } },
  });
  t.is(`${await archive.read('store/chain/file', 1, 3)}`, 'hol');
  await archive.delete('store/chain/file');
  t.deepEqual(await readdir(root, { recursive: true }), ['store']);
});
