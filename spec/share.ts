/**
 * What only `npm run test:full` runs is divided into shares, and each CI run adds one of them to its tests, so that
 * none of those tests goes stale unnoticed. Run as a program, this file prints the share of the current commit.
 */
import { spawnSync } from 'node:child_process';
import { createHash, hash } from 'node:crypto';
import { existsSync, globSync, readFileSync } from 'node:fs';
import { join } from 'node:path';

/**
 * Raise it if a share adds more than about two minutes to CI. Keep it prime: some simulations cycle through their
 * scenarios by seed, and a share should get all of them.
 */
export const SHARES = 41;

/** The share, from 1 to `SHARES`, that a name or a seed belongs to. Seeds are dealt out in turn. */
export function shareOf(key: string | number): number {
  return ((typeof key === 'number' ? key : hash('sha256', key, 'buffer').readUInt32BE()) % SHARES) + 1;
}

/** Parses the value of QUORATE_SHARE. Throws if it isn't a share, because a typo would silently skip the tests. */
export function parseShare(text: string | undefined): number | null {
  if (text === undefined || text === '') return null;
  if (/^[1-9]\d*$/.test(text) && Number(text) <= SHARES) return Number(text);
  throw new RangeError(`QUORATE_SHARE must be an integer from 1 to ${SHARES}, but is "${text}"`);
}

/** The share of the commit that is checked out in `root`. Without a repository, the code stands in for the commit. */
export function shareOfCheckout(root: string): number {
  // Git would otherwise find the repository of a parent directory, whose commit says nothing about this code.
  if (existsSync(join(root, '.git'))) {
    const { status, stdout } = spawnSync('git', ['rev-parse', 'HEAD'], { cwd: root, encoding: 'utf8' });
    if (status === 0) return shareOf(stdout.trim());
  }
  const digest = createHash('sha256');
  for (const file of globSync('{clients/js/src,spec,src,testbed}/**/*.ts', { cwd: root }).sort())
    digest.update(readFileSync(join(root, file)));
  return shareOf(digest.digest('hex'));
}

if (import.meta.main)
  console.log(parseShare(process.env.QUORATE_SHARE) ?? shareOfCheckout(join(import.meta.dirname, '..')));
