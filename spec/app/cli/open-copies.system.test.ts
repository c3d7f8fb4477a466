/** Reading a location changes the garbage collector's settings for the whole process. */
import test from 'ava';
import { openCopies } from '../../../src/app/cli/open-copies.ts';
import { DirectoryArchive } from '../../../src/service/backup/archive/directory.ts';
import { writeBackup } from '../../../src/service/backup/file.ts';
import { temporaryDirectory } from '../../consensus/store/temporary.ts';
import { FakeClock } from '../../fake-clock.ts';
import { exported } from '../../protocols/http/harness.ts';
import { ChainWriter, storeId } from '../../service/backup/archives.ts';
import { fileWith } from './backups.ts';

const A = storeId('a');
const HOUR = 3_600_000;

test('--at works with a file next to the location, so that the advice for a location can be followed', async (t) => {
  const [location, files] = [await temporaryDirectory(t), new AsyncDisposableStack()];
  t.teardown(() => files.disposeAsync());
  const archive = files.adopt(new DirectoryArchive(location), (one) => one.close());
  await archive.prepare();
  const writer = new ChainWriter(archive, A);
  for (const time of [HOUR, 2 * HOUR]) await writer.add(time, exported([], { cluster: [A] }));
  const provenance = { consistency: 'linearizable', source: 'test', clock: new FakeClock() } as const;
  const text = await Array.fromAsync(writeBackup(provenance, exported([], { cluster: [A] }), async () => {}));
  const [file, at] = [await fileWith(t, text.join('')), new Date(HOUR).toISOString()];
  t.like(await openCopies([file, location], files, { at }, () => {}), { moment: at });
  await t.throwsAsync(
    openCopies([file, file], files, { at }, () => {}),
    { message: /Omit --at/ },
  );
});
