/** The tests that damage a disk beneath the page cache use ext4 on a loop device, which requires root. */

import { execFile } from 'node:child_process';
import { readFile, truncate, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { promisify } from 'node:util';
import test, { type ExecutionContext } from 'ava';
import type { Durability } from '../../../../src/consensus/store/store.ts';
import { PERIOD_MS } from '../../../../src/consensus/store/verification/scrubber.ts';
import { sized } from '../../../extent.ts';
import { needing } from '../../../needs.ts';
import { mounting } from '../disk.ts';
import { mountedDisk } from '../loop-disk.ts';
import { chosen, counterWrite, persist, voted, writeOf } from '../samples.ts';
import { storeClock } from '../store-clock.ts';
import { temporaryDirectory } from '../temporary.ts';
import { openTestStore } from '../test-store.ts';

const ext4Test = needing(mounting('ext4'), test);
const ramfsTest = needing(mounting('ramfs'), test);

const execute = promisify(execFile);

async function opened(
  t: ExecutionContext,
  directory: string,
  journalBytes: number,
  durability: Durability = 'disk',
) {
  const reports: string[] = [];
  const report = ({ message }: Error) => void reports.push(message);
  const clock = storeClock();
  const options = { clock, directory, durability, journalBytes };
  const store = await openTestStore({ ...options, damaged: report });
  t.teardown(() => store.close());
  store.diskScrubber.onUnreadable = report;
  store.diskScrubber.onUnsupported = () => reports.push('unsupported');
  const scrub = async () => {
    while (!(await store.diskScrubber.step()));
    return reports.join();
  };
  return { store, clock, scrub, reports, reopen: () => store.close().then(() => openTestStore(options)) };
}

for (const [name, journalBytes, message] of [
  ['journal-0', 4_194_304, /journal-0: the journal is damaged: entry 2 on the disk/],
  ['quorate.mdb', 1, /quorate.mdb: the data file is damaged: the disk differs from the page cache/],
] as const) {
  ext4Test(`damage to ${name} is found beneath the page cache, and marks the store`, async (t) => {
    const disk = await mountedDisk(t, 'ext4');
    const { store } = await opened(t, disk.directory, journalBytes);
    for (const counter of ['api:acme', 'b', 'c', 'd'])
      await persist(store, writeOf(counterWrite(counter, chosen(1))));
    await store.close();
    const again = await opened(t, disk.directory, 4_194_304);
    await disk.rot(join(disk.directory, name), 'api:acme');
    t.regex(await again.scrub(), message);
    await t.throwsAsync(again.reopen(), { message });
  });
}

ramfsTest('where O_DIRECT is rejected, the scrub says so, and still checks the journal', async (t) => {
  const disk = await mountedDisk(t, 'ramfs');
  const { store, scrub } = await opened(t, disk.directory, 4_194_304);
  await persist(store, writeOf(counterWrite('api:acme', chosen(1))));
  const file = join(disk.directory, 'journal-0');
  const bytes = await readFile(file);
  await writeFile(file, bytes.fill('?', bytes.indexOf('api:acme'), bytes.indexOf('acme')));
  t.regex(await scrub(), /^unsupported,.*the journal is damaged: entry 2/);
});

test('where O_DIRECT does not exist, as on macOS, the scrub says so', async (t) => {
  const { store, scrub } = await opened(t, await temporaryDirectory(t), 4_194_304);
  store.diskScrubber.directFlag = undefined;
  t.is(await scrub(), 'unsupported');
});

test('an entry that is longer than one read is verified to its end', async (t) => {
  for (const isCut of [false, true]) {
    const directory = await temporaryDirectory(t);
    const { store, scrub } = await opened(t, directory, 50_331_648, 'process');
    const many = Array.from({ length: 500 }, (_, at) => counterWrite(`c${at}`, voted(2, 1)));
    await persist(store, writeOf(...many));
    if (isCut) await truncate(join(directory, 'journal-0'), 400_000);
    t.regex(await scrub(), isCut ? /the journal is damaged: entry 2/ : /^(unsupported)?$/);
  }
});

test('a journal file that is reused in the middle of a pass causes no false alarm', async (t) => {
  const directory = await temporaryDirectory(t);
  await (await opened(t, directory, 50_331_648, 'process')).store.close();
  // The files keep their first size of 1 MiB, which two of these writes fill.
  const { store, scrub } = await opened(t, directory, 1_048_576, 'process');
  const write = (round: number) =>
    persist(
      store,
      writeOf(...Array.from({ length: 500 }, (_, at) => counterWrite(`${round}/${at}`, voted(2, 1)))),
    );
  await write(0);
  t.false(await store.diskScrubber.step());
  for (let round = 1; round < 8; round += 1) await write(round);
  t.regex(await scrub(), /^(unsupported)?$/);
});

test('a file that is not the one that the store opened is no verdict', async (t) => {
  const directory = await temporaryDirectory(t);
  const { scrub, reopen } = await opened(t, directory, 4_194_304);
  const file = join(directory, 'journal-0');
  await execute('mv', [file, `${file}.moved`]);
  await writeFile(file, 'something else');
  t.regex(await scrub(), /journal-0 was replaced/);
  await execute('mv', [`${file}.moved`, file]);
  await (await reopen()).close();
});

for (const durability of ['disk', 'process'] as const) {
  test(`writes and checkpoints cause no false alarm with durability ${durability}`, async (t) => {
    const directory = await temporaryDirectory(t);
    const { store, clock, reports } = await opened(t, directory, 65_536, durability);
    let [isWriting, passes] = [true, 0];
    const scrubbing = (async () => {
      for (; isWriting; passes += 1) {
        while (!(await store.diskScrubber.step()));
        clock.skip(PERIOD_MS);
      }
    })();
    for (let slot = 1; slot <= sized(300, 3_000) || passes < 20; slot += 1) {
      const names = Array.from({ length: 40 }, (_, at) => `c${(slot * 7_919 + at * 131) % 5_000}`);
      await persist(store, writeOf(...names.map((name) => counterWrite(name, chosen(slot)))));
    }
    isWriting = false;
    await scrubbing;
    t.log(`${passes} passes`);
    t.deepEqual(
      reports.filter((report) => report !== 'unsupported'),
      [],
    );
  });
}
