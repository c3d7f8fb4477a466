import { Redis } from 'ioredis';
import { count, port } from './count.ts';

// By default the client resends increments after a connection failure.
const client = new Redis(port, '127.0.0.1', { autoResendUnfulfilledCommands: false });
client.on('error', () => {});
const values = (replies: [error: Error | null, value: unknown][] | null) =>
  replies?.map(([, value]) => value);
await count({
  name: 'ioredis',
  increment: (key) => client.incr(key),
  pipeline: async (key) => values(await client.pipeline().incr(key).incr(key).exec()),
  transaction: async (key) => values(await client.multi().incr(key).incr(key).exec()),
  bounded: (key) => client.call('INCREX', key, 'BYINT', 10, 'UBOUND', 9, 'SATURATE'),
  close: () => client.quit(),
});
