import { spawnSync } from 'node:child_process';
import {
  chmod,
  copyFile,
  mkdir,
  readdir,
  readFile,
  rename,
  rm,
  stat,
  truncate,
  writeFile,
} from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { gunzipSync } from 'node:zlib';
import test, { type ExecutionContext } from 'ava';
import { unpackTar } from 'modern-tar';
import { glibcVersion, isRecentGlibc } from '../../scripts/native.ts';
import { componentsIn } from '../../scripts/sbom.ts';
import { STAMP_DIRECTORY } from '../../src/app/cli/challenge/data-directory.ts';
import { artifact, bundle, hasArtifact } from '../../testbed/built.ts';
import { inFull } from '../extent.ts';
import { needing, unless } from '../needs.ts';
import { command } from '../protocols/resp/harness.ts';
import { Chroot, type Environment, type Network, obstacle, type Program, UID } from './isolation.ts';

const EXECUTABLE = './challenge/bin/challenge-executable';

const archive = hasArtifact ? await artifact() : '';
const built = needing({ 'Linux x64': hasArtifact }, test);
const isolatedTest = needing(unless(hasArtifact ? await obstacle() : 'not Linux x64'), test);

built('the tarball has one top-level directory, and is readable by all users', async (t) => {
  const entries = await unpackTar(gunzipSync(await readFile(archive)), { strict: true });
  const headers = entries.map(({ header }) => header);
  t.true(headers.every(({ name }) => name.startsWith('challenge/') && !name.includes('..')));
  t.deepEqual([...new Set(headers.map(({ uid, gid }) => `${uid}:${gid}`))], ['0:0']);
  const executables = headers.filter(({ type, mode }) => type === 'file' && mode === 0o755);
  t.deepEqual(
    executables.map(({ name }) => name),
    ['challenge/bin/challenge-executable', 'challenge/lib/ld-linux-x86-64.so.2', 'challenge/lib/node'],
  );
  for (const { name, type, mode } of headers.filter((header) => !executables.includes(header))) {
    t.is(mode, type === 'directory' ? 0o755 : 0o644, name);
  }
  const names = new Set(headers.map(({ name }) => name));
  for (const name of ['libc.so.6', 'libatomic.so.1', 'lmdb.node', 'quorate.cjs']) {
    t.true(names.has(`challenge/lib/${name}`), name);
  }
  t.true(names.has('challenge/challenge.md'));
  const sbom = entries.find(({ header }) => header.name === 'challenge/sbom.cdx.json')?.data ?? [];
  const listed = componentsIn(Buffer.from(sbom).toString())
    .flatMap((component) => [component, ...(component.components ?? [])])
    .map(({ name }) => name);
  const libraries = [...names].flatMap((name) => /[^/]+\.so\.\d+$/.exec(name) ?? []);
  for (const name of ['Node.js', 'openssl', 'LMDB', 'Lua', ...libraries]) t.true(listed.includes(name), name);
  t.false(names.has(`challenge/${STAMP_DIRECTORY}/`));

  // glibc 2.34 and later abort Node.js in old versions of Docker (nodejs/node#48444).
  const content = (name: string) =>
    Buffer.from(entries.find(({ header }) => header.name === `challenge/${name}`)?.data ?? []);
  const glibc = glibcVersion(content('lib/libc.so.6'));
  if (spawnSync('micromamba', ['--version']).status === 0) t.is(glibc, '2.28');
  t.is(content('README').includes('needs Docker 20.10.10'), isRecentGlibc(glibc));
  t.like(
    componentsIn(content('sbom.cdx.json').toString()).find(({ name }) => name === 'glibc'),
    { version: glibc },
  );
});

let template: Chroot | undefined;
test.after.always(() => template?.remove());

/** Extracts the tarball once for all tests, because that takes longer than most of them. */
async function extracted(): Promise<Chroot> {
  if (template === undefined) {
    template = await Chroot.create();
    await template.extract(archive);
  }
  return template;
}

/** Declares a test that runs in an empty root directory; see `Chroot`. */
function isolated(title: string, body: (t: ExecutionContext, chroot: Chroot) => Promise<void>): void {
  isolatedTest(title, async (t) => {
    const chroot = await Chroot.create();
    try {
      await chroot.copy(await extracted());
      await body(t, chroot);
    } finally {
      await chroot.remove();
    }
  });
}

/** Starts a node and waits until it responds. */
async function start(
  chroot: Chroot,
  network: Network,
  id: string,
  environment?: Environment,
): Promise<Program> {
  const program = chroot.spawn(network, [EXECUTABLE, id], environment);
  await program.live();
  return program;
}

async function configure(network: Network): Promise<void> {
  await network.request('POST', '/config', '{"actors": ["127.0.0.1"]}');
}

async function add(network: Network, amount: string): Promise<string> {
  return (await network.request('POST', '/counter/a', amount)).body;
}

async function read(network: Network): Promise<string> {
  return (await network.request('GET', '/counter/a/consistent_value')).body;
}

/** The data directory that the node logged. */
function dataOf({ output }: Program): string {
  return /"directory":"([^"]*)"/.exec(output)?.[1] ?? output;
}

isolated(
  'the node keeps its data in the extracted directory, and recovers it after kill -9',
  async (t, chroot) => {
    const network = await chroot.network();
    const spawned = performance.now();
    const program = await start(chroot, network, '1');
    t.log(`responded ${Math.round(performance.now() - spawned)} ms after the start`);
    await configure(network);
    t.is(await add(network, '5'), '5');
    t.regex(dataOf(program), /^\/challenge\/quorate-65534-[0-9a-f]{16}\/1$/);
    t.is(await program.stop('SIGKILL'), null);
    await start(chroot, network, '1');
    t.is(await read(network), '5');
  },
);

inFull(isolated)('a node loads gRPC only if it serves it', async (t, chroot) => {
  const lib = chroot.path('/challenge/lib');
  const network = await chroot.network();
  const program = chroot.spawn(network, [EXECUTABLE, '1', '--grpc', '127.0.0.1:8081']);
  await program.live();
  t.is(await program.stop('SIGTERM'), 0);
  for (const file of (await readdir(lib)).filter((name) => name.endsWith('.cjs')))
    if ((await readFile(join(lib, file), 'utf8')).includes('grpc-node-js')) {
      await rm(join(lib, file));
      t.log(`removed ${file}`);
    }
  t.is(await (await chroot.run([EXECUTABLE, '1', '--grpc', '127.0.0.1:8081'])).exited(), 1);
  await start(chroot, network, '1');
});

for (const [owner, parent] of [
  [UID, '/challenge'],
  [0, '/tmp'],
] as const)
  inFull(isolated)(
    `nodes share a private compile cache in ${parent}, and survive damage to it`,
    async (t, chroot) => {
      await chroot.chown('/challenge', owner);
      const networks = [await chroot.network(), await chroot.network()] as const;
      const [first] = await Promise.all([start(chroot, networks[0], '1'), start(chroot, networks[1], '2')]);
      await first.stop('SIGKILL');
      const home = dirname(dataOf(first));
      t.is(dirname(home), parent);
      t.is((await stat(chroot.path(home))).mode & 0o777, 0o700);
      const cachedModules = async (id: string) => {
        const program = await start(chroot, networks[0], id, { NODE_DEBUG_NATIVE: 'COMPILE_CACHE' });
        await program.stop('SIGKILL');
        return program.output.match(/cache for \S+ ?\S*\.cjs was accepted/g)?.length ?? 0;
      };
      const cached = await cachedModules('1');
      t.true(cached > 0);
      const cache = chroot.path(join(home, '.compile-cache'));
      for (const entry of await readdir(cache, { recursive: true, withFileTypes: true }))
        if (entry.isFile()) await truncate(join(entry.parentPath, entry.name), 30);
      t.is(await cachedModules('1'), 0);
      t.is(await cachedModules('3'), cached);
    },
  );

isolated('the bundled C library resolves names', async (t, chroot) => {
  await mkdir(chroot.path('/etc'));
  await writeFile(chroot.path('/etc/hosts'), '127.0.0.1 actor\n');
  await writeFile(chroot.path('/etc/nsswitch.conf'), 'hosts: files dns\n');
  const network = await chroot.network();
  await start(chroot, network, '1');
  await network.request('POST', '/config', '{"actors": ["actor"]}');
  t.is(await add(network, '5'), '5');
});

isolated(
  'the node is open on all addresses, even with variables that `quorate` refuses',
  async (t, chroot) => {
    const network = await chroot.network();
    const environment = {
      QUORATE_OPEN: 'false',
      QUORATE_POLICY: 'a',
      QUORATE_NODE: 'a',
      QUORATE_BACKUP: 'true',
    };
    const program = chroot.spawn(network, [EXECUTABLE, '1'], environment);
    await program.live();
    await configure(network);
    t.is(await add(network, '5'), '5');
    t.regex(program.output, /"listen":"(?:\[::\]|0\.0\.0\.0):7777"/);
    t.regex((await chroot.run([EXECUTABLE, '--help'])).output, /"accept",\s+"reject",\s+default:\s+"accept"/);
  },
);

isolated('the node knows time zones without the files of a host', async (t, chroot) => {
  const network = await chroot.network();
  await start(chroot, network, '1');
  await configure(network);
  const addIn = (zone: string) => network.request('POST', `/counter/a?limit=9/month&zone=${zone}`, '5');
  t.like(await addIn('Asia/Kathmandu'), { status: 200, body: '5' });
  t.like(await addIn('Asia/Atlantis'), { status: 400 });
});

isolated('the node runs Lua scripts', async (t, chroot) => {
  const network = await chroot.network();
  await chroot.spawn(network, [EXECUTABLE, '1', '--redis', '127.0.0.1:6379']).live();
  await configure(network);
  t.is(await add(network, '5'), '5');
  t.is(
    (await network.request('REDIS', '', command("EVAL return(redis.call('incr','a')) 1 a"))).body,
    ':6\r\n',
  );
});

isolated('the launcher execs the node, so no shell remains and SIGTERM stops it', async (t, chroot) => {
  const program = await start(chroot, await chroot.network(), '1');
  t.deepEqual(await chroot.processes(), [program.pid]);
  t.is(await program.stop('SIGTERM'), 0);
  t.deepEqual(await chroot.processes(), []);
  // The challenge requires an open cluster, so there is no warning about that.
  t.notRegex(program.output, /"level":"warn"/);
});

isolated(
  'the same layout with the full CLI, as in the release archive, can start a cluster',
  async (t, chroot) => {
    const lib = chroot.path('/challenge/lib');
    for (const file of (await readdir(bundle())).filter((name) => name.endsWith('.mjs')))
      await copyFile(join(bundle(), file), join(lib, file));
    await writeFile(join(lib, 'quorate.cjs'), "import('./quorate.mjs')");
    // The child nodes need /dev/null for their standard streams.
    await mkdir(chroot.path('/dev'));
    await writeFile(chroot.path('/dev/null'), '');
    await chroot.chown('/dev/null', UID);
    const program = chroot.spawn(await chroot.network(), [EXECUTABLE, 'cluster', '--nodes', '1']);
    await program.live();
    t.is((await chroot.processes()).length, 2);
    t.is(await program.stop('SIGTERM'), 0);
    t.deepEqual(await chroot.processes(), []);
  },
);

inFull(isolated)('nodes with different IDs share a directory but no data', async (t, chroot) => {
  const networks = [await chroot.network(), await chroot.network()] as const;
  await Promise.all([start(chroot, networks[0], '1'), start(chroot, networks[1], '01')]);
  for (const network of networks) await configure(network);
  t.is(await add(networks[0], '5'), '5');
  t.is(await read(networks[1]), '0');
});

inFull(isolated)('extracting the tarball again over an old copy starts with no data', async (t, chroot) => {
  const network = await chroot.network();
  const program = await start(chroot, network, '1');
  await configure(network);
  t.is(await add(network, '5'), '5');
  await program.stop('SIGTERM');
  await chroot.extract(archive);
  await start(chroot, network, '1');
  t.like(await network.request('GET', '/counter/a/value'), { status: 503 });
  await configure(network);
  t.is(await read(network), '0');
});

inFull(isolated)(
  'with a read-only directory, the node finds its data again regardless of TMPDIR',
  async (t, chroot) => {
    const network = await chroot.network();
    await chroot.chown('/challenge', 0);
    const first = await start(chroot, network, '1');
    t.regex(dataOf(first), /^\/tmp\/quorate-65534-[0-9a-f]{16}\/1$/);
    t.is((await stat(chroot.path(dirname(dataOf(first))))).mode & 0o777, 0o700);
    await configure(network);
    t.is(await add(network, '5'), '5');
    await first.stop('SIGKILL');
    // The directory is writable now, but existing data takes precedence.
    await chroot.chown('/challenge', UID);
    for (const TMPDIR of ['/nowhere', '', 'relative', '/challenge']) {
      const next = await start(chroot, network, '1', { TMPDIR });
      t.is(dataOf(next), dataOf(first), TMPDIR);
      t.is(await read(network), '5');
      await next.stop('SIGTERM');
    }
  },
);

inFull(isolated)(
  'without /tmp, the node falls back to TMPDIR and HOME, or else lists the paths that it tried',
  async (t, chroot) => {
    await chroot.chown('/challenge', 0);
    await chmod(chroot.path('/tmp'), 0o755);
    const failed = await chroot.run([EXECUTABLE, '1']);
    t.is(await failed.exited(), 1);
    t.regex(failed.output, /^challenge-executable: no usable data directory found; set QUORATE_DATA/);
    t.regex(
      failed.output,
      /\n {2}\/challenge\/quorate-.*EACCES.*\n {2}\/var\/tmp\/quorate-.*ENOENT.*\n {2}\/tmp\/quorate-/,
    );

    const network = await chroot.network();
    for (const variable of ['TMPDIR', 'HOME', 'QUORATE_DATA']) {
      const directory = `/a directory/${variable}`;
      await mkdir(chroot.path(directory), { recursive: true });
      await chroot.chown(directory, UID);
      const program = await start(chroot, network, variable, { [variable]: directory });
      t.true(dataOf(program).startsWith(`${directory}/`), dataOf(program));
      await program.stop('SIGTERM');
    }
  },
);

isolated('invalid arguments and --help print the usage', async (t, chroot) => {
  const cases: readonly (readonly [args: readonly string[], message: RegExp])[] = [
    [[], /missing required argument 'id'.*Usage: challenge-executable <id>/s],
    [[''], /Expected 1 to 64 letters, digits.*Usage/s],
    [['../1'], /Expected 1 to 64 letters, digits.*Usage/s],
    [['1', '2'], /too many arguments.*Usage/s],
    [['--port', '1'], /unknown option '--port'.*Usage/s],
  ];
  for (const [args, message] of cases) {
    const program = await chroot.run([EXECUTABLE, ...args]);
    t.is(await program.exited(), 1);
    t.regex(program.output, message);
  }
  const help = await chroot.run([EXECUTABLE, '--help']);
  t.is(await help.exited(), 0);
  t.regex(help.output, /^Usage: challenge-executable \[options\] <id>.*QUORATE_DATA.*\/var\/tmp/s);
});

isolated(
  'the launcher works from any directory, through any path without a colon, and in any environment',
  async (t, chroot) => {
    const run = async (script: string, environment?: Environment) =>
      (await chroot.run(['/bin/sh', '-c', script], environment)).output;
    t.regex(await run('cd challenge/bin && sh challenge-executable --help'), /^Usage/);
    t.regex(await run('cd /tmp && PATH=/challenge/bin && challenge-executable --help'), /^Usage/);
    t.regex(await run('cd /tmp && ln -s ../challenge/bin/challenge-executable a && ./a --help'), /^Usage/);
    const environment = { NODE_OPTIONS: '--nonsense', OPENSSL_CONF: '/nowhere', LD_LIBRARY_PATH: '/nowhere' };
    t.regex(await run(`${EXECUTABLE} --help`, environment), /^Usage/);
    await rename(chroot.path('/challenge'), chroot.path('/a directory'));
    t.regex(await run("'/a directory/bin/challenge-executable' --help"), /^Usage/);
    await rename(chroot.path('/a directory'), chroot.path('/a:directory'));
    t.regex(await run('/a:directory/bin/challenge-executable --help'), /expected a path without :/);
  },
);
