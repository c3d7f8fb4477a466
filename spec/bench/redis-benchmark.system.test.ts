import test from 'ava';
import { KeySpace } from '../../bench/load/key-space.ts';
import { parse, RedisBenchmark } from '../../bench/load/redis-benchmark.ts';
import { WrongSum } from '../../bench/load/sums.ts';
import { openCounting } from '../../bench/peers/resp.ts';
import { findProgram } from '../../bench/peers/servers.ts';
import { needing } from '../needs.ts';
import { serveResp } from '../protocols/resp/harness.ts';

const program = await findProgram('redis-benchmark');
const installed = needing({ 'redis-benchmark': program !== null }, test);

const OUTPUT = `
Latency by percentile distribution:
0.000% <= 1.247 milliseconds (cumulative count 16)
50.000% <= 8.031 milliseconds (cumulative count 80)
100.000% <= 30.815 milliseconds (cumulative count 160)

Cumulative distribution of latencies:
0.000% <= 0.103 milliseconds (cumulative count 0)
62.500% <= 9.103 milliseconds (cumulative count 100)
100.000% <= 31.103 milliseconds (cumulative count 160)

Summary:
  throughput summary: 320.00 requests per second
`;

test("redis-benchmark's latency tables are parsed into a histogram", (t) => {
  const { durations, seconds } = parse(OUTPUT);
  t.is(durations.count, 160);
  t.is(seconds, 0.5);
  for (const [percentile, ms] of [
    [10, 1.247],
    [50, 8.031],
    [62.5, 9.103],
    [100, 30.815],
  ] as const)
    t.true(
      Math.abs(durations.at(percentile) / ms - 1) < 0.001,
      `${percentile} %: ${durations.at(percentile)}`,
    );
  t.throws(() => parse('Could not connect'), { message: /printed no results: Could not connect/ });
});

installed('the counters add up to what redis-benchmark sent', async (t) => {
  const { port, service } = await serveResp(t);
  const address = { host: '127.0.0.1', port };
  const keys = new KeySpace(3);
  const client = await openCounting(address);
  t.teardown(() => client.close());
  const sum = async () => {
    let total = 0n;
    for (let index = 0; index < keys.size; index += 1) total += await client.read(keys.name(index));
    return total;
  };
  const load = new RedisBenchmark({ address, clients: 4, keys, pipeline: 16 });
  const cpu = () => ({ servers: 0, generator: 0 });
  const { operations } = await load.measure({ seconds: 0.01, warmUp: 0.01, cpu });
  t.true(
    operations > 0 && keys.total > BigInt(operations),
    'the warm-up is included in the sum, but not measured',
  );
  await keys.verify({ sum });
  service.run({ type: 'sum', counter: keys.name(0), amount: 1n });
  await t.throwsAsync(keys.verify({ sum }), { instanceOf: WrongSum });
});
