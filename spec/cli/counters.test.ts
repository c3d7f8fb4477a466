/** `quorate add`, `get`, `reset`, `ls`, `watch`, `status`, `bench` and `completion`, on a cluster of one node. */
import { execFileSync, spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test from 'ava';
import { LAUNCHER } from '../built.ts';
import { freePorts, ProcessCluster } from '../cluster/processes.ts';
import { quorate } from './quorate.ts';

const cluster = await ProcessCluster.start(1);
test.after.always(() => cluster.dispose());
const [{ node, url }] = cluster.nodes as [(typeof cluster.nodes)[0]];

/** Its output without the last line end, and its exit code. */
async function run(...args: readonly string[]): Promise<readonly [string, number]> {
  const { output, errors, code } = await quorate(...args, '--node', node);
  return [output.trimEnd() || errors.trimEnd(), code];
}

test.serial('counters are added to, read, listed and reset', async (t) => {
  t.deepEqual(await run('add', 'shop/apples', '5'), ['5', 0]);
  t.deepEqual(await run('add', 'shop/apples'), ['6', 0]);
  t.deepEqual(await run('add', 'shop/apples', '-2', '--min', '0', '--json'), [
    '{"name":"shop/apples","value":"4","applied":"-2"}',
    0,
  ]);
  t.deepEqual(await run('get', 'shop/apples'), ['4', 0]);
  t.deepEqual(await run('get', 'shop/apples', '--local'), ['4', 0]);
  t.deepEqual(await run('add', 'shop/pears', '20'), ['20', 0]);
  t.deepEqual(await run('ls', 'shop/'), ['           4  shop/apples\n          20  shop/pears', 0]);
  t.deepEqual(await run('ls', '--limit', '1', '--json'), ['{"name":"shop/apples","value":"4"}', 0]);
  t.deepEqual(await run('ls', 'shop/', '--sum'), ['24', 0]);
  t.deepEqual(await run('reset', 'shop/pears'), ['20', 0]);
  t.deepEqual(await run('get', 'shop/pears'), ['0', 0]);
});

test.serial('set replaces the value and the TTL', async (t) => {
  t.deepEqual(await run('set', 'lock', '-7', '--ttl', '1h'), ['-7', 0]);
  const ttl = async () => (await fetch(`${url}/counter/lock/consistent_value`)).headers.get('Counter-TTL-Ms');
  t.true(Number(await ttl()) > 0);
  t.deepEqual(await run('set', 'lock', '3', '--json'), ['{"name":"lock","value":"3"}', 0]);
  t.is(await ttl(), null);
  t.is((await run('set', 'lock', '4', '--ttl', 'soon'))[1], 1);
  t.deepEqual(await run('reset', 'lock'), ['3', 0]);
});

test.serial('the exit code tells whether an increment was counted', async (t) => {
  const [rejected, rejectedCode] = await run('add', 'stock', '-1', '--min', '0', '--json');
  t.is(rejectedCode, 2, rejected);
  t.like(JSON.parse(rejected), { outcome: 'refused' });
  const [malformed, malformedCode] = await run('add', 'stock', 'many', '--json');
  t.regex(JSON.parse(malformed).error, /Expected an integer of at most 30 digits, like 5/);
  t.is(malformedCode, 1);
  const [port = 0] = await freePorts(1);
  const nowhere = await quorate('add', 'stock', '--timeout', '2s', '--node', `127.0.0.1:${port}`);
  t.regex(nowhere.errors, /^quorate: the write was not applied: .*ECONNREFUSED/);
  t.is(nowhere.code, 1);
  t.deepEqual(await run('get', 'stock'), ['0', 0]);
});

test.serial('an increment whose answer is lost has an exit code of its own', async (t) => {
  const { createServer } = await import('node:net');
  const server = createServer((socket) => socket.once('data', () => socket.destroy())).listen(0, '127.0.0.1');
  t.teardown(() => server.close());
  await once(server, 'listening');
  const { port } = server.address() as { readonly port: number };
  const { code, errors } = await quorate('add', 'stock', '--timeout', '200ms', '--node', `127.0.0.1:${port}`);
  t.regex(errors, /^quorate: the change may be counted once or not at all/);
  t.is(code, 3);
});

test.serial('an answer that nobody can read is a failure, unless its reader has enough', async (t) => {
  await run('add', 'odd\u001b[31m\nname\u009b\u202e');
  t.regex((await run('ls', 'odd'))[0], / {2}odd\\u001b\[31m\\nname\\u009b\\u202e$/);
  const script = (command: string) =>
    spawnSync('bash', ['--norc', '-c', command, process.execPath, LAUNCHER], {
      env: { ...process.env, QUORATE_NODE: node },
    });
  const full = script('"$0" "$1" get odd > /dev/full');
  t.is(full.status, 3);
  t.regex(full.stderr.toString(), /^quorate: the answer cannot be written: ENOSPC/);
  const enough = script('"$0" "$1" ls | true');
  t.is(enough.stderr.toString(), '');
});

test.serial('watch tells the value, and each change of it', async (t) => {
  const watching = spawn(process.execPath, [LAUNCHER, 'watch', 'visits', '--json', '--node', node]);
  t.teardown(() => watching.kill('SIGKILL'));
  const next = async () => JSON.parse(String((await once(watching.stdout, 'data'))[0])).value;
  t.is(await next(), '0');
  const changed = next();
  await fetch(`${url}/counter/visits`, { method: 'POST', body: '7' });
  t.is(await changed, '7');
});

test.serial('status tells who is there, and ends with 1 if nothing is counted', async (t) => {
  const [status, code] = await run('status');
  t.is(code, 0, status);
  t.regex(status, new RegExp(`^One node, ready\\..*\n\nNODE +STATE .*\n${node} +up `));
  const [port = 0] = await freePorts(1);
  const fresh = cluster.another('2', port);
  t.teardown(() => fresh.stop('SIGKILL'));
  await fresh.start();
  const unconfigured = await quorate('status', '--node', fresh.node);
  t.is(unconfigured.code, 1);
  t.regex(unconfigured.output, /^This node is not configured yet\. Tell it .*quorate members add/);
});

test.serial('status --watch prints JSON, too', async (t) => {
  const watching = spawn(process.execPath, [LAUNCHER, 'status', '--watch', '--json', '--node', node]);
  t.teardown(() => watching.kill('SIGKILL'));
  t.regex(String((await once(watching.stdout, 'data'))[0]), /^\{"own":/);
});

test.serial('bench counts what it measures', async (t) => {
  const [output, code] = await run('bench', '--seconds', '1', '--clients', '4', '--counters', '3');
  t.is(code, 0, output);
  t.regex(
    output,
    /^[\d,]+ increments a second, of 4 clients on 1 nodes?\.\n.*\nAll [\d,]+ increments, with those/,
  );
});

test.serial('bash completes commands, options and names of counters', async (t) => {
  for (const name of ['shop/red apples', 'shop/red$(echo run)'])
    await fetch(`${url}/counter/${encodeURIComponent(name)}`, { method: 'POST', body: '1' });
  const bin = await mkdtemp(join(tmpdir(), 'quorate-completion-'));
  t.teardown(() => rm(bin, { recursive: true, force: true }));
  const program = `#!/bin/sh\nexec ${process.execPath} ${LAUNCHER} "$@"\n`;
  await writeFile(join(bin, 'quorate'), program, { mode: 0o755 });
  const { output } = await quorate('completion', 'bash');
  const complete = (...words: readonly string[]) => {
    // A busy machine takes longer than people wait for.
    const script = `${output.replace('500ms', '1m')}\nCOMP_WORDS=("$@"); COMP_CWORD=$(($# - 1)); _quorate; printf '%s\\n' "\${COMPREPLY[@]}"`;
    const env = { ...process.env, PATH: `${bin}:${process.env.PATH}`, QUORATE_NODE: node };
    return execFileSync('bash', ['--norc', '-c', script, '-', 'quorate', ...words], { env })
      .toString()
      .trim()
      .split('\n');
  };
  t.deepEqual(complete('st'), ['start', 'status']);
  t.deepEqual(complete('members', 're'), ['remove', 'replace']);
  t.deepEqual(complete('start', '1', '--durability', ''), ['disk', 'process']);
  // Any client can make up a name. The shell must not run it, neither now nor after Enter.
  t.deepEqual(complete('get', 'shop/red'), ['shop/red\\ apples', 'shop/red\\$\\(echo\\ run\\)']);
  t.deepEqual(complete('get', 'x', '--l'), ['--local']);
});

test.serial('quorate alone tells what can be done next', async (t) => {
  const there = execFileSync(process.execPath, [LAUNCHER], { env: { ...process.env, QUORATE_NODE: node } });
  t.regex(there.toString(), /A node answers at .*\n\n.*quorate add apples 5/);
  const [port = 0] = await freePorts(1);
  const nobody = { ...process.env, QUORATE_NODE: `127.0.0.1:${port}` };
  t.regex(
    execFileSync(process.execPath, [LAUNCHER], { env: nobody }).toString(),
    /No node .*\n\n.*quorate cluster/,
  );
});
