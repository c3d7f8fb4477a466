import { rm } from 'node:fs/promises';
import type { Readable } from 'node:stream';
import { mock } from 'node:test';
import test from 'ava';
import { type Chain, chainsOf } from '../../../src/service/backup/archive/archive.ts';
import { seemsIntact } from '../../../src/service/backup/archive/chain.ts';
import { ChangedRows } from '../../../src/service/backup/changes.ts';
import { chosen, counterWrite, writeOf } from '../../consensus/store/samples.ts';
import { temporaryDirectory } from '../../consensus/store/temporary.ts';
import { until } from '../../until.ts';
import { MemoryArchive, storeId } from './archives.ts';
import { BackedUpCluster, restoredFrom } from './backed-up.ts';

const A = storeId('a');

/** Each put first awaits `gate`. */
class GatedArchive extends MemoryArchive {
  gate: ((path: string) => Promise<void> | undefined) | null = null;

  override async put(path: string, content: Readable) {
    await this.gate?.(path);
    await super.put(path, content);
  }
}

const isFullFile = (path: string) => /\/(\S+)\/\1\./.test(path);
const lengthsIn = async (archive: MemoryArchive) =>
  (await chainsOf(archive, A)).map(({ files }) => files.length);
for (const [what, change, reason] of [
  [
    'cut to 0 bytes',
    () => Buffer.alloc(0),
    /has 0 bytes instead of \d+, so its chain can be restored only up to/,
  ],
  ['overwritten', (bytes: Buffer) => Buffer.from(bytes).fill(0, 30, 40), /differs from what was written/],
  ['deleted', () => null, /is missing/],
] as const) {
  test(`a file that is ${what} is reported, and its chain gets no further file`, async (t) => {
    const archive = new MemoryArchive();
    const nodes = await BackedUpCluster.start(t, { archive });
    const { storeFile, backup } = nodes.node('a');
    for (const _ of [1, 2, 3]) await storeFile();
    const [{ files }] = (await chainsOf(archive, A)) as [Chain];
    const { path } = files[1] as Chain['files'][number];
    const changed = change(archive.files.get(path) as Buffer);
    if (changed === null) archive.files.delete(path);
    else archive.files.set(path, changed);
    nodes.increment('n');
    t.true(await storeFile());
    t.deepEqual(await lengthsIn(archive), [changed === null ? 2 : 3, 1]);
    t.regex(backup.health.lost ?? '', reason);
    t.is(backup.health.error, null);
    t.is((await restoredFrom(archive))?.get('n'), 1);
  });
}

test('the last header of a chain reveals a file that is missing or cut short', async (t) => {
  const archive = new MemoryArchive();
  const nodes = await BackedUpCluster.start(t, { archive });
  for (const _ of [1, 2, 3]) await nodes.node('a').storeFile();
  const looksWhole = async () => seemsIntact(archive, (await chainsOf(archive, A))[0] as Chain);
  for (const [at, [path, bytes]] of [...archive.files].entries()) {
    t.true(await looksWhole());
    archive.files.set(path, bytes.subarray(0, -20));
    t.false(await looksWhole(), `file ${at} is cut short`);
    archive.files.delete(path);
    t.is(await looksWhole(), at === 2, `file ${at} is missing`);
    archive.files.set(path, bytes);
  }
});

test('a node remembers its latest backup across a restart, and notices what has gone meanwhile', async (t) => {
  const archive = new MemoryArchive();
  const nodes = await BackedUpCluster.start(t, { archive });
  for (const _ of [1, 2]) await nodes.node('a').storeFile();
  const { time } = nodes.node('a').backup.health;
  const restarted = async () => {
    const { backup } = await nodes.restart('a');
    await backup.checkLocation();
    const { time, error, lost } = backup.health;
    return { time, error, lost };
  };
  const prepare = mock.method(archive, 'prepare', () => Promise.reject(new Error('EACCES')));
  t.deepEqual(await restarted(), { time, error: 'EACCES', lost: null });
  prepare.mock.restore();
  t.deepEqual(await restarted(), { time, error: null, lost: null });
  archive.files.clear();
  const lost = 'all earlier backups of this node are gone from the location';
  t.deepEqual(await restarted(), { time: null, error: lost, lost });
});

test('the file after a failed one makes up for it, in the same chain', async (t) => {
  const archive = new GatedArchive();
  const nodes = await BackedUpCluster.start(t, { archive });
  const { storeFile, backup } = nodes.node('a');
  await storeFile();
  nodes.increment('before');
  archive.gate = () => Promise.reject(new Error('503'));
  t.false(await storeFile());
  t.like(backup.health, { error: '503', failures: 1, lost: null });
  archive.gate = null;
  nodes.increment('after');
  await storeFile();
  t.deepEqual(await lengthsIn(archive), [2]);
  t.deepEqual([...((await restoredFrom(archive))?.keys() ?? [])], ['after', 'before', 'first']);
  t.is(nodes.log.at(-1), 'info backups resumed');
});

test('a chain continues although more rows change during its full file than memory holds', async (t) => {
  const archive = new GatedArchive();
  const nodes = await BackedUpCluster.start(t, { archive, changedRowsBytes: 1_024 });
  const { storeFile } = nodes.node('a');
  archive.gate = async () => {
    for (let at = 0; at < 600; at += 1) {
      nodes.increment(`${(at * 7) % 500}`);
      if (at % 50 === 0) await new Promise(setImmediate);
    }
  };
  await storeFile();
  archive.gate = null;
  await storeFile();
  t.deepEqual(await lengthsIn(archive), [2]);
  const values = [...((await restoredFrom(archive))?.values() ?? [])];
  t.deepEqual([values.length, values.reduce((a, b) => a + b)], [501, 601]);
});

test('changed names are listed once each and in byte order, from memory and from disk', async (t) => {
  const changes = new ChangedRows(await temporaryDirectory(t), 16_384);
  t.teardown(() => changes.close());
  const names = ['\uffff', '😀', ...Array.from({ length: 3_000 }, (_, at) => `${(at * 7_919) % 3_000}`)];
  for (const name of [...names, ...names]) {
    changes.addEntry(`${name}/entry`);
    changes.record(writeOf(counterWrite(name, chosen(1))), 0);
    await changes.settled();
  }
  t.true(changes.spilled > 10_000);
  const sorted = (keys: string[]) => keys.sort((a, b) => Buffer.compare(Buffer.from(a), Buffer.from(b)));
  const rows = ChangedRows.union([changes]);
  t.deepEqual([...rows.entries()], sorted(names.map((name) => `${name}/entry`)));
  t.deepEqual([...rows.counters()], sorted(names));
});

test('names that cannot be written to disk are never passed off as complete', async (t) => {
  const directory = await temporaryDirectory(t);
  await rm(directory, { recursive: true });
  const changes = new ChangedRows(directory, 1);
  changes.record(writeOf(counterWrite('a', chosen(1))), 0);
  await t.throwsAsync(changes.settled(), { message: /could not be written to the data directory/ });
});

test('the current chain gets its files while the full file of the next one is being written', async (t) => {
  const archive = new GatedArchive();
  const nodes = await BackedUpCluster.start(t, { archive, filesPerChain: 1 });
  const { storeFile, backup } = nodes.node('a');
  await storeFile();
  const [reached, opened] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
  archive.gate = async (path) => {
    if (!isFullFile(path)) return;
    reached.resolve();
    await opened.promise;
  };
  await storeFile();
  await reached.promise;
  for (const name of ['x', 'y']) {
    nodes.increment(name);
    await storeFile();
    t.like(backup.health, { time: nodes.time, error: null });
  }
  t.deepEqual(await lengthsIn(archive), [4]);
  opened.resolve();
  archive.gate = (path) => (isFullFile(path) ? new Promise(() => {}) : undefined);
  await until(async () => {
    await storeFile();
    return ((await lengthsIn(archive))[1] ?? 0) > 2;
  });
  for (const path of archive.files.keys()) if (path.includes('T000000.001Z/')) archive.files.delete(path);
  t.deepEqual([...((await restoredFrom(archive))?.keys() ?? [])], ['first', 'x', 'y']);
});

test('a node without a majority reports the files that it skips', async (t) => {
  const nodes = await BackedUpCluster.start(t, { archive: new MemoryArchive() });
  const { backup, source } = nodes.node('a');
  nodes.cluster.isolate('a');
  void backup.run(source);
  await until(() => nodes.clock.pending[0] === 250);
  for (const skipped of [1, 2]) {
    await nodes.clock.elapse(60_000);
    t.is(backup.health.failures, skipped);
  }
  t.regex(backup.health.error ?? '', /^no snapshot could be taken: no majority/);
  t.regex(nodes.log.join('\n'), /^warn backup failed no snapshot/);
});

test('a location that takes no data is reported after 10 s, and so is each file that is skipped for it', async (t) => {
  const archive = new GatedArchive();
  const nodes = await BackedUpCluster.start(t, { archive });
  const { storeFile, backup } = nodes.node('a');
  const [reached, opened] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
  archive.gate = () => {
    reached.resolve();
    return opened.promise;
  };
  const stored = storeFile();
  await reached.promise;
  nodes.clock.advance(9_999);
  t.is(backup.health.error, null);
  nodes.clock.advance(1);
  t.regex(backup.health.error ?? '', /has taken no data for 10 s/);
  nodes.clock.advance(110_000);
  t.is(backup.health.failures, 3);
  opened.resolve();
  t.true(await stored);
  t.like(backup.health, { error: null, age: 120 });
});
