import { execFile } from 'node:child_process';
import { globSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import test from 'ava';

/** Runs the tests in needs/sample.ts, and returns the exit code and one line for each. */
function run(CI: string): Promise<[code: unknown, ...results: string[]]> {
  const ava = join(import.meta.dirname, '../node_modules/ava/entrypoints/cli.js');
  const env = { PATH: process.env.PATH, CI };
  const args = [ava, '--tap', '--config', join(import.meta.dirname, 'needs/ava.config.mjs')];
  return new Promise((resolve) =>
    execFile(process.execPath, args, { env }, (error, output) =>
      resolve([
        error?.code ?? 0,
        ...(output.match(/^(not )?ok .*/gm) ?? []).map((line) => line.replace(/ \d+ -/, '')).sort(),
      ]),
    ),
  );
}

test('under CI, a test fails if it lacks anything that CI is meant to provide', async (t) => {
  t.deepEqual(await run('true'), [
    1,
    'not ok missing (needs no-such-program)',
    'ok left out (needs Valkey) # SKIP',
    'ok present',
  ]);
});

test('elsewhere, it is skipped, and says what it needs', async (t) => {
  t.deepEqual(await run(''), [
    0,
    'ok left out (needs Valkey) # SKIP',
    'ok missing (needs no-such-program) # SKIP',
    'ok present',
  ]);
});

test('no test skips or excuses itself in any other way', (t) => {
  const files = globSync('**/*.ts', { cwd: import.meta.dirname }).filter((file) =>
    /\btest\.skip\b|\bt\.pass\(['`]/.test(readFileSync(join(import.meta.dirname, file), 'utf8')),
  );
  t.deepEqual(files.sort(), ['extent.ts', 'needs.ts']);
});
