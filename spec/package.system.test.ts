/** The npm package: the bundle and the launcher. */
import { execFile, spawnSync } from 'node:child_process';
import { cp, mkdir, mkdtemp, readdir, readFile, rm, symlink, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import test from 'ava';
import { type OutputOptions, type RollupOptions, rollup } from 'rollup';
import manifest from '../package.json' with { type: 'json' };
import { PACKAGE_VERSION, pack } from '../scripts/pack.ts';
import { componentsIn } from '../scripts/sbom.ts';
import { findRuntime } from '../src/app/server/installation.ts';
import { startChild } from '../src/app/server/parent.ts';
import { BUILD } from '../src/base/observe/build.ts';
import { bundle, SOURCE_LAUNCHER } from '../testbed/built.ts';
import { freePorts, grpcFlags, NodeProcess } from '../testbed/cluster/processes.ts';
import { GrpcClient, hit } from '../testbed/grpc-client.ts';
import { connectRaw } from './base/net/raw-client.ts';
import { needing, programs } from './needs.ts';
import { command } from './protocols/resp/harness.ts';

const execute = promisify(execFile);

const root = join(import.meta.dirname, '..');
const directory = await mkdtemp(join(tmpdir(), 'quorate-package-'));
const home = join(directory, 'package');
const application = join(directory, 'application');
const program = join(home, 'dist/quorate.mjs');

// Lay the package out the way npm installs it.
test.before(async () => {
  bundle();
  Object.assign(process.env, { GITHUB_SERVER_URL: 'https://github.com', GITHUB_REPOSITORY: 'Owner/name' });
  await execute('tar', ['-xzf', pack(root, directory), '-C', directory]);
  await mkdir(join(home, 'node_modules'));
  await symlink(join(root, 'node_modules/@lmdb'), join(home, 'node_modules/@lmdb'));
  await cp(join(root, 'spec/consumers/project'), application, { recursive: true });
  await mkdir(join(application, 'node_modules'));
  await symlink(home, join(application, 'node_modules/quorate'));
  // Deno imports only the packages that a project declares.
  await writeFile(join(application, 'package.json'), '{ "dependencies": { "quorate": "*" } }');
});
test.after.always(() => rm(directory, { recursive: true, force: true }));

test("the package has the operator's pages, to which errors point", async (t) => {
  t.deepEqual(await readdir(join(home, 'docs')), ['operate']);
  t.deepEqual(await readdir(join(home, 'docs/operate')), await readdir(join(root, 'docs/operate')));
});

test('the package contains only what users need', async (t) => {
  t.deepEqual((await readdir(home)).sort(), [
    'LICENSE',
    'README.md',
    'bin',
    'dist',
    'docs',
    'examples',
    'node_modules',
    'package.json',
  ]);
  const files = await readdir(join(home, 'dist'));
  t.deepEqual(files.filter((name) => name !== 'assets' && !name.endsWith('.chunk.mjs')).sort(), [
    'child.mjs',
    'client',
    'embedded.mjs',
    'licenses.txt',
    'quorate.mjs',
    'server',
    'server.cjs',
    'server.mjs',
  ]);
  t.regex(await readFile(join(home, 'dist/licenses.txt'), 'utf8'), /=== wasmoon-lua5.1.*PUC-Rio/s);
});

test('the client and its types can be imported from the package', async (t) => {
  const script = `import { Quorate } from 'quorate'; console.log(Quorate.name);`;
  t.is((await execute(process.execPath, ['--eval', script], { cwd: home })).stdout, 'Quorate\n');
  t.regex(await readFile(join(home, manifest.types), 'utf8'), /class Quorate/);
});

/** An application that embeds a node. It prints what it sees, and must then exit by itself. */
const APPLICATION = `
  import { once } from 'node:events';
  import { connect } from 'node:net';
  import { Quorate } from 'quorate';
  import { startNode } from 'quorate/server';

  const listeners = () => process.eventNames().map((name) => [String(name), process.listenerCount(name)]);
  const before = String(listeners());
  {
    await using server = await startNode({ policies: 'examples/policies.yaml' });
    await new Quorate({ nodes: server.urls }).add('a', 5);
    const redis = connect(new URL(server.redisUrl).port, '127.0.0.1');
    redis.write(${JSON.stringify(command("EVAL return(redis.call('incr','a')) 1 a"))});
    console.log(String(await once(redis, 'data')).trim(), (await fetch(server.url + '/dashboard/main.ts')).status);
  }
  console.log(String(listeners()) === before || listeners());
`;

// Copies of lmdb-js 2.9.4 and 3.5.6 find each other through a global (open.js), and then lose track of open files.
test("an embedded node is hidden from the application's own copy of lmdb-js", async (t) => {
  const script = `
    import { startNode } from 'quorate/server';
    await using server = await startNode();
    console.log(Object.keys(globalThis).filter((name) => name.includes('lmdb')));`;
  const { stdout } = await execute(process.execPath, ['--input-type=module', '--eval', script], {
    cwd: home,
  });
  t.is(stdout, '[]\n');
});

test('an embedded node from the package runs Lua, prints nothing, and leaves nothing behind', async (t) => {
  const env = { TMPDIR: await mkdtemp(join(directory, 'tmp-')) };
  const args = ['--input-type=module', '--eval', APPLICATION];
  t.deepEqual(await execute(process.execPath, args, { cwd: home, env }), {
    stdout: ':6 200\ntrue\n',
    stderr: '',
  });
  t.deepEqual(await readdir(env.TMPDIR), []);
});

test('the programs in docs/connect/tests.md print what their comments say', async (t) => {
  const page = await readFile(join(root, 'docs/connect/tests.md'), 'utf8');
  for (const [, script = ''] of page.matchAll(/```js\n(.*?)```/gs)) {
    const { stdout } = await execute(process.execPath, ['--input-type=module', '--eval', script], {
      cwd: home,
    });
    t.is(stdout, /; \/\/ (.*\n)$/.exec(script)?.[1] ?? 'no comment');
  }
});

test('the types of quorate/server check an application that has no other type packages', async (t) => {
  await writeFile(
    join(application, 'main.mts'),
    `import { type Server, startNode } from 'quorate/server';
    await using server: Server = await startNode({ nodes: 3 });
    const port: number = server.redisUrl;`,
  );
  const flags = ['--noEmit', '--strict', '--module', 'nodenext', '--lib', 'es2022', 'main.mts'];
  const { stdout } = spawnSync(join(root, 'node_modules/.bin/tsc'), flags, { cwd: application });
  t.regex(
    `${stdout}`,
    /^main\.mts\(3,11\): error TS2322: Type 'string' is not assignable to type 'number'\.\n$/,
  );
});

/** Prints the error with which `startNode` rejects. */
const failedStart = (module: string) => [
  '--eval',
  `import('${module}').then((it) => it.startNode()).catch((error) => console.log(error.code, error.message))`,
];

/** Copies the package, and returns the path of the copy's dist. */
async function copyOfDist(name: string): Promise<string> {
  for (const path of ['dist', 'package.json'])
    await cp(join(home, path), join(directory, name, path), { recursive: true });
  return join(directory, name, 'dist');
}

test('the command and quorate/server both say that Node.js is too old', (t) => {
  const pretend = "data:text/javascript,Object.defineProperty(process, 'version', { value: 'v24.9.0' })";
  const run = (...args: string[]) =>
    spawnSync(process.execPath, ['--import', pretend, ...args], { cwd: home, encoding: 'utf8' });
  const message =
    'Quorate needs Node.js 26 or newer, but this is v24.9.0. Install it from https://nodejs.org\n';
  for (const file of [program, SOURCE_LAUNCHER])
    t.like(run(file, '--version'), { status: 1, stderr: message });
  t.is(run(...failedStart('quorate/server')).stdout, `unsupported-platform ${message}`);
});

for (const [name, ...flags] of [['bun'], ['deno', 'run', '--allow-all']] as const)
  needing(programs(name), test)(
    `under ${name}, startNode runs the nodes on the Node.js in PATH`,
    async (t) => {
      const path = (await execute('sh', ['-c', `command -v ${name}`])).stdout.trim();
      await writeFile(
        join(application, `${name}.mjs`),
        `import * as client from 'quorate';
      import * as server from 'quorate/server';
      import scenario from './scenario.cjs';
      console.log(await scenario(server, client));`,
      );
      const run = (PATH = '') =>
        execute(path, [...flags, `${name}.mjs`], { cwd: application, env: { PATH, HOME: directory } });
      t.is((await run(process.env.PATH)).stdout, 'ok\n');
      await t.throwsAsync(run(directory), {
        message: /Quorate needs Node\.js 26 or newer, but PATH has none/,
      });
    },
  );

test('a bundled quorate/server uses the installed package, or says that it is missing', async (t) => {
  const build = await rollup({ input: join(home, 'dist/server.mjs'), external: /^node:/ });
  for (const dir of [application, directory])
    await build.write({ file: join(dir, 'bundle.cjs'), format: 'cjs' });
  const script = `require('./scenario.cjs')(require('./bundle.cjs'), require('quorate')).then(console.log)`;
  t.is((await execute(process.execPath, ['--eval', script], { cwd: application })).stdout, 'ok\n');
  const { stdout } = await execute(process.execPath, failedStart('./bundle.cjs'), { cwd: directory });
  t.regex(stdout, /^start-failed .* was bundled, .* Install the quorate package in /);
});

test("the package has the build's version, and adds only quorate to a project's node_modules/.bin", async (t) => {
  const packed = JSON.parse(await readFile(join(home, 'package.json'), 'utf8'));
  const { packages } = JSON.parse(await readFile(join(root, 'package-lock.json'), 'utf8'));
  t.like(packed, { version: PACKAGE_VERSION, engines: { node: '>=26' }, scripts: undefined });
  t.deepEqual(Object.keys(packed.bin), ['quorate']);
  for (const name of Object.keys({ ...packed.dependencies, ...packed.optionalDependencies }))
    t.like(
      packages[`node_modules/${name}`],
      { bin: undefined, dependencies: undefined, engines: undefined },
      name,
    );
});

test('a package that a workflow builds names its repository, as npm requires for provenance', async (t) => {
  const { repository } = JSON.parse(await readFile(join(home, 'package.json'), 'utf8'));
  t.deepEqual(repository, { type: 'git', url: 'git+https://github.com/Owner/name.git' });
});

test('the SBOM lists the bundled packages and their native code, and no test dependency', async (t) => {
  const components = componentsIn(await readFile(join(root, 'dist/sbom.cdx.json'), 'utf8'));
  const named = (name: string) => components.find((component) => component.name === name);
  const { lmdb, '@koa/router': router } = manifest.devDependencies;
  t.like(named('@koa/router'), {
    purl: `pkg:npm/%40koa/router@${router}`,
    licenses: [{ expression: 'MIT' }],
  });
  t.like(named('lmdb'), { version: lmdb, components: [{ name: 'LMDB' }, { name: 'LZ4' }] });
  t.like(named('wasmoon-lua5.1'), { components: [{ name: 'Lua' }] });
  t.true(named('koa')?.components?.some(({ name }) => name === 'fresh'));
  t.truthy(named('koa-compose'), 'a transitive dependency');
  for (const name of ['ava', 'fastify', 'rollup']) t.is(named(name), undefined);
});

test('a package that was packed without a build reports that', async (t) => {
  const launcher = join(directory, 'unbuilt/bin/quorate');
  await cp(join(root, 'bin/quorate'), launcher);
  await t.throwsAsync(execute(launcher), { code: 1, message: /this package was never built/ });
});

test('the bundle includes files that a module loads relative to import.meta.url', async (t) => {
  const input = join(directory, 'module.ts');
  const page = `new URL('./page.html', import.meta.url)`;
  await writeFile(
    input,
    `import { readFileSync } from 'node:fs';\nconsole.log(\`\${readFileSync(${page})}\`);`,
  );
  await writeFile(join(directory, 'page.html'), '<p>Here</p>');
  const { default: config }: { default: RollupOptions & { output: OutputOptions } } = await import(
    join(root, 'rollup.config.mjs')
  );
  const dir = join(directory, 'bundled');
  await (await rollup({ ...config, input })).write({ ...config.output, dir });
  t.deepEqual(await readdir(join(dir, 'assets')), ['page.html']);
  t.is((await execute(process.execPath, [join(dir, 'module.mjs')])).stdout, '<p>Here</p>\n');
});

test('the build fails if the patch of lmdb-js matches nothing', async (t) => {
  const { default: config }: { default: RollupOptions } = await import(join(root, 'rollup.config.mjs'));
  const input = join(directory, 'renamed/node_modules/lmdb/index.js');
  await mkdir(join(input, '..'), { recursive: true });
  await writeFile(input, 'globalThis.renamed = 1;');
  await t.throwsAsync(rollup({ ...config, input }), { message: /lmdb no longer uses/ });
});

test('the optional LMDB binaries match the bundled LMDB version', async (t) => {
  for (const [name, version] of Object.entries(manifest.optionalDependencies)) {
    if (name.startsWith('@lmdb/')) t.is(version, manifest.devDependencies.lmdb, name);
  }
});

test('the Kubernetes manifests use the image of this version', async (t) => {
  const files = ['kubernetes.yaml', 'kubernetes-restore.yaml'];
  const manifests = await Promise.all(files.map((file) => readFile(join(root, 'deploy', file), 'utf8')));
  const images = [...manifests.join('').matchAll(/image: (.*)/g)].map(([, image]) => image);
  t.deepEqual(images, Array(3).fill(`quorate:${manifest.version}`));
});

test('quorate finds its package when it is started through a symlink', async (t) => {
  const link = join(directory, 'quorate');
  await symlink('package/bin/quorate', link);
  t.is((await execute(link, ['--version'])).stdout, `${BUILD.version}\n`);
});

test('quorate explains the requirements if it cannot load LMDB', async (t) => {
  const other = await copyOfDist('other');
  await writeFile(join(other, 'lmdb.node'), 'built for another platform');
  const check = [join(other, 'quorate.mjs'), 'check', '1', '--data', other];
  const { status, stderr } = spawnSync(process.execPath, check);
  t.is(status, 1);
  t.regex(
    stderr.toString(),
    /^quorate: cannot load LMDB on \w+ \w+\. It needs Linux with glibc or macOS, and /,
  );
  const { stdout } = await execute(process.execPath, failedStart('./server.mjs'), { cwd: other });
  t.regex(stdout, /^unsupported-platform cannot load LMDB on /);
  await t.throwsAsync(startChild(findRuntime(), join(other, 'child.mjs'), {}), {
    code: 'unsupported-platform',
  });
});

test('the package loads its gRPC code only for a node that serves gRPC', async (t) => {
  const script = `
    import { registerHooks } from 'node:module';
    const loaded = [];
    registerHooks({
      load(url, context, next) {
        const module = next(url, context);
        loaded.push(String(module.source));
        return module;
      },
    });
    const { startNode } = await import('quorate/server');
    for (const grpcPort of [undefined, 0]) {
      await using server = await startNode({ grpcPort });
      console.log(server.grpcAddress, loaded.some((code) => /gRPC authors|protobuf/.test(code)));
    }`;
  const { stdout } = await execute(process.execPath, ['--eval', script], { cwd: home });
  t.regex(stdout, /^null false\n127\.0\.0\.1:\d+ true\n$/);
  t.regex(await readFile(join(home, 'dist/licenses.txt'), 'utf8'), /=== @grpc\/grpc-js.*=== protobufjs/s);
});

test('the packaged node serves gRPC, reports it in its metrics, and shuts down with a client connected', async (t) => {
  const [port = 0] = await freePorts(1);
  const node = new NodeProcess('1', port, join(directory, 'grpc'), grpcFlags(port), program);
  t.teardown(() => node.stop('SIGKILL'));
  await node.start();
  await node.request('POST', '/config', JSON.stringify({ actors: [node.node] }));
  await node.ready();
  const client = new GrpcClient(node.grpcAddress);
  t.is(await client.check(), 'SERVING');
  const descriptors = hit().descriptors.map((one) => ({ ...one, hitsAddend: { value: 5 } }));
  t.like((await client.shouldRateLimit({ ...hit(), descriptors })).response, {
    statuses: [{ limitRemaining: 999_995 }],
  });
  t.regex(
    (await node.request('GET', '/metrics')).body,
    /^quorate_increments_total{protocol="grpc",outcome="counted"} 1$/m,
  );
  t.regex((await node.request('GET', '/status')).body, /"counted": ?1\b/);
  t.is(await node.stop('SIGTERM'), 0);
  await client.closed;
});

test('the packaged node serves increments and scripts, and keeps its data across a restart', async (t) => {
  const [port = 0, redis = 0] = await freePorts(2);
  const node = new NodeProcess(
    '1',
    port,
    join(directory, 'data'),
    ['--redis', `127.0.0.1:${redis}`],
    program,
  );
  t.teardown(() => node.stop('SIGKILL'));
  await node.start();
  await node.request('POST', '/config', JSON.stringify({ actors: [node.node] }));
  await node.ready();
  t.is((await node.request('POST', '/counter/a', '5')).body, '5');
  const client = await connectRaw(t, redis);
  client.write(command("EVAL return(redis.call('incr','a')) 1 a"));
  t.is(await client.received('\r\n'), ':6\r\n');
  // Only a checkpoint loads the writer thread's bundle.
  const hasCheckpointed = /^quorate_checkpoint_duration_seconds_count [1-9]/m;
  for (let round = 0; !hasCheckpointed.test((await node.request('GET', '/metrics')).body); round += 1) {
    const names = Array.from({ length: 200 }, (_, at) => `${round}-${at}`.padEnd(500, 'x'));
    client.write([...names.map((name) => command(`INCR ${name}`)), command(`ECHO end${round}`)].join(''));
    await client.received(`end${round}\r\n`);
  }
  t.is(await node.stop('SIGTERM'), 0);
  await node.start();
  await node.ready();
  t.is((await node.request('GET', '/counter/a/consistent_value')).body, '6');
});
