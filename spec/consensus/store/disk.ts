import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import type { ExecutionContext } from 'ava';

const execute = promisify(execFile);

/**
 * Mounts a tmpfs on `directory` until the test ends. If this user cannot mount one, it passes the test and returns false.
 * `options` are those of tmpfs(5), such as `size=24m`.
 */
export async function mountDisk(t: ExecutionContext, directory: string, options: string): Promise<boolean> {
  try {
    await execute('mount', ['-t', 'tmpfs', '-o', options, 'none', directory]);
  } catch (error) {
    t.log('SKIPPED: mounting a disk requires root', String(error));
    t.pass();
    return false;
  }
  // LMDB doesn't set close-on-exec on its data file (see mdb_env_get_fd in lmdb.h). A process that another test
  // starts while a store is open therefore keeps the disk busy, and only a lazy unmount succeeds.
  t.teardown(async () => {
    await execute('umount', ['--lazy', directory]);
  });
  return true;
}

export async function resizeDisk(directory: string, size: string): Promise<void> {
  await execute('mount', ['-o', `remount,size=${size}`, directory]);
}
