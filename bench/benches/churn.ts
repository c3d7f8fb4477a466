import { randomUUID } from 'node:crypto';
import { setTimeout as pause } from 'node:timers/promises';
import { explain } from '../../src/base/observe/explain.ts';
import { metricsAt } from '../../testbed/cluster/metrics.ts';
import type { NodeProcess } from '../../testbed/cluster/processes.ts';
import { growthOf } from '../../testbed/growth.ts';
import { anonymousOf, cpuOf, descriptorsOf, diskOf } from '../../testbed/process-stats.ts';
import { closedLoop } from '../load/closed-loop.ts';
import { CLIENTS, KeySpace, PIPELINE } from '../load/key-space.ts';
import { type Measured, merge, perCommand, perSecond, type Worker } from '../load/measured.ts';
import { caughtUp, localSum, QuorateClient, type RunningQuorate } from '../load/quorate.ts';
import { type Address, RespClient } from '../peers/resp.ts';
import type { LineOf } from '../report/line.ts';
import type { Report } from '../report/report.ts';
import { type Bench, type Settings, SHORT_RETENTION, Violated, withQuorate } from './bench.ts';
import { eventsOf } from './soak.ts';

const TTL_MS = 1_000;
/** The number of intervals that are reported, and their minimum length in seconds. */
const PARTS = 120;
const PART_SECONDS = 1;
/** A shorter run gets no verdict on growth. */
const MIN_JUDGED_SECONDS = 45;
/** Counters that must outlive the purging, and counters that are deleted after every node has stored them. */
const [KEPT, DELETED] = [20, 1_000];
/** The target: every node has fewer than this many records and keys within this many seconds after the load. */
const [FEW_RECORDS, DRAIN_SECONDS] = [100, 300];
/** Milliseconds between two looks at the number of records, and before a client reconnects. */
const POLL_MS = 500;
/** The run fails if this many pipelines of one client fail in a row. */
const ATTEMPTS = 20;
const MB = 1e6;

type Part = Omit<LineOf<'part'>, 'type' | 'command'>;
type Sample = Part['nodes'][number];

interface Run {
  readonly running: RunningQuorate;
  readonly settings: Settings;
  readonly report: Report;
}

export const churn: Bench = {
  name: 'churn',
  description:
    'new counters with a 1 s TTL at full speed: disk and memory must level off, and the records must go',
  seconds: 600,
  nodes: 3,
  // Records are purged a minute after they expire, and keys two minutes later.
  duration: ({ seconds, keyed }) => seconds + (keyed ? 195 : 75),
  run: (settings, report) =>
    withQuorate({ nodes: settings.nodes, extraFlags: SHORT_RETENTION }, (running) =>
      runChurn({ running, settings, report }),
    ),
};

async function runChurn(run: Run): Promise<void> {
  const { running, settings, report } = run;
  const { nodes } = running.cluster;
  const [kept, deleted, expiring] = [new KeySpace(KEPT), new KeySpace(DELETED), new KeySpace('new')];
  const atLeader = await running.respAtLeader();
  for (const keys of [kept, deleted]) {
    await keys.fill(atLeader);
    await verifyEverywhere(keys, nodes);
  }
  // A node that is down misses both changes, and would bring back the old values.
  const victim = settings.outage ? (await running.roles()).follower : undefined;
  await victim?.stop('SIGKILL');
  await kept.fill(atLeader);
  await deleteAll(deleted, atLeader.address);

  const up = nodes.filter((node) => node !== victim);
  await load(new Creators(expiring, atLeader.address, settings.keyed), up, run);
  const since = performance.now();
  if (victim !== undefined) {
    report.progress.show(`node ${victim.id} is catching up`);
    await victim.start();
    await caughtUp(victim);
    report.figure('time until the returning node has caught up', (performance.now() - since) / 1_000, 's');
  }
  await drain(since, run);

  report.progress.show('looking for resurrected counters');
  await pause(2 * TTL_MS);
  await verifyGone(nodes, deleted, expiring);
  report.print('nothing was resurrected');
  await verifyEverywhere(kept, nodes);
  report.sums('counters without a TTL', kept);
}

async function deleteAll(keys: KeySpace, address: Address): Promise<void> {
  const connection = await RespClient.open(address);
  await connection.send(Array.from({ length: keys.size }, (_, index) => `DEL ${keys.name(index)}`));
  connection.close();
}

/** Clients that create expiring counters in pipelines. An occasional error is recorded rather than ending the run. */
class Creators {
  readonly workers: readonly Worker[];
  readonly errors = new Set<string>();
  readonly #connections: (RespClient | null)[] = Array.from({ length: CLIENTS }, () => null);

  constructor(keys: KeySpace, address: Address, isKeyed: boolean) {
    const command = () => {
      const key = isKeyed ? ` IDMP ${randomUUID()}` : '';
      return `INCREX ${keys.newName()} PX ${TTL_MS}${key}`;
    };
    this.workers = this.#connections.map((_, index) => async () => {
      for (let attempt = 1; ; attempt += 1) {
        const connection = this.#connections[index] ?? (await RespClient.open(address));
        this.#connections[index] = connection;
        try {
          return await connection.send(Array.from({ length: PIPELINE }, command));
        } catch (error) {
          if (attempt === ATTEMPTS) throw error;
          // Without the numbers, errors about different counters are the same.
          this.errors.add(explain(error).replaceAll(/\d+/g, 'N'));
          connection.close();
          this.#connections[index] = null;
          await pause(POLL_MS);
        }
      }
    });
  }

  close(): void {
    for (const connection of this.#connections) connection?.close();
  }
}

async function load(
  creators: Creators,
  up: readonly NodeProcess[],
  { running, settings, report }: Run,
): Promise<void> {
  const { seconds, keyed, outage } = settings;
  const name = `new counters with a 1 s TTL${keyed ? ' and keys' : ''}${outage ? ', one node down' : ''}`;
  report.progress.show(name, () => `of ${seconds}`);
  const time = {
    seconds: Math.max(PART_SECONDS, seconds / PARTS),
    warmUp: 0,
    cpu: () => cpuOf(up.map(({ pid }) => pid)),
  };
  const since = performance.now();
  const now = () => (performance.now() - since) / 1_000;
  const all: Measured[] = [];
  const parts: Part[] = [];
  while (now() < seconds) {
    // Sample in the middle of the interval, when the nodes are under full load.
    const sampling = pause(time.seconds * 500).then(() =>
      Promise.all(up.map((node) => sampleOf(node, running.cluster.home(node)))),
    );
    const [pipelines, nodes] = await Promise.all([closedLoop(creators.workers, time), sampling]);
    const measured = perCommand(pipelines, PIPELINE);
    all.push(measured);
    const { latency } = measured.durations;
    if (latency === null) continue;
    const part = { at: now(), perSecond: perSecond(measured), latency, nodes, faults: [] };
    parts.push(part);
    report.part(part);
  }
  creators.close();
  report.measurement(name, merge(all), { clients: CLIENTS });
  const levels = levelsOf(parts, up);
  const [problems, logged] = [[...creators.errors], eventsOf(up)];
  report.flatness({ seconds: now(), faults: outage ? 1 : 0, levels, problems, logged });
  report.atMost(0, 'kinds of errors that clients got', problems.length);
  const purged = parts.at(-1)?.nodes.flatMap((node) => node.purged ?? []) ?? [];
  if (purged.length > 0)
    report.atLeast(1, 'records purged during the load, on the slowest node', Math.min(...purged));
  // Purging waits ten minutes for a node that is down, and the store grows until then.
  if (levels.length > 0 && !outage)
    report.atMost(0, 'memory and disk levels that keep growing', levels.filter(({ grows }) => grows).length);
}

function levelsOf(parts: readonly Part[], nodes: readonly NodeProcess[]): LineOf<'flatness'>['levels'] {
  return nodes.flatMap(({ id }, index) =>
    (['memory', 'disk'] as const).flatMap((what) => {
      const points = parts.map((part) => [part.at, part.nodes[index]?.[what] ?? 0] as const);
      const growth = growthOf(points, MIN_JUDGED_SECONDS);
      return growth === null ? [] : [{ name: `${what} of node ${id}`, unit: 'MB', ...growth }];
    }),
  );
}

async function sampleOf(node: NodeProcess, home: string): Promise<Sample> {
  const metric = await metricsAt(node.url);
  return {
    name: node.id,
    memory: anonymousOf(node.pid) / MB,
    disk: diskOf(home) / MB,
    descriptors: descriptorsOf(node.pid),
    records: metric('quorate_store_records'),
    keys: metric('quorate_store_keys'),
    purged: metric('quorate_purged_total'),
    lag: metric('quorate_commit_lag_seconds'),
  };
}

/** Waits until few records and keys are left, for at most twice the target. */
async function drain(since: number, { running: { cluster }, report }: Run): Promise<void> {
  let most = 0;
  report.progress.show('waiting for the purge', () => `${most.toLocaleString('en')} records and keys`);
  for (;;) {
    const samples = await Promise.all(cluster.nodes.map((node) => sampleOf(node, cluster.home(node))));
    most = Math.max(...samples.map(({ records = Infinity, keys = Infinity }) => records + keys));
    const value = (performance.now() - since) / 1_000;
    if (most < FEW_RECORDS || value > 2 * DRAIN_SECONDS) {
      report.figure('records and keys left on the largest node', most, 'records');
      const name = `time after the load until every node has under ${FEW_RECORDS} records and keys, s`;
      return report.atMost(DRAIN_SECONDS, name, value);
    }
    await pause(POLL_MS);
  }
}

async function verifyEverywhere(keys: KeySpace, nodes: readonly NodeProcess[]): Promise<void> {
  for (const node of nodes) await keys.verify({ sum: (prefix) => localSum(node, prefix) });
}

/** Looks at every node's local values first, because a consistent read could repair them. */
async function verifyGone(
  nodes: readonly NodeProcess[],
  deleted: KeySpace,
  expired: KeySpace,
): Promise<void> {
  for (const node of nodes) {
    for (const [what, { prefix }] of Object.entries({ deleted, expired })) {
      const sum = await localSum(node, prefix);
      if (sum !== 0n)
        throw new Violated(`the sum of the ${what} counters at node ${node.id} is ${sum ?? 'unavailable'}`);
    }
  }
  const readAll = async (node: NodeProcess) => {
    const client = await QuorateClient.open(node);
    for (let index = 0; index < deleted.size; index += 1) {
      const name = deleted.name(index);
      const value = await client.read(name);
      if (value !== 0n) throw new Violated(`${name} was deleted, but node ${node.id} reads ${value}`);
    }
    client.close();
  };
  await Promise.all(nodes.map(readAll));
}
