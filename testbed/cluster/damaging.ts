/** Damages the store of a stopped node in a way that LMDB itself doesn't notice. */
import { readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { openLmdbStore } from '../../src/consensus/store/lmdb-store.ts';
import { COUNTER_MACHINE } from '../../src/counter/machine.ts';

/** LMDB stores the size of a value 8 bytes before its key. This size tells a witness from its record. */
const WITNESS_BYTES = 4;

/** Moves all records from the journal to the data file. */
export async function checkpointAll(directory: string): Promise<void> {
  const store = await openLmdbStore({
    machine: COUNTER_MACHINE,
    directory,
    durability: 'disk',
    journalBytes: 1,
  });
  const write = promisify(store.write.bind(store));
  for (const _ of [1, 2, 3])
    await write({ counters: [], allPending: [], shared: store.shared(), membership: null });
  await store.close();
}

/** Flips the last bit of the counter's name in the data file, so "api:acme" becomes "api:acmd". Returns a function that undoes it. */
export async function damageCounter(directory: string, counter: string) {
  await checkpointAll(directory);
  const file = join(directory, 'quorate.mdb');
  const bytes = await readFile(file);
  const offsets: number[] = [];
  for (let at = bytes.indexOf(counter); at >= 0; at = bytes.indexOf(counter, at + 1))
    if (bytes.readUInt16LE(at - 2) === counter.length && bytes.readUInt32LE(at - 8) !== WITNESS_BYTES)
      offsets.push(at + counter.length - 1);
  if (offsets.length === 0) throw new Error(`${file} has no record for ${counter}`);
  const flip = async (current: string) => {
    const path = join(current, 'quorate.mdb');
    const content = await readFile(path);
    for (const at of offsets) content.writeUInt8(content.readUInt8(at) ^ 1, at);
    await writeFile(path, content);
  };
  await flip(directory);
  return flip;
}
