/**
 * `npm run test:from-git`: installs the last commit with `npm install git+file://…`, and as the tarball of `npm pack` in a fresh
 * clone. Each package must then run a cluster and count, after the clone is gone. It downloads the dependencies.
 */
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { existsSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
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

/** Far less than a copy of Node.js would take. */
const MAX_MEGABYTES = 40;

const directory = mkdtempSync(join(tmpdir(), 'quorate-from-git-'));
const clone = join(directory, 'clone');

async function run(cwd: string, program: string, ...args: readonly string[]): Promise<string> {
  const env = { ...USER_ENV, npm_config_prefer_offline: 'true', npm_config_audit: 'false' };
  return (await promisify(execFile)(program, args, { cwd, env, timeout: 900_000 })).stdout.trim();
}

/** Returns a new project that has installed `source`. */
async function install(name: string, source: string): Promise<string> {
  const project = join(directory, name);
  mkdirSync(project);
  writeFileSync(join(project, 'package.json'), '{ "private": true }');
  writeFileSync(join(project, 'app.mjs'), APPLICATION);
  await run(project, 'npm', 'install', source);
  return project;
}

async function installPacked(): Promise<string> {
  const project = await install('packed', join(clone, await run(clone, 'npm', 'pack')));
  rmSync(join(clone, 'dist'), { recursive: true });
  await run(clone, 'npm', 'install');
  assert(!existsSync(join(clone, 'dist')), 'installing the dependencies must not build the package');
  assert(!existsSync(join(clone, 'node_modules/.bin/node')), 'no dependency may bring its own Node.js');
  return project;
}

try {
  await run(directory, 'git', 'clone', join(import.meta.dirname, '../..'), clone);
  const installs = [install('from-git', `git+file://${clone}`), installPacked()];
  // If one fails, the other must end before its directory is deleted.
  await Promise.allSettled(installs);
  const projects = await Promise.all(installs);
  rmSync(clone, { recursive: true });

  for (const project of projects) {
    assert.equal(await run(project, 'node', 'app.mjs'), '7');
    const [megabytes] = (await run(project, 'du', '-sm', 'node_modules')).split('\t');
    assert(Number(megabytes) < MAX_MEGABYTES, `${project} has installed ${megabytes} MB`);
    console.log(`ok ${project}: ${megabytes} MB`);
  }
} finally {
  rmSync(directory, { recursive: true, force: true });
}
