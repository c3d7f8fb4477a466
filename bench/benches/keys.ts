import { randomUUID } from 'node:crypto';
import { configOf, type NodeProcess } from '../../spec/cluster/processes.ts';
import { LoadClient } from '../../src/cli/load-client.ts';
import { alternate } from '../load/alternate.ts';
import { serve } from '../load/burn-in.ts';
import { CLIENTS } from '../load/key-space.ts';
import { metricsAt } from '../load/metrics.ts';
import { openLoop } from '../load/open-loop.ts';
import { cpuOf } from '../load/process-stats.ts';
import { caughtUp, type RunningQuorate } from '../load/quorate.ts';
import { bounded, freshKey, holdAndCommit, keyHeader, Requests } from '../load/requests.ts';
import type { Report } from '../report/report.ts';
import { type Bench, reportAll, type Settings, Violated, verify, withQuorate } from './bench.ts';

/** Requests per second. */
const RATE = 2_000;
/** Enough to fill the state's recent entries, so that their bound shows. */
const MANY_CLIENTS = 512;
const ROUNDS = 4;
const COUNTER = '/counter/orders';

/** The first response to each key. */
type Responses = ReadonlyMap<string, string>;

export const keys: Bench = {
  name: 'keys',
  description: 'a fresh idempotency key on each request to one counter, and a retry of each after a crash',
  seconds: 60,
  nodes: 3,
  run: (settings, report) =>
    withQuorate({ ...settings, isTraced: false }, { nodes: 3, durability: 'disk' }, async (running) => {
      const warming = new Requests({ ...settings, name: 'keys', running, kind: freshKey, counters: 1 });
      await serve(warming, settings, report.progress);
      await warming.close();
      if (!settings.isBrief) await measureMaximum(running, settings, report);
      const responses = await sendAtRate(running, settings, report);
      await retryAll(await crashAndReplace(running, report), responses, report);
    }),
};

async function measureMaximum(running: RunningQuorate, settings: Settings, report: Report): Promise<void> {
  for (const clients of [CLIENTS, MANY_CLIENTS]) {
    const loads = [bounded, freshKey, holdAndCommit].map((kind) => {
      const name = `one counter, ${clients} clients, ${kind.name}`;
      return new Requests({ ...settings, name, running, kind, counters: 1, clients });
    });
    const rounds = { seconds: settings.seconds / 10, warmUp: settings.warmUp / 4, rounds: ROUNDS };
    reportAll(loads, await alternate(loads, rounds, report.progress), report, { clients });
    for (const load of loads) await verify(load, report);
  }
}

/** Throws if a request is rejected. */
async function sendAtRate(
  running: RunningQuorate,
  { seconds }: Settings,
  report: Report,
): Promise<Responses> {
  const name = `one counter, ${RATE.toLocaleString('en')} fresh keys per second`;
  report.progress.show(name, () => `of ${seconds}`);
  const responses = new Map<string, string>();
  const clients = Array.from({ length: MANY_CLIENTS }, (_, index) => new LoadClient(running.node(index).url));
  const workers = clients.map((client) => async () => {
    const key = randomUUID();
    responses.set(key, await add(client, key));
  });
  const measured = await openLoop(workers, {
    seconds,
    warmUp: 0,
    rate: RATE,
    cpu: () => cpuOf(running.pids),
  });
  for (const client of clients) client.close();
  report.measurement(name, measured, { rate: RATE });
  report.atLeast(
    0.99,
    `${name}: throughput vs. the offered rate`,
    measured.operations / measured.seconds / RATE,
  );
  if (new Set(responses.values()).size < responses.size) throw new Violated('two keys got the same value');
  return responses;
}

async function add(client: LoadClient, key: string): Promise<string> {
  const { status, body } = await client.post(COUNTER, '1', keyHeader(key));
  if (status !== 200) throw new Violated(`the request with the key ${key} got ${status}: ${body}`);
  return body;
}

/** Kills all nodes, and brings back all but the leader, whose disk is lost. Returns the new members. */
async function crashAndReplace(running: RunningQuorate, report: Report): Promise<NodeProcess[]> {
  report.progress.show('killing all nodes, and replacing the leader');
  const { cluster } = running;
  const { leader, follower } = await running.roles();
  const survivors = cluster.nodes.filter((node) => node !== leader);
  await Promise.all(cluster.nodes.map((node) => node.stop('SIGKILL')));
  await cluster.lose(leader);
  await Promise.all(survivors.map((node) => node.start()));
  await Promise.all(survivors.map((node) => node.ready()));
  const members = [...survivors, ...(await cluster.add(1))];
  const since = performance.now();
  const { status, body } = await follower.request('POST', '/config', configOf(members));
  if (status !== 200 && status !== 202)
    throw new Violated(`replacing the leader returned ${status}: ${body}`);
  await Promise.all(members.map(caughtUp));
  report.figure('time until the new node has caught up', (performance.now() - since) / 1_000, 's');
  return members;
}

async function retryAll(
  members: readonly NodeProcess[],
  responses: Responses,
  report: Report,
): Promise<void> {
  report.progress.show(`retrying ${responses.size.toLocaleString('en')} requests`);
  const left = responses.entries();
  const retry = async (node: NodeProcess) => {
    const client = new LoadClient(node.url);
    for (const [key, first] of left) {
      const again = await add(client, key);
      if (again !== first) throw new Violated(`the key ${key} got ${first} at first, and ${again} on retry`);
    }
    client.close();
  };
  await Promise.all(
    Array.from({ length: CLIENTS }, (_, at) => retry(members[at % members.length] as NodeProcess)),
  );
  report.figure('retries that got their first response', responses.size, 'requests');
  const stored = new Set<number | undefined>();
  for (const node of members) {
    const { body } = await node.request('GET', `${COUNTER}/consistent_value`);
    if (body !== `${responses.size}`) throw new Violated(`${responses.size} keys add up to ${body}`);
    stored.add((await metricsAt(node.url))('quorate_store_keys'));
  }
  // Only the leader looks keys up, so the retries say nothing about the rows of the other nodes.
  if (stored.size > 1)
    throw new Violated(`the nodes store different numbers of keys: ${[...stored].join(', ')}`);
  report.sums('after the retries', { size: 1, total: BigInt(responses.size), recorded: 0 });
}
