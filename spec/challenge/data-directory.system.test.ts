import fs, {
  chmod,
  cp,
  lstat,
  mkdir,
  mkdtemp,
  rename,
  rm,
  symlink,
  utimes,
  writeFile,
} from 'node:fs/promises';
import { syncBuiltinESMExports } from 'node:module';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { mock } from 'node:test';
import test, { type ExecutionContext } from 'ava';
import {
  candidateDirectories,
  chooseDirectory,
  extractionKeys,
  STAMP_DIRECTORY,
} from '../../src/app/cli/challenge/data-directory.ts';

const uid = process.getuid?.() ?? 0;

async function temporary(t: ExecutionContext): Promise<string> {
  const directory = await mkdtemp(join(tmpdir(), 'quorate-data-'));
  t.teardown(() => rm(directory, { recursive: true, force: true }));
  return directory;
}

/** Two candidate directories with existing parents, and a write check that fails for those in `failing`. */
async function given(t: ExecutionContext, failing: readonly string[] = []) {
  const directory = await temporary(t);
  const [first, second] = ['first', 'second'].map((name) => join(directory, name));
  if (first === undefined || second === undefined) throw new Error('impossible');
  const attempt = async (path: string) => {
    if (failing.some((name) => path.endsWith(name))) throw new Error('no space left');
  };
  return { first, second, choice: { candidates: [first, second], id: '1', uid, attempt } };
}

test('candidates: the extracted directory first, then fixed paths, then paths that can change between starts', (t) => {
  const environment = { TMPDIR: '/with space', HOME: '/home/me' };
  t.deepEqual(
    candidateDirectories({
      folder: '/x/challenge',
      folderKey: 'f',
      key: 'k',
      uid: 7,
      environment,
      cwd: '/x',
    }),
    [
      '/x/challenge/quorate-7-f',
      '/var/tmp/quorate-7-k',
      '/tmp/quorate-7-k',
      '/with space/quorate-7-k',
      '/home/me/quorate-7-k',
      '/x/quorate-7-k',
    ],
  );
});

test('candidates: duplicates and relative paths are dropped', (t) => {
  const environment = { TMPDIR: '/tmp', HOME: 'me' };
  t.deepEqual(
    candidateDirectories({ folder: '/f', folderKey: 'f', key: 'k', uid: 7, environment, cwd: null }),
    ['/f/quorate-7-f', '/var/tmp/quorate-7-k', '/tmp/quorate-7-k'],
  );
  t.is(
    candidateDirectories({
      folder: '/f',
      folderKey: 'f',
      key: 'k',
      uid: 7,
      environment: { TMPDIR: '' },
      cwd: '/tmp',
    }).length,
    3,
  );
});

test('the first usable candidate is chosen and created with mode 0700', async (t) => {
  const { first, choice } = await given(t);
  t.is(await chooseDirectory(choice), first);
  const { mode, uid: owner } = await lstat(first);
  t.deepEqual([mode & 0o777, owner], [0o700, uid]);
  t.is(await chooseDirectory(choice), first, 'a second start chooses the same one');
});

test('a candidate that cannot hold a store is skipped', async (t) => {
  const { second, choice } = await given(t, ['first']);
  t.is(await chooseDirectory(choice), second);
});

test("a candidate that already has this node's data wins, without a write check", async (t) => {
  const { first, second, choice } = await given(t, ['second']);
  await mkdir(join(second, '1'), { recursive: true });
  t.is(await chooseDirectory(choice), second);
  t.is(await chooseDirectory({ ...choice, id: '2' }), first, "another node's data does not count");
});

test('a candidate that is a symlink, a file or owned by another user is skipped, even if it has data', async (t) => {
  const { first, second, choice } = await given(t);
  await mkdir(join(first, '1'), { recursive: true });
  const other = { ...choice, candidates: [first], uid: uid + 1 };
  const error = await t.throwsAsync(chooseDirectory(other));
  t.regex(error.message, new RegExp(`${first}: expected a directory owned by user ${uid + 1}`));

  await rename(first, join(first, '../target'));
  await symlink(join(first, '../target'), first);
  t.is(await chooseDirectory(choice), second);
  await rm(first);
  await rm(second, { recursive: true });
  await writeFile(first, '');
  t.is(await chooseDirectory(choice), second);
});

test('if no candidate works, the error lists each one with the reason', async (t) => {
  const { first, second, choice } = await given(t, ['second']);
  const gone = join(first, 'gone');
  const error = await t.throwsAsync(chooseDirectory({ ...choice, candidates: [gone, second] }));
  t.true(error.message.includes(`\n  ${gone}: ENOENT`), error.message);
  t.true(error.message.includes(`\n  ${second}: no space left`), error.message);
  t.true(error.message.includes('QUORATE_DATA'));
});

for (const hasStatx of [true, false]) {
  test(`the keys survive chmod and rename, but not a new extraction, ${hasStatx ? 'with' : 'without'} statx`, async (t) => {
    const { stat } = fs;
    // Node.js 26 on Linux 4.4 (`uv__to_stat` in libuv). The ctime follows the mode, so that no clock has to tick.
    if (!hasStatx) {
      mock.method(fs, 'stat', async (path: string) => {
        const found = await stat(path, { bigint: true });
        const ctimeNs = found.ctimeNs + found.mode;
        return { ...found, ctimeNs, birthtimeNs: ctimeNs };
      });
    }
    syncBuiltinESMExports();
    t.teardown(syncBuiltinESMExports);
    t.teardown(() => mock.restoreAll());
    const parent = await temporary(t);
    const keysOf = (name: string) => extractionKeys(join(parent, name), join(parent, name, 'file'));
    await mkdir(join(parent, 'a', STAMP_DIRECTORY), { recursive: true });
    await writeFile(join(parent, 'a/file'), '');
    await utimes(join(parent, 'a', STAMP_DIRECTORY), 1, 1);
    const keys = await keysOf('a');
    for (const name of ['file', STAMP_DIRECTORY, '.']) await chmod(join(parent, 'a', name), 0o700);
    await rename(join(parent, 'a'), join(parent, 'b'));
    t.deepEqual(await keysOf('b'), keys);

    await cp(join(parent, 'b'), join(parent, 'copy'), { recursive: true });
    await utimes(join(parent, 'copy', STAMP_DIRECTORY), 1, 1);
    t.is((await keysOf('copy')).folderKey, keys.folderKey);
    t.not((await keysOf('copy')).key, keys.key);

    await utimes(join(parent, 'b', STAMP_DIRECTORY), 2, 2);
    t.not((await keysOf('b')).folderKey, keys.folderKey);
    t.not((await keysOf('b')).key, keys.key);
  });
}
