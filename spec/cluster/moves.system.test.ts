/** Nodes whose addresses change, and nodes that are listed by host name. */
import test, { type ExecutionContext } from 'ava';
import { eventually, freePorts, type NodeProcess, ProcessCluster } from '../../testbed/cluster/processes.ts';
import { fullTest } from '../extent.ts';

const configOf = (nodes: readonly NodeProcess[]) => JSON.stringify({ actors: nodes.map(({ node }) => node) });

/** Restarts the node with the same data on another port. */
async function move(t: ExecutionContext, cluster: ProcessCluster, node: NodeProcess): Promise<NodeProcess> {
  const [port = 0] = await freePorts(1);
  const moved = cluster.another(node.id, port);
  t.teardown(() => moved.stop('SIGKILL'));
  await node.stop('SIGTERM');
  await moved.start();
  return moved;
}

async function actorsAt(node: NodeProcess): Promise<readonly string[]> {
  const { actors } = JSON.parse((await node.request('GET', '/config')).body);
  return actors;
}

test('a node that restarts with a new address rejoins automatically', async (t) => {
  const cluster = await ProcessCluster.start(3);
  t.teardown(() => cluster.dispose());
  const [a, b, c] = cluster.nodes;
  if (a === undefined || b === undefined || c === undefined) throw new RangeError('too few nodes');
  t.is((await a.request('POST', '/counter/a', '5')).body, '5');
  const moved = await move(t, cluster, b);
  await moved.ready();
  t.is((await moved.request('POST', '/counter/a', '5')).body, '10');
  for (const node of [a, c, moved])
    await eventually(`node ${node.id} knows the new address`, async () =>
      (await actorsAt(node)).includes(moved.node) ? true : null,
    );
  t.is((await a.request('GET', '/counter/a/consistent_value?nodes=all')).body, '10');
  // Another node, such as a wiped machine, can take over the old address.
  const d = cluster.another('4', Number(b.url.split(':').at(-1)));
  t.teardown(() => d.stop('SIGKILL'));
  await d.start();
  // On a busy machine, a process that has just started can miss the timeout of its probe.
  const { status, body } = await eventually('a definite response', async () => {
    const response = await a.request('POST', '/config', configOf([a, moved, d]));
    if (response.status === 503) t.log(response.body);
    return response.status === 503 ? null : response;
  });
  t.is(status, 200, body);
  await d.ready();
  t.is((await d.request('POST', '/counter/a', '5')).body, '15');
});

fullTest('if all addresses change at once, posting the new list to one node is enough', async (t) => {
  const cluster = await ProcessCluster.start(3);
  t.teardown(() => cluster.dispose());
  t.is((await cluster.nodes[0]?.request('POST', '/counter/a', '5'))?.body, '5');
  await Promise.all(cluster.nodes.map((node) => node.stop('SIGTERM')));
  const moved: NodeProcess[] = [];
  for (const node of cluster.nodes) moved.push(await move(t, cluster, node));
  const [first] = moved;
  if (first === undefined) throw new RangeError('no node');
  t.is((await first.request('POST', '/config', configOf(moved))).status, 200);
  for (const node of moved) await node.ready();
  t.is((await first.request('POST', '/counter/a', '5')).body, '10');
  const { epoch } = JSON.parse((await first.request('GET', '/config')).body);
  t.is(epoch, 1, 'the membership is unchanged');
});

fullTest('nodes can be listed by host name', async (t) => {
  const cluster = await ProcessCluster.spawn(3);
  t.teardown(() => cluster.dispose());
  const [a] = cluster.nodes;
  if (a === undefined) throw new RangeError('no node');
  const names = cluster.nodes.map(({ node }) => node.replace('127.0.0.1', 'localhost'));
  t.is((await a.request('POST', '/config', JSON.stringify({ actors: names }))).status, 200);
  for (const node of cluster.nodes) {
    await node.ready();
    t.is(
      (await node.request('POST', '/counter/a', '1')).headers.get('counter-node'),
      names[cluster.nodes.indexOf(node)] ?? '',
    );
  }
  await a.stop('SIGKILL');
  await a.start();
  await a.ready();
  t.is((await a.request('GET', '/counter/a/consistent_value')).body, '3');
});

test('the peers log a move to an address at which they cannot reach the node', async (t) => {
  const cluster = await ProcessCluster.start(2);
  t.teardown(() => cluster.dispose());
  const [a, b] = cluster.nodes as [NodeProcess, NodeProcess];
  t.is((await a.request('POST', '/counter/a', '5')).body, '5');
  await b.stop('SIGTERM');
  const [nowhere] = await freePorts(1);
  b.extraFlags = ['--advertise', `127.0.0.1:${nowhere}`];
  await b.start();
  await eventually('the move is logged', async () => a.log.includes('move not verified') || null);
  t.true((await actorsAt(a)).includes(b.node));
});
