/** Envoy's rate limit service vs. /gateway/NAME, with the same limit and the same number of requests in flight. */
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { framed, hit } from '../../spec/grpc/client.ts';
import { SHOULD_RATE_LIMIT } from '../../src/grpc/methods.ts';
import { alternate } from '../load/alternate.ts';
import { H2load } from '../load/h2load.ts';
import { CLIENTS, formatCounters, KeySpace } from '../load/key-space.ts';
import { type Merged, perSecond, ratioOf } from '../load/measured.ts';
import type { RunningQuorate } from '../load/quorate.ts';
import { findProgram, NOT_INSTALLED } from '../peers/servers.ts';
import { type Bench, reportAll, verify, withQuorate } from './bench.ts';

const [ROUNDS, LIMIT] = [10, 4_000_000_000];
/** Each stands for a gateway's worker thread, which has one gRPC connection or several HTTP connections to a node. */
const PROCESSES = 6;
const IN_FLIGHT = Math.ceil(CLIENTS / PROCESSES);

async function loadsOf(program: string, running: RunningQuorate, counters: number): Promise<H2load[]> {
  const load = async (name: string, argsOf: (domain: string, at: number) => Promise<string[]>) => {
    const keys = new KeySpace(counters);
    const processes = await Promise.all(
      Array.from({ length: PROCESSES }, (_, at) => argsOf(keys.name(at % counters), at)),
    );
    return new H2load({ program, name: `${name}, ${formatCounters(counters)}`, running, keys, processes });
  };
  return [
    await load('/gateway/NAME', async (domain, at) => [
      ...['--h1', `-c${IN_FLIGHT}`, `-HQuorate-Limit: limit=${LIMIT}/year`],
      `${running.node(at).url}/gateway/${domain}`,
    ]),
    await load('ShouldRateLimit', async (domain, at) => {
      const body = join(running.cluster.directory, `request-${at}`);
      await writeFile(body, framed(SHOULD_RATE_LIMIT.requestSerialize(hit('a', domain, LIMIT))));
      return [
        ...[
          `-m${IN_FLIGHT}`,
          `-d${body}`,
          '-Hcontent-type: application/grpc',
          '-Hte: trailers',
          '-Hgrpc-timeout: 10S',
        ],
        `http://${running.node(at).grpcAddress}${SHOULD_RATE_LIMIT.path}`,
      ];
    }),
  ];
}

export const grpc: Bench = {
  name: 'grpc',
  description: "throughput of Envoy's rate limit service vs. /gateway/NAME",
  seconds: 20,
  async run(settings, report) {
    const { nodes, seconds, burnIn } = settings;
    const program = await findProgram('h2load', 'H2LOAD');
    if (program === null) return report.skipped('h2load', NOT_INSTALLED.reason);
    await withQuorate(settings, { nodes, durability: 'disk', hasGrpc: true }, async (running) => {
      for (const counters of [PROCESSES, 1]) {
        const loads = await loadsOf(program, running, counters);
        await alternate(loads, { seconds: burnIn / 2, warmUp: 0, rounds: 2 }, report.progress);
        const measured = await alternate(loads, { seconds, warmUp: 0, rounds: ROUNDS }, report.progress);
        const [gateway, service] = measured as [Merged, Merged];
        reportAll(loads, measured, report, { clients: PROCESSES * IN_FLIGHT });
        report.atLeast(
          0.4,
          `throughput of ShouldRateLimit vs. /gateway/NAME, ${formatCounters(counters)}`,
          ratioOf(perSecond, service, gateway),
        );
        for (const load of loads) await verify(load, report);
      }
    });
  },
};
