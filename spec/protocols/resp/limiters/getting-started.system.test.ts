/** Runs the Express app at the top of docs/connect/redis.md against three nodes. Only its ports and its window are replaced. */
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import type { AddressInfo } from 'node:net';
import test, { type ExecutionContext } from 'ava';
import type { Express } from 'express';
import { type Cluster, Redis } from 'ioredis';
import { eventually } from '../../../../testbed/cluster/processes.ts';
import { blocksOf } from '../../../markdown.ts';
import { RedisCluster } from '../nodes.ts';

const LIMIT = 100;
const [snippet = ''] = blocksOf(
  readFileSync(new URL('../../../../docs/connect/redis.md', import.meta.url), 'utf8'),
  'js',
);

/** Starts a copy of the app, and returns a function that sends it `count` requests at once, and returns how many it admitted. */
async function startApp(t: ExecutionContext, ports: readonly number[]) {
  const program = snippet
    .replace(/\b63(?:79|80|81)\b/g, (port) => `${ports[Number(port) - 6379]}`)
    .replace('windowMs: 60_000', 'windowMs: 3_600_000')
    .replace(/from '(.+)'/g, (_, name) => `from '${import.meta.resolve(name)}'`);
  const url = `data:text/javascript,${encodeURIComponent(program)}#${crypto.randomUUID()}`;
  const { app, redis }: { app: Express; redis: Cluster } = await import(url);
  // Otherwise Express prints each error.
  app.set('env', 'test');
  const server = app.use((_, response) => response.end()).listen(0, '127.0.0.1');
  await once(server, 'listening');
  t.teardown(() => {
    server.close();
    redis.disconnect();
  });
  return async (count: number, mayFail = false) => {
    const request = () => fetch(`http://127.0.0.1:${(server.address() as AddressInfo).port}`);
    const statuses = (await Promise.all(Array.from({ length: count }, request))).map(({ status }) => status);
    t.deepEqual(
      statuses.filter((status) => status !== 200 && status !== 429 && !(mayFail && status === 500)),
      [],
    );
    return statuses.filter((status) => status === 200).length;
  };
}

for (const [fault, signal] of [
  ['killed', 'SIGKILL'],
  ['frozen', 'SIGSTOP'],
] as const)
  test(`the app resends nothing when its node is ${fault}, and then goes on with its count`, async (t) => {
    const cluster = await RedisCluster.start();
    t.teardown(() => cluster.dispose());
    const all = cluster.nodes.map(({ redisPort }) => redisPort);
    const primary = await eventually('a node lists all three', async () => {
      const client = new Redis(all[0] as number, '127.0.0.1');
      const [[, , ...listed] = []] = await client.cluster('SLOTS').finally(() => client.disconnect());
      return listed.length === 3 ? (listed[0]?.[1] ?? null) : null;
    });
    const ports = [primary, ...all.filter((port) => port !== primary)];

    const send = await startApp(t, ports);
    t.is(await send(5), 5);
    cluster.nodes[all.indexOf(primary)]?.process.signal(signal);
    const admitted = await send(5, true);
    // A frozen node's connection stays open, so these were sent to it.
    if (fault === 'frozen') t.is(admitted, 0);
    await eventually('the app has failed over', async () => (await send(1, true)) || null);
    t.is(await send(4), 4);
    const sendToNew = await startApp(t, ports);
    t.is(await sendToNew(5), 5);
    // On a slow machine, ioredis may give up on a healthy node too, which may count those requests.
    t.true((await sendToNew(LIMIT, true)) <= LIMIT - 15 - admitted);
    t.is(await send(1), 0);
  });
