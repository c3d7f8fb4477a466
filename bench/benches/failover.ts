import { randomUUID } from 'node:crypto';
import { setTimeout as pause } from 'node:timers/promises';
import { LoadClient } from '../../src/app/cli/load-client.ts';
import { leaderAmong } from '../../testbed/cluster/metrics.ts';
import { missing } from '../../testbed/network/network.ts';
import { withResource } from '../../testbed/resources.ts';
import { meanwhile } from '../load/closed-loop.ts';
import { type Code, otherCode, THIS_CODE } from '../load/code.ts';
import { type Gap, Gaps, sorted } from '../load/gaps.ts';
import { PartitionedCluster } from '../load/partitioned.ts';
import { QuorateClient, type RunningQuorate } from '../load/quorate.ts';
import { keyHeader } from '../load/requests.ts';
import { Sums } from '../load/sums.ts';
import type { PeerClient } from '../peers/peer.ts';
import type { Report, Unfinished } from '../report/report.ts';
import { type Bench, type Settings, START_SECONDS, withQuorate } from './bench.ts';

/** Each counter has one client. */
const COUNTERS = 20;
/** Milliseconds between a client's increments, which is also the resolution of the measured gaps. */
const PACE_MS = 5;
/** Milliseconds of fault-free load, as a baseline. */
const STEADY_MS = 1_000;
const ROUNDS = 5;
/** The target for the ratio of two versions' gaps, which leaves room for noise. */
const NOISE = 1.1;

export const failover: Bench = {
  name: 'failover',
  description: 'how long counters are unavailable after their leader is killed, paused or partitioned',
  seconds: 3,
  duration: ({ seconds, brief, against }) =>
    (against === undefined ? 1 : 2) * 3 * (START_SECONDS + (brief ? 1 : ROUNDS) * (3 + seconds)),
  async run(settings, report) {
    const own = await measureCode(THIS_CODE, settings, report);
    if (settings.against === undefined) return;
    const code = otherCode(settings.against);
    for (const [fault, other] of await measureCode(code, settings, report)) {
      const gap = own.get(fault);
      if (gap === undefined) continue;
      const ratio: Unfinished = { value: gap.ms / other.ms, isAtLeast: gap.isOpen };
      report.atMost(NOISE, `${fault}: median gap, this code vs. ${code.name}`, ratio);
    }
  },
};

/** Returns the median gap of each fault. */
async function measureCode(code: Code, settings: Settings, report: Report): Promise<Map<string, Gap>> {
  const medians = new Map<string, Gap>();
  const record = async (fault: Fault) => {
    const title = settings.against === undefined ? fault.name : `${code.name}, ${fault.name}`;
    medians.set(fault.name, await measure(title, fault, settings, report));
  };
  const { nodes } = settings;
  await withQuorate({ nodes, program: code.program }, async (running) => {
    await record(killing(running));
    await record(stopping(running));
  });
  const reason = missing();
  if (reason !== null) {
    report.skipped('partition', reason);
    return medians;
  }
  report.progress.show('creating network namespaces');
  await withResource(
    PartitionedCluster.start(nodes, ['--log-level', 'error'], code.program),
    (cluster) => cluster.stop(),
    (cluster) => record(partitioning(cluster)),
  );
  return medians;
}

interface Fault {
  readonly name: string;
  readonly urls: readonly string[];
  connect(node: number): Promise<QuorateClient>;
  inject(node: number): Promise<unknown> | undefined;
  /** Undoes the fault. Resolves once every node is ready again. */
  heal(node: number): Promise<void>;
}

/** Each counter's longest gap, in ascending order. */
interface Injected {
  readonly before: readonly Gap[];
  readonly after: readonly Gap[];
}

/** Returns the median gap. */
async function measure(title: string, fault: Fault, settings: Settings, report: Report): Promise<Gap> {
  const all: Injected[] = [];
  const sums = new Sums();
  const rounds = settings.brief ? 1 : ROUNDS;
  for (let round = 1; round <= rounds; round += 1) {
    report.progress.show(`${title}, round ${round} of ${rounds}`);
    const one = await inject(fault, round, sums, settings);
    all.push(one);
    const longest = one.after.at(-1);
    if (longest !== undefined)
      report.figure(`${title}: longest gap in round ${round}`, toFigure(longest), 'ms', {
        fault: title,
        round,
      });
  }
  const summarize = (what: string, gaps: readonly Gap[]) => {
    const median = medianOf(gaps);
    const params = { fault: title };
    report.figure(`${title}: ${what}, median across counters`, toFigure(median), 'ms', params);
    report.figure(`${title}: ${what}, longest`, toFigure(sorted(gaps).at(-1) ?? median), 'ms', params);
    return median;
  };
  summarize(
    'gap without a fault',
    all.flatMap(({ before }) => before),
  );
  const median = summarize(
    'gap',
    all.flatMap(({ after }) => after),
  );
  report.sums(title, sums);
  return median;
}

function medianOf(gaps: readonly Gap[]): Gap {
  const middle = sorted(gaps)[Math.floor(gaps.length / 2)];
  if (middle === undefined) throw new RangeError('no counter was served');
  return middle;
}

function toFigure({ ms, isOpen }: Gap): Unfinished {
  return { value: ms, isAtLeast: isOpen };
}

/** Injects the fault into the leader, and measures the gaps that the clients of the other nodes see. */
async function inject(
  fault: Fault,
  round: number,
  sums: Sums,
  { seconds, nodes, keyed }: Settings,
): Promise<Injected> {
  const victim = (await leaderAmong(fault.urls)) ?? round % nodes;
  const others = Array.from({ length: nodes }, (_, index) => index).filter((index) => index !== victim);
  const names = Array.from(
    { length: COUNTERS },
    (_, index) => `${fault.name.replaceAll(' ', '')}-${round}-${index}`,
  );
  const connect = async (node: number) => (keyed ? keyedClient(fault.urls[node] ?? '') : fault.connect(node));
  const [leader, ...clients] = await Promise.all([
    connect(victim),
    ...names.map((_, index) => connect(others[index % others.length] ?? 0)),
  ]);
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
    return { before, after: gaps.longest(performance.now()) };
  });
  await fault.heal(victim);
  await sums.verify(clients);
  for (const client of [leader, ...clients]) client.close();
  return found;
}

/** Sends each increment with a fresh idempotency key, and retries it until it has an outcome. */
function keyedClient(url: string): PeerClient {
  const client = new LoadClient(url);
  return {
    async add(counter, amount) {
      const headers = keyHeader(randomUUID());
      for (;;) {
        const { status, body } = await client.post(`/counter/${counter}`, String(amount), headers);
        if (status === 200) return 'counted';
        if (status !== 503 && status !== 520)
          throw new Error(`adding to ${counter} returned ${status}: ${body}`);
        await pause(PACE_MS);
      }
    },
    read: async (counter) => BigInt((await client.get(`/counter/${counter}/consistent_value`)).body),
    close: () => client.close(),
  };
}

function killing(running: RunningQuorate): Fault {
  return {
    name: 'kill -9',
    urls: running.cluster.nodes.map(({ url }) => url),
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
    urls: running.cluster.nodes.map(({ url }) => url),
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
    urls: Array.from({ length: cluster.size }, (_, index) => cluster.url(index)),
    connect: (index) => QuorateClient.open({ url: cluster.url(index) }),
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
