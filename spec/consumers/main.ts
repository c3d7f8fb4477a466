/**
 * `npm run test:consumers`: installs the tarballs in dist/release into fresh projects, and uses them with common tools, which
 * it downloads. Arguments select parts: `lint`, `managers` or `tools`.
 */
import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import {
  cpSync,
  globSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  realpathSync,
  rmSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { USER_ENV } from './environment.ts';

const TEST_TOOLS = ['vitest@5', 'jest@30', 'esbuild@0.28', 'typescript@7'];
const MANAGERS = ['pnpm@12', 'yarn@1'];
const LINTERS = ['publint@0.3', '@arethetypeswrong/cli@0.18'];

const TYPED = `
  import { Quorate } from 'quorate';
  import { type Server, startNode } from 'quorate/server';
  import type * as client from 'quorate-client';

  export async function main(app: (quorate: client.Quorate) => void) {
    await using server: Server = await startNode({ nodes: 3 });
    const quorate = new Quorate({ nodes: server.urls });
    app(quorate);
    // @ts-expect-error
    await startNode({ nodes: '3' });
    // @ts-expect-error
    await quorate.add('a', 1, { limits: [{ max: 1, window: 'monht' }] });
  }`;

const root = join(import.meta.dirname, '../..');
const [server, client] = ['quorate-[0-9]*.tgz', 'quorate-client-*.tgz'].map(
  (name) => globSync(join(root, 'dist/release', name))[0] ?? assert.fail('run `npm run release` first'),
);
const directory = realpathSync(mkdtempSync(join(tmpdir(), 'quorate-consumers-')));
const env = { ...USER_ENV, SERVER: server, CLIENT: client };
const INSTALL = 'npm install --ignore-scripts --no-audit --no-fund --prefer-offline';

/** Creates a project with `bins` first on its PATH. Returns a function that runs a command in it, and checks its output. */
function project(name: string, ...bins: readonly string[]) {
  const cwd = join(directory, name);
  cpSync(join(import.meta.dirname, 'project'), cwd, { recursive: true });
  writeFileSync(join(cwd, 'package.json'), '{ "private": true }');
  for (const extension of ['mts', 'cts']) writeFileSync(join(cwd, `typed.${extension}`), TYPED);
  const PATH = [...bins, env.PATH, join(cwd, 'node_modules/.bin')].join(':');
  return (command: string, expected = /^/) => {
    const options = { cwd, env: { ...env, PATH }, timeout: 600_000 };
    const { status, stdout, stderr } = spawnSync('sh', ['-c', command], options);
    const output = `${stdout}${stderr}`;
    const passed = status === 0 && expected.test(output) && !output.includes('EBADENGINE');
    console.log(passed ? `ok ${name}: ${command}` : `FAILED ${name}: ${command}\n${output}`);
    if (!passed) process.exitCode = 1;
  };
}

/** Installs `packages` outside the projects, and returns the directory of their commands. */
function tools(name: string, packages: readonly string[]): string {
  if (!readdirSync(directory).includes(name)) project(name)(`${INSTALL} ${packages.join(' ')}`);
  return join(directory, name, 'node_modules/.bin');
}

function checkTools(): void {
  const run = project('tools');
  run(`${INSTALL} "$SERVER" "$CLIENT" ${TEST_TOOLS.join(' ')}`);
  run('node app.cjs', /^ok\n$/);
  run('node app.mjs', /^ok\n$/);
  run('vitest run vitest.test');
  run('jest jest.test');
  for (const module of ['node16', 'preserve'])
    run(`node_modules/.bin/tsc --noEmit --strict --target es2022 --module ${module} typed.mts typed.cts`);
  mkdirSync(join(directory, 'elsewhere'), { recursive: true });
  for (const [format, file] of [
    ['esm', 'app.mjs'],
    ['cjs', 'app.cjs'],
  ]) {
    const flags = `--bundle --platform=node --log-level=warning --format=${format} --outfile=out/${file}`;
    for (const input of ['app.mjs', 'app.cjs'])
      run(`esbuild ${input} ${flags} && node out/${file}`, /^ok\n$/);
    run(`cp out/${file} ../elsewhere && ! node ../elsewhere/${file}`, /Install the quorate package/);
  }
}

function checkManagers(): void {
  const pnpm = 'pnpm add --ignore-scripts --store-dir ../pnpm-store';
  const yarn = '--ignore-scripts --cache-folder ../yarn-cache --registry "$(npm config get registry)"';
  const commands = {
    npm: [INSTALL, `${INSTALL} --global --prefix "$PWD/global"`],
    pnpm: [
      pnpm,
      `PNPM_HOME="$PWD/global" PATH="$PATH:$PWD/global/bin" ${pnpm} --global --global-dir "$PWD/global"`,
    ],
    yarn: [
      `yarn add ${yarn}`,
      `yarn global add ${yarn} --prefix "$PWD/global" --global-folder "$PWD/global"`,
    ],
  };
  for (const [name, [local, global]] of Object.entries(commands)) {
    const run = project(name, tools('managers', MANAGERS));
    run(`${local} "$SERVER"`);
    run(
      `node -e "require('./scenario.cjs')(require('quorate/server'), require('quorate')).then(console.log)"`,
      /^ok\n$/,
    );
    run(`${global} "$SERVER"`);
    for (const bin of ['node_modules/.bin', 'global/bin'])
      run(`ls ${bin} && ${bin}/quorate --version`, /^quorate\n\d\S+\n$/);
  }
}

function lint(): void {
  const run = project('lint', tools('linters', LINTERS));
  for (const tarball of ['"$SERVER"', '"$CLIENT"']) {
    run(`publint --strict ${tarball}`);
    run(`attw ${tarball}`);
  }
}

try {
  for (const part of process.argv.length > 2 ? process.argv.slice(2) : ['lint', 'managers', 'tools']) {
    if (part === 'lint') lint();
    else if (part === 'managers') checkManagers();
    else if (part === 'tools') checkTools();
    else throw new Error(`expected lint, managers or tools, not ${part}`);
  }
} finally {
  if (process.exitCode) console.log(`The projects are in ${directory}`);
  else rmSync(directory, { recursive: true, force: true });
}
