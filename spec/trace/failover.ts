/** Records the traces of a local cluster that loses its leader under load. `npm run trace` checks them if it is given no files. */
import { randomUUID } from 'node:crypto';
import { join } from 'node:path';
import { metricsAt } from '../../testbed/cluster/metrics.ts';
import { eventually, type NodeProcess, ProcessCluster } from '../../testbed/cluster/processes.ts';
import { withResource } from '../../testbed/resources.ts';
import { Load } from '../history/load.ts';
import type { Operation } from '../history/operation.ts';

const NODES = 3;
const COUNTERS = ['apples', 'pears', 'plums', 'figs'];
/** The increments that must be committed before the failover, during it, and after it. */
const INCREMENTS_PER_STAGE = 100;
/** The average milliseconds between a client's requests. The pause leaves CPU for a node that is starting. */
const PACE_MS = 50;

/**
 * Writes one trace per node to `directory`, and prints its progress. Returns the paths of the traces, and the plain increments
 * and reads of the clients. Rejects if the cluster stops making progress.
 */
export async function recordFailover(
  directory: string,
): Promise<{ readonly files: string[]; readonly operations: Operation[] }> {
  const fileOf = (port: number | string) => join(directory, `${port}.ndjson`);
  console.log(`Starting ${NODES} nodes with --trace.`);
  return withResource(
    ProcessCluster.start(NODES, (port) => ['--trace', fileOf(port)]),
    (cluster) => cluster.dispose(),
    async ({ nodes }) => {
      const load = new Load({ targets: nodes, clients: 8, counters: COUNTERS, seed: 1, pace: PACE_MS });
      load.start();
      await failOver(nodes, load).finally(() => load.stop());
      console.log('Stopping the nodes.');
      await Promise.all(nodes.map((node) => node.stop('SIGTERM')));
      return { files: nodes.map(({ url }) => fileOf(new URL(url).port)), operations: load.operations };
    },
  );
}

async function failOver(nodes: readonly NodeProcess[], load: Load): Promise<void> {
  console.log('Sending increments, reads, and writes with a limit and an idempotency key to all nodes.');
  await writeTo(nodes, load);

  const leader = await leaderOf(nodes);
  const others = nodes.filter((node) => node !== leader);
  console.log(`Killing the leader, node ${leader.id}, with SIGKILL.`);
  await leader.stop('SIGKILL');
  await writeTo(others, load);

  console.log(`Node ${(await leaderOf(others)).id} has taken over. Restarting node ${leader.id}.`);
  await leader.start();
  await leader.ready();
  await writeTo(nodes, load);
}

/** Resolves once these nodes have committed a stage's worth of writes. */
async function writeTo(nodes: readonly NodeProcess[], load: Load): Promise<void> {
  load.aim(nodes);
  const committed = () => load.operations.filter(({ outcome }) => outcome === 'counted').length;
  const target = committed() + INCREMENTS_PER_STAGE;
  for (const node of nodes) await writeWithLimit(node);
  await eventually('increments are committed', async () => committed() >= target || null);
}

/** The limit admits the first few of these writes, and rejects the rest. */
async function writeWithLimit({ id, url }: NodeProcess): Promise<void> {
  const request = { method: 'POST', body: '1', headers: { 'Idempotency-Key': randomUUID() } };
  await eventually(`node ${id} decides a write with a limit`, async () => {
    const response = await fetch(`${url}/counter/logins?limit=6/1h`, request);
    await response.text();
    return response.status === 200 || response.status === 409 || null;
  });
}

function leaderOf(nodes: readonly NodeProcess[]): Promise<NodeProcess> {
  return eventually('a node leads', async () => {
    for (const node of nodes) if ((await metricsAt(node.url))('quorate_is_leader') === 1) return node;
    return null;
  });
}
