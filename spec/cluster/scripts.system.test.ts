import test from 'ava';
import { freePorts, ProcessCluster } from '../../testbed/cluster/processes.ts';
import { connectTo, evalOn } from '../protocols/resp/scripts/cluster.ts';
import { traceCheck } from '../trace/examine.ts';

const REQUESTS = 20;

/** This would lose updates if scripts weren't atomic. */
const INCREMENT = evalOn(
  'hot',
  `local total = (redis.call('GET', KEYS[1]) or 0) + 1
   redis.call('SET', KEYS[1], total, 'PX', 3600000)
   return total`,
);
const READ = evalOn('hot', "return tonumber(redis.call('GET', KEYS[1]))");

test('scripts at all nodes compete with plain increments, and the trace checker allows their traces', async (t) => {
  const ports = await freePorts(3);
  const redisPorts = new Map<number, number>();
  const flags = (port: number) => {
    if (!redisPorts.has(port)) redisPorts.set(port, ports[redisPorts.size] as number);
    return ['--redis', `127.0.0.1:${redisPorts.get(port)}`, '--commit-timeout', '30s'];
  };
  const cluster = await ProcessCluster.start(3, flags, traceCheck());
  t.teardown(() => cluster.dispose());
  const totals: number[] = [];
  const increment = async (port: number, command: string | readonly string[]) => {
    const { send } = await connectTo(t, port);
    for (let left = REQUESTS; left > 0; left -= 1) {
      const total = Number((await send(command)).slice(1));
      totals.push(total);
      t.true(Number((await send(READ)).slice(1)) >= total);
    }
  };
  await Promise.all(ports.flatMap((port) => [increment(port, INCREMENT), increment(port, 'INCR hot')]));
  t.deepEqual(
    totals.toSorted((a, b) => a - b),
    Array.from({ length: 6 * REQUESTS }, (_, at) => at + 1),
  );
  t.deepEqual(await cluster.examineTraces(), []);
});
