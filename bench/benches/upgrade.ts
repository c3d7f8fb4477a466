/** The rolling upgrade that docs/compatibility.md promises, at full size. */

import { deepStrictEqual, equal, notEqual } from 'node:assert/strict';
import { setTimeout as pause } from 'node:timers/promises';
import { PREVIOUS_RELEASE } from '../../spec/check-out.ts';
import { settle } from '../../spec/cluster/keyed-load.ts';
import { eventually, type NodeProcess } from '../../spec/cluster/processes.ts';
import { SeededRandom } from '../../spec/history/random.ts';
import { LATEST_VERSION, VERSION_NAMES } from '../../src/counter/version.ts';
import { meanwhile } from '../load/closed-loop.ts';
import { otherCode, THIS_CODE } from '../load/code.ts';
import { caughtUp } from '../load/quorate.ts';
import type { Report } from '../report/report.ts';
import { FailoverClient } from '../soak/client.ts';
import { PolicyFile } from '../soak/policy-file.ts';
import { Traffic } from '../soak/traffic.ts';
import { Workload } from '../soak/workload.ts';
import { OldData } from '../upgrade/old-data.ts';
import { type Bench, type Settings, withQuorate } from './bench.ts';

const PLAIN_COUNTERS = 100;
const COUNTERS_PER_KEY = 5;
/** Between two increments of old counters. */
const PAUSE_MS = 10;

interface Run {
  readonly nodes: readonly NodeProcess[];
  readonly old: OldData;
  readonly file: PolicyFile;
  readonly settings: Settings;
  readonly report: Report;
}

export const upgrade: Bench = {
  name: 'upgrade',
  description:
    'a rolling upgrade from the previous release under load, with 1,000,000 counters, keys and holds',
  seconds: 10,
  rate: 200,
  nodes: 3,
  duration: ({ seconds, limit }) => 30 + 4 * seconds + limit / 3_000,
  run(settings, report) {
    const { name, program } = otherCode(settings.against ?? PREVIOUS_RELEASE);
    const options = { nodes: settings.nodes, program };
    return PolicyFile.with({}, (file) =>
      withQuorate(options, async ({ cluster: { nodes } }) => {
        const old = new OldData(nodes, settings.limit, settings.keyed ? 1 : COUNTERS_PER_KEY);
        const run = { nodes, old, file, settings, report };
        await timed(`creating counters, keys and holds on ${name}`, report, () => old.create());
        await underLoad(run, () => upgradeNodes(run));
        report.progress.show('committing the old holds');
        report.figure('old holds, all live and then committed', await old.commitHolds(), 'holds');
        report.progress.show('retrying the old keys');
        report.figure('old keys, all replayed', await old.replayKeys(), 'keys');
        await timed('verifying every counter on every node', report, () =>
          Promise.all(nodes.map((node) => old.verify(node))),
        );
        report.sums('old counters', old.names);
        await timed('loading and enforcing a policy', report, () => enforcePolicy(run));
      }),
    );
  },
};

async function timed(step: string, report: Report, work: () => Promise<unknown>): Promise<void> {
  report.progress.show(step);
  const since = performance.now();
  await work();
  report.figure(step, (performance.now() - since) / 1_000, 's');
}

/** Runs `work` beside the soak's load and increments of old counters, and then verifies that load. */
async function underLoad({ nodes, old, settings, report }: Run, work: () => Promise<void>): Promise<void> {
  const { seed, rate, limit } = settings;
  const workload = new Workload(PLAIN_COUNTERS, seed, null);
  const traffic = new Traffic(workload, () => nodes, seed);
  const [client, random] = [new FailoverClient(() => nodes, seed), new SeededRandom(seed)];
  const increment = () => old.increment(client, random.below(limit)).then(() => pause(PAUSE_MS));
  await traffic.begin();
  const over = new AbortController();
  const working = meanwhile([increment], work).finally(() => over.abort());
  // If the load fails, `work` must still finish, or it could start a node after the cluster has been disposed of.
  await Promise.all([working, traffic.run(rate, over.signal).finally(() => working)]);
  client.close();
  const { operations, durations } = traffic.take();
  report.figure('operations during the upgrade', operations, 'operations');
  report.figure('their p99 latency, with retries', durations.at(99), 'ms');
  report.figure('the slowest', durations.at(100), 'ms');
  report.figure('plain increments with an unknown outcome', workload.unknown, 'requests');
  await traffic.verify(nodes);
  for (const { title, sums } of workload.pools) report.sums(title, sums);
}

async function upgradeNodes({ nodes, file, settings, report }: Run): Promise<void> {
  const latest = VERSION_NAMES[LATEST_VERSION];
  const versionAt = async (node: NodeProcess) =>
    JSON.parse((await node.request('GET', '/status')).body).clusterVersion;
  for (const node of nodes) {
    await pause(settings.seconds * 1_000);
    for (const other of nodes) notEqual(await versionAt(other), latest, 'the cluster version rose too early');
    await timed(`node ${node.id}, from SIGTERM until it is upgraded and has caught up`, report, async () => {
      equal(await node.stop('SIGTERM'), 0, node.log);
      node.program = THIS_CODE.program;
      node.extraFlags = file.flags;
      await node.start();
      await caughtUp(node);
    });
  }
  for (const node of nodes)
    await eventually('the cluster version rises', async () => (await versionAt(node)) === latest || null);
  await pause(settings.seconds * 1_000);
}

/** Puts the old counters under a policy, and takes one of them to the limits of two plans, through all nodes. */
async function enforcePolicy({ nodes, old: { names }, file }: Run): Promise<void> {
  const plans = { free: { limit: '3/1d' }, pro: { limit: '5/1d' } };
  await file.publish({ old: { prefix: names.prefix, expire: 'never', default: 'free', plans } }, nodes);
  const path = `/counter/${names.name(0)}`;
  const statuses = async (key: string) => {
    const sent = Array.from({ length: 6 }, (_, at) => settle(nodes, [`POST ${path}`, '1', key + at], at));
    return (await Promise.all(sent)).map(({ status }) => status).sort();
  };
  deepStrictEqual(await statuses('free'), [200, 200, 200, 409, 409, 409]);
  equal((await settle(nodes, [`PUT ${path}/plan`, '{"plan": "pro"}', 'plan'])).status, 200);
  deepStrictEqual(await statuses('pro'), [200, 200, 409, 409, 409, 409]);
}
