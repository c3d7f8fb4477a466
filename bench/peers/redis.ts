import { mkdir } from 'node:fs/promises';
import { join } from 'node:path';
import { freePorts } from '../../spec/cluster/processes.ts';
import type { Peer } from './peer.ts';
import { openCounting, RespClient, type RunningResp } from './resp.ts';
import { findProgram, Servers, startOrStop, versionOf } from './servers.ts';

interface Program {
  readonly title: string;
  readonly name: string;
  readonly variable: string;
}

interface Acknowledgement {
  readonly title: string;
  readonly replicas: number;
  /** The first version that has all commands of this variant. */
  readonly since: string;
  /** The commands that wait for one replica, if there are any. */
  readonly commands: readonly string[];
  /** The command that answers the number of replicas. */
  readonly count: string;
  readonly guarantees: string;
}

const REDIS = { title: 'Redis', name: 'redis-server', variable: 'REDIS_SERVER' };
const VALKEY = { title: 'Valkey', name: 'valkey-server', variable: 'VALKEY_SERVER' };

const LOSES = 'no consensus: a failover to the other replica loses it';

/** No replica to wait for: the fastest that Redis can be and still keep its word after a crash. */
const ALONE = {
  title: 'single',
  replicas: 0,
  since: '7.0',
  commands: [],
  count: 'WAIT 0 100',
  guarantees: 'On the one disk that there is: it is lost with that.',
};

const WAIT = {
  title: 'WAIT 1',
  replicas: 2,
  since: '7.0',
  commands: ['WAIT 1 0'],
  count: 'WAIT 2 100',
  guarantees: `On disk at the primary, received by one of two replicas; ${LOSES}.`,
};

const WAITAOF = {
  title: 'WAITAOF 1 1',
  replicas: 2,
  since: '7.2',
  // The replica flushes after it has told the primary how far it has flushed, and tells again only a second later or if
  // asked: WAITAOF alone takes a single client that second. The WAIT before it is the first time to ask.
  commands: ['WAIT 1 0', 'WAITAOF 1 1 0'],
  count: 'WAITAOF 1 2 100',
  guarantees: `On disk at the primary and at one of two replicas; ${LOSES}.`,
};

async function start(
  directory: string,
  program: Program,
  { replicas, commands, count }: Acknowledgement,
): Promise<RunningResp> {
  const path = await findProgram(program.name, program.variable);
  if (path === null) throw new Error(`there is no ${program.name}`);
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
        // The log makes the data durable, so snapshots are off.
        save: "''",
        // All replicas connect at once, so the primary need not wait for further ones.
        'repl-diskless-sync-delay': 0,
        // Ends at once, together with a child that may be rewriting the log.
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
      const answers = await connection.ask([count]).finally(() => connection.close());
      return Number(answers.at(-1)) === replicas ? true : null;
    });
    return {
      pids: servers.pids,
      address,
      connect: () => openCounting(address, commands),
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
      versionOf(await findProgram(program.name, program.variable), since, `all that ${title} needs`),
    start: (directory: string) => start(directory, program, acknowledgement),
  } satisfies Peer;
}

export const redisPeers: readonly Peer[] = [REDIS, VALKEY].flatMap((program) =>
  [WAIT, WAITAOF].map((acknowledgement) => peer(program, acknowledgement)),
);

export const singleRedis = peer(REDIS, ALONE);
