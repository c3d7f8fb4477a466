/** What several benchmarks send to a cluster. */
import { RedisStore } from 'rate-limit-redis';
import type { LoadClient, LoadResponse } from '../../src/app/cli/load-client.ts';
import { PolicyFile } from '../../testbed/cluster/policy-file.ts';
import { type Address, RespClient } from '../peers/resp.ts';
import type { RunningQuorate } from './quorate.ts';

/** A bound and a limit that are never reached. */
export const MAX = 1_000_000_000;
export const LIMIT = `${MAX}/month`;
const POLICIES = 1_000;

export const keyHeader = (key: string, name = 'Idempotency-Key'): string => `${name}: ${key}\r\n`;

export const sendBatch = (client: LoadClient, names: readonly string[]): Promise<LoadResponse> =>
  client.post('/counters', names.map((name) => `${name} 1\n`).join(''));

/** Calls `send` for each number below `count`, through all nodes. */
export async function forEach(
  running: RunningQuorate,
  count: number,
  send: (client: LoadClient, at: number) => Promise<unknown>,
): Promise<void> {
  let next = 0;
  const work = async (_: unknown, index: number) => {
    const client = running.http(running.node(index));
    while (next < count) await send(client, next++);
    client.close();
  };
  await Promise.all(Array.from({ length: 12 }, work));
}

/** Passes `use` the flags for a file with these policies, and others to make up 1,000. Without any, there is no file. */
export function withPolicies<T>(
  own: readonly object[],
  use: (flags: readonly string[]) => Promise<T>,
): Promise<T> {
  if (own.length === 0) return use([]);
  const policies = Array.from({ length: POLICIES }, (_, at) => [
    `policy${at}`,
    { prefix: `k${at}/`, expire: 'never', limit: LIMIT, ...own[at] },
  ]);
  return PolicyFile.with(Object.fromEntries(policies), ({ flags }) => use(flags));
}

/** Has rate-limit-redis load its own script, and returns the hash. */
export async function loadScript(address: Address): Promise<string> {
  const client = await RespClient.open(address);
  const store = new RedisStore({
    sendCommand: async (...command) => (await client.send([command]))[0] ?? '',
  });
  return store.loadIncrementScript().finally(() => client.close());
}
