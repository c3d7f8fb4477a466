import { cp, readdir, rm } from 'node:fs/promises';
import { join } from 'node:path';
import test, { type ExecutionContext } from 'ava';
import { StoreInUseError } from '../../../../src/consensus/store/errors.ts';
import type { Store } from '../../../../src/consensus/store/store.ts';
import { firstLine, kill, run, start } from '../programs/child.ts';
import { chosen, counterWrite, persist, writeOf } from '../samples.ts';
import { type StoreClock, storeClock } from '../store-clock.ts';
import { temporaryDirectory } from '../temporary.ts';
import { openTestStore } from '../test-store.ts';

test('a second process cannot open the store, and the error names the directory', async (t) => {
  const directory = await temporaryDirectory(t);
  const store = await openTestStore({ directory, durability: 'disk' });
  const { lines } = await run(t, 'open', directory, directory);
  t.is(lines.length, 2);
  for (const line of lines) {
    const { outcome, name, message } = JSON.parse(line);
    t.deepEqual([outcome, name], ['rejected', 'StoreInUseError']);
    t.true(message.startsWith(`${directory}: another process`));
  }
  await store.close();
});

test('the same process cannot open a store twice', async (t) => {
  const directory = await temporaryDirectory(t);
  const store = await openTestStore({ directory, durability: 'disk' });
  const again = () => openTestStore({ directory, durability: 'disk' });
  const error = await t.throwsAsync(again, { instanceOf: StoreInUseError });
  t.is(error.directory, directory);
  t.regex((await t.throwsAsync(again)).message, /is using this data directory/);
  await store.close();
});

test('a failed open does not release the lock of the open store', async (t) => {
  const directory = await temporaryDirectory(t);
  const store = await openTestStore({ directory, durability: 'disk' });
  await t.throwsAsync(openTestStore({ directory, durability: 'disk' }));
  const { lines } = await run(t, 'open', directory);
  t.regex(lines.join(), /StoreInUseError/, 'still locked');
  await store.close();
  t.is((await openAndClose(directory)).incarnation, 2);
});

test('a closed store can be reopened immediately', async (t) => {
  const directory = await temporaryDirectory(t);
  for (const incarnation of [1, 2, 3]) t.is((await openAndClose(directory)).incarnation, incarnation);
  const files = ['journal-0', 'journal-1', 'quorate.mdb', 'quorate.mdb-lock', 'quorate.sqlite'];
  t.deepEqual((await readdir(directory)).sort(), files);
});

test("a killed process's store can be reopened immediately", async (t) => {
  const directory = await temporaryDirectory(t);
  for (const incarnation of [1, 3]) {
    const child = start(t, 'hold', directory);
    t.is(await firstLine(child), String(incarnation));
    await t.throwsAsync(openTestStore({ directory, durability: 'disk' }), {
      instanceOf: StoreInUseError,
    });
    await kill(child);
    t.is((await openAndClose(directory)).incarnation, incarnation + 1);
  }
});

test('stores in different directories have different identities', async (t) => {
  const parent = await temporaryDirectory(t);
  const one = await openTestStore({ directory: join(parent, 'one'), durability: 'disk' });
  const two = await openTestStore({ directory: join(parent, 'two'), durability: 'disk' });
  t.not(one.identity, two.identity);
  await Promise.all([one.close(), two.close()]);
});

test('deleting the manifest does not bypass the lock, and fails the running store', async (t) => {
  const directory = await temporaryDirectory(t);
  const clock = storeClock();
  const store = await openTestStore({ directory, durability: 'disk', clock });
  const manifest = join(directory, 'quorate.sqlite');
  await rm(manifest);
  for (const _ of [1, 2]) {
    const { lines } = await run(t, 'open', directory);
    t.regex(lines.join(), /quorate.sqlite is missing from its directory/);
  }
  const error = await failure(t, store, clock);
  t.regex(error.message, /quorate.sqlite: this file was removed or replaced while the node was running/);
  await store.close();
});

test('removing the data directory fails the running store', async (t) => {
  const directory = join(await temporaryDirectory(t), 'data');
  const clock = storeClock();
  const store = await openTestStore({ directory, durability: 'disk', clock });
  await rm(directory, { recursive: true });
  t.regex((await failure(t, store, clock)).message, /removed or replaced/);
  await store.close();
});

test('with --durability process, the incarnation increases even if a power failure lost all unflushed data', async (t) => {
  const parent = await temporaryDirectory(t);
  const directory = join(parent, 'store');
  const before = join(parent, 'before');
  const open = () => openTestStore({ directory, durability: 'process' });
  await (await open()).close();
  await cp(directory, before, { recursive: true });
  const second = await open();
  await second.close();
  for (const name of ['journal-0', 'journal-1', 'quorate.mdb'])
    await cp(join(before, name), join(directory, name));
  const store = await open();
  t.is(store.incarnation, second.incarnation + 1);
  await store.close();
});

/** The error of a write that comes a second later, when the store checks its manifest again. */
function failure(t: ExecutionContext, store: Store, clock: StoreClock): Promise<Error> {
  clock.skip(1_000);
  return t.throwsAsync(persist(store, writeOf(counterWrite('a', chosen(1)))));
}

async function openAndClose(directory: string) {
  const store = await openTestStore({ directory, durability: 'disk' });
  await store.close();
  return store;
}
