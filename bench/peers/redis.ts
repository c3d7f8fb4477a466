import { mkdir } from 'node:fs/promises';
import { join } from 'node:path';
import { freePorts } from '../../spec/cluster/processes.ts';
import type { Peer } from './peer.ts';
import { type Address, openCounting, RespClient, type RunningResp } from './resp.ts';
import { findProgram, Servers, startOrStop, versionOf } from './servers.ts';

interface Program {
  readonly title: string;
  readonly name: string;
  readonly variable: string;
}

interface Acknowledgement {
  readonly title: string;
  readonly replicas: number;
  /** The first version that supports all of this variant's commands. */
  readonly since: string;
  /** The commands that wait for a replica, if any. */
  readonly commands: readonly string[];
  /** A command that returns the number of connected replicas. */
  readonly count: string;
  readonly guarantees: string;
}

const REDIS = { title: 'Redis', name: 'redis-server', variable: 'REDIS_SERVER' };
const VALKEY = { title: 'Valkey', name: 'valkey-server', variable: 'VALKEY_SERVER' };

const LOSES = 'no consensus, so a failover to the other replica loses it';

/** A standalone server: the fastest configuration in which Redis still survives a crash without data loss. */
const STANDALONE = {
  title: 'standalone',
  replicas: 0,
  since: '7.0',
  commands: [],
  count: 'WAIT 0 100',
  guarantees: 'Flushed to a single disk, and lost if that disk fails.',
};

const WAIT = {
  title: 'WAIT 1',
  replicas: 2,
  since: '7.0',
  commands: ['WAIT 1 0'],
  count: 'WAIT 2 100',
  guarantees: `Flushed to disk on the primary and received by 1 of 2 replicas; ${LOSES}.`,
};

export const WAITAOF = {
  title: 'WAITAOF 1 1',
  replicas: 2,
  since: '7.2',
  // A replica reports its flushed offset before it flushes, and reports again only after a second or on request.
  // WAITAOF alone would make a single client wait for that second. Sending WAIT first triggers an extra report.
  commands: ['WAIT 1 0', 'WAITAOF 1 1 0'],
  count: 'WAITAOF 1 2 100',
  guarantees: `Flushed to disk on the primary and 1 of 2 replicas; ${LOSES}.`,
};

const SUM = `local sum = 0
for _, name in ipairs(redis.call('KEYS', ARGV[1])) do sum = sum + redis.call('GET', name) end
return sum`;

async function sumAt(address: Address, prefix: string): Promise<bigint> {
  const connection = await RespClient.open(address);
  const [sum = ''] = await connection
    .send([['EVAL', SUM, '0', `${prefix}*`]])
    .finally(() => connection.close());
  return BigInt(sum);
}

async function start(
  directory: string,
  program: Program,
  { replicas, commands, count }: Acknowledgement,
): Promise<RunningResp> {
  const path = await findProgram(program.name, program.variable);
  if (path === null) throw new Error(`${program.name} is not installed`);
  const ports = await freePorts(1 + replicas);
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
        // With `everysec`, an acknowledged increment could be lost (WAIT), or would wait for that second (WAITAOF).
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
    await servers.until(`${replicas} replicas`, async () => {
      const connection = await RespClient.open(address);
      const answers = await connection.send([count]).finally(() => connection.close());
      return Number(answers.at(-1)) === replicas ? true : null;
    });
    return {
      pids: servers.pids,
      address,
      connect: () => openCounting(address, commands),
      sum: (prefix) => sumAt(address, prefix),
      stop: () => servers.stop(),
    };
  });
}

function peer(program: Program, acknowledgement: Acknowledgement) {
  const { title, since, guarantees } = acknowledgement;
  return {
    name: `${program.title}, ${title}`,
    guarantees,
    version: async () =>
      versionOf(await findProgram(program.name, program.variable), since, `the commands for ${title}`),
    start: (directory: string) => start(directory, program, acknowledgement),
  } satisfies Peer;
}

export const redisPeers: readonly Peer[] = [REDIS, VALKEY].flatMap((program) =>
  [WAIT, WAITAOF].map((acknowledgement) => peer(program, acknowledgement)),
);

export const durableRedis = peer(REDIS, WAITAOF);
export const durableValkey = peer(VALKEY, WAITAOF);
export const standaloneRedis = peer(REDIS, STANDALONE);
