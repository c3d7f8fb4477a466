import { Redis } from 'ioredis';
import { RedisStore } from 'rate-limit-redis';
import { alternate, type Load } from '../load/alternate.ts';
import { serve } from '../load/burn-in.ts';
import { Increments } from '../load/increments.ts';
import { CLIENTS, formatCounters } from '../load/key-space.ts';
import { type Merged, p99, perSecond, ratioOf, serverCpu } from '../load/measured.ts';
import type { RunningQuorate } from '../load/quorate.ts';
import { RespClient } from '../peers/resp.ts';
import type { Report } from '../report/report.ts';
import { type Bench, reportAll, type Settings, verify, withQuorate } from './bench.ts';

/** The targets for the script: its throughput relative to INCR. */
const TARGETS = [
  { counters: 10_000, least: 0.4 },
  { counters: 1, least: 0.3 },
] as const;
/** The target for other clients while a runaway script runs. */
const MAX_P99_MS = 100;
/** No window may end during a run, or the counts couldn't be verified. */
const WINDOW_MS = String(24 * 3_600_000);

/** Each first increments a counter that the other clients use, so the sums also show that it was rolled back. */
const RUNAWAYS = {
  endless: "redis.call('INCR', KEYS[1]) while true do end",
  'memory-hungry': "redis.call('INCR', KEYS[1]) local t = {} while true do t[#t + 1] = {#t} end",
};

interface Run {
  readonly running: RunningQuorate;
  readonly settings: Settings;
  readonly report: Report;
}

export const scripts: Bench = {
  name: 'scripts',
  description: `rate-limit-redis's script vs. INCR with ${CLIENTS} clients, and the effect of runaway scripts`,
  seconds: 8,
  run: (settings, report) =>
    withQuorate(settings, { nodes: settings.nodes, durability: 'disk' }, async (running) => {
      const run = { running, settings, report };
      const sha = await loadScript(running);
      for (const { counters, least } of TARGETS) {
        const script = await open('script', (key) => ['EVALSHA', sha, '1', key, WINDOW_MS], counters, run);
        const plain = await open('INCR', (key) => ['INCR', key], counters, run);
        const loads = [script.load, plain.load];
        if (counters === TARGETS[0].counters)
          for (const load of loads) await serve(load, settings, report.progress);
        const [one, other] = (await measure(loads, 4, run)) as [Merged, Merged];
        const title = `script vs. INCR, ${formatCounters(counters)}`;
        report.atLeast(least, `throughput ratio, ${title}`, ratioOf(perSecond, one, other));
        report.figure(`CPU ratio, ${title}`, ratioOf(serverCpu, one, other), '');
        for (const { load, fairness } of [script, plain])
          report.figure(`${load.name}, slowest vs. fastest node`, fairness(), '');
        await withRunaways(loads, run);
        for (const load of loads) await verify(load, report);
      }
    }),
};

/** Has the library load its own script, and returns the hash. */
export async function loadScript(running: RunningQuorate): Promise<string> {
  const client = await RespClient.open(running.respAddress(0));
  const store = new RedisStore({
    sendCommand: async (...command) => (await client.send([command]))[0] ?? '',
  });
  return store.loadIncrementScript().finally(() => client.close());
}

/** Spreads the clients across the nodes. `fairness` compares their throughput so far, and is 1 if it is the same everywhere. */
async function open(
  name: string,
  command: (key: string) => string[],
  counters: number,
  { running, settings }: Run,
) {
  const nodes = running.cluster.nodes.map(() => ({ clients: 0, replies: 0 }));
  const connect = async (index: number) => {
    const client = await RespClient.open(running.respAddress(index));
    const node = nodes[index % nodes.length] as (typeof nodes)[number];
    node.clients += 1;
    return {
      async add(key: string) {
        await client.send([command(key)]);
        node.replies += 1;
      },
      read: async (key: string) => BigInt((await client.send([['GET', key]]))[0] ?? ''),
      close: () => client.close(),
    };
  };
  const load = await Increments.open({
    name: `${name}: ${formatCounters(counters)}`,
    running: { ...running.resp, connect },
    clients: CLIENTS,
    counters,
    seed: settings.seed,
  });
  const fairness = () => {
    const rates = nodes.map(({ clients, replies }) => replies / clients);
    return Math.min(...rates) / Math.max(...rates);
  };
  return { load, fairness };
}

async function measure(loads: readonly Load[], rounds: number, { settings, report }: Run): Promise<Merged[]> {
  const measured = await alternate(loads, { ...settings, rounds }, report.progress);
  reportAll(loads, measured, report, { clients: CLIENTS });
  return measured;
}

/** Measures the loads while one more client per node sends runaway scripts back to back. */
async function withRunaways(loads: readonly Increments[], run: Run): Promise<void> {
  const { running, settings, report } = run;
  const clients = running.cluster.nodes.map((_, index) => new Redis(running.respAddress(index)));
  const disturbed = Object.entries(RUNAWAYS).flatMap(([kind, source]) =>
    loads.map(({ name, workers, pids, counters: [key = ''] }) => ({
      name: `${name}, with ${kind} scripts`,
      workers,
      pids,
      background: clients.map((client) => () => client.eval(source, 1, key).catch(requireLimitError)),
    })),
  );
  try {
    const measured = await measure(disturbed, 2, {
      ...run,
      settings: { ...settings, seconds: settings.seconds / 2 },
    });
    for (const [index, { name }] of disturbed.entries())
      report.atMost(MAX_P99_MS, `p99 in ms, ${name}`, p99(measured[index] as Merged));
  } finally {
    for (const client of clients) client.disconnect();
  }
}

/** Any other error would mean that the script didn't run. */
function requireLimitError(error: Error): void {
  if (!/time|memory/.test(error.message)) throw error;
}
