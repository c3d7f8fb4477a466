import { execFile } from 'node:child_process';
import { copyFile, mkdir, mkdtemp, readdir, readFile, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import test from 'ava';
import { FakeCluster } from './fake-cluster.ts';

const run = promisify(execFile);
const root = join(import.meta.dirname, '../..');
const tsc = join(root, 'node_modules/.bin/tsc');

/** Runs in Node.js, but is type-checked as a browser program. */
const PROGRAM = `
import { type Added, OutOfBounds, Quorate } from 'quorate-client';

declare const nodes: string;
const quorate = new Quorate({ nodes: [nodes] });
const added: Added = await quorate.add('seats', 2);
const error: unknown = await quorate.add('seats', 1, { max: 2 }).catch((reason: unknown) => reason);
document.title = String(added.value) + String(error instanceof OutOfBounds);
`;

test('the built package runs, and its types work in a browser program', async (t) => {
  const directory = await mkdtemp(join(tmpdir(), 'quorate-client-'));
  t.teardown(() => rm(directory, { recursive: true }));
  const home = join(directory, 'node_modules/quorate-client');
  await mkdir(home, { recursive: true });
  await copyFile(join(root, 'client/package.json'), join(home, 'package.json'));
  await run(process.execPath, [tsc, '--project', join(root, 'client'), '--outDir', join(home, 'dist')]);

  await writeFile(join(directory, 'package.json'), '{ "type": "module" }');
  await writeFile(join(directory, 'program.ts'), PROGRAM);
  const options = ['--strict', '--module', 'nodenext', '--target', 'es2022', '--lib', 'es2022,dom'];
  await run(process.execPath, [tsc, ...options, 'program.ts'], { cwd: directory });

  const { urls } = await FakeCluster.start(t, 1);
  const start = `globalThis.nodes = '${urls[0]}'; globalThis.document = {}; await import('./program.js'); console.log(document.title)`;
  const { stdout } = await run(process.execPath, ['--input-type=module', '--eval', start], {
    cwd: directory,
  });
  t.is(stdout, '2true\n');
});

test('the client has no dependencies, and each adapter imports only its own library', async (t) => {
  const source = join(root, 'client/src');
  for (const file of await readdir(source)) {
    const text = await readFile(join(source, file), 'utf8');
    const foreign = [...text.matchAll(/from '([^.][^']*)'/g)].map(([, name]) => name);
    t.deepEqual(
      foreign,
      ['express-rate-limit.ts', 'rate-limiter-flexible.ts'].includes(file) ? [file.slice(0, -3)] : [],
    );
  }
});
