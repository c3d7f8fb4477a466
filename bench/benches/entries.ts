import { randomUUID } from 'node:crypto';
import { statSync } from 'node:fs';
import { join } from 'node:path';
import { LoadClient } from '../../src/cli/load-client.ts';
import { DATA_FILE } from '../../src/store/lmdb-store.ts';
import { alternate } from '../load/alternate.ts';
import { CLIENTS, KeySpace, PIPELINE } from '../load/key-space.ts';
import { type Merged, ratioOf, serverCpu } from '../load/measured.ts';
import { anonymousOf, diskOf } from '../load/process-stats.ts';
import type { RunningQuorate } from '../load/quorate.ts';
import { bounded, freshKey, holdAndCommit, MAX, Requests } from '../load/requests.ts';
import { RespClient } from '../peers/resp.ts';
import type { Report } from '../report/report.ts';
import { type Bench, reportAll, type Settings, Violated, verify, withQuorate } from './bench.ts';

/** Live holds per remembered key: 30,000 for a million. */
const HOLDS_PER_KEY = 0.03;
/** The TTLs of the holds, in seconds. They outlast the run, and vary so that the state has many hold groups. */
const [MIN_TTL, MAX_TTL] = [3_600, 86_400];
const KINDS = [bounded, freshKey, holdAndCommit];
const ROUNDS = 8;
const MB = 1e6;

export const entries: Bench = {
  name: 'entries',
  description: 'CPU per request to a counter with 1,000,000 keys and 30,000 live holds vs. one with none',
  seconds: 8,
  run(settings, report) {
    const untraced = { ...settings, isTraced: false };
    const options = { nodes: settings.nodes, durability: 'disk' } as const;
    // All counters share one table of entries, so the baseline needs a cluster of its own.
    return withQuorate(untraced, options, (full) =>
      withQuorate(untraced, options, (empty) => compare(full, empty, settings, report)),
    );
  },
};

async function compare(
  full: RunningQuorate,
  empty: RunningQuorate,
  settings: Settings,
  report: Report,
): Promise<void> {
  const { limit, seed } = settings;
  const holds = Math.ceil(limit * HOLDS_PER_KEY);
  const counter = new KeySpace(1);
  await addKeys(full, counter, limit, report);
  reportSize(full, limit, report);
  await placeHolds(full, counter.name(0), holds, report);
  const title = `${limit.toLocaleString('en')} keys and ${holds.toLocaleString('en')} holds`;
  for (const kind of KINDS) {
    const loads = [
      new Requests({ name: `${title}, ${kind.name}`, running: full, kind, counters: counter, seed }),
      new Requests({ name: `a new counter, ${kind.name}`, running: empty, kind, counters: 1, seed }),
    ];
    const measure = (seconds: number) =>
      alternate(loads, { seconds, warmUp: settings.warmUp / 10, rounds: ROUNDS }, report.progress);
    await measure(settings.burnIn / KINDS.length);
    const measured = await measure(settings.seconds);
    reportAll(loads, measured, report, { clients: CLIENTS });
    const ratio = ratioOf(serverCpu, ...(measured as [Merged, Merged]));
    report.atMost(2, `CPU per operation, ${kind.name}: ${title} vs. none`, ratio);
    for (const load of loads) await verify(load, report);
  }
  const path = `${full.node(0).url}/counter/${counter.name(0)}/consistent_value`;
  const { held } = (await (await fetch(path, { headers: { accept: 'application/json' } })).json()) as {
    readonly held: string;
  };
  if (held !== `${holds}`) throw new Violated(`${holds} holds were placed, but ${held} are live`);
}

async function addKeys(
  running: RunningQuorate,
  counter: KeySpace,
  count: number,
  report: Report,
): Promise<void> {
  let left = count;
  report.progress.show('adding keys', () => `${left.toLocaleString('en')} left`);
  const { address } = await running.respAtLeader();
  const command = () => `INCREX ${counter.name(0)} IDMP ${randomUUID()}`;
  const add = async () => {
    const connection = await RespClient.open(address);
    while (left > 0) {
      const length = Math.min(PIPELINE, left);
      left -= length;
      await connection.send(Array.from({ length }, command));
    }
    connection.close();
  };
  const since = performance.now();
  await Promise.all(Array.from({ length: CLIENTS }, add));
  counter.acknowledge(count);
  report.figure(
    'pipelined INCREX with fresh keys, on one counter',
    (1_000 * count) / (performance.now() - since),
    '/s',
  );
}

async function placeHolds(
  running: RunningQuorate,
  name: string,
  count: number,
  report: Report,
): Promise<void> {
  let left = count;
  report.progress.show('placing holds', () => `${left.toLocaleString('en')} left`);
  const place = async (index: number) => {
    const client = new LoadClient(running.node(index).url);
    while (left > 0) {
      left -= 1;
      const ttl = Math.round(MIN_TTL + ((MAX_TTL - MIN_TTL) * left) / count);
      const { status, body } = await client.put(`/counter/${name}/holds/${left}?max=${MAX}&ttl=${ttl}s`, '1');
      if (status !== 200) throw new Violated(`a hold got ${status}: ${body}`);
    }
    client.close();
  };
  await Promise.all(Array.from({ length: CLIENTS }, (_, index) => place(index)));
}

function reportSize({ cluster }: RunningQuorate, keys: number, report: Report): void {
  const most = (of: (home: string) => number) =>
    Math.max(...cluster.nodes.map((node) => of(cluster.home(node))));
  report.figure('disk per key, including the journal', most(diskOf) / keys, 'bytes');
  report.figure('data file per key', most((home) => statSync(join(home, DATA_FILE)).size) / keys, 'bytes');
  const memory = Math.max(...cluster.nodes.map(({ pid }) => anonymousOf(pid)));
  report.figure('anonymous memory of the largest node', memory / MB, 'MB');
}
