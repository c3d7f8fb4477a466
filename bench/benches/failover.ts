import { setTimeout as pause } from 'node:timers/promises';
import { missing } from '../../spec/harness/network.ts';
import { meanwhile } from '../load/closed-loop.ts';
import { type Gap, Gaps, sorted } from '../load/gaps.ts';
import { PartitionedCluster } from '../load/partitioned.ts';
import { QuorateClient, type RunningQuorate } from '../load/quorate.ts';
import { Sums } from '../load/sums.ts';
import type { Report, Unfinished } from '../report/report.ts';
import { withResource } from '../resources.ts';
import { type Bench, type Settings, withQuorate } from './bench.ts';

/** Each counter has one client. */
const COUNTERS = 20;
/** Milliseconds between a client's increments, which is also the resolution of the measured gaps. */
const PACE_MS = 5;
/** Milliseconds of fault-free load, as a baseline. */
const STEADY_MS = 1_000;
const ROUNDS = 5;

export const failover: Bench = {
  name: 'failover',
  description: 'how long counters are unavailable after their leader is killed, paused or partitioned',
  seconds: 3,
  async run(settings, report) {
    await withQuorate(settings, { nodes: settings.nodes, durability: 'disk' }, async (running) => {
      await measure(killing(running), settings, report);
      await measure(stopping(running), settings, report);
    });
    const reason = missing();
    if (reason !== null) {
      report.skipped('partition', reason);
      return;
    }
    report.progress.show('creating network namespaces');
    const starting = PartitionedCluster.start(settings.nodes, ['--log-level', 'error']);
    await withResource(
      starting,
      (cluster) => cluster.stop(),
      (cluster) => measure(partitioning(cluster), settings, report),
    );
  },
};

interface Fault {
  readonly name: string;
  connect(node: number): Promise<QuorateClient>;
  inject(node: number): Promise<unknown> | undefined;
  /** Undoes the fault. Resolves once every node is ready again. */
  heal(node: number): Promise<void>;
}

async function measure(fault: Fault, settings: Settings, report: Report): Promise<void> {
  const gaps: Gap[] = [];
  const steady: Gap[] = [];
  const sums = new Sums();
  const rounds = settings.isBrief ? 1 : ROUNDS;
  for (let round = 1; round <= rounds; round += 1) {
    report.progress.show(`${fault.name}, round ${round} of ${rounds}`);
    const [before, after] = await inject(fault, round, sums, settings);
    steady.push(...before);
    gaps.push(...after);
    const longest = after.at(-1);
    if (longest !== undefined) {
      const params = { series: fault.name, round };
      report.figure(`${fault.name}: longest gap in round ${round}`, toFigure(longest), 'ms', params);
    }
  }
  const summarize = (what: string, all: readonly Gap[]) => {
    const inOrder = sorted(all);
    const middle = inOrder[Math.floor(inOrder.length / 2)];
    const figure = (which: string, gap: Gap | undefined) => {
      if (gap === undefined) throw new RangeError(`${fault.name}: no counter was served`);
      report.figure(`${fault.name}: ${what}, ${which}`, toFigure(gap), 'ms', { fault: fault.name });
    };
    figure('median across counters', middle);
    figure('longest', inOrder.at(-1));
  };
  summarize('gap without a fault', steady);
  summarize('gap', gaps);
  report.sums(fault.name, sums);
}

function toFigure({ ms, isOpen }: Gap): Unfinished {
  return { value: ms, isAtLeast: isOpen };
}

/** Injects the fault, and returns the longest gap of each counter that the victim leads, before and after it. */
async function inject(
  fault: Fault,
  round: number,
  sums: Sums,
  { seconds, nodes }: Settings,
): Promise<readonly [readonly Gap[], readonly Gap[]]> {
  const victim = round % nodes;
  const others = Array.from({ length: nodes }, (_, index) => index).filter((index) => index !== victim);
  const names = Array.from(
    { length: COUNTERS },
    (_, index) => `${fault.name.replaceAll(' ', '')}-${round}-${index}`,
  );
  const [leader, ...clients] = await Promise.all([
    fault.connect(victim),
    ...names.map((_, index) => fault.connect(others[index % others.length] ?? 0)),
  ]);
  // The first node to receive a write leads the counter.
  for (const name of names) await sums.add(leader, name);
  const gaps = new Gaps();
  const workers = clients.map((client, index) => async () => {
    const name = names[index] ?? '';
    const outcome = await sums.add(client, name);
    if (outcome === 'counted') gaps.served(name, performance.now());
    await pause(PACE_MS);
  });
  const found = await meanwhile(workers, async () => {
    await pause(STEADY_MS);
    gaps.restart();
    await pause(STEADY_MS);
    const before = gaps.longest(performance.now());
    gaps.restart();
    await fault.inject(victim);
    await pause(seconds * 1_000);
    return [before, gaps.longest(performance.now())] as const;
  });
  await fault.heal(victim);
  await sums.verify(clients);
  for (const client of [leader, ...clients]) client.close();
  return found;
}

function killing(running: RunningQuorate): Fault {
  return {
    name: 'kill -9',
    connect: (index) => running.connect(index),
    inject: (index) => running.node(index).stop('SIGKILL'),
    async heal(index) {
      await running.node(index).start();
      await running.node(index).ready();
    },
  };
}

function stopping(running: RunningQuorate): Fault {
  return {
    name: 'SIGSTOP',
    connect: (index) => running.connect(index),
    inject: async (index) => running.node(index).signal('SIGSTOP'),
    async heal(index) {
      running.node(index).signal('SIGCONT');
      for (const { url } of running.cluster.nodes) await readyAt(url);
    },
  };
}

function partitioning(cluster: PartitionedCluster): Fault {
  return {
    name: 'partition',
    connect: (index) => QuorateClient.open({ url: cluster.url(index), node: '' }),
    inject: (index) => cluster.isolate(index),
    async heal() {
      await cluster.heal();
      await cluster.ready();
    },
  };
}

async function readyAt(url: string): Promise<void> {
  while ((await fetch(`${url}/readyz`)).status !== 200) await pause(PACE_MS);
}
