/** The rolling upgrade that docs/compatibility.md promises, at full size. */

import { deepStrictEqual, equal, notEqual } from 'node:assert/strict';
import { mkdtemp } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { travelTo, useClock } from '../../spec/billing/settable-clock.ts';
import { PREVIOUS_RELEASE } from '../../spec/check-out.ts';
import { eventually, type NodeProcess } from '../../spec/cluster/processes.ts';
import { SeededRandom } from '../../spec/history/random.ts';
import { LATEST_VERSION, VERSION_NAMES } from '../../src/counter/version.ts';
import { meanwhile } from '../load/closed-loop.ts';
import { type Code, otherCode, THIS_CODE } from '../load/code.ts';
import { KeySpace } from '../load/key-space.ts';
import { caughtUp } from '../load/quorate.ts';
import { findProgram } from '../peers/servers.ts';
import type { Report } from '../report/report.ts';
import { FailoverClient } from '../soak/client.ts';
import { PolicyFile } from '../soak/policy-file.ts';
import { Traffic } from '../soak/traffic.ts';
import { Workload } from '../soak/workload.ts';
import { bill } from '../upgrade/billing.ts';
import { ENDS, type Month, OldData, policiesFor } from '../upgrade/old-data.ts';
import { type Bench, type Settings, withQuorate } from './bench.ts';

const PLAIN_COUNTERS = 100;
const COUNTERS_PER_KEY = 5;
/** Between two increments of old counters. */
const PAUSE_MS = 10;
/** The billing job gets the customers whose numbers have at most this many digits. The reports cover all. */
const INVOICED_DIGITS = 4;

interface Run {
  readonly nodes: readonly NodeProcess[];
  readonly old: OldData;
  readonly previous: Code;
  /** For the clock's file and the billing job's databases. */
  readonly directory: string;
  readonly settings: Settings;
  readonly report: Report;
}

export const upgrade: Bench = {
  name: 'upgrade',
  description:
    'a rolling upgrade from the previous release under load, with 1,000,000 customers, history, keys and holds',
  seconds: 10,
  rate: 200,
  nodes: 3,
  duration: ({ seconds, limit }) => 30 + 4 * seconds + limit / 1_500,
  async run(settings, report) {
    if ((await findProgram('python3')) === null) throw new Error('the billing job needs python3 on PATH');
    const previous = otherCode(settings.against ?? PREVIOUS_RELEASE);
    const customers = new KeySpace(settings.limit);
    const directory = await mkdtemp(join(tmpdir(), 'upgrade-'));
    await useClock(join(directory, 'clock'), '2030-01-15T12:00:00Z');
    await PolicyFile.with(policiesFor(customers), ({ flags }) => {
      const options = { nodes: settings.nodes, program: previous.program, extraFlags: flags };
      return withQuorate(options, ({ cluster: { nodes } }) => {
        const old = new OldData(nodes, customers, settings.keyed ? 1 : COUNTERS_PER_KEY);
        return runUpgrade({ nodes, old, previous, directory, settings, report });
      });
    });
  },
};

async function runUpgrade(run: Run): Promise<void> {
  const { nodes, old, previous, directory, report } = run;
  const setClock = (time: string) => travelTo(join(directory, 'clock'), time, nodes);
  await timed(`creating customers and January's usage on ${previous.name}`, report, () =>
    old.createJanuary(),
  );
  await setClock('2030-02-15T12:00:00Z');
  await timed("creating February's usage, keys and holds", report, () => old.createFebruary());
  await verifyReport(run, 'january', previous.name);
  const invoices = await invoice(run, previous, 'kept.db', 'january');

  await underLoad(run, () => upgradeNodes(run));
  report.progress.show('committing the old holds');
  report.figure('old holds, all live and then committed', await old.commitHolds(), 'holds');
  report.progress.show('retrying the old keys');
  report.figure('old keys, all replayed', await old.replayKeys(), 'keys');
  report.progress.show('selling credits');
  report.figure(
    'customers who bought credits, and spent exactly those',
    await old.sellCredits(),
    'customers',
  );
  await timed('verifying every counter on every node', report, () =>
    Promise.all(nodes.map((node) => old.verify(node))),
  );
  report.sums('old counters', old.names);

  await old.changeAndReset();
  await setClock('2030-03-02T12:00:00Z');
  await verifyReport(run, 'january', THIS_CODE.name);
  await verifyReport(run, 'february', THIS_CODE.name);
  deepStrictEqual(await invoice(run, THIS_CODE, 'new.db', 'january'), invoices);
  await invoice(run, THIS_CODE, 'kept.db', 'february');
  report.figure("January's invoices, the same from both versions of bill.py", invoices.length, 'invoices');
}

async function verifyReport({ nodes, old, report }: Run, month: Month, version: string): Promise<void> {
  report.progress.show(`verifying the report until ${ENDS[month]}`);
  const total = await old.verifyReport(nodes[0] as NodeProcess, month);
  report.figure(`usage in the month until ${ENDS[month]} on ${version}, exact in each row`, total, 'units');
}

/** Runs the billing job for the first customers. Throws unless its new invoices are for exactly their usage in `month`. */
async function invoice({ nodes, old, directory }: Run, code: Code, database: string, month: Month) {
  const prefix = old.names.name(0).slice(0, -INVOICED_DIGITS);
  const invoices = await bill(nodes, {
    code,
    database: join(directory, database),
    prefix,
    until: ENDS[month],
  });
  const length = Math.min(old.names.size, 10 ** INVOICED_DIGITS);
  deepStrictEqual(
    invoices.map(([name, , , , used]) => `${name} ${used}`),
    Array.from({ length }, (_, index) => `${old.names.name(index)} ${old.usedIn(month, index)}`),
  );
  return invoices;
}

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

async function upgradeNodes({ nodes, old, settings, report }: Run): Promise<void> {
  const latest = VERSION_NAMES[LATEST_VERSION];
  const versionAt = async (node: NodeProcess) =>
    JSON.parse((await node.request('GET', '/status')).body).clusterVersion;
  for (const node of nodes) {
    await pause(settings.seconds * 1_000);
    for (const other of nodes) notEqual(await versionAt(other), latest, 'the cluster version rose too early');
    await timed(`node ${node.id}, from SIGTERM until it is upgraded and has caught up`, report, async () => {
      equal(await node.stop('SIGTERM'), 0, node.log);
      node.program = THIS_CODE.program;
      await node.start();
      await caughtUp(node);
    });
    await old.verifyReport(node, 'january');
  }
  for (const node of nodes)
    await eventually('the cluster version rises', async () => (await versionAt(node)) === latest || null);
  await pause(settings.seconds * 1_000);
}
