import test from 'ava';
import { COUNTER_MACHINE } from '../../../src/counter/machine.ts';
import { storeContract } from './contract.ts';
import { MemoryDisk, MemoryStore } from './memory-store.ts';
import { chosen, counterWrite, persist, writeOf } from './samples.ts';

storeContract('memory', async () => {
  const disk = new MemoryDisk(COUNTER_MACHINE, 'a store');
  return { open: async () => new MemoryStore(disk), remove: async () => {} };
});

/** Collects the completion callbacks, so that a test decides when and how each write ends. */
function manualScheduler() {
  const finishes: (() => void)[] = [];
  const fails: ((error: Error) => void)[] = [];
  return {
    finishes,
    fails,
    complete(finish: () => void, fail: (error: Error) => void) {
      finishes.push(finish);
      fails.push(fail);
    },
  };
}

const first = writeOf(counterWrite('a', chosen(1)));

test('a write becomes durable and calls done only when the scheduler completes it', (t) => {
  const { finishes, complete } = manualScheduler();
  const disk = new MemoryDisk(COUNTER_MACHINE, 'a store');
  const store = new MemoryStore(disk, { complete });
  const results: (Error | null)[] = [];
  store.write(first, (error) => results.push(error));
  t.deepEqual([results, store.load('a')], [[], null]);
  finishes[0]?.();
  t.deepEqual([results, store.load('a')?.register], [[null], chosen(1)]);
});

test('a write that was unfinished at a crash is lost, even if it is completed later', (t) => {
  const { finishes, complete } = manualScheduler();
  const disk = new MemoryDisk(COUNTER_MACHINE, 'a store');
  new MemoryStore(disk, { complete }).write(first, () => t.fail());
  const next = new MemoryStore(disk);
  finishes[0]?.();
  t.is(next.load('a'), null);
  t.is(next.incarnation, 2);
});

test('a killed store calls no callbacks, but its write may still reach the disk', (t) => {
  const { finishes, complete } = manualScheduler();
  const disk = new MemoryDisk(COUNTER_MACHINE, 'a store');
  const store = new MemoryStore(disk, { complete });
  store.write(first, () => t.fail());
  store.kill();
  store.write(first, () => t.fail());
  finishes[0]?.();
  t.is(finishes.length, 1);
  t.deepEqual(new MemoryStore(disk).load('a')?.register, chosen(1));
});

test('a disk failure fails the store permanently', async (t) => {
  const { fails, complete } = manualScheduler();
  const store = new MemoryStore(new MemoryDisk(COUNTER_MACHINE, 'a store'), { complete });
  const written = persist(store, first);
  const cause = new Error('no space left on device');
  fails[0]?.(cause);
  const error = await t.throwsAsync(written);
  t.is(error.cause, cause);
  t.is(await t.throwsAsync(persist(store, first)), error);
  t.is(store.load('a'), null);
});

test('completing a write twice, or before write returns, throws', (t) => {
  const { finishes, complete } = manualScheduler();
  const store = new MemoryStore(new MemoryDisk(COUNTER_MACHINE, 'a store'), { complete });
  store.write(first, () => {});
  finishes[0]?.();
  t.throws(() => finishes[0]?.(), { message: /completed twice/ });
  const synchronous = new MemoryStore(new MemoryDisk(COUNTER_MACHINE, 'a store'), {
    complete: (finish) => finish(),
  });
  t.throws(() => synchronous.write(first, () => t.fail()), {
    message: /before the call that began it returned/,
  });
});
