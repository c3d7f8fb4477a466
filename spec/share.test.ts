import { execFileSync } from 'node:child_process';
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test, { type ExecutionContext } from 'ava';
import { parseShare, SHARES, shareOf, shareOfCheckout } from './share.ts';

const ALL = Array.from({ length: SHARES }, (_, at) => at + 1);

function checkout(t: ExecutionContext): string {
  const root = mkdtempSync(join(tmpdir(), 'quorate-share-'));
  t.teardown(() => rmSync(root, { recursive: true }));
  mkdirSync(join(root, 'src'));
  return root;
}

test('consecutive seeds are spread evenly, and names reach every share', (t) => {
  const reached = (keys: readonly (string | number)[]) =>
    [...new Set(keys.map(shareOf))].sort((a, b) => a - b);
  t.deepEqual(reached(ALL.map((at) => 100 + at)), ALL);
  t.deepEqual(reached(Array.from({ length: 20 * SHARES }, (_, at) => `test ${at}`)), ALL);
});

test('QUORATE_SHARE must name a share', (t) => {
  t.deepEqual([undefined, '', '1', `${SHARES}`].map(parseShare), [null, null, 1, SHARES]);
  for (const text of ['0', `${SHARES + 1}`, '-1', '1.5', 'all'])
    t.throws(() => parseShare(text), { instanceOf: RangeError }, text);
});

test('in a repository, the commit chooses the share', (t) => {
  const root = checkout(t);
  // Ignore the developer's settings, and the repository of a hook that runs the tests.
  const env = { PATH: process.env.PATH };
  const git = (...args: string[]) =>
    execFileSync('git', ['-c', 'user.name=a', '-c', 'user.email=a@example.com', ...args], {
      cwd: root,
      env,
      encoding: 'utf8',
    });
  git('init', '--quiet', '--initial-branch=main');
  for (const message of ['one', 'two', 'three']) {
    git('commit', '--allow-empty', '--message', message);
    t.is(shareOfCheckout(root), shareOf(git('rev-parse', 'HEAD').trim()));
  }
});

test('without a repository, the code chooses the share, wherever it is', (t) => {
  const sharesIn = (root: string) =>
    ALL.map((version) => {
      writeFileSync(join(root, 'src/main.ts'), `// Version ${version}`);
      return shareOfCheckout(root);
    });
  const shares = sharesIn(checkout(t));
  t.deepEqual(sharesIn(checkout(t)), shares);
  t.true(new Set(shares).size > SHARES / 2);
});
