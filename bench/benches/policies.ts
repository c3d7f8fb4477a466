/** What policies, usage history and usage reports cost. */
import { LoadClient, type LoadResponse } from '../../src/cli/load-client.ts';
import { alternate } from '../load/alternate.ts';
import { CLIENTS, KeySpace } from '../load/key-space.ts';
import { type Measured, type Merged, merge, p99, perSecond, ratioOf } from '../load/measured.ts';
import { openLoop } from '../load/open-loop.ts';
import { cpuOf } from '../load/process-stats.ts';
import type { RunningQuorate } from '../load/quorate.ts';
import { batch, type Kind, MAX, plain, Requests } from '../load/requests.ts';
import { PolicyFile } from '../soak/policy-file.ts';
import { type Bench, reportAll, type Settings, verify, withQuorate } from './bench.ts';

const [POLICIES, COUNTERS, ROUNDS, HISTORY] = [1_000, 100, 60, 12];
const LIMIT = `${MAX}/month`;

const limited: Kind = {
  name: 'with limit=',
  size: 1,
  send: (client, [counter]) => client.post(`/counter/${counter}?limit=${LIMIT}`, '1'),
};

/** Runs `use` with a cluster that has these policies, and others to make up POLICIES. */
function withPolicies(
  settings: Settings,
  own: readonly object[],
  use: (running: RunningQuorate) => Promise<void>,
) {
  const policies = Array.from({ length: POLICIES }, (_, at) => [
    `policy${at}`,
    { prefix: `k${at}/`, expire: 'never', limit: LIMIT, ...own[at] },
  ]);
  return PolicyFile.with(Object.fromEntries(policies), ({ flags }) =>
    withQuorate(settings, { nodes: settings.nodes, durability: 'disk', extraFlags: flags }, use),
  );
}

async function succeed(response: Promise<LoadResponse>): Promise<void> {
  const { status, body } = await response;
  if (status !== 200) throw new Error(`got ${status}: ${body}`);
}

/** Calls `send` for each number below `count`, through all nodes. */
async function forEach(
  running: RunningQuorate,
  count: number,
  send: (client: LoadClient, at: number) => Promise<void>,
) {
  let next = 0;
  const work = async (_: unknown, index: number) => {
    const client = new LoadClient(running.node(index).url);
    while (next < count) await send(client, next++);
    client.close();
  };
  await Promise.all(Array.from({ length: 12 }, work));
}

export const policies: Bench = {
  name: 'policies',
  description: 'throughput under a policy and with usage history vs. the same limit in the query',
  seconds: 30,
  run(settings, report) {
    const { seed, seconds, burnIn, warmUp } = settings;
    const [governed, kept] = [new KeySpace(COUNTERS), new KeySpace(COUNTERS)];
    const own = [{ prefix: governed.prefix }, { prefix: kept.prefix, history: HISTORY }];
    return withPolicies(settings, own, async (running) => {
      // A set closes the period. Such periods take more space than consecutive ones, so this overstates the cost.
      await forEach(running, COUNTERS, async (client, at) => {
        for (let closed = 0; closed < HISTORY; closed += 1) {
          await succeed(client.post(`/counter/${kept.name(at)}`, '1'));
          await succeed(client.put(`/counter/${kept.name(at)}`, '0'));
        }
      });
      const loads = [
        new Requests({ name: limited.name, running, kind: limited, counters: COUNTERS, seed }),
        new Requests({ name: 'under a policy', running, kind: plain, counters: governed, seed }),
        new Requests({ name: `with ${HISTORY} closed periods`, running, kind: plain, counters: kept, seed }),
      ];
      await alternate(loads, { seconds: burnIn / 2, warmUp: 0, rounds: ROUNDS }, report.progress);
      const measured = await alternate(
        loads,
        { seconds, warmUp: warmUp / 25, rounds: ROUNDS },
        report.progress,
      );
      const [query, policy, history] = measured as [Merged, Merged, Merged];
      reportAll(loads, measured, report, { clients: CLIENTS });
      report.atLeast(0.9, 'throughput under a policy vs. with limit=', ratioOf(perSecond, policy, query));
      report.figure(
        `throughput with ${HISTORY} closed periods vs. none`,
        ratioOf(perSecond, history, policy),
        'x',
      );
      for (const load of loads) await verify(load, report);
    });
  },
};

/** Returns the seconds that it took. Throws unless the response has at least `lines` lines. */
async function download(url: string, lines: number): Promise<number> {
  const start = performance.now();
  const { status, body } = await fetch(url);
  let found = 0;
  for await (const chunk of body ?? [])
    for (let at = chunk.indexOf(10); at >= 0; at = chunk.indexOf(10, at + 1)) found += 1;
  if (status !== 200 || found < lines) throw new Error(`${url}: got ${status} and ${found} lines`);
  return (performance.now() - start) / 1_000;
}

export const usage: Bench = {
  name: 'usage',
  description: "a usage report vs. an export, and its effect on other clients' latency",
  seconds: 15,
  run(settings, report) {
    const { seed, seconds, burnIn, rate, limit } = settings;
    const customers = new KeySpace(limit);
    return withPolicies(settings, [{ prefix: customers.prefix, history: HISTORY }], async (running) => {
      await forEach(running, Math.ceil(limit / batch.size), (client, at) => {
        const names = Array.from({ length: batch.size }, (_, index) =>
          customers.name(at * batch.size + index),
        );
        return succeed(batch.send(client, names));
      });
      const load = new Requests({ name: 'other clients', running, kind: limited, counters: COUNTERS, seed });
      const cpu = () => cpuOf(running.pids);
      const alone = await openLoop(load.workers, { seconds, warmUp: burnIn, rate, cpu });
      const beside = async (path: string) => {
        const parts: Measured[] = [];
        let isDone = false;
        const serve = async () => {
          while (!isDone) parts.push(await openLoop(load.workers, { seconds: 2, warmUp: 0, rate, cpu }));
        };
        const downloading = download(`${running.node(0).url}${path}`, limit).finally(() => {
          isDone = true;
        });
        const [duration] = await Promise.all([downloading, serve()]);
        return { duration, others: merge(parts) };
      };
      const exported = await beside('/export');
      const reported = await beside(
        `/usage?prefix=${customers.prefix}&unit=month&at=${new Date().toISOString()}`,
      );
      report.measurement('other clients', alone);
      report.measurement('other clients during an export', exported.others);
      report.measurement('other clients during a report', reported.others);
      report.figure(`an export of ${limit} customers`, exported.duration, 's');
      report.atMost(2, 'duration of a report vs. an export', reported.duration / exported.duration);
      report.atMost(2, "other clients' p99 during a report vs. before", p99(reported.others) / p99(alone));
      await verify(load, report);
    });
  },
};
