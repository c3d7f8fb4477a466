import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { chmod, mkdir, open, stat, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { Readable } from 'node:stream';
import test from 'ava';
import { DirectoryArchive } from '../../../src/service/backup/archive/directory.ts';
import { TraceFile } from '../../../src/service/trace/file.ts';
import { LAUNCHER } from '../../../testbed/built.ts';
import { quorate } from '../../../testbed/cluster/quorate.ts';
import { temporaryDirectory } from '../../consensus/store/temporary.ts';
import { serve } from '../../protocols/http/harness.ts';

// The commands inherit it.
process.umask(0o002);

const modeOf = async (file: string) => ((await stat(file)).mode & 0o777).toString(8);

for (const command of [['export'], ['usage', '--prefix', 'api:']])
  test(`the file of quorate ${command[0]} is private, whether it is new, replaced or redirected to`, async (t) => {
    const args = [...command, '--node', `127.0.0.1:${(await serve(t)).port}`];
    const file = join(await temporaryDirectory(t), 'output');
    for (const _ of ['new', 'replaced']) {
      t.like(await quorate(...args, '--output', file), { code: 0 });
      t.is(await modeOf(file), '600');
      await chmod(file, 0o644);
    }
    for (const [flags, mode] of [
      ['a', '644'],
      ['w', '600'],
    ]) {
      const output = await open(file, flags);
      await once(
        spawn(process.execPath, [LAUNCHER, ...args], { stdio: ['ignore', output.fd, 'ignore'] }),
        'close',
      );
      await output.close();
      t.is(await modeOf(file), mode as string);
    }
  });

test('a trace is private, even if its file exists', async (t) => {
  const file = join(await temporaryDirectory(t), 'trace');
  for (const _ of ['new', 'existing']) {
    new TraceFile({ file, incarnation: 1, sample: 1, failed: () => t.fail() }).close();
    t.is(await modeOf(file), '600');
    await chmod(file, 0o644);
  }
});

test('the backups in a directory are private, unless it was given to a group', async (t) => {
  const root = await temporaryDirectory(t);
  const archive = new DirectoryArchive(root);
  t.teardown(() => archive.close());
  const modeAfterPut = async (name: string) => {
    await archive.put(`store/chain/${name}`, Readable.from([Buffer.from('content')]));
    return modeOf(join(root, 'store/chain', name));
  };
  await chmod(root, 0o775);
  await archive.prepare();
  await mkdir(join(root, 'store'));
  await writeFile(join(root, 'store/upload.part'), 'left by a crash');
  t.is(await modeAfterPut('first'), '600');
  t.is(await modeAfterPut('second'), '600');
  await chmod(root, 0o2770);
  t.is(await modeAfterPut('third'), '660');
});
