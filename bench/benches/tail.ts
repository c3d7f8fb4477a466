import { join } from 'node:path';
import { explain } from '../../src/observe/explain.ts';
import { DATA_FILE } from '../../src/store/lmdb-store.ts';
import { otherCode, THIS_CODE } from '../load/code.ts';
import { formatCounters, KeySpace } from '../load/key-space.ts';
import { loadScript } from '../load/requests.ts';
import { durableValkey, WAITS } from '../peers/redis.ts';
import type { Report } from '../report/report.ts';
import { isStopping } from '../resources.ts';
import { withEviction } from '../tail/evict.ts';
import { measure, type Subject } from '../tail/measure.ts';
import { withQuickAcks } from '../tail/quick-acks.ts';
import { formatRate, type Planned, plan } from '../tail/rows.ts';
import { type Result, reportRatios } from '../tail/targets.ts';
import {
  type Bench,
  type Settings,
  START_SECONDS,
  skipIfNotStarted,
  withPeer,
  withQuorate,
} from './bench.ts';

const CONNECTIONS_PER_NODE = 2;

interface Run {
  readonly settings: Settings;
  readonly report: Report;
  readonly record: (subject: Subject) => Promise<void>;
}

/** Rows that share their servers. */
type Group = [Planned, ...Planned[]];

export const tail: Bench = {
  name: 'tail',
  description:
    "tail latency under a rate limiter's load, over several checkpoints, vs. Valkey and another commit",
  seconds: 200,
  burnIn: 30,
  rate: 3_000,
  limit: 3_000_000,
  nodes: 3,
  duration: (settings) =>
    groupsOf(settings).reduce((sum, group) => {
      const filling = group[0].counters === 'limit' ? settings.limit / 30_000 : 0;
      return group.reduce(
        (all, { seconds }) => all + settings.burnIn + seconds,
        sum + START_SECONDS + filling,
      );
    }, 0),
  async run(settings, report) {
    const groups = groupsOf(settings);
    const remaining = groups.flat();
    const results: Result[] = [];
    const record = async (subject: Subject) => void results.push(await measure(subject, settings, report));
    const failed: string[] = [];
    for (const group of groups) {
      const ids = group.map(({ id }) => id).join(', ');
      const on = group[0].system === 'valkey' ? onValkey : onQuorate;
      report.print('');
      // A run takes an hour, so a row that fails doesn't stop the others.
      await on(group, { settings, report, record }).catch((error: unknown) => {
        if (isStopping) throw error;
        failed.push(ids);
        report.skipped(ids, `failed: ${explain(error)}`);
      });
      for (const row of group) {
        remaining.shift();
        reportRatios(row, remaining, results, report);
      }
      report.save();
    }
    if (failed.length > 0) throw new Error(`these rows failed: ${failed.join(', ')}`);
  },
};

const nameOf = ({ title, rate }: Planned) => `${title}: ${formatRate(rate)}`;

function groupsOf(settings: Settings): Group[] {
  const planned = settings.rows.map((text) => plan(text, settings));
  const rows = new Map(planned.map((row) => [nameOf(row) + row.id, row])).values();
  return [...Map.groupBy(rows, (row) => (row.counters === 'limit' ? 'shared' : row)).values()] as Group[];
}

function onValkey([row]: Group, { report, record }: Run): Promise<void> {
  const name = nameOf(row);
  const use = async () => {
    await withPeer(durableValkey, report, (server) => {
      const addresses = Array.from({ length: row.connections ?? 1 }, () => server.address);
      return record({ name, row, server, addresses, keys: new KeySpace('new'), waits: WAITS });
    });
  };
  return row.needs === 'quick ACKs' ? skipIfNotStarted(name, report, () => withQuickAcks(use)) : use();
}

async function onQuorate(rows: Group, { settings, report, record }: Run): Promise<void> {
  const [{ id, system, counters }] = rows;
  const { nodes, against, limit } = settings;
  const code = system === 'against' ? against && otherCode(against) : THIS_CODE;
  if (!code) return report.skipped(id, 'it requires --against');
  await withQuorate({ nodes, program: code.program }, async (running) => {
    const { cluster } = running;
    const keys = new KeySpace(counters === 'limit' ? limit : counters);
    report.progress.show(`creating ${formatCounters(keys.counters)}`, () => `at ${keys.total}`);
    await keys.fill(await running.respAtLeader());
    for (const row of rows) {
      const name = code === THIS_CODE ? nameOf(row) : `${code.name}, ${nameOf(row)}`;
      const server = await running.respAtLeader();
      const addresses =
        row.connections === undefined
          ? Array.from({ length: CONNECTIONS_PER_NODE * nodes }, (_, index) => running.respAddress(index))
          : Array.from({ length: row.connections }, () => server.address);
      const sha = row.needs === 'script' ? await loadScript(running.respAddress(0)) : '';
      const use = () => record({ name, row, server, addresses, keys, cluster, sha });
      const files = cluster.nodes.map((node) => ({
        pid: node.pid,
        file: join(cluster.home(node), DATA_FILE),
      }));
      await (row.needs === 'eviction'
        ? skipIfNotStarted(name, report, () => withEviction(files, use))
        : use());
    }
  });
}
