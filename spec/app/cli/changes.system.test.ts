import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import test, { type ExecutionContext } from 'ava';
import { LAUNCHER } from '../../../testbed/built.ts';
import { quorate } from '../../../testbed/cluster/quorate.ts';
import { names, write } from '../../consensus/sync/steps.ts';
import { ask, serve } from '../../protocols/http/harness.ts';

async function start(t: ExecutionContext, options: Parameters<typeof serve>[1] = {}) {
  const { port, service } = await serve(t, options);
  const directory = mkdtempSync(join(tmpdir(), 'quorate-changes-'));
  t.teardown(() => rmSync(directory, { recursive: true }));
  const file = join(directory, 'cursor');
  const common = ['changes', '--node', `127.0.0.1:${port}`, '--timeout', '1m', '--cursor', file];
  const run = (...args: string[]) => quorate(...common, ...args);
  const shown = async (...args: string[]) => {
    const { code, output, errors } = await run(...args);
    t.is(code, 0, errors);
    return output.split('\n').filter(Boolean).map(describe);
  };
  const background = (...args: string[]) => {
    const child = spawn(process.execPath, [LAUNCHER, ...common, ...args], {
      stdio: ['ignore', 'pipe', 'ignore'],
    });
    t.teardown(() => child.kill('SIGKILL'));
    return child;
  };
  const send = (method: string, name: string, body = '') => ask(port, method, `/counter/${name}`, { body });
  return { port, cluster: service.cluster, file, run, shown, background, send };
}

function describe(line = ''): string {
  const { name, value, deleted, reset } = JSON.parse(line);
  return reset ? 'reset' : `${name} ${deleted ? 'deleted' : value}`;
}

test('each run prints the changes since the previous one', async (t) => {
  const { run, shown, send } = await start(t);
  for (const name of ['a', 'b']) await send('POST', name, '9007199254740993');
  const value = '"9007199254740993"';
  const line = (name: string) =>
    `{"name":"${name}","value":${value},"held":"0","available":${value},"deleted":false,"expiresAt":null}\n`;
  t.deepEqual(await run(), { code: 0, output: line('a') + line('b'), errors: '' });
  await send('DELETE', 'a');
  t.deepEqual(await shown(), ['a deleted']);
  t.deepEqual(await shown('--after', 'now'), []);
});

test('--follow prints the changes that pass its filter as they happen', async (t) => {
  const { background, send, cluster } = await start(t);
  await send('PUT', 'stock:a', '3');
  const child = background('--follow', '--prefix', 'stock:', '--at-most', '10');
  const lines = createInterface(child.stdout)[Symbol.asyncIterator]();
  t.is(describe((await lines.next()).value), 'stock:a 3');
  await send('PUT', 'stock:b', '11');
  await send('PUT', 'stock:c', '10');
  cluster.settle();
  t.is(describe((await lines.next()).value), 'stock:c 10');
});

test('a cursor that has expired prints a reset, and then all counters', async (t) => {
  const { run, send, file } = await start(t);
  const other = await start(t, { node: '10.0.0.2' });
  writeFileSync(file, `\ufeff${JSON.parse((await ask(other.port, 'GET', '/changes')).text).cursor}\r\n`);
  await send('POST', 'a', '1');
  const { output, errors } = await run();
  t.deepEqual(output.trimEnd().split('\n').map(describe), ['reset', 'a 1']);
  t.regex(errors, /the cursor has expired/);
});

test('the cursor stays behind the lines that could not be written', async (t) => {
  const { background, cluster, shown } = await start(t);
  write(cluster, '10.0.0.1', ...names(1_100));
  const child = background();
  child.stdout.destroy();
  await once(child, 'exit');
  const lines = await shown();
  t.deepEqual([lines[0], lines.length], ['reset', 1_101]);
});

test('a bad cursor file is reported, and stays as it is', async (t) => {
  const { run, file } = await start(t);
  for (const [content, message] of [
    ['"AQEI"\n', /must have one cursor and nothing else/],
    ['AQEI\n', /must be the whole cursor/],
    [Buffer.from('\ufeffAQEI', 'utf16le'), /not UTF-8/],
  ] as const) {
    writeFileSync(file, content);
    const { code, errors } = await run();
    t.is(code, 1);
    t.regex(errors, message);
    t.deepEqual(readFileSync(file), Buffer.from(content));
  }
  t.regex(
    (await run('--cursor', join(`${file}.missing`, 'cursor'))).errors,
    /cannot write the cursor file .*ENOENT/,
  );
});
