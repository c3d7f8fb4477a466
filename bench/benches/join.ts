import { configOf } from '../../spec/cluster/processes.ts';
import { quorate } from '../../spec/commands/quorate.ts';
import { closedLoop } from '../load/closed-loop.ts';
import { Increments } from '../load/increments.ts';
import { type Measured, merge, perSecond } from '../load/measured.ts';
import type { RunningQuorate } from '../load/quorate.ts';
import { cpuOf, peakRssOf } from '../load/usage.ts';
import { type Bench, Violated, verified, withQuorate } from './bench.ts';

const CLIENTS = 64;
/** Counters that are written all the time. */
const SOME = 100;
const MILLION = 1_000_000;
const MB = 1e6;

export const join: Bench = {
  name: 'join',
  goal: 'a node joins a cluster with 1,000,000 counters: time until it holds them all, increments meanwhile, memory',
  seconds: 10,
  async run(settings, report) {
    const { nodes, seed, isBrief, limit, seconds, warmUp } = settings;
    const counters = Math.min(isBrief ? MILLION / 10 : MILLION, limit);
    await withQuorate({ ...settings, isTraced: false }, { nodes, durability: 'disk' }, async (running) => {
      const name = `${counters.toLocaleString('en')} counters`;
      const common = { running, clients: CLIENTS, seed };
      report.progress.show(`${name}: each written once`);
      const all = await Increments.open({ ...common, name, counters });
      const some = await Increments.open({
        ...common,
        name: `${SOME} of them, all the time`,
        counters: SOME,
      });
      const cpu = () => cpuOf(running.pids);
      const before = await closedLoop(some.workers, { seconds, warmUp, cpu });

      const { cluster } = running;
      const [added] = await cluster.add(1);
      if (added === undefined) throw new RangeError('no node was added');
      report.progress.show(`${name}: a node joins`);
      const since = performance.now();
      let whole = 0;
      const joining = running
        .node(0)
        .ask('POST', '/config', configOf(cluster.nodes))
        .then(() => added.ready())
        .then(() => {
          whole = (performance.now() - since) / 1_000;
        });
      const parts: Measured[] = [];
      while (whole === 0) parts.push(await closedLoop(some.workers, { seconds: 1, warmUp: 0, cpu }));
      await joining;
      const during = merge(parts);
      const memory = Math.max(...running.pids.map(peakRssOf)) / MB;

      const params = { counters, clients: CLIENTS };
      report.measurement(`${name}: increments before`, before, params);
      report.measurement(`${name}: increments while a node joins`, during, params);
      report.atMost(30, `${name}: a new node holds them all after, s`, whole);
      report.atLeast(0.7, `${name}: increments while it joins, of those before`, {
        value: perSecond(during) / perSecond(before),
      });
      report.atMost(400, `${name}: peak memory of the largest node, MB`, memory);
      report.progress.show(`${name}: export`);
      report.atMost(60, `${name}: quorate export, s`, await exportSeconds(running, counters + SOME));
      for (const load of [some, all]) await verified(load, report);
    });
  },
};

async function exportSeconds(running: RunningQuorate, counters: number): Promise<number> {
  await Promise.all(running.cluster.nodes.map((node) => node.ready()));
  const since = performance.now();
  const { output, errors } = await quorate('export', '--node', running.node(0).node);
  const seconds = (performance.now() - since) / 1_000;
  const found = output.split('"value"').length - 1;
  if (found !== counters) throw new Violated(`the export has ${found} of ${counters} counters: ${errors}`);
  return seconds;
}
