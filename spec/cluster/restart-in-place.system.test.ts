import { execFile } from 'node:child_process';
import { join } from 'node:path';
import { promisify } from 'node:util';
import test, { type ExecutionContext } from 'ava';
import { SOURCE_LAUNCHER } from '../../testbed/built.ts';
import { temporaryDirectory } from '../consensus/store/temporary.ts';

/** How often Node.js starts for a node of the checkout. The node exits right after loading, because it lacks its policy file. */
async function startsOf(t: ExecutionContext, cache?: string, flags: string[] = []): Promise<number> {
  const data = await temporaryDirectory(t);
  const node = [SOURCE_LAUNCHER, 'start', '1', '--data', data, '--policies', join(data, 'missing.yaml')];
  const { stderr } = await promisify(execFile)(
    process.execPath,
    [`--env-file-if-exists=${join(data, 'marker')}`, ...flags, ...node],
    { env: { ...process.env, NODE_COMPILE_CACHE: cache ?? data } },
  ).catch((error: { stderr: string }) => error);
  t.regex(stderr, /missing\.yaml/);
  return stderr.split('marker not found').length - 1;
}

test('a node starts over once it has filled the compile cache', async (t) => {
  t.is(await startsOf(t), 2);
});

test('a node that cannot write a compile cache does not start over', async (t) => {
  t.is(await startsOf(t, '/dev/null/cache'), 1);
});

test('a node with a preloaded module does not start over', async (t) => {
  t.is(await startsOf(t, undefined, ['-r', 'node:os']), 1);
});
