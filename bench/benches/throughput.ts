import { bareKoa } from '../bounds/koa.ts';
import { alternate } from '../load/alternate.ts';
import { burnIn } from '../load/burn-in.ts';
import { Increments } from '../load/increments.ts';
import { type Compared, type Merged, perSecond, ratioOf } from '../load/measured.ts';
import { openLoop } from '../load/open-loop.ts';
import { cpuOf } from '../load/process-stats.ts';
import type { Durability, RunningQuorate } from '../load/quorate.ts';
import type { RunningPeer } from '../peers/peer.ts';
import type { Params } from '../report/line.ts';
import type { Report } from '../report/report.ts';
import { withResource } from '../resources.ts';
import { type Bench, type Settings, verify, withQuorate } from './bench.ts';

const COUNTERS = [1, 100, 10_000];
const FEWER = [1, 4, 16];
/** The client counts that the targets apply to. */
const MANY = 64;
const MORE = 256;
const SOME = 100;
const ROUNDS = 4;

export const throughput: Bench = {
  name: 'throughput',
  description: 'throughput of 1 to 256 clients on 1, 100 and 10,000 counters, spread across the nodes',
  seconds: 6,
  async run(settings, report) {
    await withResource(
      bareKoa(settings.nodes).start(''),
      (servers) => servers.stop(),
      async (servers) => {
        await burnIn(koaName(settings), servers, settings, report.progress);
        for (const durability of settings.durabilities) {
          await withQuorate(settings, { nodes: settings.nodes, durability }, (running) =>
            matrix(durability, { servers, running }, settings, report),
          );
        }
      },
    );
  },
};

interface Both {
  readonly servers: RunningPeer;
  readonly running: RunningQuorate;
}

async function matrix(durability: Durability, both: Both, settings: Settings, report: Report): Promise<void> {
  await burnIn(durability, both.running, settings, report.progress);
  for (const clients of settings.isBrief ? [] : FEWER)
    await side(durability, both, [clients], settings, report);
  const measured = await side(durability, both, [MANY, MORE], settings, report);
  const some = `${durability}, ${SOME} counters`;
  const of = (name: string) => {
    const one = measured.get(name);
    if (one === undefined) throw new RangeError(`${name} was not measured`);
    return one;
  };
  const many = of(`${some}, ${MANY} clients`);
  const koa = of(`${koaSeries(durability, settings)}, ${MANY} clients`);
  judge(
    `${some}, ${MANY} clients vs. ${koaName(settings)}`,
    durability,
    ratioOf(perSecond, many, koa),
    report,
  );
  const more = of(`${some}, ${MORE} clients`);
  report.atLeast(0.95, `${some}, ${MORE} vs. ${MANY} clients`, ratioOf(perSecond, more, many));
  await atConstantRate(durability, both.running, Math.round(perSecond(many) / 2), settings, report);
}

function judge(name: string, durability: Durability, ratio: Compared, report: Report): void {
  if (durability === 'disk') report.atLeast(0.6, name, ratio);
  else report.figure(name, ratio, 'x');
}

/** Measures open-loop latency at `rate` requests per second. */
async function atConstantRate(
  durability: Durability,
  running: RunningQuorate,
  rate: number,
  settings: Settings,
  report: Report,
): Promise<void> {
  const name = `${durability}, ${SOME} counters, constant ${rate.toLocaleString('en')}/s`;
  const load = await Increments.open({ ...settings, name, running, clients: MANY, counters: SOME });
  report.progress.show(name);
  const measured = await openLoop(load.workers, { ...settings, rate, cpu: () => cpuOf(running.pids) });
  report.measurement(name, measured, { rate, counters: SOME, durability });
  report.figure(`${name}: load generator lag, p99`, measured.lateness.at(99), 'ms', { durability });
  await verify(load, report);
}

/** Measures every load at each of these client counts, in alternating rounds. */
async function side(
  durability: Durability,
  { servers, running }: Both,
  numbers: readonly number[],
  settings: Settings,
  report: Report,
): Promise<Map<string, Merged>> {
  const { seconds, warmUp, seed, isBrief } = settings;
  const loads: { readonly load: Increments; readonly params: Params }[] = [];
  const open = async (series: string, on: RunningPeer, clients: number, counters: number) => {
    const name = `${series}, ${clients} clients`;
    report.progress.show(`${name}: creating counters`);
    const load = await Increments.open({ name, running: on, clients, counters, seed });
    loads.push({ load, params: { series, clients, counters, durability } });
  };
  for (const clients of numbers) {
    await open(koaSeries(durability, settings), servers, clients, SOME);
    for (const counters of isBrief ? [SOME] : COUNTERS) {
      await open(`${durability}, ${counters} counters`, running, clients, counters);
    }
  }
  const all = loads.map(({ load }) => load);
  const measured = await alternate(all, { seconds, warmUp, rounds: ROUNDS }, report.progress);
  for (const [index, one] of measured.entries()) {
    report.measurement(all[index]?.name ?? '', one, loads[index]?.params);
  }
  for (const load of all) await verify(load, report);
  return new Map(measured.map((one, index) => [all[index]?.name ?? '', one]));
}

function koaName({ nodes }: Settings): string {
  return bareKoa(nodes).name;
}

/** The Koa servers are measured again for each durability setting. */
function koaSeries(durability: Durability, settings: Settings): string {
  return `${koaName(settings)} (vs. ${durability})`;
}
