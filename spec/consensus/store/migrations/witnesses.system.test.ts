/** A store without witnesses, as 2.0 leaves it. spec/compatibility/stored-data.system.test.ts opens what that release has really written. */
import { cpSync, readFileSync, renameSync, statfsSync } from 'node:fs';
import { join } from 'node:path';
import test from 'ava';
import { open } from 'lmdb';
import { Manifest } from '../../../../src/consensus/store/directory/manifest.ts';
import { FullDiskError } from '../../../../src/consensus/store/errors.ts';
import { DATA_FILE } from '../../../../src/consensus/store/lmdb-store.ts';
import { OLDEST_FORMAT } from '../../../../src/consensus/store/migrations/format.ts';
import { checkStore } from '../../../../src/consensus/store/repair/offline.ts';
import { COUNTER_MACHINE } from '../../../../src/counter/machine.ts';
import { diskTest, mountDisk, resizeDisk } from '../disk.ts';
import { allDue, counterWrite, expiring, persist, writeOf } from '../samples.ts';
import { overwrite, type Page, pagesOf, withZeroedSector } from '../sweep/pages.ts';
import { checkpointAll } from '../sweep/trial.ts';
import { temporaryDirectory } from '../temporary.ts';
import { openTestStore } from '../test-store.ts';

const DUE = 2 ** 45;
const NAMES = Array.from({ length: 2_000 }, (_, at) => `${10_000 + at}`.padEnd(400, 'x'));

const openIn = (directory: string) => openTestStore({ directory, durability: 'process', journalBytes: 1 });

async function createWithoutWitnesses(directory: string): Promise<void> {
  const store = await openIn(directory);
  await persist(store, writeOf(...NAMES.map((name) => counterWrite(name, expiring(1, DUE)))));
  await checkpointAll(store);
  await store.close();
  const file = join(directory, DATA_FILE);
  const root = open(file, {});
  for (const table of ['registers', 'due']) root.openDB(`${table}.witnesses`, {}).dropSync();
  // A compact copy has no free pages. `backup` of lmdb-js 2.9.4 ignores its argument for that.
  const { env } = root as typeof root & {
    env: { copy(path: string, compact: true, done: () => void): void };
  };
  await new Promise<void>((resolve) => env.copy(`${file}.copy`, true, resolve));
  await root.close();
  renameSync(`${file}.copy`, file);
  const manifest = new Manifest(directory);
  await manifest.raiseFormat(OLDEST_FORMAT).finally(() => manifest.release());
}

test('a scan that ends early is damage, and never becomes what the witnesses say', async (t) => {
  const directory = await temporaryDirectory(t);
  await createWithoutWitnesses(directory);
  t.deepEqual((await checkStore(COUNTER_MACHINE, directory)).damages, []);
  const file = join(directory, DATA_FILE);
  const leaves = pagesOf(readFileSync(file)).filter(
    ({ table, kind }) => table === 'registers' && kind === 'leaf',
  );
  const page = leaves[leaves.length >> 1] as Page;
  overwrite(file, page.number, withZeroedSector(page, 7));
  t.regex((await checkStore(COUNTER_MACHINE, directory)).damages.join(), /registers\/.* is damaged/);
  await t.throwsAsync(openIn(directory), { message: /registers\/.* is damaged/ });
});

diskTest(
  'a start without space for the witnesses says how much it needs, and succeeds once it has that',
  async (t) => {
    const directory = await temporaryDirectory(t);
    await mountDisk(t, directory, 'size=64m');
    const original = await temporaryDirectory(t);
    await createWithoutWitnesses(original);
    cpSync(original, directory, { recursive: true });
    const { blocks, bfree, bsize } = statfsSync(directory);
    await resizeDisk(directory, String((blocks - bfree) * bsize + 300_000));
    const { message } = await t.throwsAsync(openIn(directory), { instanceOf: FullDiskError });
    const [, needed] =
      /too full to upgrade the data from 2\.0: expected at least (\d+) bytes/.exec(message) ?? [];
    await resizeDisk(directory, String((blocks - bfree) * bsize + Number(needed) + 300_000));
    const store = await openIn(directory);
    t.teardown(() => store.close());
    t.deepEqual(store.names(null, Infinity), NAMES);
    t.deepEqual(allDue(store, DUE, NAMES.length, 1), NAMES);
  },
);
