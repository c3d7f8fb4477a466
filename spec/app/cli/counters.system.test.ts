/** `quorate add`, `get`, `reset`, `ls`, `watch`, `status`, `bench` and `completion`, on a single-node cluster. */
import { execFileSync, spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test from 'ava';
import { LAUNCHER } from '../../../testbed/built.ts';
import { freePorts, ProcessCluster } from '../../../testbed/cluster/processes.ts';
import { quorate } from '../../../testbed/cluster/quorate.ts';

const cluster = await ProcessCluster.start(1);
test.after.always(() => cluster.dispose());
const [{ node, url }] = cluster.nodes as [(typeof cluster.nodes)[0]];

/** Returns the command's trimmed output and its exit code. */
async function run(...args: readonly string[]): Promise<readonly [string, number]> {
  const { output, errors, code } = await quorate(...args, '--node', node);
  // A busy machine can make any command retry.
  return [output.replace(',"replayed":true', '').trimEnd() || errors.trimEnd(), code];
}

test('add, get, ls and reset work on counters', async (t) => {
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

test('set and add --expire replace the TTL', async (t) => {
  t.deepEqual(await run('set', 'lock', '-7', '--ttl', '1h'), ['-7', 0]);
  const ttl = async () => (await fetch(`${url}/counter/lock/consistent_value`)).headers.get('Counter-TTL-Ms');
  t.true(Number(await ttl()) > 0);
  t.deepEqual(await run('set', 'lock', '3', '--json'), ['{"name":"lock","value":"3"}', 0]);
  t.is(await ttl(), null);
  t.deepEqual(await run('add', 'lock', '0', '--expire', '1h'), ['3', 0]);
  t.true(Number(await ttl()) > 0);
  t.deepEqual(await run('add', 'lock', '0', '--expire', 'never'), ['3', 0]);
  t.is(await ttl(), null);
  t.is((await run('set', 'lock', '4', '--ttl', 'soon'))[1], 1);
  t.deepEqual(await run('reset', 'lock'), ['3', 0]);
});

test('the exit code distinguishes a rejected write from other failures', async (t) => {
  const [rejected, rejectedCode] = await run('add', 'stock', '-1', '--min', '0', '--json');
  t.is(rejectedCode, 2, rejected);
  t.like(JSON.parse(rejected), { outcome: 'refused' });
  const [malformed, malformedCode] = await run('add', 'stock', 'many', '--json');
  t.regex(JSON.parse(malformed).error, /Expected an integer of at most 30 digits, such as 5/);
  t.is(malformedCode, 1);
  const [port = 0] = await freePorts(1);
  const nowhere = await quorate('add', 'stock', '--timeout', '2s', '--node', `127.0.0.1:${port}`);
  t.regex(nowhere.errors, /^quorate: the write was not applied: .*ECONNREFUSED/);
  t.is(nowhere.code, 1);
  t.deepEqual(await run('get', 'stock'), ['0', 0]);
});

test('a write whose response is lost exits with code 3', async (t) => {
  const { createServer } = await import('node:net');
  const server = createServer((socket) => socket.once('data', () => socket.destroy())).listen(0, '127.0.0.1');
  t.teardown(() => server.close());
  await once(server, 'listening');
  const { port } = server.address() as { readonly port: number };
  const { code, errors } = await quorate('add', 'stock', '--timeout', '200ms', '--node', `127.0.0.1:${port}`);
  t.regex(errors, /^quorate: the write may or may not be applied/);
  t.is(code, 3);
});

test('names are escaped, and an unwritable stdout is an error unless the reader closed the pipe', async (t) => {
  await run('add', 'odd\u001b[31m\nname\u009b\u202e');
  t.regex((await run('ls', 'odd'))[0], / {2}odd\\u001b\[31m\\nname\\u009b\\u202e$/);
  const script = (command: string) =>
    spawnSync('bash', ['--norc', '-c', command, process.execPath, LAUNCHER], {
      env: { ...process.env, QUORATE_NODES: node },
    });
  const full = script('"$0" "$1" get odd > /dev/full');
  t.is(full.status, 3);
  t.regex(full.stderr.toString(), /^quorate: cannot write the output: ENOSPC/);
  const enough = script('"$0" "$1" ls | true');
  t.is(enough.stderr.toString(), '');
});

test('watch prints the current value and every change', async (t) => {
  const watching = spawn(process.execPath, [LAUNCHER, 'watch', 'visits', '--json', '--node', node]);
  t.teardown(() => watching.kill('SIGKILL'));
  const next = async () => JSON.parse(String((await once(watching.stdout, 'data'))[0])).value;
  t.is(await next(), '0');
  const changed = next();
  await fetch(`${url}/counter/visits`, { method: 'POST', body: '7' });
  t.is(await changed, '7');
});

test('status lists the nodes, and exits with 1 if the node is not ready', async (t) => {
  const [status, code] = await run('status');
  t.is(code, 0, status);
  t.regex(status, new RegExp(`^One node, ready\\..*\n\nNODE +STATE .*\n${node} +up +leader `));
  const [sum] = await run('ls', '--sum', '--json');
  t.regex(status, new RegExp(`Counters: ${JSON.parse(sum).counters}\\. Records on disk: \\d+\\.`));
  t.regex(status, /Keys and holds: \d+ of 50,000,000\./);
  const [port = 0] = await freePorts(1);
  const fresh = cluster.another('2', port);
  t.teardown(() => fresh.stop('SIGKILL'));
  await fresh.start();
  const unconfigured = await quorate('status', '--node', fresh.node);
  t.is(unconfigured.code, 1);
  t.regex(unconfigured.output, /^This node is not configured yet\. To create a cluster.*quorate members add/);
});

test('a node reports the size of its store, its term and its role', async (t) => {
  const metrics = await (await fetch(`${url}/metrics`)).text();
  for (const name of ['store_records', 'store_size_bytes', 'disk_free_bytes', 'term', 'is_leader'])
    t.regex(metrics, new RegExp(`^quorate_${name} [1-9]`, 'm'));
});

test('status --watch supports --json', async (t) => {
  const watching = spawn(process.execPath, [LAUNCHER, 'status', '--watch', '--json', '--node', node]);
  t.teardown(() => watching.kill('SIGKILL'));
  t.regex(String((await once(watching.stdout, 'data'))[0]), /^\{"own":/);
});

test('bench reports throughput and verifies the counters', async (t) => {
  const [output, code] = await run('bench', '--seconds', '1', '--clients', '4', '--counters', '3');
  t.is(code, 0, output);
  t.regex(output, /^[\d,]+ increments per second from 4 clients on 1 node\.\nLatency: .*\nVerified: /);
});

test('bash completes commands, options and counter names', async (t) => {
  for (const name of ['shop/red apples', 'shop/red$(echo run)'])
    await fetch(`${url}/counter/${encodeURIComponent(name)}`, { method: 'POST', body: '1' });
  const bin = await mkdtemp(join(tmpdir(), 'quorate-completion-'));
  t.teardown(() => rm(bin, { recursive: true, force: true }));
  const program = `#!/bin/sh\nexec ${process.execPath} ${LAUNCHER} "$@"\n`;
  await writeFile(join(bin, 'quorate'), program, { mode: 0o755 });
  const { output } = await quorate('completion', 'bash');
  const complete = (...words: readonly string[]) => {
    // The interactive timeout is too short for a busy test machine.
    const script = `${output.replace('500ms', '1m')}\nCOMP_WORDS=("$@"); COMP_CWORD=$(($# - 1)); _quorate; printf '%s\\n' "\${COMPREPLY[@]}"`;
    const env = { ...process.env, PATH: `${bin}:${process.env.PATH}`, QUORATE_NODES: node };
    return execFileSync('bash', ['--norc', '-c', script, '-', 'quorate', ...words], { env })
      .toString()
      .trim()
      .split('\n');
  };
  t.deepEqual(complete('st'), ['start', 'status']);
  t.deepEqual(complete('members', 're'), ['remove', 'replace']);
  t.deepEqual(complete('start', '1', '--durability', ''), ['disk', 'process']);
  // Any client can choose a name, so the shell must never execute it, during completion or after Enter.
  t.deepEqual(complete('get', 'shop/red'), ['shop/red\\ apples', 'shop/red\\$\\(echo\\ run\\)']);
  t.deepEqual(complete('hold', 'commit', 'shop/red '), ['shop/red\\ apples']);
  // Bash splits a name at its colons.
  await fetch(`${url}/counter/api:acme`, { method: 'POST', body: '1' });
  t.deepEqual(complete('plan', 'show', 'api', ':', 'a'), ['acme']);
  t.deepEqual(complete('plan', 'set', 'api', ':'), ['acme']);
  t.deepEqual(complete('credits', 'grant', 'api', ':'), ['acme']);
  t.deepEqual(complete('get', 'x', '--l'), ['--local']);
});

test('quorate without a command suggests next steps', async (t) => {
  const there = execFileSync(process.execPath, [LAUNCHER], { env: { ...process.env, QUORATE_NODES: node } });
  t.regex(there.toString(), /A node is running at .*\n\n.*quorate plan ls/);
  const [port = 0] = await freePorts(1);
  const nobody = { ...process.env, QUORATE_NODES: `127.0.0.1:${port}` };
  t.regex(
    execFileSync(process.execPath, [LAUNCHER], { env: nobody }).toString(),
    /No node .*\n\n.*quorate cluster/,
  );
});
