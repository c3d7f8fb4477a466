/** However the journal is damaged, the store either recovers every acknowledged write or names the damaged file. */

import { cp, readdir, readFile, readlink, rm, stat, symlink, truncate, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { crc32 } from 'node:zlib';
import test from 'ava';
import { Manifest } from '../../../../src/consensus/store/directory/manifest.ts';
import { GROWTH, Journal } from '../../../../src/consensus/store/journal/journal.ts';
import { checkStore } from '../../../../src/consensus/store/repair/offline.ts';
import { COUNTER_MACHINE } from '../../../../src/counter/machine.ts';
import { chosen, counterWrite, persist, writeOf } from '../samples.ts';
import { temporaryDirectory } from '../temporary.ts';
import { openTestStore } from '../test-store.ts';
import {
  copy,
  ends,
  FILE,
  JOURNAL,
  openError,
  reopen,
  slotIn,
  template,
  WRITES,
  write,
} from './killed-store.ts';

test('an entry that has a valid checksum but cannot be decoded is rejected', async (t) => {
  const { directory, file, content } = await copy(t);
  const manifest = new Manifest(directory);
  const identity = manifest.read()?.identity ?? '';
  manifest.release();
  const [at = 0, end] = ends.slice(-2);
  // Corrupt the length of the first field.
  content[at + 16] = 0x7f;
  content.writeUInt32BE(crc32(content.subarray(at + 8, end), crc32(identity)), at + 4);
  await writeFile(file, content);
  t.regex(
    await openError(t, directory),
    /journal-0: .* entry 6 cannot be decoded: highest vote: expected more bytes/,
  );
});

test('writes that are only in the journal survive repeated restarts', async (t) => {
  const { directory } = await copy(t);
  t.is(ends.length, WRITES + 2);
  t.is(await slotIn(directory), WRITES);
  const store = await reopen(directory);
  t.is(store.position(), WRITES);
  await persist(store, write(WRITES + 1));
  await store.close();
  t.is(await slotIn(directory), WRITES + 1);
});

const damages: Record<string, { damage: (file: string) => Promise<void>; message: RegExp }> = {
  missing: { damage: (file) => rm(file), message: /it cannot be read/ },
  empty: { damage: (file) => truncate(file), message: /it is empty/ },
  zeroed: {
    damage: (file) => writeFile(file, Buffer.alloc(JOURNAL)),
    message: /generation 1 is missing/,
  },
  'truncated after its entries': {
    damage: (file) => truncate(file, JOURNAL - 1),
    message: /expected 8192 bytes, found 8191: it was truncated/,
  },
  'replaced by text': {
    damage: (file) => writeFile(file, 'hello '.repeat(2_000)),
    message: /generation 1 is missing/,
  },
};

for (const [what, { damage, message }] of Object.entries(damages)) {
  test(`a journal that is ${what} is rejected with its path`, async (t) => {
    const { directory, file } = await copy(t);
    await damage(file);
    const error = await openError(t, directory);
    t.true(error.startsWith(`${file}: the journal is damaged: `), error);
    t.regex(error, message);
  });
}

for (const [what, { damage, message }] of Object.entries({
  missing: { damage: (file: string) => rm(file), message: /journal-1: .*it cannot be read$/ },
  empty: { damage: (file: string) => truncate(file), message: /journal-1: .*it is empty$/ },
})) {
  test(`the store does not open if the spare journal file is ${what}`, async (t) => {
    const { directory } = await copy(t);
    await damage(join(directory, 'journal-1'));
    // Recovery starts at generation 1, so this file could have held generation 2.
    t.regex(await openError(t, directory), message);
  });
}

test('a counter name that mimics an entry of a later generation is not replayed', async (t) => {
  const directory = await temporaryDirectory(t);
  const store = await reopen(directory);
  const name = [3, 5, 7].map(forgedEntry).join('');
  const generation = async () => (await readFile(join(directory, FILE))).readUInt32BE(8);
  for (let slot = 1; (await generation()) < 3; slot += 1) {
    await persist(store, writeOf(counterWrite(name, chosen(slot))));
  }
  await store.close();
  const again = await reopen(directory);
  t.not(again.load(name), null);
  await again.close();
});

/** An empty entry whose bytes, including the checksum, are all ASCII. */
function forgedEntry(generation: number): string {
  const bytes = Buffer.alloc(16);
  bytes.writeUInt32BE(generation, 8);
  for (let number = 0x0100; ; number += 1) {
    bytes.writeUInt32BE(number, 12);
    bytes.writeUInt32BE(crc32(bytes.subarray(8)), 4);
    if (bytes.every((byte) => byte < 0x80)) return bytes.toString();
  }
}

async function openFiles(): Promise<string[]> {
  const descriptors = await readdir('/proc/self/fd');
  return Promise.all(descriptors.map((file) => readlink(`/proc/self/fd/${file}`).catch(() => '')));
}

test('both journal files are opened at startup, because descriptors may run out later', async (t) => {
  const directory = await temporaryDirectory(t);
  for (const run of ['first', 'second']) {
    const store = await reopen(directory);
    const files = await openFiles();
    for (const file of ['journal-0', 'journal-1']) t.true(files.includes(join(directory, file)), run);
    await store.close();
  }
});

test('a journal that fails to write or open its files leaks no descriptor', async (t) => {
  const directory = await temporaryDirectory(t);
  const full = '/dev/full';
  await symlink(full, join(directory, FILE));
  await t.throwsAsync(
    Journal.create({ directory, identity: 'a store', durability: 'disk', bytes: JOURNAL }),
    { code: 'ENOSPC' },
  );
  t.false((await openFiles()).includes(full));
  await rm(join(directory, 'journal-1'));
  const tail = { generation: 1, entries: 0, end: 0 };
  t.throws(() => new Journal({ directory, identity: 'a store', durability: 'disk', bytes: JOURNAL }, tail), {
    code: 'ENOENT',
  });
  t.false((await openFiles()).includes(full));
});

test("another store's journal is rejected", async (t) => {
  const { directory, file } = await copy(t);
  const other = await temporaryDirectory(t);
  await (await reopen(other)).close();
  await cp(join(other, FILE), file);
  t.regex(await openError(t, directory), /journal-0: .*it belongs to store [0-9a-f-]+$/);
});

test('after a crash between starting a generation and checkpointing, both generations are replayed', async (t) => {
  const { directory } = await copy(t);
  // Start generation 2 in the other file, without the checkpoint that normally follows.
  const follower = await temporaryDirectory(t);
  await cp(`${template}-killed`, follower, { recursive: true });
  const store = await openTestStore({ directory: follower, durability: 'disk', journalBytes: 1 });
  await persist(store, write(WRITES + 1));
  await store.close();
  for (const name of [FILE, 'journal-1']) await cp(join(follower, name), join(directory, name));
  const content = await readFile(join(directory, FILE));
  t.is((await readFile(join(directory, 'journal-1'))).readUInt32BE(8), 2, 'generation 2');
  const both = join(await temporaryDirectory(t), 'both');
  await cp(directory, both, { recursive: true });
  t.is(await slotIn(directory), WRITES + 1);
  t.is(await slotIn(directory), WRITES + 1);
  // Because generation 2 has started, a bad last entry in generation 1 cannot be a torn write.
  const damaged = Buffer.from(content);
  const last = content.findLastIndex((byte) => byte > 0);
  damaged[last] = (content[last] ?? 0) ^ 1;
  await writeFile(join(both, FILE), damaged);
  t.regex(await openError(t, both), /journal-0: .*expected 9 valid entries, found 8$/);
  // Once generation 1 is checkpointed, it is no longer needed.
  await writeFile(join(directory, FILE), damaged);
  t.is(await slotIn(directory), WRITES + 1);
});

test('a file grows to its full size before it is reused, and a truncation is then detected', async (t) => {
  const directory = await temporaryDirectory(t);
  const file = join(directory, FILE);
  const store = await reopen(directory);
  t.is((await stat(file)).size, JOURNAL);
  for (const slot of [1, 2])
    await persist(store, writeOf(counterWrite('a', chosen(slot, 1n << BigInt(4 * JOURNAL)))));
  await store.close();
  t.true((await stat(file)).size >= JOURNAL * GROWTH);
  await truncate(file, JOURNAL * GROWTH - 1);
  t.regex(await openError(t, directory), /journal-0: .*it was truncated$/);
});

test('a write larger than the whole journal is kept', async (t) => {
  const directory = await temporaryDirectory(t);
  const store = await reopen(directory);
  const total = 10n ** 50_000n;
  await persist(store, writeOf(counterWrite('large', chosen(1, total))));
  await persist(store, writeOf(counterWrite('small', chosen(2))));
  await persist(store, writeOf(counterWrite('large', chosen(3, total + 1n))));
  await store.close();
  const again = await reopen(directory);
  t.deepEqual(again.load('large')?.register, chosen(3, total + 1n));
  t.deepEqual(again.load('small')?.register, chosen(2));
  t.deepEqual(again.names(null, 10), ['large', 'small']);
  await again.close();
});

test('a store reopens with a smaller journal than it was written with, and shrinks its files', async (t) => {
  const directory = await temporaryDirectory(t);
  const open = (journalBytes: number) => openTestStore({ directory, durability: 'process', journalBytes });
  const batch = (slot: number) =>
    writeOf(...Array.from({ length: 100 }, (_, at) => counterWrite(`${at}`.padEnd(500, '.'), chosen(slot))));
  const sizes = () =>
    Promise.all([0, 1].map(async (at) => (await stat(join(directory, `journal-${at}`))).size));
  const MIB = 1_048_576;
  let slot = 0;
  // The entries span several of the windows in which recovery reads a file.
  const large = await open(3 * MIB * GROWTH);
  while (slot < 50) await persist(large, batch(++slot));
  await large.close();
  const small = await open(MIB / 4);
  t.is(small.load('99'.padEnd(500, '.'))?.register.vote?.slot, slot);
  while (slot < 75) await persist(small, batch(++slot));
  await small.close();
  t.true(Math.max(...(await sizes())) < MIB);
  t.deepEqual((await checkStore(COUNTER_MACHINE, directory)).damages, []);
});
