/** `changes` and `follow` on real nodes. The scenario `feed` of the harness adds partitions. */
import { join } from 'node:path';
import test, { type ExecutionContext } from 'ava';
import { type ChangesPage, Quorate } from '../../clients/js/src/quorate.ts';
import { type NodeProcess, ProcessCluster, toleratePauses } from '../../testbed/cluster/processes.ts';
import { quorate as command } from '../../testbed/cluster/quorate.ts';

toleratePauses();

async function start(t: ExecutionContext) {
  const cluster = await ProcessCluster.start(3);
  t.teardown(() => cluster.dispose());
  const quorate = new Quorate({ nodes: cluster.nodes.map(({ url }) => url), timeout: 60_000 });
  return { cluster, quorate };
}

const shown = ({ changes }: ChangesPage) =>
  changes.map(({ name, value, deleted }) => `${name} ${deleted ? 'deleted' : value}`);

async function nextWith(pages: AsyncIterator<ChangesPage>, isWanted: (page: ChangesPage) => boolean) {
  for (;;) {
    const { value } = await pages.next();
    if (isWanted(value)) return value as ChangesPage;
  }
}

const hasChanges = ({ changes }: ChangesPage) => changes.length > 0;

test('follow continues while each node in turn is dead, and ends with its signal', async (t) => {
  const { cluster, quorate } = await start(t);
  await quorate.set('stock:a', 2n ** 70n, { ttl: '1h' });
  const controller = new AbortController();
  const pages = quorate.follow({ prefix: 'stock:', signal: controller.signal });
  const first = await nextWith(pages, hasChanges);
  t.like(first.changes[0], { name: 'stock:a', value: 2n ** 70n, held: 0n, deleted: false });
  t.true(Number(first.changes[0]?.expiresAt) > Date.now());
  for (const node of cluster.nodes) {
    const waiting = nextWith(pages, ({ changes }) => changes.some(({ name }) => name === `stock:${node.id}`));
    await node.stop('SIGKILL');
    await quorate.add(`stock:${node.id}`, 1);
    t.false((await waiting).reset);
    await node.start();
    await node.ready();
  }
  await quorate.delete('stock:a');
  await nextWith(pages, (page) => shown(page).includes('stock:a deleted'));
  const last = pages.next();
  controller.abort();
  t.true((await last).done);
});

test('after a restore at the same addresses, changes throws and follow starts over', async (t) => {
  const { cluster, quorate } = await start(t);
  const members = cluster.nodes.map(({ node }) => node).join();
  const file = join(cluster.directory, 'backup');
  await quorate.add('kept', 1);
  t.like(await command('export', '--node', members, '--output', file), { code: 0 });
  await quorate.add('lost', 1);
  const { cursor: after } = await quorate.changes();
  const replace = async (node: NodeProcess) => {
    await cluster.lose(node);
    await node.start();
  };
  await Promise.all(cluster.nodes.map((node) => node.stop('SIGKILL')));
  await Promise.all(cluster.nodes.map(replace));
  t.like(await command('restore', file, '--members', members), { code: 0 });
  await t.throwsAsync(quorate.changes({ after }), { code: 'cursor-expired', message: /before a restore/ });
  const pages = quorate.follow({ after });
  t.deepEqual((await pages.next()).value, { changes: [], cursor: '', more: true, reset: false });
  const page = await nextWith(pages, ({ reset }) => reset);
  t.deepEqual(shown(page), ['kept 1']);
});

test('a cursor outlives all the nodes that issued it', async (t) => {
  const { cluster, quorate } = await start(t);
  await quorate.add('a', 1);
  const { cursor: after } = await quorate.changes();
  await quorate.add('b', 2);
  const [added] = (await cluster.add(1)) as [NodeProcess];
  const config = JSON.stringify({ actors: [added.node], epoch: 1 });
  await cluster.nodes[0]?.request('POST', '/config', config);
  await added.ready();
  const page = await new Quorate({ nodes: [added.url], timeout: 60_000 }).changes({ after });
  t.true(shown(page).includes('b 2'));
});
