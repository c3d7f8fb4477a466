/** The only real cluster in `npm test`. */
import test from 'ava';
import { type NodeProcess, ProcessCluster, toleratePauses } from '../../testbed/cluster/processes.ts';

toleratePauses();

test('three nodes count, continue without one of them, and stop cleanly', async (t) => {
  const cluster = await ProcessCluster.start(3);
  t.teardown(() => cluster.dispose());
  const [first, second, third] = cluster.nodes as [NodeProcess, NodeProcess, NodeProcess];
  t.like(await first.request('POST', '/counter/apples', '5'), { status: 200, body: '5' });
  t.like(await second.request('POST', '/counter/apples?max=5', '1'), { status: 409 });
  await first.stop('SIGKILL');
  t.like(await second.request('POST', '/counter/apples', '2'), { status: 200, body: '7' });
  t.like(await third.request('GET', '/counter/apples/consistent_value'), { status: 200, body: '7' });
  t.deepEqual(await Promise.all([second, third].map((node) => node.stop('SIGTERM'))), [0, 0]);
});
