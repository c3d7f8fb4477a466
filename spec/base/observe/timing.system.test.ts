import test from 'ava';
import { Histogram } from '../../../src/base/observe/prometheus.ts';
import { recordingDelay } from '../../../src/base/observe/timing.ts';
import { eventually, type NodeProcess, ProcessCluster } from '../../../testbed/cluster/processes.ts';

test('event loop delay is the time by which a tick is late, and a stall counts once', (t) => {
  const delays = new Histogram();
  const times = [0, 10, 19, 279, 289];
  const tick = recordingDelay(
    delays,
    10,
    () => {},
    () => times.shift() as number,
  );
  while (times.length > 0) tick();
  t.is(delays.sum, 0.25);
  t.is(delays.counts[0], 3);
});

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
