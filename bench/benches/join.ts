import { ELECT } from '../../testbed/cluster/metrics.ts';
import { commandOf, configOf, eventually, type NodeProcess } from '../../testbed/cluster/processes.ts';
import { anonymousOf, cpuOf } from '../../testbed/process-stats.ts';
import { closedLoop, closedLoopDuring } from '../load/closed-loop.ts';
import { THIS_CODE } from '../load/code.ts';
import { CLIENTS, formatCounters, increments, KeySpace, type KeySpaceLoad } from '../load/key-space.ts';
import { type Measured, merge, perSecond } from '../load/measured.ts';
import { caughtUp, localSum, type RunningQuorate } from '../load/quorate.ts';
import { run } from '../peers/servers.ts';
import type { Report } from '../report/report.ts';
import { type Bench, type Settings, Violated, withQuorate } from './bench.ts';

/** The number of counters that clients write throughout the run. */
const SOME = 100;
const MB = 1e6;

interface Run {
  readonly name: string;
  readonly running: RunningQuorate;
  readonly load: KeySpaceLoad;
  readonly settings: Settings;
  readonly report: Report;
}

export const join: Bench = {
  name: 'join',
  description:
    'adding a node to a cluster with 1,000,000 counters: catch-up time, client throughput and memory',
  seconds: 10,
  nodes: 3,
  duration: ({ seconds, warmUp, limit }) => 10 + 3 * (warmUp + seconds) + limit / 20_000,
  async run(settings, report) {
    const { nodes, seed, limit: counters } = settings;
    await withQuorate({ nodes }, async (running) => {
      const name = formatCounters(counters);
      const staying = running.cluster.nodes.slice(0, -1);
      const atStaying = { connect: (index: number) => running.connect(index % staying.length) };
      report.progress.show(`creating ${name}`);
      const all = new KeySpace(counters);
      await all.fill(await running.respAtLeader());
      const active = new KeySpace(SOME);
      await active.fill(atStaying);
      const load = await increments(atStaying, { keys: active, seed });
      const run = { running, load, settings, report };

      const before = await usualRate(run);
      running.cluster.nodes.at(-1)?.signal('SIGKILL');
      const replaced = `${name}, replacing a lost node`;
      const three = await change(staying, { ...run, name: replaced });
      const after = await usualRate(run);
      rate(replaced, { during: three.during, before, usual: merge([before, after]) }, report);
      const grown = `${name}, adding a fourth node`;
      const four = await change(three.nodes, { ...run, name: grown });
      rate(grown, { during: four.during, before: after, usual: await usualRate(run) }, report);

      const memory = Math.max(...four.nodes.map(({ pid }) => anonymousOf(pid))) / MB;
      report.atMost(400, `${name}: anonymous memory of the largest node, MB`, memory);
      report.progress.show(`${name}: export`);
      report.atMost(60, `${name}: quorate export, s`, await exportSeconds(running, counters + SOME));
      await load.close();
      await active.verify(running);
      report.sums(`${SOME} active counters`, active);
      // Each new node must hold all counters itself.
      for (const node of four.nodes.slice(staying.length))
        await all.verify({ sum: (prefix) => localSum(node, prefix) });
      report.sums(name, all);
    });
  },
};

function usualRate({ running, load, settings: { seconds, warmUp } }: Omit<Run, 'name'>): Promise<Measured> {
  return closedLoop(load.workers, { seconds, warmUp, cpu: () => cpuOf(running.pids) });
}

/**
 * Changes the membership to `staying` plus a new node, and measures the load until that node has caught up. Resolves
 * once all nodes have.
 */
async function change(staying: readonly NodeProcess[], { name, running, load, report }: Run) {
  const added = await running.cluster.add(1);
  const nodes = [...staying, ...added];
  report.progress.show(name);
  let elapsed = 0;
  const join = async () => {
    const since = performance.now();
    await running.node(0).request('POST', '/config', configOf(nodes));
    await Promise.all(added.map(caughtUp));
    elapsed = (performance.now() - since) / 1_000;
  };
  const during = await closedLoopDuring(load.workers, () => cpuOf(running.pids), join);
  report.atMost(20, `${name}: time until the new node has caught up, s`, elapsed);
  await eventually('all nodes have caught up', async () => {
    const { status } = await running.node(0).request('POST', '/config', configOf(nodes));
    return status === 200 || null;
  });
  return { nodes, during };
}

/** `usual` is the steady state at the new cluster size, since every node adds load to the shared CPUs. */
function rate(
  name: string,
  { during, before, usual }: Record<'during' | 'before' | 'usual', Measured>,
  report: Report,
): void {
  report.measurement(`${name}: during the change`, during, { clients: CLIENTS });
  report.measurement(`${name}: steady state`, usual, { clients: CLIENTS });
  report.atLeast(
    0.5,
    `${name}: throughput during the change vs. steady state`,
    perSecond(during) / perSecond(usual),
  );
  report.figure(
    `${name}: throughput during the change vs. just before`,
    perSecond(during) / perSecond(before),
    'x',
  );
}

async function exportSeconds(running: RunningQuorate, counters: number): Promise<number> {
  const [file = '', ...args] = [...commandOf(THIS_CODE.program), 'export', '--node', running.node(0).node];
  const since = performance.now();
  const { stdout: output, stderr: errors } = await run(file, args, { maxBuffer: Infinity });
  const seconds = (performance.now() - since) / 1_000;
  const found = output
    .split('\n')
    .filter((line) => line.includes('"value"') && !line.includes(`"${ELECT}"`)).length;
  if (found !== counters) throw new Violated(`the export has ${found} of ${counters} counters: ${errors}`);
  return seconds;
}
