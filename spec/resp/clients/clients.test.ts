import { execFile } from 'node:child_process';
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { GlideClusterClient, Logger } from '@valkey/valkey-glide';
import test from 'ava';
import { Cluster, Redis } from 'ioredis';
import { createCluster } from 'redis';
import type { NodeProcess } from '../../cluster/processes.ts';
import { eventually } from '../../cluster/processes.ts';
import { uuidAt } from '../../counter/uuids.ts';
import { RedisCluster } from '../nodes.ts';

const run = promisify(execFile);
const here = (file: string) => fileURLToPath(new URL(file, import.meta.url));

/** Clients in cluster mode, which discover the other nodes from the first one. */
const LEARNING: Readonly<Record<string, (port: number, ports: readonly number[]) => Promise<Learning>>> = {
  async ioredis(port) {
    const client = new Cluster([{ host: '127.0.0.1', port }]);
    client.on('error', () => {});
    return { increment: (key) => client.incr(key), close: () => client.disconnect() };
  },
  async 'node-redis'(_, ports) {
    const client = createCluster({
      rootNodes: ports.map((port) => ({ url: `redis://127.0.0.1:${port}` })),
      // By default it waits five seconds for the failed node.
      topologyRefreshOnReconnectionAttemptStrategy: 1,
    });
    client.on('error', () => {});
    await client.connect();
    return { increment: (key) => client.incr(key), close: () => client.destroy() };
  },
  async 'valkey-glide'(port) {
    Logger.setLoggerConfig('off');
    const client = await GlideClusterClient.createClient({
      addresses: [{ host: '127.0.0.1', port }],
      requestTimeout: 5_000,
    });
    return { increment: (key) => client.incr(key), close: () => client.close() };
  },
};

interface Learning {
  increment(key: string): Promise<number>;
  close(): void;
}

/** The directory that `install.sh` installed the clients in. */
const others = process.env.REDIS_CLIENTS;
const installed = (path: string) => join(others ?? '', path);

interface Client {
  /** Omitted for npm clients. */
  readonly needs?: string;
  readonly command: readonly string[];
}

const CLIENTS: Readonly<Record<string, Client>> = {
  'node-redis': { command: [process.execPath, here('node-redis.ts')] },
  ioredis: { command: [process.execPath, here('ioredis.ts')] },
  'valkey-glide': { command: [process.execPath, here('valkey-glide.ts')] },
  'redis-py': { needs: 'python/bin/python', command: [installed('python/bin/python'), here('redis_py.py')] },
  'go-redis': { needs: 'go/go.sum', command: ['go', 'run', '-C', installed('go'), here('go-redis.go')] },
  jedis: {
    needs: 'jedis/jedis-8.0.2.jar',
    command: ['java', '-cp', installed('jedis/*'), here('Jedis.java')],
  },
};

const ATTEMPTS = 10_000;

let cluster: RedisCluster;
let killed: NodeProcess | null = null;
test.before(async () => {
  cluster = await RedisCluster.start();
});
test.after.always(() => cluster?.dispose());

for (const [name, { needs, command }] of Object.entries(CLIENTS)) {
  const isInstalled = needs === undefined || (others !== undefined && existsSync(installed(needs)));
  const [declare, why] = isInstalled ? [test.serial, ''] : [test.serial.skip, ' (see spec/resp/README.md)'];
  declare(`${name} keeps counting when its node is killed, and counts nothing twice${why}`, async (t) => {
    const [first, second] = cluster.nodes;
    if (first === undefined || second === undefined) throw new Error('no nodes');
    await killed?.start();
    await killed?.ready();
    const [program = '', ...args] = command;
    const { stdout } = await run(program, [...args, String(cluster.port), String(first.process.pid)]);
    const report = JSON.parse(stdout);
    t.deepEqual(report.first, [1, [2, 3], [4, 5], [9, 4]]);
    t.is(report.distinct, report.answered);
    await first.process.exited();
    killed = first.process;
    const { body } = await second.process.request('GET', `/counter/${name}:many/consistent_value`);
    const [answered, counted] = [report.answered, Number(body)];
    t.true(answered <= counted && counted <= ATTEMPTS, `answered: ${answered}, counted: ${counted}`);
    t.log(`answered: ${answered}, counted: ${counted}`);
  });
}

test.serial('ioredis retries commands when its node is killed, and IDMP makes each count once', async (t) => {
  await killed?.start();
  await killed?.ready();
  killed = cluster.nodes[0]?.process ?? null;
  const [workers, each] = [50, 6];
  const client = new Redis(cluster.port, '127.0.0.1').on('error', () => {});
  t.teardown(() => client.disconnect());
  const values: number[] = [];
  const work = async (key: string) => {
    for (let number = 1; number <= each; number += 1) {
      const send = () => client.call('INCREX', 'exact', 'IDMP', key, number).catch(() => null);
      const [value] = (await eventually('an answer', send)) as [number];
      if (values.push(value) === 2.5 * workers) await killed?.stop('SIGKILL');
    }
  };
  await Promise.all(Array.from({ length: workers }, (_, worker) => work(uuidAt(Date.now(), worker))));
  t.is(new Set(values).size, workers * each);
  t.is(await client.get('exact'), `${workers * each}`);
});

test.serial('clients in cluster mode fail over when their node is killed', async (t) => {
  await killed?.start();
  await killed?.ready();
  killed = null;
  const [first] = cluster.nodes;
  if (first === undefined) throw new Error('no nodes');
  const ports = cluster.nodes.map(({ redisPort }) => redisPort);
  const clients = await Promise.all(
    Object.entries(LEARNING).map(async ([name, open]) => [name, await open(first.redisPort, ports)] as const),
  );
  for (const [name, { increment }] of clients) t.is(await increment(`${name}:cluster`), 1, name);
  await first.process.stop('SIGKILL');
  for (const [name, { increment, close }] of clients) {
    const value = await eventually(`${name} goes on`, () => increment(`${name}:cluster`).catch(() => null));
    t.true(value >= 2, name);
    close();
  }
});
