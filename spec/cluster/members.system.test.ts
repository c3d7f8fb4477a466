import { existsSync } from 'node:fs';
import { mkdir } from 'node:fs/promises';
import { join } from 'node:path';
import test, { type ExecutionContext } from 'ava';
import { z } from 'zod';
import { MANIFEST_FILE } from '../../src/consensus/store/directory/manifest.ts';
import { configOf, eventually, type NodeProcess, ProcessCluster } from '../../testbed/cluster/processes.ts';
import { fullTest, inFull } from '../extent.ts';
import { Load } from '../history/load.ts';
import { examine } from '../history/verdict.ts';
import { SEED } from '../seed.ts';

const COUNTERS = Array.from({ length: 12 }, (_, index) => `stock-${index}`);
/** The number of operations that must succeed between two events. */
const STRETCH = 40;
/** Milliseconds between a client's operations. The pause leaves CPU for nodes that are starting. */
const PACE = 100;

const Report = z.object({
  actors: z.array(z.string()),
  epoch: z.number(),
});

interface Scene {
  readonly t: ExecutionContext;
  readonly cluster: ProcessCluster;
  readonly load: Load;
}

/** Declares a test that changes the membership under load. `changes` returns the final members. */
function scenario(
  title: string,
  size: number,
  changes: (scene: Scene) => Promise<NodeProcess[]>,
  declare: typeof fullTest = test,
): void {
  declare(`membership change under load: ${title}`, async (t) => {
    const cluster = await ProcessCluster.start(size, ['--read-timeout', '1s', '--minority', 'accept']);
    t.teardown(() => cluster.dispose());
    const load = new Load({
      targets: [...cluster.nodes],
      clients: 16,
      counters: COUNTERS,
      seed: SEED,
      pace: PACE,
    });
    load.start();
    try {
      await load.succeeds(STRETCH);
      const nodes = await changes({ t, cluster, load });
      load.aim(nodes);
      await Promise.all(nodes.map((node) => node.ready()));
      await load.succeeds(STRETCH);
      await load.stop();
      const { violations, counts } = await examine(nodes, load);
      t.log([...counts].map(([outcome, count]) => `${outcome}: ${count}`).join(', '));
      t.deepEqual(violations, []);
    } catch (error) {
      t.log(cluster.logs);
      throw error;
    } finally {
      await load.stop();
    }
  });
}

/** Asks `coordinator` to make `nodes` the members, and points the clients at them. */
async function change(
  { t, load }: Scene,
  coordinator: NodeProcess,
  nodes: readonly NodeProcess[],
): Promise<void> {
  const { epoch } = await report(coordinator);
  const actors = nodes.map(({ node }) => node);
  // On a busy machine, a node can miss the timeout of a probe. That is a 503, which changes nothing.
  const { status, body } = await eventually('the listed nodes respond', async () => {
    const response = await coordinator.request('POST', '/config', JSON.stringify({ actors, epoch }));
    return response.status === 503 && /did not respond|is not responding/.test(response.body)
      ? null
      : response;
  });
  t.is(status, 200, body);
  load.aim(nodes);
  await load.succeeds(STRETCH);
}

async function report(node: NodeProcess) {
  return Report.parse(JSON.parse((await node.request('GET', '/config')).body));
}

async function inEpoch(node: NodeProcess, epoch: number): Promise<void> {
  await eventually(`node ${node.id} is in epoch ${epoch}`, async () =>
    (await report(node)).epoch >= epoch ? true : null,
  );
}

/** Looks nodes up by their 1-based IDs. */
function pick({ cluster }: Scene, ...ids: number[]): NodeProcess[] {
  return ids.map((id) => one(cluster.nodes[id - 1]));
}

function one<T>(item: T | undefined): T {
  if (item === undefined) throw new RangeError('no such item');
  return item;
}

scenario('grow from 1 node to 3, replace all 3, then shrink to 1', 1, async (scene) => {
  const { t, cluster } = scene;
  for (const [added, coordinator, ids, removed] of [
    [2, 1, [1, 2, 3], []],
    [3, 2, [4, 5, 6], [1, 2, 3]],
    [0, 4, [5], [4, 6]],
  ] as const) {
    await cluster.add(added);
    await change(scene, one(pick(scene, coordinator)[0]), pick(scene, ...ids));
    // Removed nodes exit on their own.
    for (const node of pick(scene, ...removed)) t.is(await node.exited(), 0, node.id);
  }
  return pick(scene, 5);
});

inFull(scenario)('replace lost disks, and remove a node while it is down', 3, async (scene) => {
  const { t, cluster, load } = scene;
  const [first, second, third] = pick(scene, 1, 2, 3) as [NodeProcess, NodeProcess, NodeProcess];

  async function lose(node: NodeProcess): Promise<void> {
    load.aim(cluster.nodes.filter((other) => other !== node));
    await node.stop('SIGKILL');
    await cluster.lose(node);
    load.lose(node);
  }

  // Replace a node at the same address.
  await lose(third);
  await third.start();
  await change(scene, first, [first, second, third]);
  // Replace a node with another machine.
  await lose(second);
  const [fourth, fifth] = (await cluster.add(2)) as [NodeProcess, NodeProcess];
  await change(scene, third, [first, third, fourth]);

  // An isolated node returns 202s, and is removed while it is down.
  load.aim([third]);
  first.signal('SIGSTOP');
  fourth.signal('SIGSTOP');
  const isRecorded = () => load.operations.some(({ outcome }) => outcome === 'recorded');
  await eventually('the third node returns a 202', async () => (isRecorded() ? true : null));
  await third.stop('SIGKILL');
  first.signal('SIGCONT');
  fourth.signal('SIGCONT');
  load.aim([first, fourth]);
  const nodes = [first, fourth, fifth];
  await change(scene, first, nodes);
  await third.start();
  t.is(await third.exited(), 0);
  // A removed node cannot rejoin unless its data directory is wiped.
  const again = await first.request('POST', '/config', configOf([...nodes, third]));
  t.is(again.status, 503, again.body);
  return nodes;
});

scenario('two concurrent changes while one node hangs', 3, async (scene) => {
  const { t, cluster, load } = scene;
  const [first, second, third] = pick(scene, 1, 2, 3) as [NodeProcess, NodeProcess, NodeProcess];
  const [fourth] = (await cluster.add(1)) as [NodeProcess];
  load.aim([first, second]);
  third.signal('SIGSTOP');
  const lists = [[first, second, third, fourth], [first, second, third].slice(0, 2)];
  const answers = await Promise.all(
    [first, second].map((node, index) => node.request('POST', '/config', configOf(one(lists[index])))),
  );
  t.log(answers.map(({ status, body }) => `${status} ${body}`).join('\n'));
  for (const { status } of answers) t.true(status === 200 || status === 409);
  const { actors } = await report(first);
  const won = lists.findIndex((nodes) => nodes.length === actors.length);
  t.is(answers[won]?.status, 200);
  third.signal('SIGCONT');
  return one(lists[won]);
});

scenario(
  'the coordinator is killed at each stage of a change',
  3,
  async (scene) => {
    const { cluster, load } = scene;
    const [first, second, third] = pick(scene, 1, 2, 3) as [NodeProcess, NodeProcess, NodeProcess];
    const [fourth] = (await cluster.add(1)) as [NodeProcess];
    const [three, four] = [
      [first, second, third],
      [first, second, third, fourth],
    ];
    load.aim([second, third]);

    /** Kills the coordinator once `isThere` resolves, then requests the same change from another node. */
    async function killed(list: readonly NodeProcess[], isThere: () => Promise<unknown>): Promise<void> {
      let isKilled = false;
      // Retry: the previous change may still be in progress, and a pooled connection may predate the restart.
      const requested = eventually('the first node coordinates the change', async () => {
        const answer = await first.request('POST', '/config', configOf(list)).catch(() => null);
        return isKilled || answer?.status === 200 ? true : null;
      });
      await isThere();
      isKilled = true;
      await first.stop('SIGKILL');
      await requested;
      for (const node of cluster.nodes) node.signal('SIGCONT');
      await eventually('another node completes the change', async () =>
        (await second.request('POST', '/config', configOf(list))).status === 200 ? true : null,
      );
      await load.succeeds(STRETCH);
      await first.start();
      await first.ready();
    }

    // The coordinator is probing a joining node that hangs.
    fourth.signal('SIGSTOP');
    await killed(four, async () => {});
    // The new configuration is chosen, but not all nodes have closed the previous epoch.
    await killed(three, () => inEpoch(first, 3));
    return three;
  },
  fullTest,
);

fullTest('with --removed-data archive, a removed node restarts empty and can be added again', async (t) => {
  const cluster = await ProcessCluster.start(2, ['--removed-data', 'archive', '--minority', 'accept']);
  t.teardown(() => cluster.dispose());
  const [first, second] = cluster.nodes as [NodeProcess, NodeProcess];
  const reconfigure = async (nodes: readonly NodeProcess[]) => {
    const { epoch } = await report(first);
    const actors = nodes.map(({ node }) => node);
    const { status, body } = await first.request('POST', '/config', JSON.stringify({ actors, epoch }));
    t.true(status === 200 || status === 202, body);
  };
  const archive = `${cluster.home(second)}.removed`;
  await second.request('POST', '/counter/apples', '5');

  // A member's data stays in place when it shuts down.
  t.is(await first.stop('SIGTERM'), 0);
  t.true(existsSync(cluster.home(first)));
  await first.start();
  await first.ready();

  // An archive from an earlier removal is replaced.
  await mkdir(join(archive, 'earlier'), { recursive: true });
  await reconfigure([first]);
  t.is(await second.exited(), 0);
  t.false(existsSync(cluster.home(second)));
  t.false(existsSync(join(archive, 'earlier')));
  t.true(existsSync(join(archive, MANIFEST_FILE)));

  await second.start();
  await reconfigure([first, second]);
  await second.ready();
  t.is((await second.request('GET', '/counter/apples/consistent_value')).body, '5');
});
