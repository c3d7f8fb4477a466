/** `quorate/server`, from the sources. spec/package.system.test.ts runs it from the npm package. */
import { createHook } from 'node:async_hooks';
import { execFile } from 'node:child_process';
import { once } from 'node:events';
import { existsSync } from 'node:fs';
import { readdir, symlink, writeFile } from 'node:fs/promises';
import { type AddressInfo, createServer } from 'node:net';
import { join } from 'node:path';
import { promisify } from 'node:util';
import test, { type ExecutionContext } from 'ava';
import { type LogEntry, type ServerOptions, startNode } from '../../../src/app/server/index.ts';
import { eventually, freePorts } from '../../../testbed/cluster/processes.ts';
import { connectRaw } from '../../base/net/raw-client.ts';
import { temporaryDirectory } from '../../consensus/store/temporary.ts';
import { command } from '../../protocols/resp/harness.ts';

async function start(t: ExecutionContext, options?: ServerOptions) {
  const server = await startNode(options);
  t.teardown(server.stop);
  return server;
}

/** Resolves with the status and the body. It closes the connection, because nodes restart on the same port. */
async function add(url: string, target: string, amount: number): Promise<string> {
  const init = { method: 'POST', body: `${amount}`, headers: { connection: 'close' } };
  const response = await fetch(`${url}/counter/${target}`, init);
  return `${response.status} ${await response.text()}`;
}

const portOf = (url: string) => Number(new URL(url).port);

/** Listens on a port, as another program would. Rejects if the port is in use. */
async function occupy(t: ExecutionContext, port = 0): Promise<number> {
  const server = createServer((socket) => socket.destroy()).listen(port, '127.0.0.1');
  t.teardown(() => void server.close());
  await once(server, 'listening');
  return (server.address() as AddressInfo).port;
}

test('stop clears every interval timer, because one would keep the node in memory', async (t) => {
  const timers: { _repeat?: number | null; _destroyed?: boolean }[] = [];
  const hook = createHook({
    init: (_, type, __, timer) => type === 'Timeout' && timers.push(timer),
  }).enable();
  await (await startNode()).stop();
  hook.disable();
  const intervals = timers.filter(({ _repeat }) => _repeat);
  t.not(intervals.length, 0);
  t.deepEqual(
    intervals.filter(({ _destroyed }) => !_destroyed).map(({ _repeat }) => _repeat),
    [],
  );
});

test('a node is ready for HTTP and Redis at once, and stop deletes its data', async (t) => {
  const log: LogEntry[] = [];
  const server = await start(t, { onLog: (entry) => log.push(entry) });
  t.is(await add(server.url, 'a?limit=10/1h', 5), '200 5');
  const redis = await connectRaw(t, portOf(server.redisUrl));
  redis.write(command('INCR b'));
  t.is(await redis.received('\r\n'), ':1\r\n');
  t.true(existsSync(server.data));
  await Promise.all([server.stop(), server[Symbol.asyncDispose]()]);
  await server.stop();
  t.false(existsSync(server.data));
  await t.throwsAsync(fetch(server.url));
  t.like(
    log.filter(({ message }) => message === 'stopped'),
    [{ id: '1', level: 'info' }, undefined],
  );
});

test('a cluster keeps its data and URLs across a restart, and survives the loss of a node', async (t) => {
  const data = await temporaryDirectory(t);
  const first = await start(t, { nodes: 3, data });
  for (const [index, url] of first.urls.entries()) t.is(await add(url, 'a?max=9', 1), `200 ${index + 1}`);
  await first.stop();
  await t.throwsAsync(startNode({ data }), { code: 'start-failed', message: /a cluster of 3, not 1/ });
  await t.throwsAsync(startNode({ nodes: 3, data, port: 1 }), { message: /they cannot be changed/ });
  const second = await start(t, { nodes: 3, data });
  t.deepEqual(second.urls, first.urls);
  const { nodes } = (await (await fetch(`${second.url}/config`)).json()) as { nodes: { redis: string }[] };
  t.deepEqual(
    nodes.map(({ redis }) => `redis://${redis}`).sort(),
    second.nodes.map(({ redisUrl }) => redisUrl).sort(),
  );
  await second.nodes[2]?.stop();
  const read = () => fetch(`${second.url}/counter/a/consistent_value`);
  t.is(await eventually('a read succeeds', () => read().then((it) => (it.ok ? it.text() : null))), '3');
});

test('a single node moves if its previous port is in use, or if another one is given', async (t) => {
  const data = await temporaryDirectory(t);
  const [port = 0] = await freePorts(1);
  const first = await start(t, { data, port });
  t.is(first.url, `http://127.0.0.1:${port}`);
  t.is(await add(first.url, 'a', 1), '200 1');
  await first.stop();
  await occupy(t, port);
  const second = await start(t, { data });
  t.is(await add(second.url, 'a', 1), '200 2');
  await second.stop();
  const [other = 0] = await freePorts(1);
  await start(t, { data, port: other });
  t.is(await add(`http://127.0.0.1:${other}`, 'a', 1), '200 3');
});

test('a failed start releases its ports and its data directory', async (t) => {
  const data = await temporaryDirectory(t);
  const [port = 0] = await freePorts(1);
  await t.throwsAsync(startNode({ data, port, redisPort: await occupy(t) }), {
    code: 'start-failed',
    message: /^cannot start Quorate: cannot listen for the Redis protocol on 127\.0\.0\.1, .*EADDRINUSE/,
  });
  t.is(await add((await start(t, { data, port })).url, 'a', 1), '200 1');
});

test('a data directory that this process is using is reported as such, by any path', async (t) => {
  const parent = await temporaryDirectory(t);
  const [data, link] = [join(parent, 'data'), join(parent, 'link')];
  const first = await start(t, { data });
  await symlink(data, link);
  for (const path of [data, link, data])
    await t.throwsAsync(startNode({ data: path }), {
      code: 'start-failed',
      message: `cannot start Quorate: ${path}: this process is already using this data directory. Await stop() of its server first`,
    });
  t.is(await add(first.url, 'a', 1), '200 1');
  await first.stop();
  t.is(await add((await start(t, { data: link })).url, 'a', 1), '200 2');
});

test('a damaged cluster.json is reported, and nothing is changed', async (t) => {
  const data = await temporaryDirectory(t);
  await writeFile(join(data, 'cluster.json'), '{}');
  await t.throwsAsync(startNode({ data }), { code: 'start-failed', message: /cluster\.json is damaged/ });
  t.deepEqual(await readdir(data), ['cluster.json']);
});

test('invalid options are rejected with a message that names them', async (t) => {
  const cases: [unknown, string | RegExp][] = [
    [null, 'options must be an object, not null'],
    [{ nodes: 0 }, 'nodes must be an integer from 1 to 9, not 0'],
    [{ nodes: 1.5 }, 'nodes must be an integer from 1 to 9, not 1.5'],
    [{ port: '7777' }, "port must be an integer from 0 to 65535, not '7777'"],
    [{ data: '' }, "data must be the path of a directory, not ''"],
    [{ durability: 'none' }, "durability must be 'disk' or 'process', not 'none'"],
    [{ onLog: true }, 'onLog must be a function, not true'],
    [{ dir: 'a' }, /^unknown option dir; the options are nodes, data, /],
    [{ nodes: 2, port: 65_535 }, '2 nodes would need ports up to 65536, but the highest is 65535'],
    [{ nodes: 3, port: 100, redisPort: 102 }, 'the HTTP ports from 100 overlap the Redis ports from 102'],
    [{ redisPort: 100, grpcPort: 100 }, 'the Redis ports from 100 overlap the gRPC ports from 100'],
  ];
  for (const [options, message] of cases)
    await t.throwsAsync(startNode(options as ServerOptions), { code: 'invalid-argument', message });
});

async function startInWorkers(options: ServerOptions): Promise<string[]> {
  const args = [join(import.meta.dirname, 'cluster-workers.ts'), JSON.stringify(options)];
  return JSON.parse((await promisify(execFile)(process.execPath, args)).stdout);
}

test('workers of node:cluster never share a port, which would put two databases behind one URL', async (t) => {
  t.is(new Set(await startInWorkers({})).size, 4);
  const [port = 0] = await freePorts(1);
  t.true((await startInWorkers({ port })).includes('start-failed'));
});

test('the status and the metrics report the time zone data', async (t) => {
  const { url } = await start(t);
  const get = async (path: string) => (await fetch(url + path)).text();
  t.like(JSON.parse(await get('/status')), { tzdata: process.versions.tz });
  const metrics = await get('/metrics');
  t.true(metrics.includes(`quorate_tzdata_info{version="${process.versions.tz}"} 1`));
});
