/** The script cache of real nodes, over their links. */
import test from 'ava';
import { scriptOf } from '../../../../src/protocols/resp/scripts/cache.ts';
import { eventually } from '../../../../testbed/cluster/processes.ts';
import { RedisCluster } from '../nodes.ts';
import { connectTo } from './cluster.ts';

test('a loaded script outlives its node, reaches restarted nodes, and is flushed everywhere', async (t) => {
  const cluster = await RedisCluster.start();
  t.teardown(() => cluster.dispose());
  const connect = async (at: number) => (await connectTo(t, cluster.nodes[at]?.redisPort ?? 0)).send;
  const source = "return redis.call('INCR', KEYS[1]) -- \xff";
  const { sha } = scriptOf(source);
  const has = (send: typeof first, count: number) =>
    eventually(
      `the cache has ${count}`,
      async () => (await send(`SCRIPT EXISTS ${sha}`)) === `*1 :${count}` || null,
    );
  const [first, second, third] = await Promise.all([connect(0), connect(1), connect(2)]);
  t.is(await first(['SCRIPT', 'LOAD', source]), `$40 ${sha}`);
  await has(second, 1);
  const node = cluster.nodes[0]?.process;
  await node?.stop('SIGKILL');
  await node?.start();
  await node?.ready();
  const restarted = await connect(0);
  await has(restarted, 1);
  t.is(await restarted(`EVALSHA ${sha} 1 k`), ':1');
  t.is(await second('SCRIPT FLUSH'), '+OK');
  await Promise.all([has(restarted, 0), has(third, 0)]);
  t.regex(await third(`EVALSHA ${sha} 1 k`), /^-NOSCRIPT /);
  const metrics = await cluster.nodes[2]?.process.request('GET', '/metrics');
  t.regex(metrics?.body ?? '', /^quorate_script_cache_misses_total{outcome="not-found"} 1$/m);
});
