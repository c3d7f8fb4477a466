/** Checks out other commits of this repository. */
import { execFileSync, spawnSync } from 'node:child_process';
import { symlinkSync } from 'node:fs';
import { join } from 'node:path';

const root = join(import.meta.dirname, '..');

export const RELEASE_2_1_0 = '7d81d8b37928f0bc542e642f6bcbfe368bb78eed';

export function hasCommit(commit: string): boolean {
  return spawnSync('git', ['cat-file', '-e', `${commit}^{commit}`], { cwd: root }).status === 0;
}

/** Extracts `commit` into a new directory under `parent` and returns its path. It shares this checkout's node_modules. */
export function checkOut(commit: string, parent: string): string {
  const command = 'git archive --prefix code/ "$1" | tar -x -C "$2"';
  execFileSync('sh', ['-c', command, 'sh', commit, parent], { cwd: root });
  // Link one level up, so that the checkout gets its own compile cache in code/node_modules.
  symlinkSync(join(root, 'node_modules'), join(parent, 'node_modules'));
  return join(parent, 'code');
}
