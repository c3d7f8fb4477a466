/** The invoices of a cluster from the previous release, through a rolling upgrade and through its backup. */
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import test from 'ava';
import { LAUNCHER } from '../built.ts';
import { checkOut, hasCommit, PREVIOUS_RELEASE } from '../check-out.ts';
import { quorate } from '../cli/quorate.ts';
import { eventually, type NodeProcess } from '../cluster/processes.ts';
import { CalendarCluster, type Row } from './calendar-cluster.ts';

const POLICIES = `policies: { api: { prefix: "api:", expire: never, history: 3, default: free, plans: {
  free: { limit: 100/month }, pro: { limit: [5000/day, 10000/month] } } } }`;

/** What an invoice depends on: the total of each customer, plan and month. */
function invoices(rows: readonly Row[]): string[] {
  const months = rows.filter(({ unit }) => unit === 'month');
  return [...Map.groupBy(months, ({ name, plan, end }) => `${name} ${plan} ${end.slice(5, 10)}`)]
    .map(([invoice, parts]) => `${invoice} ${parts.reduce((sum, { used }) => sum + Number(used), 0)}`)
    .sort();
}

(hasCommit(PREVIOUS_RELEASE) ? test : test.skip)(
  'open, closed and cut periods and live holds from the previous release bill the same totals',
  async (t) => {
    t.timeout(900_000);
    const cluster = await CalendarCluster.create(POLICIES, '2030-01-15T00:00:00Z');
    t.teardown(() => cluster.dispose());
    await cluster.start(join(checkOut(PREVIOUS_RELEASE, cluster.directory), 'src/quorate.mjs'));
    const add = (name: string, amount: number) => cluster.succeed(`POST /counter/api:${name}`, amount);
    for (const name of ['cut', 'held', 'downgraded'])
      await cluster.succeed(`PUT /counter/api:${name}/plan`, { plan: 'pro' });
    for (const name of ['cut', 'held', 'downgraded', 'idle', 'reset']) await add(name, 40);
    await cluster.succeed('PUT /counter/api:cut', 0);
    await add('cut', 2);
    await cluster.travelTo('2030-01-31T23:00:00Z');
    await cluster.succeed('PUT /counter/api:held/holds/january?ttl=24h', 9);
    await cluster.travelTo('2030-02-01T01:00:00Z');
    for (const name of ['cut', 'downgraded', 'idle', 'reset']) await add(name, 10);
    await cluster.succeed('PUT /counter/api:held/holds/february?ttl=24h', 7);
    const january = invoices(await cluster.report('api:', '2030-02-01'));
    const backup = join(cluster.directory, 'backup.ndjson');
    await writeFile(backup, await cluster.succeed('GET /export'));

    const grant = (node: NodeProcess) => node.request('PUT', '/counter/api:idle/credits/pi_1', '500');
    for (const node of cluster.nodes) {
      if (node.id !== '1') t.like(await grant(cluster.nodes[0] as NodeProcess), { status: 503 });
      t.is(await node.stop('SIGTERM'), 0);
      node.program = LAUNCHER;
      await node.start();
      await node.ready();
      t.deepEqual(invoices(await cluster.report('api:', '2030-02-01')), january);
    }

    const checkInvoices = async () => {
      for (const node of cluster.nodes)
        await eventually('credits are accepted', async () => (await grant(node)).status === 200 || null);
      await cluster.succeed('PUT /counter/api:downgraded/plan', { plan: 'free' });
      await add('downgraded', 1);
      await cluster.succeed('DELETE /counter/api:reset');
      await cluster.succeed('PUT /counter/api:held/plan', { plan: 'free' });
      for (const id of ['january', 'february'])
        await cluster.succeed(`POST /counter/api:held/holds/${id}/commit`);
      t.is(await cluster.succeed('GET /counter/api:idle/quota'), '590');
      await cluster.travelTo('2030-03-02T00:00:00Z');
      const rows = await cluster.report('api:', '2030-03-01');
      t.true(rows.every(({ final }) => final));
      t.deepEqual(invoices(rows), [
        'api:cut pro 02-01 42',
        'api:cut pro 03-01 10',
        'api:downgraded free 03-01 1',
        'api:downgraded pro 02-01 40',
        'api:downgraded pro 03-01 10',
        'api:held pro 02-01 49',
        'api:held pro 03-01 7',
        'api:idle free 02-01 40',
        'api:idle free 03-01 10',
        'api:reset free 02-01 40',
        'api:reset free 03-01 10',
      ]);
    };
    await checkInvoices();

    await Promise.all(cluster.nodes.map((node) => node.stop('SIGKILL')));
    await writeFile(join(cluster.directory, 'clock'), '2030-02-01T02:00:00Z');
    await cluster.start();
    t.like(await quorate('import', backup, '--node', (cluster.nodes[0] as NodeProcess).node), { code: 0 });
    t.deepEqual(invoices(await cluster.report('api:', '2030-02-01')), january);
    await checkInvoices();
  },
);
