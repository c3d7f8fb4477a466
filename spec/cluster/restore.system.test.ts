/** A cluster is destroyed and restored at its old addresses, while its clients and its billing job keep running. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { readFile, writeFile } from 'node:fs/promises';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { setTimeout as pause } from 'node:timers/promises';
import test, { type ExecutionContext } from 'ava';
import type { CounterRecord } from '../../src/service/backup/records.ts';
import { LAUNCHER } from '../../testbed/built.ts';
import {
  eventually,
  grpcFlags,
  type NodeProcess,
  ProcessCluster,
  REDIS_HOST,
  redisFlags,
} from '../../testbed/cluster/processes.ts';
import { quorate } from '../../testbed/cluster/quorate.ts';
import { backupOf, countersIn, fileWith } from '../app/cli/backups.ts';
import { connectRaw } from '../base/net/raw-client.ts';
import { invoicesIn, JOB, runJob } from '../billing/job.ts';
import { needing } from '../needs.ts';
import { descriptor, rateLimitClient } from '../protocols/grpc/rate-limit-client.ts';

const POLICIES = 'policies: { api: { prefix: "api:", expire: never, history: 3, limit: unlimited/month } }';
const [CLIENTS, CUSTOMERS] = [16, 2_500];
const RETRY_MS = 50;
const REDIS_COMMANDS = [
  'INCR plain',
  'GET api:10000',
  'MGET api:10000 plain',
  'EXISTS api:10000',
  'SCAN 0',
  'DBSIZE',
  `EVAL "return redis.call('INCR', KEYS[1])" 1 plain`,
  `EVAL "return redis.call('GET', KEYS[1])" 1 api:10000`,
];
const nameOf = (customer: number) => `api:${10_000 + customer}`;

/** A customer who used 9 units in a month that is long over. `history: 3` keeps four months. */
function customerOf(at: number): CounterRecord {
  const now = new Date();
  const [startedAt, resetsAt] = [-3, -2].map((ago) =>
    Date.UTC(now.getUTCFullYear(), now.getUTCMonth() + ago),
  );
  const lines = [{ plan: 'default', included: '9', credited: '0', over: '0' }];
  const ledger = { allowance: '9', waived: '0', lines };
  const period = { calendar: 'month/1/UTC', used: '9', history: { periods: 4, status: 'ended' }, ledger };
  return { name: nameOf(at), value: '9', limits: [{ ...period, startedAt, resetsAt }] } as CounterRecord;
}

async function valuesAt(node: NodeProcess): Promise<Map<string, number>> {
  const { body } = await eventually('an export', async () => {
    const response = await node.request('GET', '/export');
    return response.status === 200 ? response : null;
  });
  return new Map((await countersIn(body)).map(({ name, value }) => [name, Number(value)]));
}

/** Each client adds 1 to customers all over the key space, and retries each key until it gets a 200. */
function startClients(nodes: readonly NodeProcess[]) {
  const load = { acknowledged: [] as string[], statuses: new Set<number>(), isRunning: true };
  const run = async (client: number) => {
    for (let turn = 0, attempt = 0; load.isRunning; turn += 1) {
      const name = nameOf((997 * (client + CLIENTS * turn)) % CUSTOMERS);
      for (let status = 0; status !== 200; attempt += 1) {
        const request = { method: 'POST', body: '1', headers: { 'Idempotency-Key': `${client}-${turn}` } };
        const response = await fetch(`${nodes[attempt % 3]?.url}/counter/${name}`, request).catch(() => null);
        await response?.text().catch(() => {});
        status = response?.status ?? 0;
        load.statuses.add(status);
        if (status === 200) load.acknowledged.push(name);
        await pause(RETRY_MS);
      }
    }
  };
  const finished = Promise.all(Array.from({ length: CLIENTS }, (_, client) => run(client)));
  return Object.assign(load, { finished });
}

/** Forwards requests to `node`, but never responds to the second batch of counters. */
async function stallingProxy(t: ExecutionContext, node: NodeProcess) {
  const { promise: stalled, resolve } = Promise.withResolvers<void>();
  let batches = 0;
  const server = createServer(async (request, response) => {
    // A client that is killed may leave its request unfinished.
    const body = await text(request).catch(() => null);
    if (body === null) return;
    const forwarded = {
      ...(body !== '' && { method: 'POST', body }),
      headers: { accept: `${request.headers.accept}` },
    };
    const upstream = fetch(`${node.url}${request.url}`, forwarded).catch(() => null);
    if (body.includes('"counters"') && ++batches === 2) return resolve();
    const received = await upstream;
    response.writeHead(received?.status ?? 502).end(await received?.text());
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  t.teardown(() => server.close().closeAllConnections());
  return { stalled, address: `127.0.0.1:${(server.address() as AddressInfo).port}` };
}

needing(JOB, test)('a restore loses no customer, no acknowledged write and no invoice', async (t) => {
  const policies = await fileWith(t, POLICIES);
  const cluster = await ProcessCluster.start(3, (port) => [
    '--policies',
    policies,
    ...grpcFlags(port),
    ...redisFlags(port),
  ]);
  t.teardown(() => cluster.dispose());
  const { nodes } = cluster;
  const [a, , c] = nodes as [NodeProcess, NodeProcess, NodeProcess];
  const [file, database] = [join(cluster.directory, 'backup.ndjson'), join(cluster.directory, 'invoices.db')];
  await writeFile(file, await backupOf(Array.from({ length: CUSTOMERS }, (_, at) => customerOf(at))));
  t.like(await quorate('import', file, '--node', a.node), { code: 0 });
  const load = startClients(nodes);
  t.teardown(() => Object.assign(load, { isRunning: false }));
  await eventually('the clients write', async () => load.acknowledged.length > 100 || null);
  // A write in flight could be in the backup, and be acknowledged by the new cluster too. So the clients move on first.
  t.like(await quorate('export', '--output', file, '--node', a.node), { code: 0 });
  const exported = load.acknowledged.length;
  await eventually('the clients move on', async () => load.acknowledged.length > exported + 200 || null);
  await Promise.all(nodes.map((node) => node.stop('SIGKILL')));
  for (const node of nodes) await cluster.lose(node);
  await Promise.all(nodes.map((node) => node.start()));
  load.acknowledged.length = 0;
  const job = {
    database,
    url: nodes.map(({ url }) => url).join(),
    plans: ['default'],
    until: Date.now() - 3_600_000,
  };
  // The restore may take any time on a busy machine, so the job's deadline starts after it.
  const attempts = (async () => {
    while (load.isRunning) if ((await runJob(job)).code === 0) return true;
    return false;
  })();

  const command = ['restore', file, '--members', nodes.map(({ node }) => node).join()];
  const proxy = await stallingProxy(t, a);
  const first = spawn(process.execPath, [LAUNCHER, ...command, '--node', proxy.address], {
    stdio: 'ignore',
  });
  await proxy.stalled;
  first.kill('SIGKILL');
  await Promise.all([once(first, 'exit'), a.stop('SIGKILL')]);
  await a.start();
  for (const node of nodes) t.like(await node.request('POST', '/counter/plain', '1'), { status: 503 });
  const envoy = rateLimitClient(t, c.grpcAddress);
  t.like(await envoy([descriptor('user=a', 1, '5/HOUR')]), { code: 'UNAVAILABLE' });
  for (const command of REDIS_COMMANDS) {
    const redis = await connectRaw(t, Number(new URL(c.url).port), REDIS_HOST);
    redis.write(`${command}\r\n`);
    t.regex(await redis.received('\r\n'), /^-.* being restored/, command);
  }
  t.deepEqual([load.acknowledged, invoicesIn(database)], [[], []]);
  await c.stop('SIGKILL');
  t.like(await quorate(...command), { code: 0 });
  await c.start();

  await eventually('the clients write again', async () => load.acknowledged.length > 100 || null);
  load.isRunning = false;
  await load.finished;
  if (!(await attempts))
    await eventually('the job succeeds', async () => (await runJob(job)).code === 0 || null);
  t.false(load.statuses.has(202));
  const expected = new Map(
    (await countersIn(await readFile(file, 'utf8'))).map(({ name, value }) => [name, Number(value)]),
  );
  for (const name of load.acknowledged) expected.set(name, (expected.get(name) as number) + 1);
  t.deepEqual(await valuesAt(c), expected);
  t.is(invoicesIn(database).filter(({ used }) => used === '9').length, CUSTOMERS);
});
