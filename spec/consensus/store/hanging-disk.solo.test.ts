import { join } from 'node:path';
import test, { type ExecutionContext } from 'ava';
import { StoreInUseError } from '../../../src/consensus/store/errors.ts';
import { GROWTH } from '../../../src/consensus/store/journal/journal.ts';
import { openLmdbStore } from '../../../src/consensus/store/lmdb-store.ts';
import { Watchdog } from '../../../src/consensus/store/watchdog.ts';
import { COUNTER_MACHINE } from '../../../src/counter/machine.ts';
import { firstLine, start } from './programs/child.ts';
import { chosen, counterWrite, persist, writeOf } from './samples.ts';
import { temporaryDirectory } from './temporary.ts';

/** Opens a store whose checkpoints hang, because another process holds LMDB's write lock. */
async function openHanging(t: ExecutionContext, journalBytes: number) {
  t.timeout(30_000);
  const directory = await temporaryDirectory(t);
  const store = await openLmdbStore({
    machine: COUNTER_MACHINE,
    directory,
    durability: 'disk',
    watchdog: 1_000,
    journalBytes,
  });
  await firstLine(start(t, 'block', join(directory, 'quorate.mdb')));
  return { directory, store };
}

test('time during which the process was suspended does not count toward the disk timeout', async (t) => {
  // Keep the process alive, as real disk I/O would.
  const timer = setInterval(() => {}, 1_000);
  t.teardown(() => clearInterval(timer));
  const { promise, resolve } = Promise.withResolvers<string>();
  const waiting = new Watchdog(20, () => new Error('too late')).guard(promise);
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 100);
  setImmediate(() => setImmediate(() => resolve('done')));
  t.is(await waiting, 'done');
});

test('when the disk hangs, writes fail, reads continue and the store stays locked', async (t) => {
  const { directory, store } = await openHanging(t, 4_096 * GROWTH);
  let slot = 0;
  let error: unknown = null;
  while (error === null) {
    slot += 1;
    const write = writeOf(counterWrite('a', chosen(slot, 10n ** 1_000n + BigInt(slot))));
    error = await persist(store, write).then(
      () => null,
      (cause: unknown) => cause,
    );
  }
  t.regex(String(error), /disk has not responded for 1000 ms/);
  t.is(await t.throwsAsync(persist(store, writeOf(counterWrite('a', chosen(9_999))))), error as Error);
  t.is(store.load('a')?.register.vote?.slot, slot - 1);
  t.is(
    slot - 1,
    5 + 3,
    'writes fill one journal file, then wait for its checkpoint once the other is half full',
  );
  t.is(await t.throwsAsync(store.close()), error as Error);
  await t.throwsAsync(openLmdbStore({ machine: COUNTER_MACHINE, directory, durability: 'disk' }), {
    instanceOf: StoreInUseError,
  });
});

test('close rejects instead of waiting for a hung disk, and the store stays locked', async (t) => {
  const { directory, store } = await openHanging(t, 1);
  // This write ends a generation, which starts a checkpoint.
  await persist(store, writeOf(counterWrite('a', chosen(1))));
  await t.throwsAsync(store.close(), { message: 'the disk has not responded for 1000 ms' });
  await t.throwsAsync(openLmdbStore({ machine: COUNTER_MACHINE, directory, durability: 'disk' }), {
    instanceOf: StoreInUseError,
  });
});
