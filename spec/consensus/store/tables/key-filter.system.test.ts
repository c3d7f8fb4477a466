import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import test, { type ExecutionContext } from 'ava';
import { checkpoint, confirmCheckpoint } from '../../../../src/consensus/store/generations/checkpoint.ts';
import { openDatabase } from '../../../../src/consensus/store/lmdb/database.ts';
import { Contents } from '../../../../src/consensus/store/tables/contents.ts';
import { MAX_FILTER_BYTES, SCAN_STEP } from '../../../../src/consensus/store/tables/key-filter.ts';
import { COUNTER_MACHINE } from '../../../../src/counter/machine.ts';
import { FakeClock } from '../../../fake-clock.ts';
import { chosen, counterWrite, writeOf } from '../samples.ts';
import { overwrite, type Page, pagesOf, renumbered } from '../sweep/pages.ts';
import { temporaryDirectory } from '../temporary.ts';

const named = (prefix: string, count: number) => Array.from({ length: count }, (_, at) => `${prefix}${at}`);

async function opened(t: ExecutionContext, filterBytes = MAX_FILTER_BYTES) {
  const file = join(await temporaryDirectory(t), 'data.mdb');
  // The clock stands still, so a step of the scan never ends early.
  const database = openDatabase(file, 'process', { filterBytes, clock: new FakeClock() });
  t.teardown(() => database.writer.close().then(() => database.root.close()));
  // Page faults of this process's other work must not pause the scan.
  Object.defineProperty(database.registers.faults, 'isCold', { value: false });
  const contents = new Contents(database, COUNTER_MACHINE);
  // A table that is known to be empty has no misses, so the first write starts no scan.
  confirmCheckpoint(contents, 1);
  const { stored } = database.registers;
  const { get } = stored;
  let lookups = 0;
  stored.get = (key) => {
    lookups += 1;
    return get.call(stored, key);
  };
  const register = chosen(1);
  return {
    file,
    contents,
    /** Afterward, only LMDB has `names`. */
    async store(names: readonly string[], between = () => {}) {
      contents.prepare(writeOf(...names.map((name) => counterWrite(name, register))), null).apply();
      for (const _ of [1, 2]) {
        contents.rotate();
        await checkpoint(contents, 1, (transaction) => transaction.finally(between));
      }
    },
    /** Loads absent counters, and returns the share that took a lookup in LMDB. */
    miss(count: number) {
      lookups = 0;
      for (const name of named('absent', count)) contents.load(name);
      return lookups / count;
    },
    lacking: (names: readonly string[]) => names.filter((name) => contents.load(name) === null),
  };
}

test('after a scan that misses pay for, a miss needs no lookup', async (t) => {
  const { store, miss, lacking } = await opened(t);
  const names = named('é', 10 * SCAN_STEP.records - 1);
  await store(names);
  t.is(miss(10 * SCAN_STEP.misses), 1);
  t.true(miss(1_000) < 0.02);
  t.deepEqual(lacking(names), []);
});

test('the filter has the keys that checkpoints add during the scan, and after it', async (t) => {
  const { store, miss, lacking } = await opened(t);
  const [first, behind, during, later] = [named('m', 2_000), named('a', 10), named('b', 10), named('z', 500)];
  await store(first);
  miss(SCAN_STEP.misses);
  await store(behind);
  await store(during, () => miss(2 * SCAN_STEP.misses));
  miss(1_000);
  await store(later);
  t.true(miss(1_000) < 0.02);
  t.deepEqual(lacking([...first, ...behind, ...during, ...later]), []);
});

test('a full filter is replaced with a larger one, unless memory forbids that', async (t) => {
  const names = named('c', 90_000);
  for (const [bytes, isReplaced] of [
    [MAX_FILTER_BYTES, true],
    [65_536, false],
  ] as const) {
    const { store, miss, lacking } = await opened(t, bytes);
    await store(['first']);
    miss(SCAN_STEP.misses);
    await store(names);
    miss(names.length / 7);
    t.is(miss(2_000) < 0.02, isReplaced);
    t.deepEqual(lacking(names.filter((_, at) => at % 10 === 0)), []);
  }
});

test('the scan finds a page that hides keys, so the filter never excludes them', async (t) => {
  const { file, store, miss, contents } = await opened(t);
  await store(named('c', 1_000));
  const leaves = pagesOf(readFileSync(file)).filter(
    ({ table, kind }) => table === 'registers' && kind === 'leaf',
  );
  const [hidden, other] = leaves.slice(3) as [Page, Page];
  overwrite(file, hidden.number, renumbered(other.bytes, hidden));
  for (const _ of [1, 2, 3]) t.throws(() => miss(1_000), { message: /is damaged/ });
  t.throws(() => contents.load(String(hidden.nodes[1]?.key)), { message: /is damaged/ });
});
