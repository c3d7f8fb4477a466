import { mkdir } from 'node:fs/promises';
import { join } from 'node:path';
import { freePorts } from '../../testbed/cluster/processes.ts';
import type { Peer } from './peer.ts';
import { type Address, openCounting, RespClient, type RunningResp } from './resp.ts';
import { findProgram, Servers, startOrStop, versionOf } from './servers.ts';

interface Program {
  readonly title: string;
  readonly name: string;
  readonly variable: string;
}

const REDIS = { title: 'Redis', name: 'redis-server', variable: 'REDIS_SERVER' };
const VALKEY = { title: 'Valkey', name: 'valkey-server', variable: 'VALKEY_SERVER' };

/**
 * A replica reports its flushed offset before it flushes, and reports again only after a second or on request.
 * WAITAOF alone would make a single client wait for that second. Sending WAIT first triggers an extra report.
 */
export const WAITS = ['WAIT 1 0', 'WAITAOF 1 1 0'];
const REPLICAS = 2;

/** A counter is a string, or the field `value` of a hash. */
const SUM = `local sum = 0
for _, name in ipairs(redis.call('KEYS', ARGV[1])) do
  local isHash = redis.call('TYPE', name).ok == 'hash'
  sum = sum + (isHash and redis.call('HGET', name, 'value') or redis.call('GET', name))
end
return sum`;

async function sumAt(address: Address, prefix: string): Promise<bigint> {
  const connection = await RespClient.open(address);
  const [sum = ''] = await connection
    .send([['EVAL', SUM, '0', `${prefix}*`]])
    .finally(() => connection.close());
  return BigInt(sum);
}

async function start(directory: string, program: Program): Promise<RunningResp> {
  const path = await findProgram(program.name, program.variable);
  if (path === null) throw new Error(`${program.name} is not installed`);
  const ports = await freePorts(1 + REPLICAS);
  const primary = ports[0] ?? 0;
  const address = { host: '127.0.0.1', port: primary };
  const servers = new Servers(directory, 'SIGTERM');
  return startOrStop(servers, async () => {
    for (const port of ports) {
      const home = join(directory, String(port));
      await mkdir(home);
      const settings = {
        bind: '127.0.0.1',
        port,
        dir: home,
        appendonly: 'yes',
        // With `everysec`, WAITAOF would wait for that second.
        appendfsync: 'always',
        // The AOF makes the data durable, so snapshots are off.
        save: "''",
        // All replicas connect at once, so the primary need not wait for more.
        'repl-diskless-sync-delay': 0,
        // Exit immediately, along with any child that is rewriting the AOF.
        'shutdown-on-sigterm': 'nosave now force',
        ...(port === primary ? {} : { replicaof: `127.0.0.1 ${primary}` }),
      };
      const args = Object.entries(settings).flatMap(([key, value]) => [
        `--${key}`,
        ...String(value).split(' '),
      ]);
      await servers.spawn(String(port), path, args);
    }
    await servers.until(`${REPLICAS} replicas`, async () => {
      const connection = await RespClient.open(address);
      const answers = await connection.send([`WAITAOF 1 ${REPLICAS} 100`]).finally(() => connection.close());
      return Number(answers.at(-1)) === REPLICAS ? true : null;
    });
    return {
      pids: servers.pids,
      address,
      connect: () => openCounting(address, WAITS),
      sum: (prefix) => sumAt(address, prefix),
      stop: () => servers.stop(),
    };
  });
}

function peer(program: Program): Peer<RunningResp> {
  return {
    name: `${program.title}, WAITAOF 1 1`,
    guarantees:
      'Flushed to disk on the primary and 1 of 2 replicas; no consensus, so a failover to the other replica loses it.',
    needsQuickAcks: true,
    version: async () => versionOf(await findProgram(program.name, program.variable), '7.2', 'WAITAOF'),
    start: (directory) => start(directory, program),
  };
}

export const durableRedis = peer(REDIS);
export const durableValkey = peer(VALKEY);
