/** The core stands alone: it compiles, and passes its simulation, in a copy that has none of the layers above it. */
import { execFile } from 'node:child_process';
import { cpSync, mkdtempSync, rmSync, symlinkSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import test from 'ava';
import { PLAIN_MUTANTS } from '../mutants/table.ts';

const root = join(import.meta.dirname, '../..');
const copy = mkdtempSync(join(tmpdir(), 'quorate-core-'));
test.after.always(() => rmSync(copy, { recursive: true }));

for (const path of [
  'src/base',
  'src/consensus',
  'spec',
  'testbed',
  'package.json',
  'tsconfig.json',
  'tsconfig.consensus.json',
])
  cpSync(join(root, path), join(copy, path), { recursive: true });
for (const path of ['app', 'protocols', 'service', 'counter', 'simulation/counter'])
  rmSync(join(copy, 'spec', path), { recursive: true });
symlinkSync(join(root, 'node_modules'), join(copy, 'node_modules'));

/** Resolves with the output of a program that succeeds, and otherwise rejects with it. */
async function run(...args: string[]): Promise<string> {
  const { stdout } = await promisify(execFile)(process.execPath, args, { cwd: copy }).catch((error) => {
    throw new Error(`${error.message}\n${error.stdout}`);
  });
  return stdout;
}

test('it compiles', async (t) => {
  t.is(await run('node_modules/.bin/tsc', '--project', 'tsconfig.consensus.json'), '');
});

test('it passes 200 seeds with a state machine that only adds', async (t) => {
  t.regex(await run('spec/simulation/main.ts', '--plain', '--seeds', '200'), /^200 runs, .* no violation$/m);
});

test('that simulation catches bugs in the protocol', async (t) => {
  const output = await run('spec/mutants/main.ts', '--only', 'plain: ', '--most', '200');
  t.true(PLAIN_MUTANTS.length >= 5);
  t.true(output.endsWith(`\n${PLAIN_MUTANTS.length} mutants, 0 survived\n`), output);
});
