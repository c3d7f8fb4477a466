import { setTimeout as pause } from 'node:timers/promises';
import { explain } from '../../src/base/observe/explain.ts';
import { Certificates } from '../../testbed/cluster/certificates.ts';
import { FeedConsumer } from '../../testbed/cluster/feed-consumer.ts';
import { HEAP_SAMPLES, heapOf, withHeapProbe } from '../../testbed/cluster/heap.ts';
import { metricsAt } from '../../testbed/cluster/metrics.ts';
import { PolicyFile } from '../../testbed/cluster/policy-file.ts';
import { eventually, type NodeProcess } from '../../testbed/cluster/processes.ts';
import { growthOf, type Point, SETTLED } from '../../testbed/growth.ts';
import { anonymousOf, descriptorsOf, diskOf } from '../../testbed/process-stats.ts';
import { SeededRandom } from '../../testbed/random.ts';
import { interruptible } from '../../testbed/resources.ts';
import type { LineOf, Sampled } from '../report/line.ts';
import type { Report } from '../report/report.ts';
import { faults, type Stage } from '../soak/faults.ts';
import { Plans } from '../soak/plans.ts';
import { Traffic } from '../soak/traffic.ts';
import { PLAIN, Workload } from '../soak/workload.ts';
import { type Bench, type Settings, SHORT_RETENTION, Violated, withQuorate } from './bench.ts';

/** The number of intervals that a soak reports, and their minimum length in seconds. */
const PARTS = 360;
const PART_SECONDS = 5;
/** Seconds from the end of one fault to the next. A short run pauses less, so that it still gets to every fault. */
const CALM_SECONDS = 60;
/** A key is purged within this many seconds: two minutes of retention, a minute of grace, and some slack. */
const PURGE_SECONDS = 300;
/** A shorter run gets no verdict on growth, because the nodes' caches are still filling after its first third. */
const MIN_JUDGED_SECONDS = 210;
/** Open connections and latency also follow the faults and the machine's other load, so they may rise by this fraction. */
const NOISY_TOLERANCE = 0.25;
const COUNTERS = 10_000;
const FEW_COUNTERS = 100;
/** Enough to fill the change feed's tables of recent names. The load alone would take hours, during which they look like a leak. */
const CHURNED = 300_000;
/** What a row is assumed to take on disk. */
const ROW_BYTES = 300;
const MB = 1e6;

type Part = LineOf<'part'>;

export const soak: Bench = {
  name: 'soak',
  description:
    'hours of counters, keys, holds, plans, credits, resets and faults: values and invoices must be exact, and nothing may grow',
  seconds: 4 * 3_600,
  duration: ({ seconds }) => seconds + 260,
  run: (settings, report) =>
    Certificates.with((certificates) =>
      PolicyFile.with({}, (file) => {
        const plans = new Plans(file, settings.seconds, settings.seed);
        const extraFlags = [...certificates.flags, ...file.flags, ...SHORT_RETENTION];
        return withHeapProbe(() =>
          withQuorate({ nodes: settings.nodes, extraFlags }, ({ cluster }) =>
            interruptible((interrupted) =>
              runSoak({ cluster, certificates, plans }, settings, report, interrupted),
            ),
          ),
        );
      }),
    ),
};

async function runSoak(
  { cluster, certificates, plans }: Pick<Stage, 'cluster' | 'certificates' | 'plans'>,
  { seconds, seed, rate, brief }: Settings,
  report: Report,
  interrupted: AbortSignal,
): Promise<void> {
  const serving = new Set(cluster.nodes);
  const workload = new Workload(brief ? FEW_COUNTERS : COUNTERS, seed, plans);
  const traffic = new Traffic(workload, () => [...serving], seed);
  const problems: string[] = [];
  const injected: string[] = [];
  const over = new AbortController();
  const isOver = AbortSignal.any([over.signal, interrupted]);
  const noted = (working: Promise<unknown>) =>
    working.catch((error: unknown) => {
      // Ctrl-C also reaches the nodes, so errors are expected after it.
      if (!interrupted.aborted) problems.push(explain(error));
      over.abort();
    });

  report.progress.show(`creating ${workload.permanent} counters`);
  await plans.reload(cluster.nodes);
  await traffic.begin();
  const [consumer, followed] = [new FeedConsumer('', PLAIN), new AbortController()];
  const urls = cluster.nodes.map(({ url }) => url);
  const following = noted(consumer.run(urls, new SeededRandom(seed), followed.signal));
  if (seconds >= MIN_JUDGED_SECONDS && !brief) {
    report.progress.show(`creating ${CHURNED} counters that expire`);
    await noted(traffic.churn(CHURNED));
  }
  const since = performance.now();
  const now = () => (performance.now() - since) / 1_000;
  report.progress.show('soak', () => `of ${seconds} s, ${injected.length} faults`);
  const watch = async () => {
    for (let reported = 0, began = 0; now() < seconds && !isOver.aborted;) {
      await calm(Math.min(Math.max(PART_SECONDS, seconds / PARTS), seconds - now()), isOver);
      const { operations, durations } = traffic.take();
      const at = now();
      const perSecond = operations / (at - began);
      const isHeapDue = heapSampleAt(at, seconds) > heapSampleAt(began, seconds);
      began = at;
      const { latency } = durations;
      if (latency === null) continue;
      const samples = await Promise.all(
        cluster.nodes.map((node, index) =>
          sampleOf(node, cluster.home(node), plans, isHeapDue && index === 0),
        ),
      );
      const nodes = samples.filter((sample) => sample !== null);
      report.part({ at, perSecond, latency, nodes, faults: injected.slice(reported) });
      reported = injected.length;
    }
    over.abort();
  };
  const injecting = inject({ cluster, certificates, plans, serving }, seconds, injected, isOver);
  await Promise.all([injecting, watch(), traffic.run(rate, isOver)].map(noted));

  const watched = now();
  try {
    report.progress.show('reading back the counters');
    await revive(cluster.nodes);
    await traffic.verify(cluster.nodes);
    if (problems.length === 0) {
      await compareCopy(consumer, cluster.nodes);
      await awaitPurge(cluster.nodes, workload.permanent, plans, report, interrupted);
    }
  } catch (error) {
    problems.push(explain(error));
  }
  followed.abort();
  await following;
  const parts = report.lines.filter((line) => line.type === 'part');
  const levels = levelsOf(parts, cluster.nodes[0]?.id ?? '');
  const logged = eventsOf(cluster.nodes);
  report.flatness({ seconds: watched, faults: injected.length, levels, problems, logged });
  if (problems.length === 0) reportTotals(workload, plans, consumer, report);
  const growing = levels.filter(({ grows }) => grows).map(({ name }) => `${name} grows`);
  if (growing.length + problems.length > 0) throw new Violated([...problems, ...growing].join('; '));
}

/** Injects one fault after another until `isOver`, and appends their names to `injected`. */
async function inject(
  stage: Omit<Stage, 'survivor' | 'victim'>,
  seconds: number,
  injected: string[],
  isOver: AbortSignal,
): Promise<void> {
  const [survivor, ...others] = stage.cluster.nodes;
  for (let count = 0; survivor !== undefined; count += 1) {
    await calm(Math.min(CALM_SECONDS, seconds / faults.length / 2), isOver);
    const fault = faults[count % faults.length];
    if (isOver.aborted || fault === undefined) return;
    const victim = others[Math.floor(count / faults.length) % others.length] ?? survivor;
    injected.push(fault.name);
    await fault.inject({ ...stage, survivor, victim });
    for (const node of stage.cluster.nodes) await node.ready();
  }
}

/** Throws unless the consumer's copy ends up equal to each node's export. */
async function compareCopy(consumer: FeedConsumer, nodes: readonly NodeProcess[]): Promise<void> {
  for (const node of nodes) {
    let differences = ['no export'];
    await eventually(`the feed's copy equals the export of node ${node.id}`, async () => {
      const { status, body } = await node.request('GET', '/export');
      if (status === 200) differences = consumer.differences(body);
      return differences.length === 0 ? true : null;
    }).catch((error: Error) => {
      throw new Error(`${error.message}: ${differences.slice(0, 10).join(', ')}`);
    });
  }
}

/**
 * Throws unless every node ends up storing the `permanent` records, and no rows but the lasting ones. An account may also have
 * the note of a rejected charge (src/service/api/shortfalls.ts), which lasts until its limit resets. An interrupt skips this.
 */
async function awaitPurge(
  nodes: readonly NodeProcess[],
  permanent: number,
  plans: Plans,
  report: Report,
  interrupted: AbortSignal,
): Promise<void> {
  report.progress.show('waiting for keys, holds and short-lived counters to be purged');
  const since = performance.now();
  for (const node of nodes) {
    let stored: Awaited<ReturnType<typeof storedAt>> | null = null;
    const isPurged = async () => {
      stored = await storedAt(node, plans).catch(() => null);
      const notes = (stored?.records ?? 0) - permanent;
      const isDone = stored?.keys === 0 && notes >= 0 && notes <= plans.accounts.size;
      return interrupted.aborted || isDone ? true : null;
    };
    await eventually(
      `node ${node.id} stores ${permanent} records and no keys`,
      isPurged,
      PURGE_SECONDS * 1_000,
    ).catch((error: Error) => {
      throw new Error(`${error.message}, but it has ${JSON.stringify(stored)}`);
    });
  }
  if (interrupted.aborted) report.skipped('the check that all records and keys are purged', 'interrupted');
  else
    report.figure('time until only permanent counters are stored', (performance.now() - since) / 1_000, 's');
}

function reportTotals(
  { pools, shortLived, unknown }: Workload,
  plans: Plans,
  { counts }: FeedConsumer,
  report: Report,
): void {
  for (const { title, sums } of pools) report.sums(title, sums);
  report.figure('plain increments with an unknown outcome', unknown, 'requests');
  report.figure('short-lived counters, all gone', shortLived, 'counters');
  for (const [what, count] of Object.entries(counts))
    report.figure(`the feed's consumer, whose copy is exact: ${what}`, count, what);
  report.figure('plan changes', plans.total('changed'), 'requests');
  report.figure('rejections under a plan, all checked', plans.total('rejected'), 'requests');
  const { totals, lines } = plans.accounts;
  for (const [name, count] of Object.entries(totals)) report.figure(`accounts: ${name}`, count, 'requests');
  report.figure('accounts: invoice lines, all exact', lines.length, 'lines');
  for (const column of ['included', 'credited', 'over'] as const)
    report.figure(
      `accounts: ${column}`,
      lines.reduce((sum, line) => sum + line[column], 0),
      'units',
    );
}

/** The keys leave out the rows that are meant to outlast the run. */
async function storedAt({ url }: NodeProcess, { rows }: Plans) {
  const metric = await metricsAt(url);
  const [records, entries = 0] = [metric('quorate_store_records'), metric('quorate_store_keys')];
  return { records, keys: Math.max(0, entries - rows) };
}

/** Restarts the nodes that an interrupt has left down in the middle of a fault. */
async function revive(nodes: readonly NodeProcess[]): Promise<void> {
  for (const node of nodes) {
    const isReady = await node.request('GET', '/readyz').then(
      ({ status }) => status === 200,
      () => false,
    );
    if (isReady) continue;
    await node.stop('SIGTERM');
    await node.start();
  }
  for (const node of nodes) await node.ready();
}

/** Numbers the equal stretches of a run. The heap is measured once in each. */
function heapSampleAt(at: number, seconds: number): number {
  return Math.floor((HEAP_SAMPLES * at) / seconds);
}

/** Returns null while the node is down or its data directory is missing. */
async function sampleOf(
  node: NodeProcess,
  home: string,
  plans: Plans,
  withHeap: boolean,
): Promise<Part['nodes'][number] | null> {
  // A failure must end the run, or it would pass without a check for leaks.
  const heap = withHeap ? { heap: (await heapOf(node)) / MB } : {};
  try {
    const descriptors = descriptorsOf(node.pid);
    // A node that is catching up lacks some of the lasting rows.
    const [memory, disk] = [
      anonymousOf(node.pid) / MB,
      Math.max(0, diskOf(home) - plans.rows * ROW_BYTES) / MB,
    ];
    return { name: node.id, memory, ...heap, disk, descriptors, ...(await storedAt(node, plans)) };
  } catch {
    return null;
  }
}

/** Whether the resources of the node that is never restarted have grown, or the clients' latency. */
function levelsOf(parts: readonly Part[], survivor: string): LineOf<'flatness'>['levels'] {
  const series = (of: (part: Part) => number | undefined) =>
    parts.flatMap((part) => {
      const value = of(part);
      return value === undefined ? [] : [[part.at, value] as const];
    });
  const ofSurvivor = (what: Sampled) =>
    series(({ nodes }) => nodes.find(({ name }) => name === survivor)?.[what]);
  // Records and keys pile up until the first ones are purged, which must happen in the part of the run that is ignored.
  const stored = (parts.at(-1)?.at ?? 0) * SETTLED < PURGE_SECONDS ? [] : (['records', 'keys'] as const);
  const watched: { name: string; unit: string; points: readonly Point[]; tolerance?: number }[] = [
    { name: 'heap', unit: 'MB', points: ofSurvivor('heap') },
    { name: 'disk', unit: 'MB', points: ofSurvivor('disk') },
    { name: 'descriptors', unit: '', points: ofSurvivor('descriptors'), tolerance: NOISY_TOLERANCE },
    ...stored.map((name) => ({ name, unit: '', points: ofSurvivor(name) })),
    {
      name: 'latency, median',
      unit: 'ms',
      points: series(({ latency }) => latency.p50),
      tolerance: NOISY_TOLERANCE,
    },
    {
      name: 'latency, p99',
      unit: 'ms',
      points: series(({ latency }) => latency.p99),
      tolerance: NOISY_TOLERANCE,
    },
  ];
  return watched.flatMap(({ name, unit, points, tolerance }) => {
    const growth = growthOf(points, MIN_JUDGED_SECONDS, tolerance);
    return growth === null ? [] : [{ name, unit, ...growth }];
  });
}

/** How often the nodes logged each event. */
export function eventsOf(nodes: readonly NodeProcess[]): Record<string, number> {
  const events = nodes.flatMap(({ log }) =>
    [...log.matchAll(/"message":"([^"]+)"/g)].map(([, event = '']) => event),
  );
  return Object.fromEntries(
    [...Map.groupBy(events, (event) => event)].map(([event, all]) => [event, all.length]),
  );
}

async function calm(seconds: number, signal: AbortSignal): Promise<void> {
  await pause(seconds * 1_000, undefined, { signal }).catch(() => {});
}
