/** What has expired or was billed stays that way when a majority of the clocks step (docs/internals/protocol.md, "Closed time"). */
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import test, { type ExecutionContext } from 'ava';
import { eventually, type NodeProcess, ProcessCluster } from '../../testbed/cluster/processes.ts';
import { temporaryDirectory } from '../consensus/store/temporary.ts';
import { fullTest } from '../extent.ts';
import { settle } from './keyed-load.ts';

const HOUR = 3_600_000;

/** The wall clock starts at `start`, and each SIGUSR1 steps it by the next of `steps`. Times are in milliseconds. */
function stepping(start: number, steps: readonly number[]): string {
  const code = `const{now}=Date,steps=[${steps}];let by=${start - Date.now()};Date.now=()=>now()+by;process.on("SIGUSR1",()=>{by+=steps.shift()})`;
  return `export NODE_OPTIONS='--import=data:text/javascript,${encodeURIComponent(code)}'`;
}

async function start(
  t: ExecutionContext,
  clock: string,
  flags: readonly string[] = [],
): Promise<NodeProcess[]> {
  const cluster = await ProcessCluster.spawn(3, flags);
  t.teardown(() => cluster.dispose());
  const restart = async (node: NodeProcess) => {
    await node.stop('SIGTERM');
    await node.start(clock);
  };
  await Promise.all(cluster.nodes.map(restart));
  t.is((await cluster.nodes[0]?.request('POST', '/config', cluster.config))?.status, 200);
  for (const node of cluster.nodes) await node.ready();
  return cluster.nodes;
}

async function metric(node: NodeProcess, name: string): Promise<number> {
  return Number(
    new RegExp(`^quorate_${name} (.+)$`, 'm').exec((await node.request('GET', '/metrics')).body)?.[1],
  );
}

/** Retries a request, which must be idempotent, until it has a definite response. Returns its body. */
async function definite(node: NodeProcess, ...request: Parameters<NodeProcess['request']>): Promise<string> {
  const response = await eventually('a definite response', async () => {
    const one = await node.request(...request);
    return one.status < 500 ? one : null;
  });
  return response.body;
}

async function byRole(nodes: readonly NodeProcess[]): Promise<[NodeProcess, NodeProcess, NodeProcess]> {
  const leader = await eventually('there is a leader', async () => {
    for (const node of nodes) if ((await metric(node, 'is_leader')) === 1) return node;
    return null;
  });
  return [leader, ...nodes.filter((node) => node !== leader)] as [NodeProcess, NodeProcess, NodeProcess];
}

async function followsItsClock(node: NodeProcess): Promise<void> {
  await eventually('the cluster time follows', async () =>
    Math.abs(await metric(node, 'clock_offset_seconds')) < 1 ? true : null,
  );
}

fullTest(
  'a purged value stays expired on a node that was paused, after all clocks are set back',
  async (t) => {
    const nodes = await start(t, stepping(Date.now(), [HOUR, -HOUR]));
    await definite(nodes[0] as NodeProcess, 'PUT', '/counter/busy', '1');
    const [leader, follower, paused] = await byRole(nodes);
    await definite(leader, 'PUT', '/counter/x?ttl=30m', '1000');
    await definite(leader, 'PUT', '/counter/live?ttl=2h', '7');
    // The peers purge only up to the commit point that this node has reported.
    await definite(leader, 'PUT', '/counter/deleted', '1');
    await definite(leader, 'DELETE', '/counter/deleted');
    for (const node of nodes)
      await eventually(
        'a later counter is purged',
        async () => (await metric(node, 'purged_total')) > 0 || null,
      );
    paused.signal('SIGSTOP');
    t.teardown(() => paused.signal('SIGCONT'));
    for (const node of [leader, follower]) node.signal('SIGUSR1');
    for (const node of [leader, follower])
      await eventually('the counter is purged', async () => (await metric(node, 'purged_total')) > 1 || null);
    t.is(await definite(leader, 'GET', '/counter/x/consistent_value'), '0');
    for (const node of [leader, follower]) node.signal('SIGUSR1');
    for (const node of [leader, follower]) await followsItsClock(node);
    paused.signal('SIGCONT');
    for (const node of [paused, leader, follower]) {
      t.is(await definite(node, 'GET', '/counter/x/consistent_value'), '0', `node ${node.id}`);
      t.is(await definite(node, 'GET', '/counter/live/consistent_value'), '7');
    }
    await definite(paused, 'PUT', '/counter/new?ttl=10m', '3');
    t.is(
      await definite(leader, 'GET', '/counter/new/consistent_value'),
      '3',
      'a new TTL ends in the new time',
    );
  },
);

test('a final row stays the same after all clocks are set back into its period', async (t) => {
  const end = Math.ceil(Date.now() / HOUR) * HOUR;
  const policies = join(await temporaryDirectory(t), 'policies.yaml');
  await writeFile(policies, 'policies: { x: { prefix: x, expire: never, limit: 100/hour, history: 5 } }');
  const nodes = await start(t, stepping(end - HOUR / 2, [HOUR, -HOUR]), ['--policies', policies]);
  const [first, second] = nodes as [NodeProcess, NodeProcess];
  const add = (amount: string) => settle([first], ['POST /counter/x', amount, amount]);
  const periods = async () => JSON.parse(await definite(second, 'GET', '/counter/x/usage')).periods;
  await add('31');
  for (const node of nodes) node.signal('SIGUSR1');
  // A node that isn't synchronized would write the end of the period.
  for (const node of nodes) await followsItsClock(node);
  await eventually('the period is final', async () => (await periods())[0].final || null);
  for (const node of nodes) node.signal('SIGUSR1');
  await eventually('the time has gone back', async () => !(await periods())[0].final || null);
  for (const node of nodes) await followsItsClock(node);
  await add('1');
  t.like(await periods(), [{ used: '31' }, { used: '1' }]);
});
