import { execFile, spawn } from 'node:child_process';
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { GlideClusterClient, Logger } from '@valkey/valkey-glide';
import test from 'ava';
import { Cluster, Redis } from 'ioredis';
import { createCluster } from 'redis';
import type { NodeProcess } from '../../../../testbed/cluster/processes.ts';
import { eventually, toleratePauses } from '../../../../testbed/cluster/processes.ts';
import { uuidAt } from '../../../../testbed/uuids.ts';
import { needing } from '../../../needs.ts';
import { RedisCluster } from '../nodes.ts';
import { primaryAmong } from './topology.ts';

const run = promisify(execFile);
const here = (file: string) => fileURLToPath(new URL(file, import.meta.url));

/** The directory that `install.sh` installed the clients in. */
const directory = process.env.REDIS_CLIENTS;
const installed = (path: string) => join(directory ?? '', path);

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

function isInstalled(name: string): boolean {
  const needs = CLIENTS[name]?.needs;
  return needs === undefined || (directory !== undefined && existsSync(installed(needs)));
}

const ATTEMPTS = 10_000;

toleratePauses();

let cluster: RedisCluster;
let killed: NodeProcess | null = null;
test.before(async () => {
  cluster = await RedisCluster.start();
});
test.after.always(() => cluster?.dispose());

for (const [name, { command }] of Object.entries(CLIENTS)) {
  const declare = needing({ [`${name} in REDIS_CLIENTS`]: isInstalled(name) }, test);
  declare(`${name} keeps counting when its node is killed, and counts nothing twice`, async (t) => {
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

test('ioredis retries commands when its node is killed, and IDMP makes each count once', async (t) => {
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

/** A client in cluster mode that increments one key. */
interface Counting {
  increment(): Promise<number>;
  close(): void;
}

type Open = (key: string, ports: readonly number[]) => Promise<Counting>;

/** The program increments the key for each line of input, and prints the value or the error. */
function program(file: string, ...args: string[]): Open {
  return async (key, ports) => {
    const child = spawn(file, [...args, key, ...ports.map(String)], { stdio: ['pipe', 'pipe', 'inherit'] });
    const lines = createInterface(child.stdout)[Symbol.asyncIterator]();
    const increment = async () => {
      child.stdin.write('\n');
      const { value = 'the program has exited' } = await lines.next();
      if (!/^\d+$/.test(value)) throw new Error(value);
      return Number(value);
    };
    return { increment, close: () => child.stdin.end() };
  };
}

const addressesOf = (ports: readonly number[]) => ports.map((port) => ({ host: '127.0.0.1', port }));

/** The clients of the table in docs/connect/redis.md, with its settings. */
const CLUSTER_MODES: Readonly<Record<string, Open>> = {
  async ioredis(key, ports) {
    const client = new Cluster(addressesOf(ports), {
      retryDelayOnFailover: 0,
      redisOptions: { socketTimeout: 3_000 },
    }).on('error', () => {});
    return { increment: () => client.incr(key), close: () => client.disconnect() };
  },
  async 'node-redis'(key, ports) {
    const rootNodes = addressesOf(ports).map((socket) => ({ socket }));
    const client = createCluster({ rootNodes, topologyRefreshOnReconnectionAttemptStrategy: 1 });
    await client.on('error', () => {}).connect();
    return { increment: () => client.incr(key), close: () => client.destroy() };
  },
  async 'valkey-glide'(key, ports) {
    Logger.setLoggerConfig('off');
    const client = await GlideClusterClient.createClient({
      addresses: addressesOf(ports),
      requestTimeout: 5_000,
      periodicChecks: { duration_in_sec: 1 },
    });
    return { increment: () => client.incr(key), close: () => client.close() };
  },
  'redis-py': program(installed('python/bin/python'), here('cluster.py')),
  'go-redis': program('go', 'run', '-C', installed('go'), here('cluster.go')),
  jedis: program('java', '-cp', installed('jedis/*'), here('Cluster.java')),
};

const primaryOf = (nodes: RedisCluster['nodes']) =>
  primaryAmong(nodes, '127.0.0.1', ({ redisPort }) => redisPort);

test('cluster clients start with any addresses, and fail over when the primary is killed', async (t) => {
  await killed?.start();
  await killed?.ready();
  killed = null;
  const primary = await primaryOf(cluster.nodes);
  const others = cluster.nodes.filter((node) => node !== primary);
  const ports = [primary, ...others].map(({ redisPort }) => redisPort);
  const openAll = async (what: string, given: readonly number[]) => {
    const clients = [];
    for (const [name, open] of Object.entries(CLUSTER_MODES).filter(([name]) => isInstalled(name))) {
      const key = `${name} with ${what}`;
      const { increment, close } = await open(key, given);
      t.teardown(close);
      t.is(await increment(), 1, key);
      clients.push({ key, increment });
    }
    return clients;
  };
  const one = await openAll('one address', ports.slice(-1));
  const all = await openAll('all addresses', ports);
  await primary.process.stop('SIGKILL');
  for (const { key, increment } of [...one, ...all])
    t.true((await eventually(`${key} goes on`, () => increment().catch(() => null))) >= 2, key);
  await primaryOf(others);
  await openAll('a dead first address', ports);
});
