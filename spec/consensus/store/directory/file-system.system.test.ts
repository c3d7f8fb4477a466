import { readdir } from 'node:fs/promises';
import test from 'ava';
import { checkFileSystem } from '../../../../src/consensus/store/directory/data-directory.ts';
import { diskTest, mountDisk } from '../disk.ts';
import { temporaryDirectory } from '../temporary.ts';

test('checkFileSystem accepts a usable directory and leaves no files behind', async (t) => {
  const directory = await temporaryDirectory(t);
  await t.notThrowsAsync(checkFileSystem(directory));
  t.deepEqual(await readdir(directory), []);
});

test('checkFileSystem rejects a missing directory', async (t) => {
  const directory = await temporaryDirectory(t);
  await t.throwsAsync(checkFileSystem(`${directory}/gone`), { code: 'ENOENT' });
});

diskTest('checkFileSystem rejects a full disk and leaves no files behind', async (t) => {
  const directory = await temporaryDirectory(t);
  await mountDisk(t, directory, 'size=64k');
  await t.throwsAsync(checkFileSystem(directory), {
    message: /expected at least 16777216 bytes of free space/,
  });
  t.deepEqual(await readdir(directory), []);
});
