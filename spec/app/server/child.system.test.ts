/** `startNode` in a child process, as under Jest. spec/package.system.test.ts runs it from the npm package. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync } from 'node:fs';
import { readdir, readFile } from 'node:fs/promises';
import { join } from 'node:path';
import test, { type ExecutionContext } from 'ava';
import { startServer } from '../../../src/app/server/embedded.ts';
import { decodeArgument, encodeArgument } from '../../../src/app/server/messages.ts';
import { parseOptions } from '../../../src/app/server/options.ts';
import { startChild } from '../../../src/app/server/parent.ts';
import { temporaryDirectory } from '../../consensus/store/temporary.ts';

const program = join(import.meta.dirname, '../../../src/app/server/child.ts');
const runtime = { path: process.execPath, env: process.env };

/** Runs `script` in a process group, with `starting` as the promise of a server. The child inherits stderr, so this awaits it too. */
async function application(t: ExecutionContext, script: string) {
  const TMPDIR = await temporaryDirectory(t);
  const code = `
    import { startChild } from '${import.meta.resolve('../../../src/app/server/parent.ts')}';
    const starting = startChild({ path: process.execPath, env: process.env }, ${JSON.stringify(program)}, {});
    ${script}`;
  const parent = spawn(process.execPath, ['--eval', code], {
    env: { ...process.env, TMPDIR },
    detached: true,
  });
  let output = '';
  for (const stream of [parent.stdout, parent.stderr]) stream.on('data', (chunk) => (output += chunk));
  const [status, signal] = await once(parent, 'close');
  t.deepEqual(await readdir(TMPDIR), []);
  return `${output}${signal ?? status}`;
}

test('options are validated the same way after they were sent to the child', (t) => {
  const values = [
    null,
    undefined,
    true,
    2,
    Number.NaN,
    1n,
    'a',
    [],
    { a: 1 },
    Symbol(),
    new Date(),
    new Date(''),
    test,
  ];
  const outcome = (options: unknown) => {
    try {
      return JSON.stringify(parseOptions(options));
    } catch (error) {
      return `${error}`;
    }
  };
  for (const value of values)
    for (const options of [
      value,
      ...['nodes', 'data', 'time', 'onLog', 'dir'].map((key) => ({ [key]: value })),
    ]) {
      const received = decodeArgument(JSON.parse(JSON.stringify(encodeArgument(options))), () => {});
      t.is(outcome(received), outcome(options));
    }
});

test('a cluster in a child moves its time, reports errors, and stops node by node', async (t) => {
  await using server = await startChild(runtime, program, { nodes: 3, time: '2030-01-01' });
  t.deepEqual(await server.advanceTime(new Date('2031-01-01')), new Date('2031-01-01'));
  await t.throwsAsync(server.advanceTime(-1), { instanceOf: TypeError, code: 'invalid-argument' });
  const port = Number(new URL(server.url).port);
  const error = await t.throwsAsync(startChild(runtime, program, { port }), { code: 'start-failed' });
  t.true(error.cause instanceof Error);
  await server.nodes[2]?.stop();
  await t.throwsAsync(fetch(`${server.urls[2]}/status`));
  t.true((await fetch(`${server.url}/status`)).ok);
  await Promise.all([server.nodes[1]?.stop(), server.stop()]);
  await server.nodes[0]?.stop();
  t.false(existsSync(server.data));
});

test('a child that cannot run is a failed start', async (t) => {
  for (const [path, message] of [
    ['/missing', /ENOENT/],
    ['false', /exit code 1/],
  ] as const)
    await t.throwsAsync(startChild({ ...runtime, path }, program, {}), { code: 'start-failed', message });
});

test('stop reports a child that was killed, and still deletes its data', async (t) => {
  const PID_FILE = join(await temporaryDirectory(t), 'pid');
  const record = `process.getBuiltinModule('fs').writeFileSync(process.env.PID_FILE,String(process.pid))`;
  const env = { ...process.env, PID_FILE, NODE_OPTIONS: `--import=data:text/javascript,${record}` };
  const server = await startChild({ ...runtime, env }, program, {});
  process.kill(Number(await readFile(PID_FILE, 'utf8')), 'SIGKILL');
  await t.throwsAsync(server.stop(), { message: /ended with SIGKILL/ });
  t.false(existsSync(server.data));
});

test('the child survives a signal that its parent handles, but not its parent', async (t) => {
  const script = `
    const server = await starting;
    process.on('SIGINT', () => {}).kill(-process.pid, 'SIGINT');
    console.log((await fetch(server.url + '/readyz')).status);
    process.kill(process.pid, 'SIGKILL');`;
  t.is(await application(t, script), '200\nSIGKILL');
});

test('the child ends if its parent is killed while it starts', async (t) => {
  t.is(await application(t, `process.kill(process.pid, 'SIGKILL')`), 'SIGKILL');
});

test('no event can end the child between creating its temporary directory and learning its path', async (t) => {
  const reported: string[] = [];
  const starting = startServer({}, (path) => reported.push(path));
  const beforeAnyEvent = [...reported];
  await using server = await starting;
  t.deepEqual(beforeAnyEvent, [server.data]);
});

test('a child without running nodes does not keep its parent alive', async (t) => {
  t.is(await application(t, 'await (await starting).nodes[0].stop()'), '0');
});
