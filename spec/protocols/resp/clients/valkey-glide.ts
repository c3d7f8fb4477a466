import { Batch, GlideClient, Logger } from '@valkey/valkey-glide';
import { count, port } from './count.ts';

// Its logger would write to stdout, which the test parses.
Logger.setLoggerConfig('off');
// The default timeout of 250 ms is too short for a busy test machine.
const client = await GlideClient.createClient({
  addresses: [{ host: '127.0.0.1', port }],
  requestTimeout: 5_000,
});
const two = (key: string, isAtomic: boolean) => client.exec(new Batch(isAtomic).incr(key).incr(key), true);
await count({
  name: 'valkey-glide',
  increment: (key) => client.incr(key),
  pipeline: (key) => two(key, false),
  transaction: (key) => two(key, true),
  bounded: (key) => client.customCommand(['INCREX', key, 'BYINT', '10', 'UBOUND', '9', 'SATURATE']),
  close: () => client.close(),
});
