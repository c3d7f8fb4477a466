/** Runs the services of the Compose files, as Compose itself resolves them, without an engine. See deploy/check.sh. */
import assert from 'node:assert/strict';
import type { ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { cpSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { checkLimit, checkRejected, EXAMPLE_LIMIT, runHeader, type Target, until } from './clients.ts';
import { type ContainerSpec, execute, Runtime, root } from './runtime.ts';

interface Service {
  readonly entrypoint: readonly string[] | null;
  readonly command: readonly string[] | null;
  readonly environment: Readonly<Record<string, string>>;
  readonly healthcheck: { readonly test: readonly ['CMD-SHELL', string] };
  readonly ports: readonly { readonly published: string; readonly target: number }[];
  readonly volumes?: readonly { readonly type: string; readonly source: string; readonly target: string }[];
  readonly secrets?: readonly { readonly source: string; readonly target: string }[];
}

const NODES = ['quorate-1', 'quorate-2', 'quorate-3'] as const;
const BACKUP = join(root, 'spec/compatibility/releases/1.2.0/backup.ndjson');
type Name = (typeof NODES)[number] | 'configure';

interface Project {
  readonly name: string;
  readonly services: Readonly<Record<Name, Service>>;
  readonly secrets: Readonly<Record<string, { readonly file: string }>>;
}

const directory = process.argv[2] ?? assert.fail('usage: compose.ts WORK_DIRECTORY');
const deploy = join(directory, 'deploy');
const runtime = await Runtime.start(
  directory,
  [...NODES, 'configure'].map((name) => [name]),
);
const succeeds = async (child: ChildProcess) => (await once(child, 'exit'))[0] === 0;
let limit = EXAMPLE_LIMIT;

function containerOf(project: Project, name: Name): ContainerSpec {
  const { entrypoint, command, environment, volumes = [], secrets = [] } = project.services[name];
  const mounts = [
    ...volumes.map(({ type, source, target }) => ({
      source: type === 'bind' ? source : runtime.volume(`${project.name}-${source}`),
      target,
    })),
    ...secrets.map(({ source, target }) => ({
      source: project.secrets[source]?.file ?? '',
      target: resolve('/run/secrets', target),
    })),
  ];
  const args = command?.map((argument) => argument.replaceAll('$$', '$'));
  return { name, host: name, entrypoint, args, environment, mounts };
}

function isHealthy(project: Project, name: Name): Promise<boolean> {
  const args = project.services[name].healthcheck.test.slice(1);
  return succeeds(runtime.run({ ...containerOf(project, name), entrypoint: ['busybox', 'sh', '-c'], args }));
}

/** Where the documented ports of the host lead. */
function targetsOf({ services }: Project): Target[] {
  return NODES.map((host, index) => {
    const behind = (first: number) =>
      services[host].ports.find(({ published }) => published === `${first + index}`)?.target ??
      assert.fail(`${host} doesn't publish port ${first + index}`);
    return { host, ports: { http: behind(7777), redis: behind(6379), grpc: behind(8081) } };
  });
}

async function check(name: string, files: readonly string[], tls?: { readonly ca: string }): Promise<void> {
  console.log(files.join(' with '));
  const options = ['--project-name', name, ...files.map((file) => `--file=${join(deploy, file)}`)];
  const { stdout } = await execute('docker-compose', [...options, 'config', '--format=json']);
  const project: Project = JSON.parse(stdout);
  const targets = targetsOf(project);
  const nodes = NODES.map((node) => runtime.run(containerOf(project, node)));
  await until('configure succeeds', () => succeeds(runtime.run(containerOf(project, 'configure'))));
  for (const node of NODES) await until(`${node} is healthy`, () => isHealthy(project, node));
  for (const target of targets) await checkLimit({ ...target, ...tls }, limit);
  if (tls !== undefined) await Promise.all(targets.map(checkRejected));

  // Like most editors, sed replaces the file.
  await execute('sed', ['-i', `s|${limit}/day|${limit + 1}/day|`, join(deploy, 'policies/policies.yaml')]);
  limit += 1;
  for (const target of targets) await checkLimit({ ...target, ...tls }, limit);

  for (const [index, node] of nodes.entries()) {
    if (index === 2)
      await until('the last node is unhealthy', async () => !(await isHealthy(project, NODES[2])));
    assert.ok(node.kill() && (await succeeds(node)));
  }
}

/** The commands of docs/backup.md, in the first node's container. */
async function checkRestore(): Promise<void> {
  console.log('a restore');
  const options = [
    '--project-name=restored',
    `--file=${join(deploy, 'compose.yaml')}`,
    'config',
    '--format=json',
  ];
  const env = { ...process.env, QUORATE_AWAIT_RESTORE: 'true' };
  const project: Project = JSON.parse((await execute('docker-compose', options, { env })).stdout);
  const nodes = NODES.map((node) => runtime.run(containerOf(project, node)));
  assert.ok(await succeeds(runtime.run(containerOf(project, 'configure'))));
  const first = containerOf(project, NODES[0]);
  cpSync(BACKUP, join(runtime.volume('restored-data-1'), 'backup.ndjson'));
  const args = [`env TMPDIR=/data quorate restore - --members ${NODES.join()} < /data/backup.ndjson`];
  assert.ok(await succeeds(runtime.run({ ...first, entrypoint: ['busybox', 'sh', '-c'], args })));
  for (const node of NODES) await until(`${node} is healthy`, () => isHealthy(project, node));
  for (const node of nodes) assert.ok(node.kill() && (await succeeds(node)));
}

cpSync(join(root, 'deploy'), deploy, { recursive: true, filter: (path) => !path.endsWith('/certs') });
await check('plaintext', ['compose.yaml']);
await runHeader('compose-tls.yaml', /^(quorate|chmod) /, directory);
await check('tls', ['compose.yaml', 'compose-tls.yaml'], { ca: join(deploy, 'certs/ca.pem') });
await checkRestore();
console.log('passed');
