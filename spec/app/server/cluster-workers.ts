/** Starts a node in each of two `node:cluster` workers, as pm2 would, and prints their URLs or error codes as JSON. */
import cluster from 'node:cluster';
import { once } from 'node:events';

if (cluster.isPrimary) {
  const workers = [cluster.fork(), cluster.fork()];
  const results = await Promise.all(workers.map(async (worker) => (await once(worker, 'message'))[0]));
  console.log(JSON.stringify(results.flat()));
  for (const worker of workers) worker.send('stop');
} else {
  const { startNode } = await import('../../../src/app/server/index.ts');
  const server = await startNode(JSON.parse(process.argv[2] as string)).catch(({ code }) => `${code}`);
  process.send?.(typeof server === 'string' ? [server] : [server.url, server.redisUrl]);
  await once(process, 'message');
  if (typeof server !== 'string') await server.stop();
  process.disconnect?.();
}
