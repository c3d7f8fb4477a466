import test from 'ava';
import { eventually, type NodeProcess, ProcessCluster } from '../../../testbed/cluster/processes.ts';

test('a node logs the duration of each startup phase, and exports its event loop delay', async (t) => {
  const cluster = await ProcessCluster.spawn(1);
  t.teardown(() => cluster.dispose());
  const node = cluster.nodes[0] as NodeProcess;
  const [line] = await eventually('the log line', async () => /^.*"started".*\n/m.exec(node.log));
  t.deepEqual(
    [...line.matchAll(/"(\w+)Ms":\d+/g)].map(([, phase]) => phase),
    ['load', 'credentials', 'lock', 'verify', 'read', 'replay', 'flush', 'rejoin'],
  );
  await eventually('a sample', async () =>
    /^quorate_event_loop_delay_seconds_count [1-9]/m.exec((await node.request('GET', '/metrics')).body),
  );
});
