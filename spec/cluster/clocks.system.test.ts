import test from 'ava';
import { eventually, type NodeProcess, ProcessCluster } from '../../testbed/cluster/processes.ts';

/** The wall clock starts two hours ahead, and each SIGUSR1 steps it back by two hours. */
const STEPPING = `data:text/javascript,${encodeURIComponent(
  'const{now}=Date;let by=72e5;Date.now=()=>now()+by;process.on("SIGUSR1",()=>{by-=72e5})',
)}`;

test("a window expires at the same time on all nodes, even as its leader's clock is wrong, corrected, and wrong again", async (t) => {
  const cluster = await ProcessCluster.spawn(3);
  t.teardown(() => cluster.dispose());
  const [first, wrong, third] = cluster.nodes as [NodeProcess, NodeProcess, NodeProcess];
  await wrong.stop('SIGTERM');
  await wrong.start(`export NODE_OPTIONS='--import=${STEPPING}'`);
  t.is((await first.request('POST', '/config', cluster.config)).status, 200);
  await eventually('the node detects its wrong clock', async () =>
    /clock is wrong/.test(wrong.log) ? true : null,
  );
  const path = '/counter/calls?max=5&window=1h';
  t.is((await wrong.request('POST', path, '5')).body, '5');
  for (const hours of [2, 0, -2]) {
    await eventually('the metric shows the offset', async () => {
      const [, seconds] =
        /^quorate_clock_offset_seconds (.+)$/m.exec((await wrong.request('GET', '/metrics')).body) ?? [];
      return Math.round(Number(seconds) / 3_600) === hours ? true : null;
    });
    for (const node of [wrong, first, third]) {
      const rejected = await eventually('a definite response', async () => {
        const response = await node.request('POST', path, '1');
        return response.status < 500 ? response : null;
      });
      const seconds = Number(rejected.headers.get('Retry-After'));
      t.true(seconds > 3_400 && seconds <= 3_600, `${hours} h: ${rejected.status} ${seconds}`);
    }
    wrong.signal('SIGUSR1');
  }
});

test('a node that restarts without a majority still serves a stale list of counters that have a TTL', async (t) => {
  const cluster = await ProcessCluster.spawn(2);
  t.teardown(() => cluster.dispose());
  const [survivor, lost] = cluster.nodes as [NodeProcess, NodeProcess];
  t.is((await survivor.request('POST', '/config', cluster.config)).status, 200);
  await eventually('a definite response', async () =>
    (await survivor.request('POST', '/counter/calls?max=5&window=1h', '5')).status < 500 ? true : null,
  );
  await survivor.stop('SIGTERM');
  await lost.stop('SIGKILL');
  await survivor.start();
  t.like(await survivor.request('GET', '/counters?stale'), {
    status: 200,
    body: '{"counters":[{"name":"calls","value":"5","held":"0","available":"5"}],"next":null}',
  });
});
