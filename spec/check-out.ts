/** The code of other commits, from the history of this repository. */
import { execFileSync, spawnSync } from 'node:child_process';
import { symlinkSync } from 'node:fs';
import { join } from 'node:path';

const root = join(import.meta.dirname, '..');

export function hasCommit(commit: string): boolean {
  return spawnSync('git', ['cat-file', '-e', `${commit}^{commit}`], { cwd: root }).status === 0;
}

/** Puts the files of `commit` into a new directory in `parent`, and returns it. They use the packages of this code. */
export function checkOut(commit: string, parent: string): string {
  const command = 'git archive --prefix code/ "$1" | tar -x -C "$2"';
  execFileSync('sh', ['-c', command, 'sh', commit, parent], { cwd: root });
  // One level up, so that the code has a cache of its own in code/node_modules.
  symlinkSync(join(root, 'node_modules'), join(parent, 'node_modules'));
  return join(parent, 'code');
}
