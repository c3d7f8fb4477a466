import { execFileSync } from 'node:child_process';
import { closeSync, constants, openSync } from 'node:fs';
import { mkdir, stat } from 'node:fs/promises';
import { join } from 'node:path';
import test from 'ava';
import { DirectoryArchive } from '../../../src/service/backup/archive/directory.ts';
import { temporaryDirectory } from '../../consensus/store/temporary.ts';
import { FakeClock } from '../../fake-clock.ts';
import { until } from '../../until.ts';

test('a directory that hangs blocks only one of the threads that the journal needs', async (t) => {
  const [root, clock] = [await temporaryDirectory(t), new FakeClock()];
  await mkdir(join(root, 'store'));
  // Opening a FIFO blocks until it has a writer, much like a file whose NFS server is gone.
  const fifo = join(root, 'store/fifo');
  execFileSync('mkfifo', [fifo]);
  const archive = new DirectoryArchive(root, clock);
  for (let attempt = 0; attempt < 8; attempt += 1) {
    const failed = t.throwsAsync(archive.read('store/fifo', 0, 1), { message: /has not responded for 20 s/ });
    await clock.elapse(22_000);
    await failed;
  }
  await t.notThrowsAsync(stat(root));
  closeSync(openSync(fifo, constants.O_WRONLY));
  t.truthy(await until(() => archive.list('').catch(() => null)));
});
