/** However its files are damaged, the store either reads all its data or fails with an error that names the file. */

import { cp, mkdir, readdir, readFile, rm, stat, symlink, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { DatabaseSync } from 'node:sqlite';
import test, { type ExecutionContext } from 'ava';
import { open } from 'lmdb';
import { encodedState } from '../../../../src/consensus/register/vote.ts';
import { Manifest } from '../../../../src/consensus/store/directory/manifest.ts';
import { CorruptStoreError, StoreError } from '../../../../src/consensus/store/errors.ts';
import { checkStore } from '../../../../src/consensus/store/repair/offline.ts';
import { verifyDataFile } from '../../../../src/consensus/store/verification/data-file.ts';
import { COUNTER_MACHINE } from '../../../../src/counter/machine.ts';
import { fullTest } from '../../../extent.ts';
import { run } from '../programs/child.ts';
import { chosen, counterWrite, persist, sharedAt, vote, writeOf } from '../samples.ts';
import { createDirectory, temporaryDirectory } from '../temporary.ts';
import { openTestStore } from '../test-store.ts';

const PAGE = 4_096;
const COUNTERS = 300;

const template = await createDirectory();
test.before('create a store with several pages, including overflow pages', () => createStore(template));
test.after.always('remove the store', () => rm(template, { recursive: true, force: true }));

async function createStore(directory: string): Promise<void> {
  // With a one-byte journal, every write is checkpointed into LMDB.
  const store = await openTestStore({ directory, durability: 'disk', journalBytes: 1 });
  for (const round of [1, 2]) {
    const counters = Array.from({ length: COUNTERS }, (_, at) => {
      const total = at % 100 === 0 ? 10n ** 6_000n : BigInt(at);
      return counterWrite(`c${at}`, chosen(round, total));
    });
    await persist(store, { ...writeOf(...counters), shared: sharedAt(round) });
  }
  // The small record fits into freed pages, so the file ends with the overflow pages of the large one.
  await persist(store, writeOf(counterWrite('c1', chosen(2, 1n))));
  await persist(store, writeOf(counterWrite('large', chosen(1, 10n ** 100_000n))));
  await store.close();
  // Drop the checkpointed generation from the journal, so that reads have to use LMDB.
  await writeFile(join(directory, 'journal-1'), Buffer.alloc(PAGE));
}

/** The sum is modulo 10^6, to which the large totals contribute nothing. */
const intact = { outcome: 'read', counters: COUNTERS + 1, sum: String((299 * 300) / 2 - 300) };

async function copy(t: ExecutionContext): Promise<{ directory: string; file: string; content: Buffer }> {
  const directory = join(await temporaryDirectory(t), 'data');
  await cp(template, directory, { recursive: true });
  const file = join(directory, 'quorate.mdb');
  return { directory, file, content: await readFile(file) };
}

function garbage(length: number): Buffer {
  let state = 1;
  return Buffer.from(
    Array.from({ length }, () => {
      state = (Math.imul(state, 1_103_515_245) + 12_345) & 0x7fff_ffff;
      return state >> 16;
    }),
  );
}

async function outcome(
  t: ExecutionContext,
  directory: string,
): Promise<{ outcome: string; message: string }> {
  const { lines, end } = await run(t, 'open', directory);
  t.is(end, 0, 'no crash');
  const found = JSON.parse(lines.join());
  const [fileOf = '']: string[] = found.message.split(': ');
  t.true(
    found.damages.length === 1 && found.damages[0].startsWith(`${fileOf}: `),
    'checkStore names the same file',
  );
  return found;
}

const damages: Record<string, { damage: (content: Buffer) => Buffer; message: RegExp }> = {
  empty: { damage: () => Buffer.alloc(0), message: /it is empty/ },
  'truncated to one byte': { damage: (content) => content.subarray(0, 1), message: /it was truncated/ },
  'truncated to its first page': {
    damage: (content) => content.subarray(0, PAGE),
    message: /it was truncated/,
  },
  'truncated to its meta pages': {
    damage: (content) => content.subarray(0, 2 * PAGE),
    message: /it was truncated/,
  },
  'truncated to half its size': {
    damage: (content) => content.subarray(0, content.length / 2),
    message: /it was truncated/,
  },
  zeroed: { damage: (content) => Buffer.alloc(content.length), message: /no LMDB meta page at byte 0/ },
  'zeroed except for its first page': {
    damage: (content) => Buffer.concat([content.subarray(0, PAGE), Buffer.alloc(content.length - PAGE)]),
    message: /no LMDB meta page at byte 4096/,
  },
  'zeroed except for its meta pages': {
    damage: (content) =>
      Buffer.concat([content.subarray(0, 2 * PAGE), Buffer.alloc(content.length - 2 * PAGE)]),
    message: /has an invalid header/,
  },
  'overwritten with garbage': {
    damage: (content) => garbage(content.length),
    message: /no LMDB meta page/,
  },
  'replaced by text': {
    damage: () => Buffer.from('hello '.repeat(9_999)),
    message: /no LMDB meta page/,
  },
  'marked with a flag that LMDB never stores': {
    damage: (content) => content.fill(0x41, 53, 54),
    message: /the meta page at byte 0 has unknown flags/,
  },
  'from another LMDB version': {
    damage(content) {
      content.writeUInt32LE(1, 28);
      return content;
    },
    message: /expected LMDB data version 2, found 1/,
  },
};

for (const [what, { damage, message }] of Object.entries(damages)) {
  test(`a data file that is ${what} is rejected with its path`, async (t) => {
    const { directory, file, content } = await copy(t);
    await writeFile(file, damage(content));
    const rejected = await outcome(t, directory);
    t.is(rejected.outcome, 'rejected');
    t.true(rejected.message.startsWith(`${file}: the data file is damaged: `), rejected.message);
    t.regex(rejected.message, message);
  });
}

test('a missing data file is rejected with its path', async (t) => {
  const { directory, file } = await copy(t);
  await rm(file);
  const rejected = await outcome(t, directory);
  t.true(rejected.message.startsWith(`${file}: the data file cannot be opened`), rejected.message);
});

test("an SQLite file, another store's data file and an unrelated LMDB file are all rejected", async (t) => {
  const { directory, file } = await copy(t);
  const other = join(await temporaryDirectory(t), 'other');
  await rm(file);
  const sqlite = new DatabaseSync(file);
  sqlite.exec('CREATE TABLE a (b)');
  sqlite.close();
  const message = async () => (await outcome(t, directory)).message;
  t.regex(await message(), /quorate\.mdb: .*no LMDB meta page at byte 0/);
  await createStore(other);
  await cp(join(other, 'quorate.mdb'), file);
  t.regex(
    await message(),
    /quorate\.mdb: expected store [0-9a-f-]+ \(from quorate\.sqlite\), found [0-9a-f-]+$/,
  );
  await rm(file);
  const foreign = open(file, {});
  await foreign.put('a', 'b');
  await foreign.close();
  t.regex(await message(), /quorate\.mdb: .*table registers is missing/);
});

/** Damages each page in its own copy of the store, and opens all copies in one child process, which must not crash. */
async function everyPage(
  t: ExecutionContext,
  damage: (content: Buffer, page: number) => Buffer,
): Promise<void> {
  const parent = await temporaryDirectory(t);
  const content = await readFile(join(template, 'quorate.mdb'));
  const directories = Array.from({ length: content.length / PAGE }, (_, page) => join(parent, String(page)));
  for (const [page, directory] of directories.entries()) {
    await mkdir(directory);
    for (const name of ['quorate.sqlite', 'journal-0', 'journal-1']) {
      await cp(join(template, name), join(directory, name));
    }
    await writeFile(join(directory, 'quorate.mdb'), damage(Buffer.from(content), page));
  }
  const { lines, end } = await run(t, 'open', ...directories);
  t.is(end, 0, `it crashed on page ${lines.length}`);
  const outcomes = lines.map((line) => JSON.parse(line));
  const rejected = outcomes.filter((each) => each.outcome === 'rejected');
  t.true(rejected.length > 5);
  for (const { message, damages } of rejected) {
    t.regex(message, /quorate\.mdb: /);
    t.deepEqual(damages, [message]);
  }
  // If the store opens, the damage hit an unused page, and all data must be there.
  for (const each of outcomes) if (!rejected.includes(each)) t.like(each, { ...intact, damages: [] });
}

fullTest('a data file truncated after any page is either rejected or read in full', (t) =>
  everyPage(t, (content, page) => content.subarray(0, page * PAGE)),
);

fullTest('a data file with any one page zeroed is either rejected or read in full', (t) =>
  everyPage(t, (content, page) => content.fill(0, page * PAGE, (page + 1) * PAGE)),
);

test('a data file with garbage in any one page is either rejected or read in full', (t) =>
  everyPage(t, (content, page) => content.fill(garbage(PAGE), page * PAGE, (page + 1) * PAGE)));

test('a data file in which any one page lost its last entry is either rejected or read in full', (t) =>
  everyPage(t, (content, page) => {
    const flags = content.readUInt16LE(page * PAGE + 18);
    const end = content.readUInt16LE(page * PAGE + 20);
    if (flags === 0x02) content.writeUInt16LE(end - 2, page * PAGE + 20);
    return content;
  }));

test('a flipped bit in a record fails its checksum on read, and other records stay readable', async (t) => {
  const { directory, file, content } = await copy(t);
  // This byte sequence occurs only in the record of c234.
  const total = Buffer.from(encodedState(COUNTER_MACHINE, vote(2, 234n)), 'latin1');
  const at = content.lastIndexOf(total) + total.length - 1;
  t.true(at >= total.length);
  content[at] = (content[at] ?? 0) ^ 1;
  await writeFile(file, content);
  const { damages, contents } = await checkStore(COUNTER_MACHINE, directory);
  t.regex(
    damages.join(),
    /^CorruptStoreError: .*quorate\.mdb: the record registers\/c234 is damaged: its checksum/,
  );
  t.is(contents?.counters, COUNTERS);
  const store = await openTestStore({ directory, durability: 'disk' });
  const error = t.throws(() => store.load('c234'), { instanceOf: CorruptStoreError });
  t.deepEqual([error.file, error.key], [file, 'registers/c234']);
  t.throws(() => store.above(null, null, COUNTERS), { instanceOf: CorruptStoreError });
  t.deepEqual(store.load('c233')?.register, chosen(2, 233n));
  await store.close();
});

const OTHER = '0b0c9a52-7f7f-4c1c-8a64-0a94a3b2f7d1';

const manifests: Record<string, { readonly edit: string; readonly message: RegExp }> = {
  empty: {
    edit: 'PRAGMA user_version = 0; DROP TABLE store',
    message: /quorate\.mdb: quorate\.sqlite is missing from its directory$/,
  },
  'missing its identity': {
    edit: `UPDATE store SET identification = json_remove(identification, '$.identity')`,
    message: /quorate\.sqlite: not a valid Quorate manifest: .*\n.*identity/,
  },
  'missing its row': {
    edit: 'DELETE FROM store',
    message: /quorate\.sqlite: not a valid Quorate manifest/,
  },
  edited: {
    edit: `UPDATE store SET identification = json_set(identification, '$.identity', '${OTHER}')`,
    message: /quorate\.sqlite: not a valid Quorate manifest: its checksum does not match/,
  },
};

function edit(directory: string, statements: string): void {
  const manifest = new DatabaseSync(join(directory, 'quorate.sqlite'));
  manifest.exec(statements);
  manifest.close();
}

async function openError(t: ExecutionContext, directory: string): Promise<string> {
  const { damages } = await checkStore(COUNTER_MACHINE, directory);
  const opened = openTestStore({ directory, durability: 'disk' });
  const { message } = await t.throwsAsync(opened, { instanceOf: StoreError });
  t.deepEqual(
    damages.map((damage) => damage.message),
    [message],
    'checkStore reports the same error',
  );
  return message;
}

for (const [what, { edit: statements, message }] of Object.entries(manifests)) {
  test(`a manifest that is ${what} is rejected`, async (t) => {
    const { directory } = await copy(t);
    edit(directory, statements);
    t.regex(await openError(t, directory), message);
  });
}

test('the manifest of another store is rejected', async (t) => {
  const { directory } = await copy(t);
  const manifest = new Manifest(directory);
  await manifest.write({ identity: OTHER, state: 'ready', incarnation: 1, rejection: null });
  manifest.release();
  t.regex(
    await openError(t, directory),
    new RegExp(`quorate.mdb: expected store ${OTHER} \\(from quorate.sqlite\\), found [0-9a-f-]+$`),
  );
});

for (const [format, remedy] of [
  [16, /is from Quorate 1\.x, and was left unchanged\. To keep its data, run `quorate export`/],
  [99, /store format 99, .* Start this node with the newer release/],
] as const) {
  test(`store format ${format} is rejected with a remedy, and not reported as damage`, async (t) => {
    const { directory } = await copy(t);
    edit(directory, `PRAGMA user_version = ${format}`);
    await assertRejectedAndUnchanged(t, directory, remedy);
  });
}

async function assertRejectedAndUnchanged(t: ExecutionContext, directory: string, message: RegExp) {
  const files = (await readdir(directory)).filter((name) => !name.endsWith('-lock'));
  const read = async () =>
    Buffer.concat(await Promise.all(files.map((name) => readFile(join(directory, name)))));
  const before = await read();
  await t.throwsAsync(checkStore(COUNTER_MACHINE, directory), { message });
  await t.throwsAsync(openTestStore({ directory, durability: 'disk' }), {
    message,
  });
  t.true(before.equals(await read()));
}

test('a manifest that is truncated or not a database is rejected', async (t) => {
  const { directory } = await copy(t);
  const file = join(directory, 'quorate.sqlite');
  const content = await readFile(file);
  await writeFile(file, garbage(10_000));
  t.is(await openError(t, directory), `${file}: not a valid Quorate manifest: file is not a database`);
  await writeFile(file, content.subarray(0, PAGE));
  t.regex(await openError(t, directory), /quorate\.sqlite: /);
});

test('a data file without its manifest is rejected on every attempt', async (t) => {
  const { directory, file } = await copy(t);
  await rm(join(directory, 'quorate.sqlite'));
  for (const _ of [1, 2])
    t.true(
      (await openError(t, directory)).startsWith(`${file}: quorate.sqlite is missing from its directory`),
    );
});

test('an interrupted store creation starts over', async (t) => {
  const { directory, file } = await copy(t);
  const manifest = new Manifest(directory);
  await manifest.write({ identity: OTHER, state: 'creating', incarnation: 0, rejection: null });
  manifest.release();
  await writeFile(file, garbage(10_000));
  for (const name of ['journal-0', 'journal-1']) await rm(join(directory, name));
  const store = await openTestStore({ directory, durability: 'disk' });
  t.is(store.incarnation, 1);
  t.not(store.identity, OTHER);
  await store.close();
  const again = await openTestStore({ directory, durability: 'disk' });
  t.deepEqual([again.incarnation, again.identity], [2, store.identity]);
  await again.close();
});

test('a missing data directory is created with mode 0700', async (t) => {
  const directory = join(await temporaryDirectory(t), 'a', 'b');
  const store = await openTestStore({ directory, durability: 'disk' });
  await store.close();
  const { mode } = await stat(directory);
  t.is(mode & 0o777, 0o700);
});

test('a file or a dangling symlink in place of the data directory is reported', async (t) => {
  const parent = await temporaryDirectory(t);
  const file = join(parent, 'file');
  const link = join(parent, 'link');
  await writeFile(file, '');
  await symlink(join(parent, 'nowhere', 'at all'), link);
  for (const directory of [file, join(file, 'below'), link]) {
    const error = await t.throwsAsync(openTestStore({ directory, durability: 'disk' }), {
      instanceOf: StoreError,
    });
    t.is(error.message, `${directory}: expected a directory that this user can read and write`);
    t.true(error.cause instanceof Error);
  }
});

test('a check that skips leaves, as at startup, accepts an intact file and still detects truncation', async (t) => {
  const { file, content } = await copy(t);
  for (const leaves of [0, 1]) t.notThrows(() => verifyDataFile(file, { maxLeaves: leaves }));
  await writeFile(file, content.subarray(0, content.length - PAGE));
  t.throws(() => verifyDataFile(file, { maxLeaves: 0 }), { instanceOf: StoreError, message: /truncated/ });
});

test('startup reads no leaves after its deadline, even if the file lacks its trailing free pages', async (t) => {
  const file = join(await temporaryDirectory(t), 'small-rows.mdb');
  const root = open(file, {});
  await root.openDB('rows', {}).put('the only row', 1);
  await root.close();
  const content = await readFile(file);
  // Only a check that reads this leaf notices its wrong page number.
  content.writeUInt32LE(0, PAGE * Math.floor(content.indexOf('the only row') / PAGE));
  const lastPageOffset = 144;
  for (const meta of [0, PAGE]) content.writeUInt32LE(content.length / PAGE, meta + lastPageOffset);
  await writeFile(file, content);
  t.throws(() => verifyDataFile(file), { message: /invalid header/ });
  t.notThrows(() => verifyDataFile(file, { isLate: () => true }));
});
