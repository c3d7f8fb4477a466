/** The files of a store that was killed with its latest writes only in the journal. Importing this adds the hooks that create them. */
import { cp, readFile, rm } from 'node:fs/promises';
import { join } from 'node:path';
import test, { type ExecutionContext } from 'ava';
import { StoreError } from '../../../../src/consensus/store/errors.ts';
import { GROWTH } from '../../../../src/consensus/store/journal/journal.ts';
import { checkStore } from '../../../../src/consensus/store/repair/offline.ts';
import { COUNTER_MACHINE } from '../../../../src/counter/machine.ts';
import { chosen, counterWrite, persist, writeOf } from '../samples.ts';
import { createDirectory, temporaryDirectory } from '../temporary.ts';
import { openTestStore } from '../test-store.ts';

export const WRITES = 5;
/** The size of a new store's files. */
export const JOURNAL = 8_192;
/** The file of generation 1. */
export const FILE = 'journal-0';

export const template = await createDirectory();
/** The end offset of each journal entry, starting with the preamble and the new incarnation. */
export const ends: number[] = [];

test.before('create a store whose latest writes are only in the journal', async () => {
  const store = await reopen(template);
  for (let slot = 1; slot <= WRITES; slot += 1) await persist(store, write(slot));
  // A copy made before close looks like the store of a killed process.
  await cp(template, `${template}-killed`, { recursive: true });
  await store.close();
  const content = await readFile(join(`${template}-killed`, FILE));
  for (let at = 0; content.readUInt32BE(at) > 0; ends.push(at)) at += 16 + content.readUInt32BE(at);
});

test.after.always('remove the store', async () => {
  for (const directory of [template, `${template}-killed`])
    await rm(directory, { recursive: true, force: true });
});

export const reopen = (directory: string) =>
  openTestStore({ directory, durability: 'disk', journalBytes: JOURNAL * GROWTH });

export const write = (slot: number) => writeOf(counterWrite('a', chosen(slot)));

export async function copy(
  t: ExecutionContext,
): Promise<{ directory: string; file: string; content: Buffer }> {
  const directory = join(await temporaryDirectory(t), 'data');
  await cp(`${template}-killed`, directory, { recursive: true });
  const file = join(directory, FILE);
  return { directory, file, content: await readFile(file) };
}

export async function slotIn(directory: string): Promise<number> {
  const store = await reopen(directory);
  const slot = store.load('a')?.register.vote?.slot ?? 0;
  await store.close();
  return slot;
}

export async function openError(t: ExecutionContext, directory: string): Promise<string> {
  const { damages } = await checkStore(COUNTER_MACHINE, directory);
  const error = await t.throwsAsync(reopen(directory), { instanceOf: StoreError });
  t.is(damages[0]?.message, error.message, 'checkStore reports the same error');
  return error.message;
}
