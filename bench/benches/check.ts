import { withHttp } from '../bounds/bounds.ts';
import { bareKoa } from '../bounds/koa.ts';
import { alternate, type Load } from '../load/alternate.ts';
import { burnIn } from '../load/burn-in.ts';
import { Increments } from '../load/increments.ts';
import { perSecond } from '../load/measured.ts';
import type { RunningQuorate } from '../load/quorate.ts';
import type { Line } from '../report/line.ts';
import { previous, timeOf } from '../report/previous.ts';
import type { Report } from '../report/report.ts';
import { withResource } from '../resources.ts';
import { type Bench, reportAll, type Settings, verify, withQuorate } from './bench.ts';
import { compareRatios, NOISE, noteOf, type Ratio } from './noise.ts';

const CLIENTS = 64;
const ROUNDS = 6;
const KOA = `bare Koa, ${CLIENTS} clients`;
const RATIO = 'vs. bare Koa';

export class Slower extends Error {
  override readonly name = 'Slower';
}

export const check: Bench = {
  name: 'check',
  description: `fails if more than ${NOISE * 100}% slower than the last passing check on this machine`,
  seconds: 24,
  async run(settings, report) {
    const ratios = await withHttp(settings, report.progress, (http) =>
      withQuorate(settings, { nodes: settings.nodes, durability: 'disk' }, (running) =>
        withResource(
          bareKoa(settings.nodes).start(''),
          (servers) => servers.stop(),
          async (servers) => {
            await burnIn('bare Koa', servers, settings, report.progress);
            await burnIn('Quorate', running, settings, report.progress);
            const many = { clients: CLIENTS, seed: settings.seed };
            const koa = await Increments.open({
              ...many,
              running: servers,
              counters: 100,
              name: KOA,
            });
            const rates = await throughputs(running, koa, settings, report);
            const medians = await latencies(
              running,
              { name: 'bare Koa, one client', workers: [http], pids: [] },
              settings,
              report,
            );
            await koa.close();
            return [...rates, ...medians];
          },
        ),
      ),
    );
    judge(ratios, report);
  },
};

/** Measures throughput relative to the bare Koa servers. */
async function throughputs(
  running: RunningQuorate,
  koa: Increments,
  settings: Settings,
  report: Report,
): Promise<Ratio[]> {
  const open = (name: string, counters: number) =>
    Increments.open({ ...settings, running, clients: CLIENTS, counters, name });
  const loads = [await open('increments, 100 counters', 100), await open('increments, one counter', 1)];
  const all = [koa, ...loads];
  const measured = await alternate(all, { ...settings, rounds: ROUNDS }, report.progress);
  reportAll(all, measured, report, { clients: CLIENTS });
  const [bare = Number.NaN, ...rates] = measured.map(perSecond);
  for (const load of loads) await verify(load, report);
  return rates.map((rate, index) => ({
    name: `${loads[index]?.name}, throughput ${RATIO}`,
    value: rate / bare,
    better: 'higher',
  }));
}

/** Measures a single client's median latency relative to the bare Koa server. */
async function latencies(
  running: RunningQuorate,
  koa: Load,
  settings: Settings,
  report: Report,
): Promise<Ratio[]> {
  const name = 'increment, one client';
  const load = await Increments.open({ ...settings, running, clients: 1, counters: 1, name });
  const [client] = load.clients;
  const [counter = ''] = load.counters;
  const read: Load = {
    name: 'consistent_value, one client',
    workers: [async () => client?.read(counter)],
    pids: running.pids,
  };
  const all = [koa, load, read];
  const measured = await alternate(
    all,
    { ...settings, seconds: settings.seconds / 2, rounds: ROUNDS },
    report.progress,
  );
  reportAll(all, measured, report, { clients: 1 });
  const [bare = Number.NaN, ...medians] = measured.map(({ durations }) => durations.at(50));
  await verify(load, report);
  return medians.map((median, index) => ({
    name: `${[load, read][index]?.name}, p50 ${RATIO}`,
    value: median / bare,
    better: 'lower',
  }));
}

/** Records the verdict before throwing `Slower`, so that a failed run never becomes the baseline. */
export function judge(ratios: readonly Ratio[], report: Report): void {
  const { lines } = report;
  const last = previous(lines, report.file, 'check');
  const verdicts = compareRatios(ratios, last ?? []);
  for (const { ratio } of verdicts) report.figure(ratio.name, ratio.value, 'x');
  const worse = verdicts.filter(({ isWorse }) => isWorse).map(({ text }) => text);
  const notes = last === null ? [] : noteOf(KOA, rateOf(lines, KOA), rateOf(last, KOA));
  const reasons = [...verdicts.map(({ text }) => text), ...notes];
  report.verdict(worse.length === 0, last === null ? null : timeOf(last), reasons);
  if (worse.length > 0) throw new Slower(worse.join('\n'));
}

function rateOf(lines: readonly Line[], name: string): number {
  const measured = lines.find((line) => line.type === 'measurement' && line.name === name);
  return measured?.type === 'measurement' ? measured.perSecond : Number.NaN;
}
