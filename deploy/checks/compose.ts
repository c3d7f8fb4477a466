/** Runs the services of the Compose files, as Compose itself resolves them, without an engine. See deploy/check.sh. */
import assert from 'node:assert/strict';
import type { ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { cpSync, readFileSync, symlinkSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { S3Server } from '../../testbed/bucket.ts';
import {
  backedUp,
  checkLimit,
  checkRejected,
  curl,
  EXAMPLE_LIMIT,
  runHeader,
  type Target,
  until,
} from './clients.ts';
import { type ContainerSpec, execute, HOST_ADDRESS, Runtime, root } from './runtime.ts';

interface Service {
  readonly entrypoint?: readonly string[];
  readonly command?: readonly string[];
  readonly depends_on?: Readonly<Record<string, unknown>>;
  readonly environment: Readonly<Record<string, string>>;
  readonly healthcheck: { readonly test: readonly ['CMD-SHELL', string] };
  readonly ports: readonly { readonly published: string; readonly target: number }[];
  readonly volumes?: readonly { readonly type: string; readonly source: string; readonly target: string }[];
  readonly secrets?: readonly { readonly source: string; readonly target: string }[];
}

const NODES = ['quorate-1', 'quorate-2', 'quorate-3'] as const;
type Name = (typeof NODES)[number] | 'configure' | 'restore';

interface Project {
  readonly name: string;
  readonly services: Readonly<Record<Name, Service>>;
  readonly secrets: Readonly<Record<string, { readonly file: string }>>;
}

const directory = process.argv[2] ?? assert.fail('usage: compose.ts WORK_DIRECTORY');
const deploy = join(directory, 'deploy');
const runtime = await Runtime.start(
  directory,
  [...NODES, 'configure', 'restore'].map((name) => [name]),
);
const bucket = await S3Server.start('backups', HOST_ADDRESS);
const succeeds = async (child: ChildProcess) => (await once(child, 'exit'))[0] === 0;
let limit = EXAMPLE_LIMIT;

const isOwn = (path: string) => /\/(?:certs|secrets|tokens|\.env)$/.test(path);
cpSync(join(root, 'deploy'), deploy, { recursive: true, filter: (path) => !isOwn(path) });
symlinkSync(join(root, 'bin'), join(directory, 'bin'));
await assert.rejects(projectOf('bare', ['compose.yaml']), /the commands at the top of compose.yaml/);
await runHeader('compose.yaml', /^(?!docker|curl|REDISCLI)/, directory);
const token = readFileSync(join(deploy, '.env'), 'utf8').trim().replace('QUORATE_TOKEN=', '');

/** `variables` are those in the shell that runs Compose. */
async function projectOf(name: string, files: readonly string[], variables = {}): Promise<Project> {
  const options = ['--project-name', name, ...files.map((file) => `--file=${join(deploy, file)}`)];
  const args = [...options, '--profile=restore', 'config', '--format=json'];
  const { stdout } = await execute('docker-compose', args, { env: { PATH: process.env.PATH, ...variables } });
  // A variable that isn't set in that shell is null here, and isn't set in the container either.
  return JSON.parse(stdout, (_, value) => value ?? undefined);
}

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
    return { host, token, ports: { http: behind(7777), redis: behind(6379), grpc: behind(8081) } };
  });
}

async function check(name: string, files: readonly string[], tls?: { readonly ca: string }): Promise<void> {
  console.log(files.join(' with '));
  const project = await projectOf(name, files);
  assert.equal(Object.values(project.services).filter((service) => 'build' in service).length, 1);
  const targets = targetsOf(project);
  const nodes = NODES.map((node) => runtime.run(containerOf(project, node)));
  await until('configure succeeds', () => succeeds(runtime.run(containerOf(project, 'configure'))));
  for (const node of NODES) await until(`${node} is healthy`, () => isHealthy(project, node));
  for (const target of targets) await checkLimit({ ...target, ...tls }, limit);
  for (const { host, ports } of targets) await checkRejected({ host, ports, ...tls });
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

/** Backs up to a bucket, loses all volumes, and restores as `docker compose run restore` does. */
async function checkRestore(
  name: string,
  files: readonly string[],
  tls?: { readonly ca: string },
): Promise<void> {
  console.log(`a restore of ${files.join(' with ')}`);
  const location = `s3://backups/${name}`;
  const variables = { ...bucket.environment, QUORATE_BACKUP: location, QUORATE_BACKUP_INTERVAL: '1s' };
  const lost = await projectOf(`${name}-lost`, files, variables);
  const target = { ...(targetsOf(lost)[0] as Target), ...tls };
  const old = NODES.map((node) => runtime.run(containerOf(lost, node)));
  await until('configure succeeds', () => succeeds(runtime.run(containerOf(lost, 'configure'))));
  await until('the node is healthy', () => isHealthy(lost, NODES[0]));
  assert.equal(await curl(target, '/counter/apples', '-d', '5'), '5');
  await backedUp(location, bucket.environment);
  await Promise.all(old.map((node) => node.kill('SIGKILL') && succeeds(node)));

  // Another project has other volumes.
  const project = await projectOf(`${name}-restored`, files, variables);
  const dependencies = Object.keys(project.services.restore.depends_on ?? {}) as Name[];
  assert.deepEqual(dependencies, NODES);
  const nodes = dependencies.map((node) => runtime.run(containerOf(project, node)));
  const args = [location, '--advance', 'apples=100'];
  assert.ok(await succeeds(runtime.run({ ...containerOf(project, 'restore'), args })));
  // The next `docker compose up` must leave the cluster alone.
  assert.ok(await succeeds(runtime.run(containerOf(project, 'configure'))));
  for (const node of NODES) await until(`${node} is healthy`, () => isHealthy(project, node));
  assert.equal(await curl(target, '/counter/apples/consistent_value'), '105');
  for (const node of nodes) assert.ok(node.kill() && (await succeeds(node)));
}

await check('plaintext', ['compose.yaml']);
await runHeader('compose-tls.yaml', /^(quorate|chmod) /, directory);
const tls = { ca: join(deploy, 'certs/ca.pem') };
await check('tls', ['compose.yaml', 'compose-tls.yaml'], tls);
await checkRestore('plaintext', ['compose.yaml']);
await checkRestore('tls', ['compose.yaml', 'compose-tls.yaml'], tls);
await bucket.stop();
console.log('passed');
