import { execFile } from 'node:child_process';
import { readdir } from 'node:fs/promises';
import { promisify } from 'node:util';
import test from 'ava';
import { checkFileSystem } from '../../src/store/data-directory.ts';
import { temporaryDirectory } from './temporary.ts';

const execute = promisify(execFile);

test('checkFileSystem accepts a usable directory and leaves no files behind', async (t) => {
  const directory = await temporaryDirectory(t);
  await t.notThrowsAsync(checkFileSystem(directory));
  t.deepEqual(await readdir(directory), []);
});

test('checkFileSystem rejects a missing directory', async (t) => {
  const directory = await temporaryDirectory(t);
  await t.throwsAsync(checkFileSystem(`${directory}/gone`), { code: 'ENOENT' });
});

test('checkFileSystem rejects a full disk and leaves no files behind', async (t) => {
  const directory = await temporaryDirectory(t);
  try {
    await execute('mount', ['-t', 'tmpfs', '-o', 'size=64k', 'none', directory]);
  } catch (error) {
    t.log('SKIPPED: mounting a disk requires root', String(error));
    t.pass();
    return;
  }
  try {
    await t.throwsAsync(checkFileSystem(directory), {
      message: /expected at least 16777216 bytes of free space/,
    });
    t.deepEqual(await readdir(directory), []);
  } finally {
    await execute('umount', [directory]);
  }
});
