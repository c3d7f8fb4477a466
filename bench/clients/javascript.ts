/** The benchmark's caller for JavaScript. See README.md. */
import { createInterface } from 'node:readline';
import { Redis } from 'ioredis';
import { Quorate } from '../../clients/js/src/quorate.ts';

const [client, callers] = [process.argv[2], Number(process.argv[3])];

function connect(): (name: string) => Promise<unknown> {
  if (client === 'quorate') {
    const quorate = new Quorate();
    return (name) => quorate.add(name);
  }
  const redis = new Redis(`redis://${process.env.REDIS_ADDRESS}`);
  return (name) => redis.incr(name);
}

const add = connect();
for await (const line of createInterface(process.stdin)) {
  const { prefix, counters, seconds } = JSON.parse(line);
  const start = performance.now();
  let calls = 0;
  const call = async () => {
    for (; performance.now() - start < 1_000 * seconds; calls += 1)
      await add(`${prefix}${Math.floor(Math.random() * counters)}`);
  };
  await Promise.all(Array.from({ length: callers }, call));
  console.log(JSON.stringify({ calls, seconds: (performance.now() - start) / 1_000 }));
}
process.exit();
