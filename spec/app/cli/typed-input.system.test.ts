/** Commands with options as people type them, and with files as editors save them. */

import { execFile } from 'node:child_process';
import { readFile, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { promisify } from 'node:util';
import test from 'ava';
import { loadPolicies } from '../../../src/counter/policy/reload.ts';
import { formatTokens, TokenReloader } from '../../../src/service/auth/tokens.ts';
import { LAUNCHER } from '../../../testbed/built.ts';
import { quorate } from '../../../testbed/cluster/quorate.ts';
import { createDirectory } from '../../consensus/store/temporary.ts';
import { FakeClock } from '../../fake-clock.ts';
import { serve } from '../../protocols/http/harness.ts';
import { listOf } from '../../service/auth/access.ts';
import { saved } from './notepad.ts';

const directory = await createDirectory();
test.after.always(() => rm(directory, { recursive: true }));

test('a token file may have a byte order mark and CRLF, and one in UTF-16 is told so', async (t) => {
  const { marked, wide } = await saved(
    directory,
    'tokens.json',
    formatTokens(listOf({ shop: { add: ['shop/'] } })),
  );
  (await TokenReloader.start(marked, () => {}, new FakeClock())).close();
  await t.throwsAsync(
    TokenReloader.start(wide, () => {}, new FakeClock()),
    { message: /UTF-16/ },
  );
  t.regex((await quorate('tokens', 'list', '--file', marked)).output, /^shop +- +shop\//m);
  t.regex((await quorate('tokens', 'list', '--file', wide)).errors, /UTF-16/);
});

test('a policy file may have a byte order mark and CRLF, and one in UTF-16 is told so', async (t) => {
  const { clean, marked, wide } = await saved(
    directory,
    'policies.yaml',
    'policies:\n  a:\n    expire: 1h\n    prefix: a/\n',
  );
  t.is((await loadPolicies(marked)).policies.digest, (await loadPolicies(clean)).policies.digest);
  await t.throwsAsync(loadPolicies(wide), { message: /UTF-16/ });
});

test('QUORATE_TOKEN from a file in UTF-16 is told so', async (t) => {
  const { port } = await serve(t);
  const env = { ...process.env, QUORATE_TOKEN: '\ufffd\ufffdquorate_a' };
  const run = promisify(execFile)(process.execPath, [LAUNCHER, 'top', '--node', `127.0.0.1:${port}`], {
    env,
  });
  await t.throwsAsync(run, { message: /UTF-16/ });
});

test('tokens add rejects a pasted prefix, and leaves the file alone', async (t) => {
  const { clean } = await saved(directory, 'few.json', '[]');
  const { code, errors } = await quorate('tokens', 'add', 'shop', '--add', 'api:*', '--file', clean);
  t.is(code, 1);
  t.regex(errors, /wildcard.*Did you mean "api:"\?/);
  t.is(await readFile(clean, 'utf8'), '[]');
});

test('import rejects a pasted prefix, unless a counter in the backup starts with it', async (t) => {
  const { port } = await serve(t);
  const [node, file] = [['--node', `127.0.0.1:${port}`], join(directory, 'backup.ndjson')];
  for (const name of ['api:acme', 'odd*one']) await quorate('add', name, ...node);
  await quorate('export', '--output', file, ...node);
  const check = (prefix: string) =>
    quorate('import', file, '--check', '--prefix', 'api:', '--prefix', prefix);
  t.regex((await check('web:*')).errors, /wildcard/);
  t.like(await check('odd*'), { code: 0 });
});

test('the options of a command take amounts and periods as they are typed', async (t) => {
  const { port } = await serve(t);
  const run = (...args: string[]) => quorate(...args, '--node', `127.0.0.1:${port}`, '--timeout', '1 minute');
  const bounds = [
    '--limit',
    '1_000/Month',
    '--limit',
    '5,000/minute',
    '--rate',
    '2,000/s',
    '--max',
    '10,000',
  ];
  const times = ['--expire', '1 day', '--key', 'k', '--retention', '10 minutes'];
  t.like(await run('add', 'a', '1,000', ...bounds, ...times), { output: '1000\n', code: 0 });
  t.like(await run('quota', 'a', '--limit', '1001/month'), { output: '1\n' });
  t.regex((await run('add', 'a', '1,5')).errors, /Expected an integer/);
  t.regex((await run('ls', 'a*')).errors, /wildcard/);
});
