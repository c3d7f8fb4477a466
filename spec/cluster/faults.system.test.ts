import test, { type ExecutionContext } from 'ava';
import { type NodeProcess, ProcessCluster } from '../../testbed/cluster/processes.ts';
import { fullTest, inFull, sized } from '../extent.ts';
import { Load } from '../history/load.ts';
import { examine } from '../history/verdict.ts';
import { SEED } from '../seed.ts';
import { traceCheck } from '../trace/examine.ts';

const COUNTERS = Array.from({ length: 12 }, (_, index) => `stock-${index}`);
/** The number of operations that must succeed between two faults. */
const STRETCH = 60;
/** Milliseconds between a client's operations. The pause leaves CPU for nodes that are starting. */
const PACE = 50;
const RESTARTS = sized(1, 3);

interface Scene {
  readonly cluster: ProcessCluster;
  readonly load: Load;
}

function scenario(title: string, size: number, faults: (scene: Scene) => Promise<void>): void {
  (size > 3 ? fullTest : test)(`${size} processes under load: ${title}`, async (t: ExecutionContext) => {
    const cluster = await ProcessCluster.start(
      size,
      ['--read-timeout', '1s', '--minority', 'accept'],
      traceCheck(),
    );
    t.teardown(() => cluster.dispose());
    const load = new Load({
      targets: cluster.nodes,
      clients: 16,
      counters: COUNTERS,
      seed: SEED,
      pace: PACE,
    });
    load.start();
    try {
      await load.succeeds(STRETCH);
      await faults({ cluster, load });
      await Promise.all(cluster.nodes.map((node) => node.ready()));
      await load.succeeds(STRETCH);
      await load.stop();
      const { violations, counts } = await examine(cluster.nodes, load);
      t.log([...counts].map(([outcome, count]) => `${outcome}: ${count}`).join(', '));
      t.deepEqual(violations, []);
      t.deepEqual(await cluster.examineTraces(traceCheck(load.operations)), []);
    } catch (error) {
      t.log(cluster.logs);
      throw error;
    } finally {
      await load.stop();
    }
  });
}

async function killAndRestart(
  victims: readonly NodeProcess[],
  load: Load,
  meanwhile: boolean,
): Promise<void> {
  await Promise.all(victims.map((node) => node.stop('SIGKILL')));
  if (meanwhile) await load.succeeds(STRETCH);
  // No POST /config is needed, because the configuration is on disk.
  await Promise.all(victims.map((node) => node.start()));
}

inFull(scenario)(
  'kill -9 of one node, which restarts from its stored configuration',
  3,
  async ({ cluster, load }) => {
    for (const node of cluster.nodes.slice(0, RESTARTS)) {
      await killAndRestart([node], load, true);
      await load.succeeds(STRETCH);
    }
  },
);

scenario('kill -9 of all nodes at once', 3, async ({ cluster, load }) => {
  await killAndRestart(cluster.nodes, load, false);
});

test('3 processes: after kill -9 of all nodes, the first local read is current', async (t) => {
  const cluster = await ProcessCluster.start(3, [], traceCheck());
  t.teardown(() => cluster.dispose());
  const { nodes } = cluster;
  for (const expected of ['5', '10']) {
    // The first round dies right after the cluster's first write, and the second one in an established term.
    const writes = COUNTERS.map((counter, at) => nodes[at % 3]?.request('POST', `/counter/${counter}`, '5'));
    for (const response of await Promise.all(writes)) t.is(response?.status, 200);
    await Promise.all(nodes.map((node) => node.stop('SIGKILL')));
    await Promise.all(nodes.map((node) => node.start()));
    await Promise.all(nodes.map((node) => node.ready()));
    for (const node of nodes) {
      const reads = COUNTERS.map((counter) => node.request('GET', `/counter/${counter}/value`));
      t.deepEqual(
        (await Promise.all(reads)).map(({ body }) => body),
        COUNTERS.map(() => expected),
      );
    }
  }
  t.deepEqual(await cluster.examineTraces(), []);
});

scenario('kill -9 of a majority, while the remaining nodes return 202', 5, async ({ cluster, load }) => {
  await killAndRestart(cluster.nodes.slice(0, 3), load, true);
});

inFull(scenario)('SIGSTOP of each node in turn', 3, async ({ cluster, load }) => {
  for (const node of cluster.nodes) {
    // Requests in flight to the paused node have to wait. New ones go to the other nodes.
    load.aim(cluster.nodes.filter((one) => one !== node));
    node.signal('SIGSTOP');
    await load.succeeds(STRETCH);
    node.signal('SIGCONT');
    load.aim(cluster.nodes);
  }
});

inFull(scenario)('graceful rolling restart', 3, async ({ cluster, load }) => {
  for (const node of cluster.nodes.slice(0, RESTARTS)) {
    await node.stop('SIGTERM');
    await load.succeeds(STRETCH);
    await node.start();
    await node.ready();
  }
});
