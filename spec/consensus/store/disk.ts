import { execFile, execFileSync } from 'node:child_process';
import { mkdirSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import test, { type ExecutionContext } from 'ava';
import { type Needs, needing, succeeds } from '../../needs.ts';

const execute = promisify(execFile);

type FileSystem = 'tmpfs' | 'ramfs' | 'ext4';

/** The arguments of `sh` that mount a new, empty file system. An ext4 lives in the file `image`. */
export function mountScript(type: FileSystem, directory: string, image: string): string[] {
  const script =
    type === 'ext4'
      ? 'mkfs.ext4 -q -b 4096 "$2" 300M && mount -t ext4 -o loop "$2" "$1"'
      : 'mount -t "$0" none "$1"';
  return ['-c', script, type, directory, image];
}

/** Tries it, because even root may not be allowed to mount, as in a container. */
export function mounting(type: FileSystem): Needs {
  const parent = mkdtempSync(join(tmpdir(), 'quorate-mount-'));
  const disk = join(parent, 'disk');
  mkdirSync(disk);
  const canMount = succeeds('sh', ...mountScript(type, disk, join(parent, 'image')));
  if (canMount) execFileSync('umount', ['--lazy', disk]);
  rmSync(parent, { recursive: true });
  return { [`the right to mount ${type}`]: canMount };
}

/** Declares a test that calls `mountDisk`. */
export const diskTest = needing(mounting('tmpfs'), test);

/** Mounts a tmpfs on `directory` until the test ends. `options` are those of tmpfs(5), such as `size=24m`. */
export async function mountDisk(t: ExecutionContext, directory: string, options: string): Promise<void> {
  await execute('mount', ['-t', 'tmpfs', '-o', options, 'none', directory]);
  // LMDB doesn't set close-on-exec on its data file (see mdb_env_get_fd in lmdb.h). A process that another test
  // starts while a store is open therefore keeps the disk busy, and only a lazy unmount succeeds.
  t.teardown(async () => {
    await execute('umount', ['--lazy', directory]);
  });
}

export async function resizeDisk(directory: string, size: string): Promise<void> {
  await execute('mount', ['-o', `remount,size=${size}`, directory]);
}
