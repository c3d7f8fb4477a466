import { execFile } from 'node:child_process';
import { mkdir, open, readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { promisify } from 'node:util';
import type { ExecutionContext } from 'ava';
import { mountScript } from './disk.ts';
import { temporaryDirectory } from './temporary.ts';

const execute = promisify(execFile);

/** The test needs `mounting(type)`. `rot` changes a file's first copy of a text on the disk, and the kernel's cache doesn't notice. */
export async function mountedDisk(t: ExecutionContext, type: 'ext4' | 'ramfs') {
  const parent = await temporaryDirectory(t);
  const [image, disk] = [join(parent, 'image'), join(parent, 'disk')];
  await mkdir(disk);
  await execute('sh', mountScript(type, disk, image));
  // See `mountDisk`.
  t.teardown(async () => void (await execute('umount', ['--lazy', disk])));
  const rot = async (file: string, text: string) => {
    // This moves the file's block map from the file system's own journal to where debugfs looks for it.
    // One shell does both, because this process blocks if it writes to LMDB's lock file while the disk is frozen.
    await execute('sh', ['-c', 'fsfreeze --freeze "$0" && fsfreeze --unfreeze "$0"', disk]);
    const offset = (await readFile(file)).indexOf(text);
    const { stdout } = await execute('debugfs', [
      '-R',
      `bmap ${file.slice(disk.length)} ${offset >> 12}`,
      image,
    ]);
    const handle = await open(image, 'r+');
    await handle.write('?', Number(stdout) * 4_096 + (offset % 4_096));
    await handle.close();
    t.true((await readFile(file)).includes(text), 'the page cache hides the damage');
  };
  return { directory: join(disk, 'data'), rot };
}
