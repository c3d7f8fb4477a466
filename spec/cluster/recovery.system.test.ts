/** All-or-nothing requests finish without a retry, on real processes. */
import test from 'ava';
import { eventually, type NodeProcess, ProcessCluster } from '../../testbed/cluster/processes.ts';

const USERS = Array.from({ length: 16 }, (_, at) => `user-${at}`);

/** Sends keyless requests that add to a user and to the organization, until the node is gone. */
async function charge(node: NodeProcess, user: string): Promise<void> {
  const body = JSON.stringify({ counters: ['org', user].map((name) => ({ name, amount: 1 })) });
  while (await node.request('POST', '/counters?all', body).catch(() => false));
}

/** The organization's value, and the sum of its users' values. Null if anything is held. */
function totalsOf(counters: readonly { name: string; value: string; isHeld: boolean }[]): number[] | null {
  if (counters.some(({ isHeld }) => isHeld)) return null;
  return [['org'], USERS].map((names) =>
    counters.reduce((sum, { name, value }) => sum + (names.includes(name) ? Number(value) : 0), 0),
  );
}

test('backups under load are atomic, and so are the requests that were in flight when all nodes were killed', async (t) => {
  const cluster = await ProcessCluster.start(3);
  t.teardown(() => cluster.dispose());
  const [coordinator, ...others] = cluster.nodes as [NodeProcess, NodeProcess, NodeProcess];
  const clients = USERS.map((user) => charge(coordinator, user));
  for (let total = 0; total < 200;) {
    const { status, body } = await others[0].request('GET', '/export');
    if (status === 503) continue;
    const records = body
      .trim()
      .split('\n')
      .map((line) => JSON.parse(line));
    const totals = totalsOf(
      records.filter((one) => 'value' in one).map((one) => ({ ...one, isHeld: 'holds' in one })),
    );
    total = totals?.[0] ?? 0;
    t.deepEqual(totals, [total, total]);
  }
  await Promise.all([...cluster.nodes.map((node) => node.stop('SIGKILL')), ...clients]);
  await Promise.all(others.map((node) => node.start()));
  // Two reads agree only if recovery changed nothing in between.
  let previous = '';
  const [org, users] = await eventually('nothing is held', async () => {
    const counters = ['org', ...USERS].map(async (name) => {
      const { status, headers, body } = await others[1].request('GET', `/counter/${name}/consistent_value`);
      return { name, value: body, isHeld: status !== 200 || headers.has('counter-held') };
    });
    const totals = totalsOf(await Promise.all(counters));
    const isStable = previous === `${totals}`;
    previous = `${totals}`;
    return isStable ? totals : null;
  });
  t.is(org, users);
});
