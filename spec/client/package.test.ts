import { execFile } from 'node:child_process';
import { cp, mkdir, mkdtemp, readdir, readFile, rm, symlink, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setDefaultCACertificates } from 'node:tls';
import { promisify } from 'node:util';
import test from 'ava';
import { quorate } from '../cli/quorate.ts';
import { ProcessCluster } from '../cluster/processes.ts';
import { blocksOf } from '../markdown.ts';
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

const readme = await readFile(join(root, 'client/README.md'), 'utf8');
const [install = '', runWithCa = ''] = blocksOf(readme, 'sh');

const parent = await mkdtemp(join(tmpdir(), 'quorate-client-'));
const directory = join(parent, 'app');
test.after.always(() => rm(parent, { recursive: true }));

/** Runs a command in the user's project, without the npm settings of this repository and without a registry. */
function shell(command: string) {
  const { PATH, LD_LIBRARY_PATH } = process.env;
  const env = { PATH, LD_LIBRARY_PATH, HOME: parent, npm_config_offline: 'true' };
  return run('sh', ['-ec', command], { cwd: directory, env });
}

// Install the client as its README says, from a clone that has not been built.
test.before(async () => {
  const clone = join(parent, 'quorate');
  for (const path of [
    'client/src',
    'client/build.mjs',
    'client/package.json',
    'client/tsconfig.json',
    'tsconfig.json',
  ])
    await cp(join(root, path), join(clone, path), { recursive: true });
  await symlink(join(root, 'node_modules'), join(clone, 'node_modules'));
  await mkdir(directory);
  await writeFile(join(directory, 'package.json'), '{ "type": "module" }');
  await shell(install);
});

test("the README's private CA example writes to a node over TLS", async (t) => {
  const certs = join(directory, 'certs');
  t.like(await quorate('certs', '--dir', certs, '127.0.0.1'), { code: 0 });
  const [ca, file] = [join(certs, 'ca.pem'), join(certs, '127.0.0.1')];
  setDefaultCACertificates([await readFile(ca, 'utf8')]);
  const flags = ['--tls-cert', `${file}.pem`, '--tls-key', `${file}-key.pem`, '--tls-ca', ca];
  const cluster = await ProcessCluster.start(1, flags);
  t.teardown(() => cluster.dispose());

  const program = blocksOf(readme, 'js').find((block) => block.includes('https://')) ?? '';
  await writeFile(
    join(directory, 'app.mjs'),
    program.replace('https://127.0.0.1:7777', `${cluster.nodes[0]?.url}`),
  );
  t.is((await shell(runWithCa)).stdout, '1n\n');
});

test('the installed package runs, and its types work in a browser program', async (t) => {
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
