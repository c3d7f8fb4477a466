/**
 * `npm run test:from-git`: installs the last commit with `npm install git+file://…`, and as the tarball of `npm pack` in a fresh
 * clone. Each package must then run a cluster and count, after the clone is gone. It downloads the dependencies.
 */
import assert from 'node:assert/strict';
import { execFileSync, type StdioOptions } from 'node:child_process';
import { existsSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { USER_ENV } from './environment.ts';

const APPLICATION = `
  import { execFile } from 'node:child_process';
  import { promisify } from 'node:util';
  import { Quorate } from 'quorate';
  import { startNode } from 'quorate/server';

  const server = await startNode({ nodes: 3 });
  try {
    await new Quorate({ nodes: server.urls, timeout: 60_000 }).add('apples', 5);
    const quorate = (...args) => promisify(execFile)('node_modules/.bin/quorate', [...args, '--node', server.urls[1]]);
    await quorate('add', 'apples', '2');
    console.log((await quorate('get', 'apples')).stdout);
  } finally {
    await server.stop();
  }`;

const directory = mkdtempSync(join(tmpdir(), 'quorate-from-git-'));
const clone = join(directory, 'clone');

function run(cwd: string, program: string, ...args: readonly string[]): string {
  const env = { ...USER_ENV, npm_config_prefer_offline: 'true', npm_config_audit: 'false' };
  const stdio: StdioOptions = ['ignore', 'pipe', 'inherit'];
  return execFileSync(program, args, { cwd, env, stdio, encoding: 'utf8', timeout: 900_000 }).trim();
}

/** Returns a new project that has installed `source`. */
function install(name: string, source: string): string {
  const project = join(directory, name);
  mkdirSync(project);
  writeFileSync(join(project, 'package.json'), '{ "private": true }');
  writeFileSync(join(project, 'app.mjs'), APPLICATION);
  run(project, 'npm', 'install', source);
  return project;
}

try {
  run(
    directory,
    'git',
    '-c',
    'advice.detachedHead=false',
    'clone',
    '--quiet',
    join(import.meta.dirname, '../..'),
    clone,
  );
  const fromGit = install('from-git', `git+file://${clone}`);
  const packed = install('packed', join(clone, run(clone, 'npm', 'pack')));

  rmSync(join(clone, 'dist'), { recursive: true });
  run(clone, 'npm', 'install');
  assert(!existsSync(join(clone, 'dist')), 'installing the dependencies must not build the package');
  rmSync(clone, { recursive: true });

  for (const project of [fromGit, packed]) {
    assert.equal(run(project, 'node', 'app.mjs'), '7');
    console.log(`ok ${project}`);
  }
} finally {
  rmSync(directory, { recursive: true, force: true });
}
