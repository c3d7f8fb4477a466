import test from 'ava';
import { eventually, type NodeProcess, ProcessCluster } from '../../../testbed/cluster/processes.ts';
import { quorate } from '../../../testbed/cluster/quorate.ts';

const leaderAt = async (node: NodeProcess) => JSON.parse((await node.request('GET', '/leader')).body);

test('the leadership follows a priority, an operator and a graceful stop', async (t) => {
  const cluster = await ProcessCluster.start(3);
  t.teardown(() => cluster.dispose());
  const [first, second, third] = cluster.nodes as [NodeProcess, NodeProcess, NodeProcess];
  const move = (...args: string[]) => quorate('move-leader', ...args, '--node', first.node);
  const leads = (what: string, { node }: NodeProcess) =>
    eventually(what, async () => (await leaderAt(first)).node === node || null);
  t.deepEqual(await leaderAt(first), { node: null, pinned: false });

  const pin = () => first.request('PUT', '/leader', JSON.stringify({ node: second.node }));
  await eventually(
    'a cluster without writes gets a leader',
    async () => (await pin()).status === 200 || null,
  );
  await third.stop('SIGTERM');
  const down = await move(third.node);
  t.is(down.code, 1);
  t.regex(down.errors, /is unreachable, slow, stopping or still catching up/);
  t.regex((await move('10.9.9.9')).errors, /10.9.9.9 is not a member/);
  t.regex((await move()).errors, /either an address or --auto/);
  t.is((await first.request('PUT', '/leader', '{"node": 2}')).status, 400);
  const pinned = await eventually('it is pinned', () =>
    pin().then((one) => (one.status === 200 ? one : null)),
  );
  t.deepEqual(JSON.parse(pinned.body), { node: second.node, pinned: true });

  third.extraFlags = ['--priority', '5'];
  await third.start();
  await eventually('the status explains who leads', async () => {
    await pin();
    const { output } = await quorate('status', '--node', first.node);
    return (/ leader \(pinned\) /.test(output) && / follower \(priority 5\) /.test(output)) || null;
  });
  await eventually('it is unpinned', async () => (await move('--auto')).code === 0 || null);
  await leads('the node with a priority leads', third);
  const change = `"message":"leader changed","leader":"${third.node}","previous":"`;
  await eventually('the change is logged', async () => first.log.includes(change) || null);

  // An election would pick the first node, and the priority would take three seconds more. On a busy machine, a nominee can be unfit.
  await eventually('a stopping leader hands over', async () => {
    if ((await move(second.node)).code !== 0) return null;
    await second.stop('SIGTERM');
    if ((await leaderAt(third)).node === third.node) return true;
    await second.start();
    return null;
  });
});
