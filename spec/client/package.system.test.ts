import { execFile } from 'node:child_process';
import { cp, mkdir, mkdtemp, readdir, readFile, rm, symlink, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setDefaultCACertificates } from 'node:tls';
import { promisify } from 'node:util';
import test from 'ava';
import { ProcessCluster } from '../../testbed/cluster/processes.ts';
import { quorate } from '../../testbed/cluster/quorate.ts';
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

const readme = await readFile(join(root, 'clients/js/README.md'), 'utf8');
const [install = '', runWithCa = ''] = blocksOf(readme, 'sh');

const parent = await mkdtemp(join(tmpdir(), 'quorate-client-'));
const directory = join(parent, 'app');
test.after.always(() => rm(parent, { recursive: true }));

/** Runs a command in the user's project, without the npm settings of this repository and without a registry. */
function shell(command: string) {
  const env = { PATH: process.env.PATH, HOME: parent, npm_config_offline: 'true' };
  return run('sh', ['-ec', command], { cwd: directory, env });
}

// Install the client as its README says, from a clone that has not been built.
test.before(async () => {
  const clone = join(parent, 'quorate');
  for (const path of [
    'clients/js/src',
    'clients/js/build.mjs',
    'clients/js/package.json',
    'clients/js/tsconfig.json',
    'package.json',
    'scripts/pack.ts',
    'src/base/observe/build.ts',
    'tsconfig.json',
  ])
    await cp(join(root, path), join(clone, path), { recursive: true });
  await symlink(join(root, 'node_modules'), join(clone, 'node_modules'));
  await mkdir(directory);
  await writeFile(join(directory, 'package.json'), '{ "type": "module" }');
  await shell(install);
});

test('the tutorial installs the client with the same command', async (t) => {
  const command = install.replace('install', 'install express').replace('../quorate', '"$OLDPWD"');
  t.true((await readFile(join(root, 'docs/start/tutorial.md'), 'utf8')).includes(command));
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

/** Compiled as an ES module and as CommonJS. `quorate` stands for that package's copy of the client. */
const EXPORTS = ['quorate', 'quorate-client'].map((name) =>
  ['', '/express-rate-limit', '/rate-limiter-flexible']
    .map((path) => `export * from '${name}${path}';`)
    .join('\n'),
);
const COPIES = `
import * as a from './copy0.mjs';
import * as b from './copy0.cjs';
import * as c from './copy1.mjs';
import * as d from './copy1.cjs';

const copies: Omit<typeof a, 'default'>[] = [a, b, c, d];
const quorate: d.Quorate = new a.Quorate({ nodes: ['http://a'] });
new b.QuorateStore(quorate);
new c.RateLimiterQuorate({ storeClient: quorate, points: 1, duration: 1 });
// @ts-expect-error
() => quorate.add('a', 1, { window: 'monht' });

const names = Object.keys(a).filter((name) => /^[A-Z]/.test(name));
for (const maker of copies as any[]) for (const checker of copies as any[]) for (const made of names) for (const checked of names) {
  const instance = Object.create(maker[made].prototype);
  if (instance instanceof checker[checked] !== maker[checked].prototype.isPrototypeOf(instance)) console.log(made, checked);
}
class Mine extends a.Unknown {}
console.log(new Mine('') instanceof d.Unknown, new Mine('') instanceof Mine, new a.Unknown('') instanceof Mine);
console.log([null, 'text', Object.create(null), { ...new a.Unknown('') }].some((value) => value instanceof a.Unknown));
`;

test('classes and types are interchangeable between two packages, and between ES modules and CommonJS', async (t) => {
  const modules = join(directory, 'node_modules');
  await cp(join(modules, 'quorate-client'), join(modules, 'quorate'), { recursive: true });
  // TypeScript would merge two packages with the same name and version.
  const manifest = join(modules, 'quorate/package.json');
  await writeFile(manifest, (await readFile(manifest, 'utf8')).replace('quorate-client', 'quorate'));
  for (const name of ['express-rate-limit', 'rate-limiter-flexible'])
    await symlink(join(root, 'node_modules', name), join(modules, name));
  for (const [at, text] of EXPORTS.entries())
    for (const extension of ['mts', 'cts']) await writeFile(join(directory, `copy${at}.${extension}`), text);
  await writeFile(join(directory, 'copies.ts'), COPIES);
  await shell(`'${tsc}' --strict --skipLibCheck --module node16 --target es2022 copies.ts`);
  t.is((await shell('node --no-experimental-require-module copies.js')).stdout, 'true true false\nfalse\n');
});

test('the client has no dependencies, and each adapter imports only its own library', async (t) => {
  const source = join(root, 'clients/js/src');
  for (const file of await readdir(source)) {
    const text = await readFile(join(source, file), 'utf8');
    const foreign = [...text.matchAll(/from '([^.][^']*)'/g)].map(([, name]) => name);
    t.deepEqual(
      foreign,
      ['express-rate-limit.ts', 'rate-limiter-flexible.ts'].includes(file) ? [file.slice(0, -3)] : [],
    );
  }
});
