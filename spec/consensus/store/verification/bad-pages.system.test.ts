/**
 * A bad page never causes a wrong answer, whichever table it belongs to. Each case keeps the page's header valid and its nodes within
 * the page, so LMDB survives it. sweep/main.ts tries all other damage, by hand.
 */
import { cpSync, readFileSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import test, { type ExecutionContext } from 'ava';
import { checkpoint } from '../../../../src/consensus/store/generations/checkpoint.ts';
import { openDatabase } from '../../../../src/consensus/store/lmdb/database.ts';
import { DATA_FILE } from '../../../../src/consensus/store/lmdb-store.ts';
import { withStoredSnapshot } from '../../../../src/consensus/store/repair/offline.ts';
import { Contents } from '../../../../src/consensus/store/tables/contents.ts';
import { COUNTER_MACHINE } from '../../../../src/counter/machine.ts';
import { chosen, counterWrite, writeOf } from '../samples.ts';
import {
  earlierVersion,
  type Node,
  overwrite,
  type Page,
  pagesOf,
  renumbered,
  SECTOR,
  withFlippedBit,
  withZeroedSector,
} from '../sweep/pages.ts';
import { createTemplate, trialsOn } from '../sweep/trial.ts';
import { createDirectory, temporaryDirectory } from '../temporary.ts';

const template = await createDirectory();
const earlier = (await createTemplate(template)).at(-1) as Buffer;
const pages = pagesOf(readFileSync(join(template, DATA_FILE)));
const run = await trialsOn(template);
test.after.always(() => rmSync(template, { recursive: true }));

const leavesOf = (table: string, all: readonly Page[] = pages) =>
  all.filter((page) => page.table === table && page.kind === 'leaf');
const middleOf = <T>(all: readonly T[]) => all[all.length >> 1] as T;
const lastByteOf = ({ at, key }: Node) => at + 8 + key.length - 1;

const DAMAGES: Record<string, (page: Page) => Buffer> = {
  'has a flipped bit': (page) => withFlippedBit(page, lastByteOf(middleOf(page.nodes)), 6),
  'has a zeroed sector': (page) => withZeroedSector(page, 7),
  'is misplaced': (page) => {
    // The table `meta` has only one page.
    const other = [...leavesOf(page.table), ...leavesOf('allPending')].find(
      ({ nodes }) => !nodes[0]?.key.equals((page.nodes[0] as Node).key),
    ) as Page;
    return renumbered(other.bytes, page);
  },
  'is its earlier version': (page) => earlierVersion(page, earlier) as Buffer,
};

for (const records of ['registers', 'entries', 'allPending', 'due', 'dueEntries', 'meta'])
  for (const table of [records, `${records}.witnesses`])
    for (const [what, damage] of Object.entries(DAMAGES))
      test(`a page of ${table} that ${what} is found before any wrong answer`, async (t) => {
        const inTheMiddle = (all: readonly Page[]) => {
          const page = middleOf(leavesOf(table, all));
          return [page, damage(page)] as const;
        };
        // LMDB can't write to a page whose nodes are gone, and may merge a misplaced one with its twin.
        const writes = what === 'has a flipped bit' || what === 'is its earlier version';
        t.is(await run({ damage: inTheMiddle, isOpen: writes, writes }), 'found');
      });

test('a checkpoint does not follow an old branch page into the pages of other tables', async (t) => {
  const damage = (all: readonly Page[]) => {
    const page = all.find(({ table, kind }) => table === 'entries.witnesses' && kind === 'branch') as Page;
    return [page, earlierVersion(page, earlier) as Buffer] as const;
  };
  t.is(await run({ damage, isOpen: true, writes: true }), 'found');
});

for (const [table, key] of [
  ['meta', 'commits'],
  ['meta.witnesses', 'generation'],
] as const)
  test(`an export has every counter although "${key}" in ${table} is damaged`, async (t) => {
    const directory = await temporaryDirectory(t);
    cpSync(template, directory, { recursive: true });
    const damages: Error[] = [];
    const names = () =>
      withStoredSnapshot(
        COUNTER_MACHINE,
        directory,
        (error) => damages.push(error),
        async (snapshot) => Array.from(snapshot.counters(), ([name]) => name),
      );
    const all = await names();
    const [page] = leavesOf(table) as [Page];
    const node = page.nodes.find((one) => one.key.toString() === key) as Node;
    overwrite(join(directory, DATA_FILE), page.number, withFlippedBit(page, lastByteOf(node) + 2, 1));
    t.deepEqual(await names(), all);
    t.regex(String(damages), new RegExp(`meta/${key} is damaged`));
  });

test('a scan that ends early in both tables is not taken for the end', async (t) => {
  const { database, file, write } = await opened(t);
  await write(1);
  // To lmdb-js, a key without a length is the end.
  for (const page of pagesOf(readFileSync(file)))
    for (const { at, key } of page.kind === 'leaf' ? page.nodes : [])
      if (key.toString() === 'c150')
        overwrite(file, page.number, Buffer.from(page.bytes).fill(0, at + 6, at + 8));
  t.throws(() => [...database.registers.stored.after(null)], {
    message: /a scan ends at c149, before the table does/,
  });
});

test('an offline export goes on after a zeroed sector, and names each counter that it lacks', async (t) => {
  const directory = await temporaryDirectory(t);
  cpSync(template, directory, { recursive: true });
  const page = middleOf(leavesOf('registers'));
  overwrite(join(directory, DATA_FILE), page.number, withZeroedSector(page, 4));
  const errors: string[] = [];
  const namesIn = (path: string) =>
    withStoredSnapshot(
      COUNTER_MACHINE,
      path,
      ({ message }) => errors.push(message),
      async (snapshot) =>
        Array.from(snapshot.counters()).flatMap(([name, { register }]) => (register.vote ? name : [])),
    );
  const [all, saved] = [await namesIn(template), await namesIn(directory)];
  const lost = all.filter((name) => !saved.includes(name));
  t.true(lost.length >= page.nodes.filter(({ at }) => Math.floor(at / SECTOR) === 4).length);
  t.true(lost.length <= page.nodes.length);
  for (const name of lost) t.regex(errors.join(), new RegExp(`registers/${name} is damaged`));
});

async function opened(t: ExecutionContext) {
  const file = join(await temporaryDirectory(t), DATA_FILE);
  const database = openDatabase(file, 'process');
  t.teardown(() => database.writer.close().then(() => database.root.close()));
  const contents = new Contents(database, COUNTER_MACHINE);
  const write = (slot: number, committed = () => {}) => {
    const counters = Array.from({ length: 200 }, (_, at) => counterWrite(`c${100 + at}`, chosen(slot)));
    contents.prepare(writeOf(...counters), null).apply();
    contents.rotate();
    return checkpoint(contents, slot, (transaction) => transaction.finally(committed));
  };
  const roots = () => pagesOf(readFileSync(file)).find(({ table }) => table === '(roots)') as Page;
  /** Returns a function that puts the current roots back. A reader keeps their pages from being reused until then. */
  const saveRoots = () => {
    const [saved, reader] = [roots(), database.root.useReadTransaction()];
    return () => {
      overwrite(file, roots().number, renumbered(saved.bytes, roots()));
      reader.done();
      database.root.resetReadTxn();
    };
  };
  return { database, file, write, saveRoots };
}

test('an old page of roots, which takes records and witnesses back together, fails every read', async (t) => {
  const { database, write, saveRoots } = await opened(t);
  await write(1);
  const goBack = saveRoots();
  await write(2);
  goBack();
  for (const table of database.tables)
    for (const read of [() => table.get('1'), () => table.after(null)])
      t.throws(read, { message: /the file has gone back/ });
});

test('a checkpoint does not complete if the file has lost one of its transactions', async (t) => {
  const { database, write, saveRoots } = await opened(t);
  await write(1);
  database.writer.rowsPerTransaction = 50;
  const goBack = saveRoots();
  let transactions = 0;
  const checkpoint = write(2, () => {
    if (++transactions === 2) goBack();
  });
  await t.throwsAsync(checkpoint, { message: /the file has gone back/ });
});

test('salvaging a table reports damage after which LMDB refuses to read on', async (t) => {
  const { database, file, write } = await opened(t);
  await write(1);
  const [first] = leavesOf('registers', pagesOf(readFileSync(file))) as [Page];
  // Without its flag, the page is neither a leaf nor a branch.
  overwrite(file, first.number, withFlippedBit(first, 18, 1));
  const errors: Error[] = [];
  const transaction = database.root.useReadTransaction();
  Array.from(database.registers.stored.readable(null, transaction, (error) => errors.push(error)));
  transaction.done();
  t.regex(errors.join(), /LMDB cannot read it/);
});
