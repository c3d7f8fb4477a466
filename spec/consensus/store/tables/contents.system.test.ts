/** Checkpoints, and what reads cost. */

import { existsSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { mock } from 'node:test';
import { Worker } from 'node:worker_threads';
import test, { type ExecutionContext } from 'ava';
import { EMPTY_REGISTER } from '../../../../src/consensus/paxos/message.ts';
import {
  checkpoint as copyPrevious,
  postponeCheckpoint,
} from '../../../../src/consensus/store/generations/checkpoint.ts';
import {
  fillOf,
  isCluttered,
  VOTES_PER_GENERATION,
} from '../../../../src/consensus/store/generations/rows.ts';
import { openDatabase } from '../../../../src/consensus/store/lmdb/database.ts';
import { ROWS_PER_TRANSACTION, type Timed } from '../../../../src/consensus/store/lmdb/writer.ts';
import { entryKey, type NamedRegister } from '../../../../src/consensus/store/store.ts';
import { dueTimes, pendingRecords } from '../../../../src/consensus/store/tables/codec.ts';
import { Contents } from '../../../../src/consensus/store/tables/contents.ts';
import { takeSnapshot } from '../../../../src/consensus/store/tables/snapshot.ts';
import { COUNTER_MACHINE } from '../../../../src/counter/machine.ts';
import {
  allPendingOf,
  choosing,
  chosen,
  counterWrite,
  deletion,
  expiring,
  nothing,
  row,
  run,
  vote,
  writeOf,
} from '../samples.ts';
import { temporaryDirectory } from '../temporary.ts';

/** A due time. */
const T = 1_800_000_000_000;

const untimed: Timed = (transaction) => transaction;

async function opened(t: ExecutionContext) {
  const database = openDatabase(join(await temporaryDirectory(t), 'data.mdb'), 'process');
  const cleanup = new AsyncDisposableStack();
  cleanup.defer(() => database.writer.close().then(() => database.root.close()));
  const close = () => cleanup.disposeAsync();
  t.teardown(close);
  const contents = new Contents(database, COUNTER_MACHINE);
  const index = database.root.openDB<Buffer, Buffer>('due', { encoding: 'binary', keyEncoding: 'binary' });
  return {
    database,
    close,
    contents,
    write: (...counters: NamedRegister[]) => contents.prepare(writeOf(...counters), null).apply(),
    checkpoint(timed = untimed) {
      contents.rotate();
      return copyPrevious(contents, 1, timed);
    },
    /** The due index in LMDB, with times relative to T. */
    entries: () => [...index.getKeys()].map((key) => `${key.subarray(8)} at ${key.readDoubleBE() - T}`),
    async due(time: number) {
      const found = contents.registers.due(time, 100, untimed);
      await database.dueIndex.settled();
      return found.map(({ counter }) => counter);
    },
  };
}

const many = (count: number) => Array.from({ length: count }, (_, at) => counterWrite(`c${at}`, chosen(1)));

test('each transaction of a checkpoint has its own timeout, and a timeout aborts the checkpoint', async (t) => {
  const { database, write, checkpoint } = await opened(t);
  const counters = many(2 * ROWS_PER_TRANSACTION + 1);
  write(...counters);
  let transactions = 0;
  await checkpoint((transaction) => {
    transactions += 1;
    return transaction;
  });
  t.is(transactions, 5, 'one for the totals, three for the registers, one for the generation');
  write(counterWrite('new', chosen(1)));
  await t.throwsAsync(
    checkpoint(() => Promise.reject(new Error('too late'))),
    { message: 'too late' },
  );
  const names = database.registers.keys({ after: null, limit: Infinity });
  t.is(names.length, counters.length + 1, 'records stay readable after a failed checkpoint');
});

test('a record stays deleted, whether it was checkpointed or is being checkpointed', async (t) => {
  const { database, write, checkpoint } = await opened(t);
  const names = () => database.registers.keys({ after: null, limit: Infinity });
  write(...many(2));
  await checkpoint();
  write(deletion('c0'), ...many(4).slice(2));
  const checkpointing = checkpoint();
  write(deletion('c2'));
  t.deepEqual(names(), ['c1', 'c3']);
  await checkpointing;
  for (const _ of [1, 2]) {
    t.deepEqual(names(), ['c1', 'c3']);
    await checkpoint();
  }
  t.deepEqual(names(), ['c1', 'c3']);
});

test('LMDB returns keys with any bytes and records of any length unchanged', async (t) => {
  const { database, contents, checkpoint } = await opened(t);
  const { allPending } = database;
  const names = ['\0', '\0\0', '\x04', 'a', 'ä'.repeat(256), '\uffff', '😀'.repeat(128)];
  const records = names.map((counter, at) => {
    const open = { number: { incarnation: 1, sequence: 1 }, amount: 255n << BigInt(10 ** at) };
    return { counter, pending: { sealed: null, open } };
  });
  contents.prepare(allPendingOf(...records.toReversed()), null).apply();
  for (const _ of [1, 2]) await checkpoint();
  const everything = { after: null, limit: Infinity };
  t.deepEqual(
    allPending.page(everything, pendingRecords, (counter, pending) => ({ counter, pending })),
    records,
  );
  for (const [at, { counter, pending }] of records.entries()) {
    t.deepEqual(allPending.read(counter, pendingRecords), pending);
    t.deepEqual(allPending.keys({ after: counter, limit: Infinity }), names.slice(at + 1));
  }
});

test('a register that is only briefly without a chosen vote never gets an index entry', async (t) => {
  const { write, checkpoint, entries } = await opened(t);
  write(...['a', 'b'].map((name) => counterWrite(name, { ...EMPTY_REGISTER, vote: vote(1) })));
  write(counterWrite('a', chosen(1)), counterWrite('b', expiring(1, T + 5)));
  await checkpoint();
  t.deepEqual(entries(), ['b at 5']);
});

test('an index entry follows a later due time only once its own time has come', async (t) => {
  const { write, checkpoint, entries, due } = await opened(t);
  for (const time of [1, 2, 3]) {
    write(counterWrite('a', expiring(time, T + time)));
    await checkpoint();
    t.deepEqual([await due(T), entries()], [[], ['a at 1']]);
  }
  t.deepEqual([await due(T + 1), entries()], [[], ['a at 3']]);
  t.deepEqual([await due(T + 2), await due(T + 3)], [[], ['a']]);
});

test('an index entry goes away when its register is deleted, loses its TTL or gets an earlier one', async (t) => {
  const { write, checkpoint, entries, due } = await opened(t);
  write(...['a', 'b', 'c', 'd'].map((name) => counterWrite(name, expiring(1, T + 9))));
  await checkpoint();
  write(deletion('a'), counterWrite('b', chosen(2)), counterWrite('c', expiring(2, T + 4)));
  t.deepEqual([await due(T), entries()], [[], ['d at 9']]);
  await checkpoint();
  t.deepEqual(entries(), ['c at 4', 'd at 9']);
});

test('a purged entry leaves nothing behind in LMDB, even if its expiry had moved', async (t) => {
  const { database, contents, checkpoint } = await opened(t);
  const tables = ['entries', 'dueEntries'].map((name) =>
    database.root.openDB(name, { encoding: 'binary', keyEncoding: 'binary' }),
  );
  const key = entryKey(row('a', 'k', 1, T));
  const sizes: number[][] = [];
  for (const [one, replaces] of [
    [row('a', 'k', 1, T), null],
    [row('a', 'k', 2, T + 5), T],
    [null, T + 5],
  ] as const) {
    contents.prepare({ ...nothing, entries: [{ key, row: one, replaces }] }, null).apply();
    await checkpoint();
    if (one === null) t.deepEqual(contents.dueEntries(T + 5, 100, untimed), []);
    await database.dueEntries.settled();
    sizes.push(tables.map((table) => [...table.getKeys()].length));
  }
  t.deepEqual(sizes, [
    [1, 1],
    [1, 1],
    [0, 0],
  ]);
});

test('due gets past the entries of what was just purged', async (t) => {
  const { contents, write, checkpoint } = await opened(t);
  write(...[1, 2, 3].map((time) => counterWrite(`c${time}`, expiring(time, T + time))));
  await checkpoint();
  write(deletion('c1'), deletion('c2'));
  t.like(contents.registers.due(T + 3, 1, untimed), [{ counter: 'c3' }]);
});

test('due returns to an old candidate, even while new ones keep coming due', async (t) => {
  const { write, checkpoint, due } = await opened(t);
  const times = Array.from({ length: 150 }, (_, time) => time);
  write(...times.map((time) => counterWrite(`c${time}`, expiring(1, T + time))));
  await checkpoint();
  const pages: string[][] = [];
  for (const time of times) pages.push(await due(T + time));
  t.deepEqual(pages.slice(0, 3), [['c0'], ['c1'], ['c2']]);
  t.is(pages.flat().filter((name) => name === 'c0').length, 2);
});

test('due does not read LMDB while nothing is due', async (t) => {
  const { close, write, checkpoint, due } = await opened(t);
  write(counterWrite('purged', expiring(1, T)), counterWrite('later', expiring(1, T + 9)));
  await checkpoint();
  t.deepEqual(await due(T), ['purged']);
  write(deletion('purged'));
  for (const _ of [1, 2]) await due(T);
  // From here on, every read of LMDB throws.
  await close();
  t.deepEqual(await due(T + 8), []);
  await t.throwsAsync(due(T + 9), { message: /LMDB cannot read it/ });
});

test('tombstones ask for a checkpoint once they far outnumber the records, or slow down a range read', async (t) => {
  const { database, contents, write, checkpoint } = await opened(t);
  const counters = many(40_000).sort((a, b) => (a.counter < b.counter ? -1 : 1));
  const purge = (count: number) =>
    write(...counters.splice(0, count).map(({ counter }) => deletion(counter)));
  write(...counters);
  await checkpoint();
  purge(17_000);
  t.false(isCluttered(contents));
  database.registers.keys({ after: null, limit: 10 });
  t.true(isCluttered(contents));
  await checkpoint();
  database.registers.keys({ after: null, limit: 10 });
  t.deepEqual([isCluttered(contents), database.registers.skippedTombstones], [false, 0]);
  purge(12_000);
  t.false(isCluttered(contents));
  purge(7_000);
  t.true(isCluttered(contents));
});

/** Runs a checkpoint, and counts its transactions and the bytes that they write. */
async function costOf(contents: Contents) {
  const cost = { transactions: 0, bytes: 0 };
  contents.rotate();
  await copyPrevious(contents, 1, async (transaction) => {
    cost.transactions += 1;
    cost.bytes += (await transaction).bytes;
    return transaction;
  });
  return cost;
}

test('counters that die within a generation cost neither range reads nor checkpoints', async (t) => {
  const { database, contents, write } = await opened(t);
  const names = many(2_000).map(({ counter }) => counter);
  write(...names.map((name) => counterWrite(name, expiring(1, T))));
  write(...names.map(deletion));
  t.deepEqual(database.registers.keys({ after: null, limit: 1 }), []);
  t.deepEqual([isCluttered(contents), database.registers.skippedTombstones], [false, 0]);
  t.is((await costOf(contents)).transactions, 2, 'the totals and the generation');
});

test('rows that are deleted while their checkpoint is postponed never reach LMDB', async (t) => {
  const { database, contents, write, checkpoint, entries } = await opened(t);
  const names = () => database.registers.keys({ after: null, limit: Infinity });
  const stored = () => ['stored', 'dead', 'rewritten', 'again', 'kept'].filter(isStored);
  const isStored = (name: string) => database.registers.readStored(name, dueTimes) !== null;
  write(counterWrite('stored', chosen(1)));
  await checkpoint();
  write(
    ...['stored', 'dead', 'rewritten', 'again', 'kept'].map((name) => counterWrite(name, expiring(2, T))),
  );
  contents.rotate();
  postponeCheckpoint(contents.database);
  write(counterWrite('rewritten', expiring(3, T)));
  write(...['stored', 'dead', 'rewritten', 'again'].map(deletion));
  write(counterWrite('again', chosen(4)));
  t.deepEqual(names(), ['again', 'kept']);
  await copyPrevious(contents, 1, untimed);
  t.deepEqual([names(), stored(), entries()], [['again', 'kept'], ['kept'], ['kept at 0']]);
  await checkpoint();
  t.deepEqual([stored(), contents.totals.size], [['again', 'kept'], 2]);
});

test('a snapshot keeps a row that is deleted while its checkpoint is postponed', async (t) => {
  const { contents, write } = await opened(t);
  write(counterWrite('a', expiring(1, T)));
  contents.rotate();
  postponeCheckpoint(contents.database);
  const snapshot = takeSnapshot(contents, (error) => t.fail(error.message));
  write(deletion('a'));
  t.deepEqual([contents.load('a'), Array.from(snapshot.counters(), ([name]) => name)], [null, ['a']]);
  snapshot.close();
});

test('a stored counter that is deleted, created and deleted again stays deleted', async (t) => {
  const { database, write, checkpoint } = await opened(t);
  write(...many(1));
  await checkpoint();
  for (const one of [deletion('c0'), ...many(1), deletion('c0')]) write(one);
  for (const _ of [1, 2]) {
    t.deepEqual(database.registers.keys({ after: null, limit: 1 }), []);
    await checkpoint();
  }
});

test('a marked vote leaves the record of a snapshot that was taken during its write', async (t) => {
  const { contents, write } = await opened(t);
  write(counterWrite('hits', chosen(1)));
  const transaction = contents.prepare(choosing(run(1, ['hits'])), null);
  const snapshot = takeSnapshot(contents, (error) => t.fail(error.message));
  transaction.apply();
  t.deepEqual([snapshot.register('hits'), contents.registers.get('hits')], [chosen(1), chosen(2)]);
  snapshot.close();
});

test('votes fill a generation, even if they are all for one counter', async (t) => {
  const { contents, checkpoint } = await opened(t);
  const runs = Array.from({ length: 60 }, (_, from) => run(from, ['hot']));
  contents.prepare({ ...choosing(...runs), runs }, null).apply();
  t.is(fillOf(contents), runs.length / VOTES_PER_GENERATION);
  await checkpoint();
  t.is(fillOf(contents), 0);
});

test('a read by prefix does not skip the tombstones of later names', async (t) => {
  const { database, contents, write } = await opened(t);
  write(...['a', 'b1', 'c', 'd'].map((name) => counterWrite(name, chosen(1))));
  contents.rotate();
  write(...['a', 'c', 'd'].map(deletion));
  const range = { after: null, limit: 9, prefix: 'b' };
  t.deepEqual([database.registers.keys(range), database.registers.skippedTombstones], [['b1'], 1]);
});

test('a checkpoint writes the due index by time and then by name', async (t) => {
  const { database, write, checkpoint, entries } = await opened(t);
  database.writer.rowsPerTransaction = 1;
  write(
    ...Object.entries({ d: 2, a: 3, c: 1, b: 2 }).map(([name, at]) =>
      counterWrite(name, expiring(1, T + at)),
    ),
  );
  const order = new Set<string>();
  await checkpoint(async (transaction) => {
    await transaction;
    for (const entry of entries()) order.add(entry);
    return transaction;
  });
  t.deepEqual([...order], ['c at 1', 'b at 2', 'd at 2', 'a at 3']);
});

test('a checkpoint reports its bytes, also on a new thread', async (t) => {
  const { database, contents, write } = await opened(t);
  await costOf(contents);
  database.writer.freeMemory();
  write(counterWrite('a', chosen(1, 1n << 800_000n)));
  const { bytes } = await costOf(contents);
  t.true(existsSync('/proc/thread-self/io') ? bytes > 100_000 && bytes < 300_000 : bytes === 0, `${bytes}`);
});

test('the writer thread keeps no memory from earlier checkpoints', async (t) => {
  const { write, checkpoint } = await opened(t);
  const threads = new Set<Worker>();
  const { postMessage } = Worker.prototype;
  const spy = mock.method(Worker.prototype, 'postMessage', function (this: Worker, message: unknown) {
    threads.add(this);
    postMessage.call(this, message);
  });
  t.teardown(() => spy.mock.restore());
  const sizes: number[] = [];
  // With this many rows, the arrays of a memtable have their full size of 1 MB.
  const rows = Array.from({ length: 17_000 }, (_, at) => counterWrite(`c${at}`, expiring(1, T)));
  for (let count = 0; count < 4; count += 1) {
    write(...rows);
    await checkpoint();
    for (const thread of threads) {
      thread.ref();
      sizes.push((await thread.getHeapStatistics()).external_memory);
    }
  }
  t.true(Math.max(...sizes) - Math.min(...sizes) < 1_000_000, `${sizes}`);
});

test('a checkpoint fails instead of creating a data file that was deleted', async (t) => {
  const { database, checkpoint } = await opened(t);
  rmSync(database.meta.file);
  await t.throwsAsync(checkpoint(), { message: /was deleted or replaced/ });
  t.false(existsSync(database.meta.file));
});

test('a search for due records prefetches the next ones, but only on a cold store', async (t) => {
  const { database, write, checkpoint, due } = await opened(t);
  write(...many(1_000).map(({ counter }, at) => counterWrite(counter, expiring(1, T + at))));
  await checkpoint();
  const prefetched = new Set<string>();
  database.registers.prefetch = async (keys) => {
    for (const key of keys) prefetched.add(key);
  };
  let isCold = false;
  Object.defineProperty(database.registers.faults, 'isCold', { get: () => isCold });
  for (const _ of [1, 2]) await due(T + 1_000);
  t.is(prefetched.size, 0);
  isCold = true;
  await due(T + 1_000);
  for (let left = 700; left > 0; left -= 100)
    t.is((await due(T + 1_000)).filter((name) => prefetched.has(name)).length, 100);
});
