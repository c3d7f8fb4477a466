import { createClient } from 'redis';
import { count, port } from './count.ts';

const client = createClient({ url: `redis://127.0.0.1:${port}` });
client.on('error', () => {});
await client.connect();
await count({
  name: 'node-redis',
  increment: (key) => client.incr(key),
  pipeline: (key) => Promise.all([client.incr(key), client.incr(key)]),
  transaction: (key) => client.multi().incr(key).incr(key).exec(),
  bounded: (key) => client.increx(key, { by: 10, upperBound: 9, saturate: true }),
  close: () => client.close(),
});
