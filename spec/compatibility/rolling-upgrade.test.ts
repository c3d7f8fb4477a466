/** Upgrades three nodes of 2.0.0 one at a time, with customers who have years of usage history. It needs the repository's history. */
import { execFile } from 'node:child_process';
import { createHash } from 'node:crypto';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Readable } from 'node:stream';
import { promisify } from 'node:util';
import test, { type ExecutionContext } from 'ava';
import { Quorate } from '../../clients/js/src/quorate.ts';
import { withStoredSnapshot } from '../../src/consensus/store/offline.ts';
import { COUNTER_MACHINE } from '../../src/counter/machine.ts';
import { HISTORY_ID } from '../../src/counter/state/history-entry.ts';
import { fileWith } from '../app/cli/backups.ts';
import { checkOut, hasCommit, RELEASE_2_0_0 } from '../check-out.ts';
import { eventually, NodeProcess, ProcessCluster, toleratePauses } from '../cluster/processes.ts';
import { isFull } from '../extent.ts';
import { CustomerLoad, historyOf, POLICIES, recordsOf, TODAY } from './customers.ts';

const DAY_MS = 86_400_000;
const INVOICES = `/usage?prefix=api:&ended=2020-01-01..${new Date(TODAY).toISOString()}`;

// The run with 100,000 customers measures what an operator would see, so its nodes keep their real timeouts.
if (!isFull) toleratePauses();
NodeProcess.nodeFlags = [
  ...NodeProcess.nodeFlags,
  '--import',
  import.meta.resolve('../../examples/saas/clock.mjs'),
];
const upgradeTest = hasCommit(RELEASE_2_0_0) ? test.serial : test.serial.skip;

/** Starts three nodes of 2.0.0 at noon of TODAY, and imports the customers with these numbers. */
async function startOldCluster(t: ExecutionContext, customers: readonly number[]) {
  const directory = mkdtempSync(join(tmpdir(), 'quorate-2.0.0-'));
  const [clock, policies] = [join(directory, 'clock'), join(directory, 'policies.yaml')];
  const setDay = (days: number) =>
    writeFileSync(clock, new Date(TODAY + (days + 0.5) * DAY_MS).toISOString());
  setDay(0);
  writeFileSync(policies, POLICIES);
  process.env.CLOCK_FILE = clock;
  const code = checkOut(RELEASE_2_0_0, directory);
  const program = join(code, 'src/quorate.mjs');
  const cluster = await ProcessCluster.start(3, ['--policies', policies], false, program);
  t.teardown(() => cluster.dispose().finally(() => rmSync(directory, { recursive: true })));
  const first = cluster.nodes[0] as NodeProcess;
  for (let at = 0; at < customers.length; at += 500) {
    const records = customers.slice(at, at + 500).map(recordsOf);
    const [counters, entries] = [records.map(({ counter }) => counter), records.map(({ entry }) => entry)];
    await succeed(first, 'POST', '/import', JSON.stringify({ counters, entries }));
  }
  return { cluster, first, setDay, old: { program, client: join(code, 'client/src/quorate.ts') } };
}

/** Changes a node's release as docs/operations.md describes. */
async function install(node: NodeProcess, program: string): Promise<void> {
  const code = await node.stop('SIGTERM');
  if (code !== 0) throw new Error(`node ${node.id} exited with ${code}\n${node.log}`);
  node.program = program;
  await node.start();
  await node.ready();
}

async function lead(node: NodeProcess): Promise<void> {
  await eventually(`node ${node.id} leads`, async () => {
    const { status } = await node.request('PUT', '/leader', JSON.stringify({ node: node.node }));
    return status === 200 || null;
  });
}

async function versionRises(nodes: readonly NodeProcess[]): Promise<void> {
  for (const node of nodes)
    await eventually('the version rises', async () => {
      return JSON.parse(await succeed(node, 'GET', '/status')).clusterVersion === '2.1' || null;
    });
}

/** One is written at every step, one only after the upgrade, and one never. All have two years of history. */
const [BUSY, IDLE, LATE] = ['api:0', 'api:100', 'api:200'];
const NAMES = [BUSY, IDLE, LATE];
const CLOSED_PERIODS = 24 + 31;

async function succeed(node: NodeProcess, ...request: Parameters<NodeProcess['request']>): Promise<string> {
  const { status, body } = await node.request(...request);
  if (status !== 200) throw new Error(`${request[1]} at node ${node.id} returned ${status}: ${body}`);
  return body;
}

/** The imported periods, as each customer's usage, a report and a backup show them at `node`. */
async function importedPeriodsAt(node: NodeProcess) {
  const today = new Date(TODAY);
  const usage = [];
  for (const name of NAMES) {
    const { periods } = JSON.parse(await succeed(node, 'GET', `/counter/${name}/usage`));
    usage.push(...periods.filter(({ end }: { end: string }) => new Date(end) <= today));
  }
  const report = await succeed(node, 'GET', INVOICES);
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

upgradeTest('old customers keep identical usage rows through a rolling upgrade from 2.0.0', async (t) => {
  const { cluster, first, setDay } = await startOldCluster(t, [0, 100, 200]);
  const { nodes } = cluster;
  // These writes close the latest periods, which changes their records in a backup.
  for (const name of NAMES) await succeed(first, 'POST', `/counter/${name}`, '1');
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
  for (const node of nodes) {
    await install(node, NodeProcess.defaultProgram);
    // A node of 2.0.0 has to read what the new code proposes.
    await lead(node);
    await writeAndCompare(BUSY, `after upgrading node ${node.id}`);
  }
  await versionRises(nodes);
  for (const name of [BUSY, LATE]) await writeAndCompare(name, `after moving the history of ${name}`);

  // The next day's first write replaces the entry while one node is down, so that node has to catch up on it.
  await Promise.all(nodes.map((node) => node.stop('SIGKILL')));
  setDay(1);
  const [, ...others] = nodes;
  await Promise.all(others.map((node) => node.start()));
  await Promise.all(others.map((node) => node.ready()));
  for (const node of others) await succeed(node, 'POST', `/counter/${BUSY}`, '1');
  await first.start();
  await Promise.all(nodes.map((node) => node.ready()));
  await writeAndCompare(BUSY, 'on the next day');

  // The history entries don't count as keys. Each customer's grant does.
  t.regex(await succeed(first, 'GET', '/metrics'), /^quorate_store_keys 3$/m);
  await first.stop('SIGTERM');
  const moved = await withStoredSnapshot(
    COUNTER_MACHINE,
    cluster.home(first),
    t.fail as () => void,
    async (snapshot) =>
      [...snapshot.entries()].flatMap(({ id, counter }) => (id === HISTORY_ID ? counter : [])),
  );
  t.deepEqual(moved, [BUSY, LATE]);
});

upgradeTest('a cluster whose version has risen goes back to 2.0.0 through an export', async (t) => {
  const { cluster, first, old } = await startOldCluster(t, [0, 100, 200]);
  const { nodes } = cluster;
  for (const node of nodes) await install(node, NodeProcess.defaultProgram);
  await versionRises(nodes);
  for (const name of NAMES) await succeed(first, 'POST', `/counter/${name}`, '1');
  await succeed(first, 'PUT', `/counter/${BUSY}/credits/after-the-upgrade`, '7');
  const view = async () => ({
    periods: await importedPeriodsAt(first),
    current: await Promise.all(
      ['consistent_value', 'usage', 'credits', 'plan', 'activity'].map((part) =>
        succeed(first, 'GET', `/counter/${BUSY}/${part}`),
      ),
    ),
  });
  const expected = await view();
  const file = await fileWith(t, await succeed(first, 'GET', '/export'));

  for (const node of nodes) await node.stop('SIGTERM');
  for (const node of nodes) {
    await cluster.lose(node);
    node.program = old.program;
    await node.start();
  }
  const members = nodes.map(({ node }) => node).join();
  await promisify(execFile)(process.execPath, [old.program, 'restore', file, '--members', members]);
  for (const node of nodes) await node.ready();
  t.deepEqual(await view(), expected);
});

/** Streams a large response. A report of ended periods needs every member, so it gets a 503 while one is reconnecting. */
async function download(node: NodeProcess, path: string): Promise<AsyncIterable<Buffer>> {
  return eventually(`node ${node.id} serves ${path}`, async () => {
    const response = await fetch(node.url + path);
    if (response.ok && response.body) return Readable.from(response.body, { objectMode: false });
    const problem = await response.text();
    if (response.status !== 503)
      throw new Error(`${path} at node ${node.id} returned ${response.status}: ${problem}`);
    return null;
  });
}

/** The size and the hash of the usage report for all ended periods. */
async function invoicesAt(node: NodeProcess) {
  const hash = createHash('sha256');
  let rows = 0;
  for await (const chunk of await download(node, INVOICES)) {
    hash.update(chunk);
    rows += chunk.toString('latin1').split('\n').length - 1;
  }
  return { rows, sha256: hash.digest('hex') };
}

/** Each node's resident memory in MB: all of it, and what counts toward its limit, which excludes the mapped data file. */
async function memoryOf(nodes: readonly NodeProcess[]): Promise<string> {
  const metrics = await Promise.all(nodes.map((node) => succeed(node, 'GET', '/metrics')));
  const sizes = (name: string) =>
    metrics
      .map((text) => Math.round(Number(new RegExp(`^${name} (.+)`, 'm').exec(text)?.[1]) / 1e6))
      .join('/');
  return `${sizes('quorate_memory_bytes')} MB (${sizes('process_resident_memory_bytes')} MB resident)`;
}

// The full size takes minutes, which is too long for a share of CI, so this doesn't use `sized`.
const [CUSTOMERS, CALLERS, CALLS_PER_STEP] = isFull ? [100_000, 32, 5_000] : [300, 8, 100];

upgradeTest(
  'a canary goes back to 2.0.0, and then all nodes upgrade under load, with no failed call, lost write or changed invoice',
  async (t) => {
    t.timeout(isFull ? 1_200_000 : 300_000);
    const customers = Array.from({ length: CUSTOMERS }, (_, at) => at);
    const { cluster, first: canary, old } = await startOldCluster(t, customers);
    const { nodes } = cluster;
    const invoices = await invoicesAt(canary);
    t.is(
      invoices.rows,
      customers.map(historyOf).reduce((rows, { months, days }) => rows + months + days, 0),
    );
    const compareInvoices = async (at: readonly NodeProcess[]) => {
      for (const node of at) t.deepEqual(await invoicesAt(node), invoices, `the invoices at node ${node.id}`);
    };
    await compareInvoices(nodes.slice(1));

    // Applications are upgraded at another time than the cluster, so both releases of the client are in use.
    const releases: (typeof Quorate)[] = [(await import(old.client)).Quorate, Quorate];
    const clients = releases.map((Client) => new Client({ nodes: nodes.map(({ url }) => url) }));
    const load = new CustomerLoad(
      clients.flatMap((client) => Array(CALLERS / 2).fill(client)),
      CUSTOMERS,
    );
    t.teardown(() => load.stop());
    const step = async (title: string, action: () => Promise<unknown>) => {
      const startedAt = performance.now();
      load.longestCall = 0;
      await action();
      const took = Math.round(performance.now() - startedAt);
      await load.progress(CALLS_PER_STEP);
      const calls = `${load.acknowledged} calls so far, longest ${Math.round(load.longestCall)} ms`;
      t.log(`${title}: ${took} ms, ${calls}, ${await memoryOf(nodes)}`);
      t.deepEqual(load.failures, [], title);
    };

    await step('2.0.0 serves', async () => {});
    await step('the canary upgrades', () => install(canary, NodeProcess.defaultProgram));
    await step('the canary leads', () => lead(canary));
    await step('the canary reports', () => compareInvoices([canary]));
    await step('the canary goes back', () => install(canary, old.program));
    await step('the canary leads on 2.0.0', () => lead(canary));
    await step('the canary reports on 2.0.0', () => compareInvoices([canary]));
    for (const node of nodes)
      await step(`node ${node.id} upgrades`, () => install(node, NodeProcess.defaultProgram));
    await step('the version rises', () => versionRises(nodes));
    await step('all nodes report', () => compareInvoices(nodes));
    await load.stop();

    t.deepEqual(load.failures, []);
    for (const node of nodes) {
      const differences = await load.differencesFrom(await download(node, '/export'));
      t.deepEqual(differences.slice(0, 10), [], `${differences.length} customers differ at node ${node.id}`);
    }
  },
);
