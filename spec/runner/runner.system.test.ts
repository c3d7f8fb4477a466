import { execFile } from 'node:child_process';
import test from 'ava';
import { filesOf, filesOfKind, filesSharingCluster, kindOf } from './kinds.ts';

/** Runs the samples as `npm test` would. */
function run(QUORATE_SEED: string): Promise<{ code: unknown; output: string }> {
  const args = ['spec/runner/main.ts', 'quick', '--config', 'spec/runner/samples/ava.config.mjs'];
  const env = { PATH: process.env.PATH, QUORATE_SEED };
  return new Promise((resolve) =>
    execFile(process.execPath, args, { env }, (error, output) => resolve({ code: error?.code ?? 0, output })),
  );
}

const [usual, again, other, mistyped] = await Promise.all([run(''), run('1'), run('2'), run('two')]);
const drawn = ({ output }: typeof usual) => /drew (\S+) and (\S+)/.exec(output)?.slice(1) ?? [];

test('a run ends with its failures and a summary, and leaves out the tests that passed', (t) => {
  t.is(usual.code, 1);
  t.regex(usual.output, /7 tests failed\s+2 passed in \d+ s\n$/);
  t.notRegex(usual.output, /first|second|only shown on failure/);
});

test('the seed decides what fast-check and Math.random draw, and is 1 by default', (t) => {
  t.deepEqual(drawn(usual), drawn(again));
  for (const at of [0, 1]) t.not(drawn(usual)[at], drawn(other)[at]);
});

test('every failure says how to repeat it, even if an assertion hides the report of fast-check', (t) => {
  t.is(other.output.split('To repeat: QUORATE_SEED=2 npx ava spec/runner/samples/rules.ts').length - 1, 7);
});

test('a seed that is no number is rejected', (t) => {
  t.is(mistyped.code, 1);
  t.regex(mistyped.output, /QUORATE_SEED must be an integer from 1 to 999999999, but is "two"/);
});

test('a test without a process fails if it uses real time, and names the line', (t) => {
  for (const name of [
    'Date.now',
    'new Date',
    'performance.now',
    'AbortSignal.timeout',
    'setInterval',
    'setTimeout',
  ])
    t.regex(usual.output, new RegExp(`${name} in spec/runner/samples/rules.ts:\\d+`));
});

test('CI runs every test file exactly once', (t) => {
  const files = [
    ...filesOfKind('unit'),
    ...filesOf('quick'),
    ...filesOf('extended'),
    ...filesSharingCluster(),
  ].filter((file) => file.endsWith('.test.ts'));
  t.deepEqual(files.sort(), filesOfKind('unit', 'solo', 'slow', 'system'));
  t.deepEqual(['a.test.ts', 'slow.test.ts', 'a.slow.test.ts'].map(kindOf), ['unit', 'unit', 'slow']);
});
