/** The ways in which a row can reach a cluster. */
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { Redis } from 'ioredis';
import type { Quorate } from '../../clients/js/src/quorate.ts';
import type { LoadClient, LoadResponse } from '../../src/app/cli/load-client.ts';
import { SHOULD_RATE_LIMIT } from '../../src/protocols/grpc/methods.ts';
import { framed, hit } from '../../testbed/grpc-client.ts';
import { H2load } from '../load/h2load.ts';
import { increments, KeySpaceLoad, type Shape } from '../load/key-space.ts';
import { succeed } from '../load/quorate.ts';
import { RedisBenchmark } from '../load/redis-benchmark.ts';
import { loadScript, MAX } from '../load/requests.ts';
import { RespClient } from '../peers/resp.ts';
import type { Driver, Subject } from './row.ts';

interface HttpOptions extends Shape {
  /** By default, the clients are spread across the nodes. */
  readonly at?: 'leader' | 'follower';
}

/** `send` must add 1 to each of `names`, unless `isRead` is set. `name` is the first of them. */
export function http(
  send: (client: LoadClient, name: string, names: readonly string[]) => Promise<LoadResponse>,
  { at, ...shape }: HttpOptions = {},
): Driver {
  return async ({ running, ...subject }) => {
    const node = at && (await running.roles())[at];
    return KeySpaceLoad.open({ ...subject, ...shape }, async (index) => {
      const client = running.http(node ?? running.node(index));
      return {
        send: (names) => succeed(send(client, names[0] ?? '', names)),
        close: () => client.close(),
      };
    });
  };
}

/** The JavaScript client of the cluster's own version. All callers share one, as in an application. `call` must add 1. */
export function library(call: (quorate: Quorate, name: string) => Promise<unknown>, at?: 'leader'): Driver {
  return async (subject) => {
    const client: { readonly Quorate: typeof Quorate } = await import(subject.code.client);
    const { running } = subject;
    const nodes = (at ? [(await running.roles())[at]] : running.cluster.nodes).map(({ url }) => url);
    // As with the other drivers, a stall should show in the latency, and not end the run.
    const quorate = new client.Quorate({ nodes, timeout: 60_000, attemptTimeout: 30_000 });
    return KeySpaceLoad.open(subject, async () => ({
      send: ([name = '']) => call(quorate, name),
      close() {},
    }));
  };
}

/** INCR through ioredis, on one connection to the leader that all callers share. It has no keys, and reports no limits. */
export const ioredis: Driver = async (subject) => {
  const { address } = await subject.running.respAtLeader();
  const redis = new Redis({ ...address, enableAutoPipelining: true });
  return KeySpaceLoad.open(subject, async (index) => ({
    send: ([name = '']) => redis.incr(name),
    close() {
      if (index === 0) redis.disconnect();
    },
  }));
};

/** The Redis protocol, spread across the nodes. The command must add 1. `sha` names rate-limit-redis's script. */
export function resp(command: (name: string, sha: string) => string[]): Driver {
  return async (subject) => {
    const sha = await loadScript(subject.running.respAddress(0));
    return KeySpaceLoad.open(subject, async (index) => {
      const client = await RespClient.open(subject.running.respAddress(index));
      return { send: ([name = '']) => client.send([command(name, sha)]), close: () => client.close() };
    });
  };
}

/** The same client that other databases get. It connects to the leader, as it does to their primary. */
export function likePeers(pipeline: number): Driver {
  return async (subject) => increments(await subject.running.respAtLeader(), { ...subject, size: pipeline });
}

export function redisBenchmark(pipeline: number): Driver {
  return async (subject) =>
    new RedisBenchmark({ ...subject, pipeline, address: (await subject.running.respAtLeader()).address });
}

/** Each h2load stands for a gateway's worker thread, which has one gRPC connection or several HTTP connections to a node. */
export const H2LOADS = 6;

function h2load(args: (subject: Subject, at: number, inFlight: number) => Promise<string[]>): Driver {
  return async (subject) => {
    const inFlight = Math.ceil(subject.clients / H2LOADS);
    const processes = await Promise.all(
      Array.from({ length: H2LOADS }, (_, at) => args(subject, at, inFlight)),
    );
    return new H2load({ keys: subject.keys, directory: subject.running.cluster.directory, processes });
  };
}

export const h2loadGateway = h2load(async ({ running, keys }, at, inFlight) => [
  ...['--h1', `-c${inFlight}`, `-HQuorate-Limit: limit=${MAX}/year`],
  `${running.node(at).url}/gateway/${keys.name(at)}`,
]);

export const h2loadEnvoy = h2load(async ({ running, keys }, at, inFlight) => {
  const body = join(running.cluster.directory, `request-${keys.name(at)}`);
  await writeFile(body, framed(SHOULD_RATE_LIMIT.requestSerialize(hit('a', keys.name(at), MAX))));
  return [
    ...[
      `-m${inFlight}`,
      `-d${body}`,
      '-Hcontent-type: application/grpc',
      '-Hte: trailers',
      '-Hgrpc-timeout: 10S',
    ],
    `http://${running.node(at).grpcAddress}${SHOULD_RATE_LIMIT.path}`,
  ];
});
