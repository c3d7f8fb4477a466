import { mkdir, mkdtemp, rename, rm, symlink, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test, { type ExecutionContext } from 'ava';
import type { Log } from '../../../src/base/observe/log.ts';
import { formatTokens, hashOf, TokenReloader } from '../../../src/service/auth/tokens.ts';
import { FakeClock } from '../../fake-clock.ts';
import { until } from '../../until.ts';

async function directory(t: ExecutionContext): Promise<string> {
  const path = await mkdtemp(join(tmpdir(), 'quorate-tokens-'));
  t.teardown(() => rm(path, { recursive: true }));
  return path;
}

const text = (...names: string[]) =>
  formatTokens(names.map((name) => ({ name, sha256: hashOf(name), read: ['*'], add: [], admin: false })));

/** Watches the token file and collects its log events. */
async function follow(t: ExecutionContext, file: string) {
  const events: string[] = [];
  const clock = new FakeClock();
  const log: Log = (level, event, fields) =>
    events.push(`${level} ${event} ${fields?.tokens ?? fields?.reason}`);
  const reloader = await TokenReloader.start(file, log, clock);
  t.teardown(() => reloader.close());
  /** The one line that the next two checks of the file log. */
  const next = async () => {
    for (const _ of [1, 2]) {
      clock.advance(1_000);
      await until(() => clock.pending.length > 0);
    }
    t.is(events.length, 1);
    return events.pop() ?? '';
  };
  return { next, knows: (name: string) => reloader.tokens.authenticate(name, null) !== null };
}

test('a node does not start if its token file is missing or invalid', async (t) => {
  const file = join(await directory(t), 'tokens.json');
  const start = () => TokenReloader.start(file, () => {}, new FakeClock());
  t.regex((await t.throwsAsync(start))?.message ?? '', /^cannot read the tokens in .*tokens\.json/);
  await writeFile(file, '[{}]');
  t.regex((await t.throwsAsync(start))?.message ?? '', /^cannot use the tokens in .*tokens\.json/);
  await t.throwsAsync(TokenReloader.start(join(file, '..'), () => {}, new FakeClock()));
});

test('the token file is reloaded when it changes, and an invalid one is ignored', async (t) => {
  const file = join(await directory(t), 'tokens.json');
  await writeFile(file, text('a'));
  const { next, knows } = await follow(t, file);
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
  // The same error is logged once, but a different one is logged again.
  t.regex(await next(), /^error tokens not read cannot read the tokens in .*: ENOENT/);
  t.true(knows('b'));

  await writeFile(`${file}.new`, text('b', 'c'));
  await rename(`${file}.new`, file);
  t.is(await next(), 'info tokens read 2');
  // A successful reload is logged only once.
  await writeFile(`${file}.new`, text('d'));
  await rename(`${file}.new`, file);
  t.is(await next(), 'info tokens read 1');
});

test('the token file is reloaded each time Kubernetes swaps its directory symlink', async (t) => {
  const volume = await directory(t);
  const exchange = async (version: string, content: string) => {
    await mkdir(join(volume, version));
    await writeFile(join(volume, version, 'tokens.json'), content);
    await symlink(version, join(volume, '..data_tmp'));
    await rename(join(volume, '..data_tmp'), join(volume, '..data'));
  };
  await exchange('..1', text('a'));
  await symlink('..data/tokens.json', join(volume, 'tokens.json'));
  const { next, knows } = await follow(t, join(volume, 'tokens.json'));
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
