import { setTimeout as pause } from 'node:timers/promises';
import { eventually, type NodeProcess } from '../../testbed/cluster/processes.ts';
import { anonymousOf, cpuOf, diskOf } from '../../testbed/process-stats.ts';
import { closedLoopDuring, meanwhile } from '../load/closed-loop.ts';
import { CLIENTS, formatCounters, increments, KeySpace, PIPELINE } from '../load/key-space.ts';
import { perCommand, perSecond } from '../load/measured.ts';
import { caughtUp, localSum, QuorateClient, type RunningQuorate } from '../load/quorate.ts';
import { WrongSum } from '../load/sums.ts';
import type { Report, Unfinished } from '../report/report.ts';
import { type Bench, type Settings, withQuorate } from './bench.ts';

const MB = 1e6;
const SAMPLE_MS = 100;
/** The number of counters that are written just before all nodes are killed. */
const LAST_WRITTEN = 3_000;
/** How long to wait for a restarted node's local values, and how often to look, in milliseconds. */
const [CONVERGENCE_MS, POLL_MS] = [10_000, 20];

interface Run {
  readonly name: string;
  readonly running: RunningQuorate;
  /** The node that is restarted. */
  readonly follower: NodeProcess;
  readonly keys: KeySpace;
  readonly settings: Settings;
  readonly report: Report;
}

const secondsSince = (since: number) => (performance.now() - since) / 1_000;

export const capacity: Bench = {
  name: 'capacity',
  description:
    'memory, disk, restart and catch-up with 1,000,000 counters, and recovery from killing all nodes',
  seconds: 10,
  nodes: 3,
  duration: ({ seconds, limit, brief }) => 20 + limit / 30_000 + (brief ? 0 : 5 * seconds),
  run: (settings, report) =>
    withQuorate({ nodes: settings.nodes }, async (running) => {
      const keys = new KeySpace(settings.limit);
      const { follower } = await running.roles();
      const run = { name: formatCounters(settings.limit), running, follower, keys, settings, report };
      await fill(run);
      await restart(run);
      if (!settings.brief) await catchUp(run);
      report.progress.show(`${run.name}: verifying their sum`);
      await keys.verify({ sum: (prefix) => localSum(follower, prefix) });
      report.sums(run.name, keys);
      await killAll(run);
    }),
};

async function fill({ name, running, keys, report }: Run): Promise<void> {
  report.progress.show(`creating ${name}`, () => `at ${keys.total.toLocaleString('en')}`);
  const largest = () => Math.max(...running.pids.map(anonymousOf)) / MB;
  let peak = 0;
  const sample = async () => {
    peak = Math.max(peak, largest());
    await pause(SAMPLE_MS);
  };
  const atLeader = await running.respAtLeader();
  const since = performance.now();
  await meanwhile([sample], () => keys.fill(atLeader));
  report.figure(`${name}: first increments`, keys.size / secondsSince(since), '/s');
  const memory = largest();
  report.atMost(400, `${name}: anonymous memory of the largest node, MB`, memory);
  report.figure(`${name}: its peak during the load`, Math.max(peak, memory), 'MB');
  const disk = Math.max(...running.cluster.nodes.map((node) => diskOf(running.cluster.home(node))));
  report.atMost(1_000, `${name}: disk per counter on the largest node, bytes`, disk / keys.size);
}

/** Kills a node right after the load, which leaves it the most to recover. */
async function restart({ name, follower: node, keys, report }: Run): Promise<void> {
  report.progress.show(`${name}: restarting a node`);
  await node.stop('SIGKILL');
  const since = performance.now();
  await node.start();
  report.figure(`${name}: time from restart until it listens`, secondsSince(since), 's');
  await eventually(`node ${node.id} serves a consistent read`, async () => {
    const { status, body } = await node.request('GET', `/counter/${keys.name(0)}/consistent_value`);
    if (status === 200 && BigInt(body) !== 1n) throw new WrongSum(`${keys.name(0)} is ${body}, not 1`);
    return status === 200 || null;
  });
  report.atMost(2, `${name}: time from restart to the first consistent read, s`, secondsSince(since));
  await caughtUp(node);
  report.atMost(3, `${name}: time from restart to ready, s`, secondsSince(since));
}

/** Measures pipelined increments across all counters before a node is killed, while it is down, and as it catches up. */
async function catchUp({ name, running, follower: node, keys, settings, report }: Run): Promise<void> {
  const { seconds, warmUp, seed } = settings;
  const staying = running.pids.filter((pid) => pid !== node.pid);
  const load = await increments(await running.respAtLeader(), { keys, size: PIPELINE, seed });
  report.progress.show(`${name}: load on all nodes`);
  const before = await load.measure({ seconds, warmUp, cpu: () => cpuOf(running.pids) });
  await node.stop('SIGKILL');
  report.progress.show(`${name}: load with one node down`);
  const down = await load.measure({ seconds, warmUp: 0, cpu: () => cpuOf(staying) });
  report.progress.show(`${name}: load while the node catches up`);
  await meanwhile(load.workers, () => node.start());
  let elapsed = 0;
  const catchingUp = async () => {
    const since = performance.now();
    await caughtUp(node);
    elapsed = secondsSince(since);
  };
  const during = perCommand(
    await closedLoopDuring(load.workers, () => cpuOf(running.pids), catchingUp),
    PIPELINE,
  );
  await load.close();
  const phases = { 'all nodes up': before, 'one node down': down, 'during its catch-up': during };
  for (const [phase, measured] of Object.entries(phases))
    report.measurement(`${name}: ${phase}`, measured, { clients: CLIENTS });
  report.figure(`${name}: catch-up after ${seconds} s down`, elapsed, 's');
  report.atLeast(
    0.5,
    `${name}: throughput during the catch-up vs. before`,
    perSecond(during) / perSecond(before),
  );
}

/** Kills all nodes right after their last responses, before they can have recorded which votes were chosen. */
async function killAll({ running, report }: Run): Promise<void> {
  report.progress.show('killing all nodes');
  const { nodes } = running.cluster;
  const keys = new KeySpace(LAST_WRITTEN);
  await keys.fill(running);
  await Promise.all(nodes.map((node) => node.stop('SIGKILL')));
  await Promise.all(nodes.map((node) => node.start()));
  const times = await Promise.all(nodes.map((node) => convergence(node, keys)));
  const slowest = times.reduce((a, b) => (b.value > a.value ? b : a));
  report.atMost(1, 'kill -9 of all nodes: time from ready until value is current, s', slowest);
  if (slowest.isAtLeast) return;
  for (const node of nodes) await verifyValues(node, keys);
  report.sums('kill -9 of all nodes', keys);
}

/** Polls the sum of the local values, because reading a single counter could make the node repair it. */
async function convergence(node: NodeProcess, keys: KeySpace): Promise<Unfinished> {
  await node.ready();
  const since = performance.now();
  while (performance.now() - since < CONVERGENCE_MS) {
    if ((await localSum(node, keys.prefix)) === keys.total)
      return { value: secondsSince(since), isAtLeast: false };
    await pause(POLL_MS);
  }
  return { value: secondsSince(since), isAtLeast: true };
}

async function verifyValues(node: NodeProcess, keys: KeySpace): Promise<void> {
  const client = await QuorateClient.open(node);
  for (let index = 0; index < keys.size; index += 1) {
    const value = await client.value(keys.name(index));
    if (value !== 1n)
      throw new WrongSum(`the value of ${keys.name(index)} at node ${node.id} is ${value}, not 1`);
  }
  client.close();
}
