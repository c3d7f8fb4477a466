import { mkdir, mkdtemp, rename, rm, symlink, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test, { type ExecutionContext } from 'ava';
import { formatTokens, hashOf, TokenReloader } from '../../src/auth/tokens.ts';

async function directory(t: ExecutionContext): Promise<string> {
  const path = await mkdtemp(join(tmpdir(), 'quorate-tokens-'));
  t.teardown(() => rm(path, { recursive: true }));
  return path;
}

const text = (...names: string[]) =>
  formatTokens(names.map((name) => ({ name, sha256: hashOf(name), read: ['*'], add: [], admin: false })));

/** Follows the file, and has each event of the log. */
async function follow(t: ExecutionContext, file: string) {
  const events: string[] = [];
  let told = () => {};
  const reloader = await TokenReloader.start(
    file,
    (level, event, fields) => {
      events.push(`${level} ${event} ${fields?.tokens ?? fields?.reason}`);
      told();
    },
    1,
  );
  // The reloader's own timer doesn't keep the process alive.
  const keepAlive = setInterval(() => {}, 60_000);
  t.teardown(() => {
    clearInterval(keepAlive);
    reloader.close();
  });
  const next = async () => {
    if (events.length === 0) await new Promise<void>((resolve) => (told = resolve));
    return events.shift() ?? '';
  };
  return { next, events, knows: (name: string) => reloader.tokens.clientWith(name, null) !== null };
}

test('a node without a file that it can use does not start', async (t) => {
  const file = join(await directory(t), 'tokens.json');
  const start = () => TokenReloader.start(file, () => {});
  t.regex((await t.throwsAsync(start))?.message ?? '', /^cannot read the tokens in .*tokens\.json/);
  await writeFile(file, '[{}]');
  t.regex((await t.throwsAsync(start))?.message ?? '', /^cannot use the tokens in .*tokens\.json/);
  await t.throwsAsync(TokenReloader.start(join(file, '..'), () => {}));
});

test('the file is read again when it changes, and a broken one changes nothing', async (t) => {
  const file = join(await directory(t), 'tokens.json');
  await writeFile(file, text('a'));
  const { next, events, knows } = await follow(t, file);
  t.true(knows('a'));

  await writeFile(`${file}.new`, text('b', 'c'));
  await rename(`${file}.new`, file);
  t.is(await next(), 'info tokens read 2');
  t.deepEqual([knows('a'), knows('b')], [false, true]);

  await writeFile(`${file}.new`, '[{"name": "b"}]');
  await rename(`${file}.new`, file);
  t.regex(await next(), /^error tokens not read cannot use the tokens in .*: token 1 \("b"\): sha256: /);
  t.true(knows('b'));

  await rm(file);
  // The same fault is told once, another one again.
  t.regex(await next(), /^error tokens not read cannot read the tokens in .*: ENOENT/);
  t.deepEqual(events, []);
  t.true(knows('b'));

  await writeFile(`${file}.new`, text('b', 'c'));
  await rename(`${file}.new`, file);
  t.is(await next(), 'info tokens read 2');
  // It is told once.
  await writeFile(`${file}.new`, text('d'));
  await rename(`${file}.new`, file);
  t.is(await next(), 'info tokens read 1');
});

test('Kubernetes exchanges a link of a directory, each time', async (t) => {
  const place = await directory(t);
  const exchange = async (version: string, content: string) => {
    await mkdir(join(place, version));
    await writeFile(join(place, version, 'tokens.json'), content);
    await symlink(version, join(place, '..data_tmp'));
    await rename(join(place, '..data_tmp'), join(place, '..data'));
  };
  await exchange('..1', text('a'));
  await symlink('..data/tokens.json', join(place, 'tokens.json'));
  const { next, knows } = await follow(t, join(place, 'tokens.json'));
  for (const [version, name] of [
    ['..2', 'b'],
    ['..3', 'c'],
  ] as const) {
    await exchange(version, text(name));
    t.is(await next(), 'info tokens read 1');
    t.true(knows(name));
  }
  t.false(knows('a'));
});
