import { join } from 'node:path';
import { mock } from 'node:test';
import { setImmediate as nextTurn } from 'node:timers/promises';
import test, { type ExecutionContext } from 'ava';
import { StoreInUseError } from '../../../src/consensus/store/errors.ts';
import { GROWTH, Journal } from '../../../src/consensus/store/journal/journal.ts';
import { Writer } from '../../../src/consensus/store/lmdb/writer.ts';
import { until } from '../../until.ts';
import { firstLine, start } from './programs/child.ts';
import { chosen, counterWrite, persist, writeOf } from './samples.ts';
import { storeClock } from './store-clock.ts';
import { temporaryDirectory } from './temporary.ts';
import { openTestStore } from './test-store.ts';

/** The watchdog notices a timeout only in its next check. */
const TIMEOUT_MS = 11_000;

/** Opens a store whose checkpoints hang, because another process holds LMDB's write lock. */
async function openHanging(t: ExecutionContext, journalBytes: number) {
  const [directory, clock] = [await temporaryDirectory(t), storeClock()];
  const store = await openTestStore({ directory, durability: 'disk', clock, journalBytes });
  const commits = mock.method(Writer.prototype, 'commit').mock;
  t.teardown(() => commits.restore());
  await firstLine(start(t, 'block', join(directory, 'quorate.mdb')));
  /** Waits until a checkpoint hangs, and lets it time out. */
  const timeOut = async () => {
    await until(() => commits.callCount() > 0);
    await nextTurn();
    clock.advance(TIMEOUT_MS);
  };
  return { directory, store, timeOut };
}

test('when the disk hangs, writes fail, reads continue and the store stays locked', async (t) => {
  const { directory, store, timeOut } = await openHanging(t, 4_096 * GROWTH);
  const write = (slot: number) =>
    persist(store, writeOf(counterWrite('a', chosen(slot, 10n ** 1_000n + BigInt(slot)))));
  // Writes fill one journal file, then wait for its checkpoint once the other is half full.
  const admitted = 5 + 3;
  for (let slot = 1; slot <= admitted; slot += 1) await write(slot);
  const appends = mock.method(Journal.prototype, 'append').mock;
  t.teardown(() => appends.restore());
  const [error] = await Promise.all([t.throwsAsync(write(admitted + 1)), timeOut()]);
  t.regex(String(error), /disk has not responded for 10000 ms/);
  t.is(appends.callCount(), 0);
  t.is(await t.throwsAsync(write(9_999)), error);
  t.is(store.load('a')?.register.vote?.slot, admitted);
  t.is(await t.throwsAsync(store.close()), error);
  await t.throwsAsync(openTestStore({ directory, durability: 'disk' }), { instanceOf: StoreInUseError });
});

test('close rejects instead of waiting for a hung disk, and the store stays locked', async (t) => {
  const { directory, store, timeOut } = await openHanging(t, 1);
  // This write ends a generation, which starts a checkpoint.
  await persist(store, writeOf(counterWrite('a', chosen(1))));
  const message = 'the disk has not responded for 10000 ms';
  await Promise.all([t.throwsAsync(store.close(), { message }), timeOut()]);
  await t.throwsAsync(openTestStore({ directory, durability: 'disk' }), { instanceOf: StoreInUseError });
});
