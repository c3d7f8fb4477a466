import { readdirSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { bareKoa } from '../bounds/koa.ts';
import { alternate } from '../load/alternate.ts';
import { burnIn } from '../load/burn-in.ts';
import { Increments } from '../load/increments.ts';
import { perSecond, ratioOf } from '../load/measured.ts';
import { peakRssOf, rssOf } from '../load/process-stats.ts';
import type { RunningQuorate } from '../load/quorate.ts';
import type { Report } from '../report/report.ts';
import { withResource } from '../resources.ts';
import { type Bench, reportAll, type Settings, skipIfNotStarted, verify, withQuorate } from './bench.ts';

const NODES = [3, 5, 7, 11, 21];
const COUNTERS = [10, 1_000, 100_000, 1_000_000];
const CLIENTS = 64;
const SOME = 100;
const ROUNDS = 4;
/** The targets apply to this number of counters. */
const MILLION = 1_000_000;
/** The unit of `stat.blocks`, in bytes. */
const BLOCK = 512;
const MB = 1e6;

export const scale: Bench = {
  name: 'scale',
  description: 'throughput with 3 to 21 nodes; memory, disk and restart time with up to 1,000,000 counters',
  seconds: 6,
  async run(settings, report) {
    for (const nodes of settings.isBrief ? [3, 21] : NODES) {
      await skipIfNotStarted(`${nodes} nodes`, report, () => ofNodes(nodes, settings, report));
    }
    const { limit } = settings;
    const counts = settings.isBrief ? [MILLION] : COUNTERS;
    for (const counters of counts.filter((count) => count <= limit))
      await ofCounters(counters, settings, report);
  },
};

/** Measures the cost of a larger cluster, in which more nodes vote on and learn each increment. */
async function ofNodes(nodes: number, settings: Settings, report: Report): Promise<void> {
  report.progress.show(`starting ${nodes} nodes`);
  await withResource(
    bareKoa(nodes).start(''),
    (servers) => servers.stop(),
    (servers) =>
      withQuorate(settings, { nodes, durability: 'disk' }, async (running) => {
        const names = [`${nodes} bare Koa servers`, `${nodes} nodes`] as const;
        await burnIn(names[0], servers, settings, report.progress);
        await burnIn(names[1], running, settings, report.progress);
        const common = { clients: CLIENTS, counters: SOME, seed: settings.seed };
        const koa = await Increments.open({
          ...common,
          running: servers,
          name: names[0],
        });
        const load = await Increments.open({ ...common, running, name: names[1] });
        const rounds = { ...settings, rounds: ROUNDS };
        const measured = await alternate([koa, load], rounds, report.progress);
        reportAll([koa, load], measured, report, { nodes, clients: CLIENTS, counters: SOME });
        const [ofKoa, own] = measured;
        if (ofKoa === undefined || own === undefined) return;
        const ratio = ratioOf(perSecond, own, ofKoa);
        report.figure(`${nodes} nodes vs. ${nodes} bare Koa servers`, ratio, 'x', { nodes });
        const each = own.cpu.servers / own.operations / nodes;
        report.figure(`${nodes} nodes: CPU per node and increment`, each, 'µs', { nodes });
        for (const each of [koa, load]) await verify(each, report);
      }),
  );
}

async function ofCounters(counters: number, settings: Settings, report: Report): Promise<void> {
  const { nodes, seed } = settings;
  await withQuorate(settings, { nodes, durability: 'disk' }, async (running) => {
    const name = `${counters.toLocaleString('en')} counters`;
    const opening = Increments.open({ name, running, clients: CLIENTS, counters, seed });
    const since = performance.now();
    report.progress.show(`creating ${name}`);
    const load = await opening;
    const params = { counters };
    report.figure(
      `${name}: first increments`,
      (counters * 1_000) / (performance.now() - since),
      '/s',
      params,
    );
    const largest = (of: (pid: number) => number) => Math.max(...running.pids.map(of)) / MB;
    const afterWrites = largest(rssOf);
    await verify(load, report);
    const memory = Math.max(afterWrites, largest(rssOf));
    const record = (what: string, value: number, unit: string) =>
      report.figure(`${name}: ${what}`, value, unit, { ...params, series: what });
    record('peak memory of the largest node', largest(peakRssOf), 'MB');
    const disk = Math.max(...running.cluster.nodes.map((node) => diskOf(running.cluster.home(node))));
    const seconds = await restart(running);
    const target = (limit: number, what: string, value: number, unit: string) => {
      record(what, value, unit);
      if (counters === MILLION) report.atMost(limit, `${name}: ${what}, ${unit}`, value);
    };
    target(400, 'memory of the largest node after the load', memory, 'MB');
    target(1_000, 'disk per counter on the largest node', disk / counters, 'bytes');
    target(3, 'time from restart to ready', seconds, 's');
  });
}

/** Returns the seconds until a killed node is ready again. A kill leaves the most recovery work. */
async function restart(running: RunningQuorate): Promise<number> {
  const node = running.node(0);
  await node.stop('SIGKILL');
  const since = performance.now();
  await node.start();
  await node.ready();
  return (performance.now() - since) / 1_000;
}

export function diskOf(directory: string): number {
  const files = readdirSync(directory, { recursive: true, encoding: 'utf8' });
  return files.reduce((sum, file) => sum + statSync(join(directory, file)).blocks * BLOCK, 0);
}
