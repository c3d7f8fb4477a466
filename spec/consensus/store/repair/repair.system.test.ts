/** What a repair does on disk, and how it continues after a crash at each step. */

import { createHash } from 'node:crypto';
import { existsSync } from 'node:fs';
import { mkdir, readFile, rename, rm, symlink, truncate, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import test, { type ExecutionContext } from 'ava';
import { MalformedError } from '../../../../src/base/bytes.ts';
import { firstMembership } from '../../../../src/consensus/cluster/membership.ts';
import { usedBytes } from '../../../../src/consensus/store/directory/directory.ts';
import { Manifest } from '../../../../src/consensus/store/directory/manifest.ts';
import { CorruptStoreError, DamageError, isDamage } from '../../../../src/consensus/store/errors.ts';
import { unreadable } from '../../../../src/consensus/store/lmdb/lmdb-format.ts';
import { reinstateStore } from '../../../../src/consensus/store/repair/reinstate.ts';
import { openOrRepair, type RepairOptions } from '../../../../src/consensus/store/repair/repair.ts';
import { MIN_RESERVE_BYTES } from '../../../../src/consensus/store/space/space.ts';
import type { StoreWrite } from '../../../../src/consensus/store/store.ts';
import { LOST_ENTRY } from '../../../../src/consensus/store/verification/entry-verifier.ts';
import { COUNTER_MACHINE as machine } from '../../../../src/counter/machine.ts';
import { damageCounter } from '../../../../testbed/cluster/damaging.ts';
import { quorate } from '../../../../testbed/cluster/quorate.ts';
import { diskTest, mountDisk, resizeDisk } from '../disk.ts';
import { allPendingOf, chosen, counterWrite, nothing, pending, persist, writeOf } from '../samples.ts';
import { storeClock } from '../store-clock.ts';
import { temporaryDirectory } from '../temporary.ts';
import { openTestStore } from '../test-store.ts';

function withManifest<T>(directory: string, use: (manifest: Manifest) => T): T {
  const manifest = new Manifest(directory);
  try {
    return use(manifest);
  } finally {
    manifest.release();
  }
}

/** The closed store of node 3, with the counter `apples`. */
async function stored(t: ExecutionContext, { writes = [] as StoreWrite[], disk = '' } = {}) {
  const data = disk || (await temporaryDirectory(t));
  const directory = join(data, '3');
  const options = { machine, directory, durability: 'disk', clock: storeClock() } as const;
  const store = await openTestStore(options);
  for (const write of [writeOf(counterWrite('apples', chosen(1))), ...writes]) await persist(store, write);
  const [id, position] = [store.identity, store.position()];
  await store.close();
  const mark = (error: Error = new DamageError('a verdict')) =>
    withManifest(directory, (manifest) => manifest.markDamaged(error));
  const start = async (more: Partial<RepairOptions> = {}) => {
    const opened = await openOrRepair({ ...options, ...more });
    await opened.close();
    return opened;
  };
  return { data, directory, kept: `${directory}.damaged`, options, id, position, mark, start };
}

async function digestOf(directory: string): Promise<string> {
  const hash = createHash('sha256');
  for (const name of ['quorate.mdb', 'journal-0', 'journal-1'])
    hash.update(await readFile(join(directory, name)));
  return hash.digest('hex');
}

test('a damaged store is set aside unchanged, and the new one names it', async (t) => {
  const { directory, kept, id, position, mark, start } = await stored(t);
  mark();
  const before = await digestOf(directory);
  const store = await start();
  t.not(store.identity, id);
  t.deepEqual(store.predecessor, { id, directory: '3.damaged', drainedAt: position });
  t.is(await digestOf(kept), before);
  t.like(await start(), { identity: store.identity, predecessor: store.predecessor });
});

test('a damaged counter does not hide that there are no pending increments', async (t) => {
  const { directory, mark, start } = await stored(t);
  await damageCounter(directory, 'apples');
  mark();
  t.is(typeof (await start()).predecessor?.drainedAt, 'number');
});

test('damage that is found while the old store opens does not stop the new one', async (t) => {
  const { directory, id, start } = await stored(t);
  await damageCounter(directory, 'generation');
  const store = await start({ damaged: (error) => t.fail(`the node was told to stop: ${error.message}`) });
  t.is(store.predecessor?.id, id);
});

test('a store with pending increments is not drained, and check lists them', async (t) => {
  const { data, mark, start } = await stored(t, {
    writes: [allPendingOf({ counter: 'pears', pending: pending(1) })],
  });
  mark();
  t.is((await start()).predecessor?.drainedAt, null);
  t.regex(
    (await quorate('check', '3.damaged', '--data', data)).output,
    /Pending increments:\n {2}"pears" +\d+\n.*members forget/s,
  );
});

test('a journal with an invalid last entry proves nothing, because that may be a pending increment', async (t) => {
  const { directory, mark, start } = await stored(t, {
    writes: [allPendingOf({ counter: 'pears', pending: pending(1) })],
  });
  const file = join(directory, 'journal-0');
  await writeFile(file, (await readFile(file, 'latin1')).replace('pears', 'pearr'), 'latin1');
  mark();
  t.is((await start()).predecessor?.drainedAt, null);
});

test('a damaged table of pending increments proves nothing', async (t) => {
  const { directory, mark, start } = await stored(t, {
    writes: [allPendingOf({ counter: 'pears', pending: pending(1) })],
  });
  await damageCounter(directory, 'pears');
  mark();
  t.is((await start()).predecessor?.drainedAt, null);
});

test('a journal that has lost an acknowledged entry proves nothing, even if it can be replayed', async (t) => {
  const { directory, mark, start } = await stored(t);
  mark(new DamageError(`${directory}/journal-0: the journal is damaged: entry 1 ${LOST_ENTRY}`));
  await t.throwsAsync(reinstateStore(machine, directory), { message: /is damaged, so nothing was changed/ });
  t.is((await start()).predecessor?.drainedAt, null);
});

test('a store with a damaged table name is replaced', async (t) => {
  const { directory, id, start } = await stored(t);
  const file = join(directory, 'quorate.mdb');
  await writeFile(file, (await readFile(file, 'latin1')).replaceAll('registers', 'registerr'), 'latin1');
  t.is((await start()).predecessor?.id, id);
});

for (const file of ['journal-0', 'journal-1', 'quorate.mdb'])
  test(`a store whose ${file} fails the check at startup is marked and replaced`, async (t) => {
    const { directory, kept, id, start } = await stored(t);
    await truncate(join(directory, file), 0);
    t.deepEqual((await start()).predecessor, { id, directory: '3.damaged', drainedAt: null });
    t.regex(
      withManifest(kept, (manifest) => manifest.read()?.damage ?? ''),
      /it is empty/,
    );
  });

for (const phase of ['predecessor', 'pending', 'verify', 'replay', 'flush'])
  test(`a repair continues after a crash in the phase "${phase}"`, async (t) => {
    const { directory, kept, id, mark, start } = await stored(t);
    mark();
    const before = await digestOf(directory);
    const endPhase = (ended: string) => {
      if (ended === phase) throw new Error('crash');
    };
    await t.throwsAsync(start({ endPhase }));
    t.is((await start()).predecessor?.id, id);
    t.is(await digestOf(kept), before);
  });

for (const isCreated of [false, true])
  test(`a repair continues after the rename, ${isCreated ? 'with' : 'without'} a new directory`, async (t) => {
    const { directory, kept, id, start } = await stored(t);
    await rename(directory, kept);
    if (isCreated) await mkdir(directory);
    t.is((await start()).predecessor?.id, id);
  });

test('a second repair is refused until the first one is cleaned up', async (t) => {
  const { kept, mark, start } = await stored(t);
  mark();
  const { identity } = await start();
  const before = await digestOf(kept);
  mark();
  await t.throwsAsync(start(), { message: /3\.damaged is left from an earlier repair/ });
  t.is(await digestOf(kept), before);
  await rm(kept, { recursive: true });
  t.is((await start()).predecessor?.id, identity);
});

diskTest('a repair is refused until the volume can hold a second copy', async (t) => {
  const disk = await temporaryDirectory(t);
  await mountDisk(t, disk, 'size=256m');
  const { directory, kept, id, mark, start } = await stored(t, { disk });
  mark();
  const needed = 2 * (await usedBytes(directory)) + MIN_RESERVE_BYTES;
  await resizeDisk(disk, String(needed - 65_536));
  await t.throwsAsync(start(), {
    instanceOf: DamageError,
    message: /cannot repair itself, because a second copy of the data needs \d+ MB, and only \d+ MB are free/,
  });
  t.false(existsSync(kept));
  await resizeDisk(disk, String(needed + 65_536));
  t.is((await start()).predecessor?.id, id);
});

test('a store stays where it is if it was rejected, or if it is behind a link', async (t) => {
  const rejected = await stored(t);
  const store = await openTestStore(rejected.options);
  await store.setRejection({ by: '10.0.0.1', reason: 'an old copy', isOldCopy: true });
  await store.close();
  const linked = await stored(t);
  await rename(linked.directory, join(linked.data, 'elsewhere'));
  await symlink('elsewhere', linked.directory);
  const cases = [
    [rejected, /has rejected/],
    [linked, /symbolic link/],
  ] as const;
  for (const [{ mark, start, kept }, message] of cases) {
    mark();
    await t.throwsAsync(start(), { message });
    t.false(existsSync(kept));
  }
});

test('errors of decoding, permissions and space start no repair', async (t) => {
  const { kept, mark, start } = await stored(t);
  const cause = new MalformedError('record', '3 bytes', 4);
  mark(new CorruptStoreError('file', 'key', 'its checksum matches, but it cannot be decoded', { cause }));
  await t.throwsAsync(start(), { message: /cannot be decoded/ });
  t.false(existsSync(kept));
  const failed = (code: string) =>
    new DamageError('it cannot be read', { cause: Object.assign(new Error(), { code }) });
  t.deepEqual(['EACCES', 'ENOSPC', 'EMFILE', 'EIO'].map(failed).map(isDamage), [false, false, false, true]);
});

test('a key of an impossible size is damage, although lmdb-js 2 gives that error no code', (t) => {
  t.true(
    isDamage(unreadable({ file: 'file', name: 'registers' }, 'key', new Error('Invalid key size 4000'))),
  );
});

for (const isSetAside of [false, true])
  test(`an intact store is reinstated ${isSetAside ? 'after' : 'before'} it was set aside`, async (t) => {
    const { directory, kept, id, mark, start } = await stored(t);
    mark();
    if (isSetAside) await start();
    await reinstateStore(machine, directory);
    t.like(await start(), { identity: id, predecessor: undefined });
    t.false(existsSync(kept));
  });

test('a store is not reinstated if it is damaged, or if its replacement has joined', async (t) => {
  const damaged = await stored(t);
  await damageCounter(damaged.directory, 'apples');
  damaged.mark();
  await damaged.start();
  await t.throwsAsync(reinstateStore(machine, damaged.directory), {
    message: /is damaged, so nothing was changed/,
  });

  const { directory, options, mark } = await stored(t);
  mark();
  const store = await openOrRepair(options);
  await persist(store, { ...nothing, membership: firstMembership(store.identity, '10.0.0.3', ['10.0.0.3']) });
  await store.close();
  await t.throwsAsync(reinstateStore(machine, directory), { message: /can never rejoin/ });
});
