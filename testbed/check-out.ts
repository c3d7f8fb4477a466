/** Checks out other commits of this repository. */
import { execFileSync, spawnSync } from 'node:child_process';
import { mkdirSync, symlinkSync, writeFileSync } from 'node:fs';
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
  const code = join(parent, 'code');
  provideTemporal(code);
  return code;
}

/** Releases before 4.0 import `Temporal` from a polyfill, which on Node.js 26 only passes on the built-in one. */
function provideTemporal(code: string): void {
  const name = 'temporal-polyfill';
  const directory = join(code, 'node_modules', name);
  mkdirSync(directory, { recursive: true });
  const manifest = { name, version: '0.0.0', type: 'module', exports: './index.js' };
  writeFileSync(join(directory, 'package.json'), JSON.stringify(manifest));
  writeFileSync(join(directory, 'index.js'), 'export const { Temporal } = globalThis;\n');
}
