/** Installs the Go client as its README says, and runs the programs in that, its linters and its own tests, with one node dead. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { cp, mkdir, writeFile } from 'node:fs/promises';
import { get, type IncomingMessage } from 'node:http';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import test, { type ExecutionContext } from 'ava';
import { Quorate } from '../../clients/js/src/quorate.ts';
import { eventually, freePorts, ProcessCluster, toleratePauses } from '../../testbed/cluster/processes.ts';
import { temporaryDirectory } from '../consensus/store/temporary.ts';
import { blocksOf } from '../markdown.ts';
import { needing } from '../needs.ts';
import { CLIENTS, hasGo } from './toolchains.ts';

toleratePauses();
const policies = join(CLIENTS, '../examples/policies.yaml');
const cluster = await ProcessCluster.start(3, ['--policies', policies, '--key-retention', '10m']);
await cluster.nodes[2]?.stop('SIGKILL');
test.after.always(() => cluster.dispose());
const nodes = cluster.nodes.map(({ url }) => url);
const env = { ...process.env, QUORATE_NODES: nodes.join() };

const goTest = needing({ Go: hasGo }, test);
const readme = readFileSync(join(CLIENTS, 'go/README.md'), 'utf8');
const blocks = blocksOf(readme, 'go');
const [first = '', server = ''] = blocks.filter((block) => block.startsWith('package main'));

/** Returns the output of a script, including its standard error, and fails the test unless it succeeds. */
async function run(t: ExecutionContext, cwd: string, script: string): Promise<string> {
  const child = spawn('sh', ['-euc', `exec 2>&1\n${script}`], {
    cwd,
    env,
    stdio: ['ignore', 'pipe', 'ignore'],
  });
  const [output, [code]] = await Promise.all([text(child.stdout), once(child, 'close')]);
  t.is(code, 0, output);
  return output;
}

/** Builds a program in a new module, which has a clone beside it, and returns its path. */
async function build(t: ExecutionContext, program: string): Promise<string> {
  const parent = await temporaryDirectory(t);
  const project = join(parent, 'app');
  await cp(join(CLIENTS, 'go'), join(parent, 'quorate/clients/go'), { recursive: true });
  await mkdir(project);
  await writeFile(join(project, 'main.go'), program);
  t.is(await run(t, project, 'gofmt -l .'), '');
  await run(t, project, `go mod init app\n${blocksOf(readme, 'sh')[0]}\ngo vet .\ngo build`);
  return join(project, 'app');
}

goTest("the module can be required from a clone, and runs its README's first program", async (t) => {
  const more = blocks.filter((block) => !block.startsWith('package main'));
  const program = first
    .replace(/http:\/\/127\.0\.0\.1:777([789])/g, (_, last) => `${nodes[last - 7]}`)
    .replace(/\}\n$/, () => `${more.join('')}}\n`);
  const promised = [...program.matchAll(/Println\(.*\) +\/\/ (.*\n)/g)].map(([, line]) => line).join('');
  t.is(await run(t, CLIENTS, `'${await build(t, program)}'`), promised);
});

goTest("the README's server bills every call and every streamed token through SIGTERM", async (t) => {
  const [port] = await freePorts(1);
  const child = spawn(await build(t, server.replace(':8080', `:${port}`)), { env });
  t.teardown(() => void child.kill('SIGKILL'));
  const ended = Promise.all([text(child.stderr), once(child, 'close')]);
  const open = async (path: string): Promise<IncomingMessage> => {
    const request = get({ host: '127.0.0.1', port, path, headers: { 'X-Customer': 'ann' }, agent: false });
    return (await once(request, 'response'))[0];
  };
  await eventually('the server listens', () => open('/').catch(() => null));

  let streamed = '';
  const streams = await Promise.all([1, 2, 3].map(() => open('/chat')));
  const closed = streams.map((stream) => {
    stream.on('data', (chunk) => (streamed += chunk)).on('error', () => {});
    return new Promise((resolve) => stream.on('close', resolve));
  });
  for (const _ of [1, 2, 3]) t.is(await text(await open('/hello')), 'hello\n');
  child.kill('SIGTERM');
  const [[log, [code]]] = await Promise.all([ended, ...closed]);

  t.is(code, 0, log);
  const tokens = BigInt(streamed.split('token\n').length - 1);
  t.true(tokens >= 3n);
  const quorate = new Quorate({ nodes, timeout: 60_000 });
  t.like(await quorate.available('api:ann'), { value: 3n, held: 0n });
  t.like(await quorate.available('llm:ann'), { value: tokens, held: 0n });
});

goTest('the client passes gofmt, go vet, and its own tests under the race detector', async (t) => {
  const module = join(CLIENTS, 'go');
  t.is(
    await run(t, module, 'gofmt -l . ../../examples/go ../../spec/client ../../bench/clients && go vet .'),
    '',
  );
  t.notRegex(await run(t, module, 'go test -race -count=1 -v .'), /SKIP/);
});
