/** Upgrades three nodes of 2.0.0 one at a time, with customers who have years of usage history. It needs the repository's history. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test from 'ava';
import { withStoredSnapshot } from '../../src/consensus/store/offline.ts';
import { COUNTER_MACHINE } from '../../src/counter/machine.ts';
import { HISTORY_ID } from '../../src/counter/state/history-entry.ts';
import { checkOut, hasCommit, RELEASE_2_0_0 } from '../check-out.ts';
import { eventually, NodeProcess, ProcessCluster, toleratePauses } from '../cluster/processes.ts';

const POLICIES = `
policies:
  api: { prefix: "api:", expire: never, history: 36, default: pro, plans: { pro: { limit: [1000/day, 9000/month] } } }
`;
const [YEAR, MONTH, DAY] = [2031, 5, 15];
/** One is written at every step, one only after the upgrade, and one never. */
const [BUSY, LATE, IDLE] = ['api:busy', 'api:late', 'api:idle'];
const NAMES = [BUSY, IDLE, LATE];
const CLOSED_PERIODS = 24 + 31;

/** A backup record with 24 closed months and 31 closed days. No two periods have the same usage. */
function oldCustomer(name: string, number: number) {
  const closed = (unit: string, length: number, startOf: (at: number) => number) =>
    Array.from({ length }, (_, at) => {
      const used = `${1_000 * number + 10 * length + at}`;
      const lines = [{ plan: 'pro', included: used, credited: '0', over: '0' }];
      return {
        ...{
          calendar: `${unit}/1/UTC`,
          used,
          startedAt: startOf(at - length),
          resetsAt: startOf(at - length + 1),
        },
        history: { periods: 36, status: 'ended' },
        ...(unit === 'month' && { ledger: { allowance: '9000', waived: '0', lines } }),
      };
    });
  const months = closed('month', 24, (at) => Date.UTC(YEAR, MONTH + at));
  return {
    name,
    value: '0',
    limits: [...months, ...closed('day', 31, (at) => Date.UTC(YEAR, MONTH, DAY + at))],
  };
}

async function succeed(node: NodeProcess, ...request: Parameters<NodeProcess['request']>): Promise<string> {
  const { status, body } = await node.request(...request);
  if (status !== 200) throw new Error(`${request[1]} at node ${node.id} returned ${status}: ${body}`);
  return body;
}

/** The imported periods, as each customer's usage, a report and a backup show them at `node`. */
async function importedPeriodsAt(node: NodeProcess) {
  const today = new Date(Date.UTC(YEAR, MONTH, DAY));
  const usage = [];
  for (const name of NAMES) {
    const { periods } = JSON.parse(await succeed(node, 'GET', `/counter/${name}/usage`));
    usage.push(...periods.filter(({ end }: { end: string }) => new Date(end) <= today));
  }
  const report = await succeed(node, 'GET', `/usage?prefix=api:&ended=2020-01-01..${today.toISOString()}`);
  const records = (await succeed(node, 'GET', '/export'))
    .split('\n')
    .filter((line) => line.includes('"limits"'));
  const backup = records.map((line) =>
    (JSON.parse(line).limits as { startedAt: number; resetsAt: number }[])
      .filter(({ resetsAt }) => resetsAt <= today.getTime())
      .sort((a, b) => a.resetsAt - b.resetsAt || a.startedAt - b.startedAt),
  );
  return { usage, report, backup };
}

(hasCommit(RELEASE_2_0_0) ? test : test.skip)(
  'old customers keep identical usage rows through a rolling upgrade from 2.0.0',
  async (t) => {
    const directory = mkdtempSync(join(tmpdir(), 'quorate-2.0.0-'));
    const [clock, policies] = [join(directory, 'clock'), join(directory, 'policies.yaml')];
    const setDay = (days: number) =>
      writeFileSync(clock, new Date(Date.UTC(YEAR, MONTH, DAY + days, 12)).toISOString());
    setDay(0);
    writeFileSync(policies, POLICIES);
    process.env.CLOCK_FILE = clock;
    toleratePauses();
    NodeProcess.nodeFlags = [
      ...NodeProcess.nodeFlags,
      '--import',
      import.meta.resolve('../../examples/saas/clock.mjs'),
    ];
    const old = join(checkOut(RELEASE_2_0_0, directory), 'src/quorate.mjs');
    const cluster = await ProcessCluster.start(3, ['--policies', policies], false, old);
    t.teardown(() => cluster.dispose().finally(() => rmSync(directory, { recursive: true })));
    const { nodes } = cluster;
    const first = nodes[0] as NodeProcess;
    await succeed(first, 'POST', '/import', JSON.stringify({ counters: NAMES.map(oldCustomer) }));
    const expected = await importedPeriodsAt(first);
    const counts = [
      expected.usage.length,
      expected.report.split('\n').length - 1,
      expected.backup.flat().length,
    ];
    t.deepEqual(counts, Array(3).fill(NAMES.length * CLOSED_PERIODS));

    const writeAndCompare = async (name: string, step: string) => {
      for (const node of nodes) await succeed(node, 'POST', `/counter/${name}`, '1');
      for (const node of nodes)
        t.deepEqual(await importedPeriodsAt(node), expected, `${step}, at node ${node.id}`);
    };
    const startAll = async (stopped: readonly NodeProcess[]) => {
      await Promise.all(stopped.map((node) => node.start()));
      await Promise.all(nodes.map((node) => node.ready()));
    };
    for (const node of nodes) {
      await node.stop('SIGTERM');
      node.program = NodeProcess.defaultProgram;
      await startAll([node]);
      // A node of 2.0.0 has to read what the new code proposes.
      await eventually('the upgraded node leads', async () => {
        const { status } = await node.request('PUT', '/leader', JSON.stringify({ node: node.node }));
        return status === 200 || null;
      });
      await writeAndCompare(BUSY, `after upgrading node ${node.id}`);
    }
    for (const node of nodes)
      await eventually('the version rises', async () => {
        return JSON.parse(await succeed(node, 'GET', '/status')).clusterVersion === '2.1' || null;
      });
    for (const name of [BUSY, LATE]) await writeAndCompare(name, `after moving the history of ${name}`);

    // The next day's first write replaces the entry while one node is down, so that node has to catch up on it.
    await Promise.all(nodes.map((node) => node.stop('SIGKILL')));
    setDay(1);
    const [, ...others] = nodes;
    await Promise.all(others.map((node) => node.start()));
    await Promise.all(others.map((node) => node.ready()));
    for (const node of others) await succeed(node, 'POST', `/counter/${BUSY}`, '1');
    await startAll([first]);
    await writeAndCompare(BUSY, 'on the next day');

    t.regex(await succeed(first, 'GET', '/metrics'), /^quorate_store_keys 0$/m);
    await first.stop('SIGTERM');
    const moved = await withStoredSnapshot(
      COUNTER_MACHINE,
      cluster.home(first),
      t.fail as () => void,
      async (snapshot) =>
        [...snapshot.entries()].flatMap(({ id, counter }) => (id === HISTORY_ID ? counter : [])),
    );
    t.deepEqual(moved, [BUSY, LATE]);
  },
);
