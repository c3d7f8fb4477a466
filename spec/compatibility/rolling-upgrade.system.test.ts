import { createHash } from 'node:crypto';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Readable } from 'node:stream';
import test, { type ExecutionContext } from 'ava';
import { Quorate } from '../../clients/js/src/quorate.ts';
import { checkOut, hasCommit, RELEASE_2_1_0 } from '../../testbed/check-out.ts';
import { eventually, NodeProcess, ProcessCluster, toleratePauses } from '../../testbed/cluster/processes.ts';
import { quorate } from '../../testbed/cluster/quorate.ts';
import { isFull } from '../extent.ts';
import { needing } from '../needs.ts';
import { CustomerLoad, historyOf, POLICIES, recordsOf, TODAY } from './customers.ts';

const DAY_MS = 86_400_000;
/** It starts before the oldest period, and within what `history` keeps. */
const INVOICES = `/usage?prefix=api:&ended=2029-01-01..${new Date(TODAY).toISOString()}`;

// The run with 100,000 customers measures what an operator would see, so its nodes keep their real timeouts.
if (!isFull) toleratePauses();
NodeProcess.nodeFlags = [
  ...NodeProcess.nodeFlags,
  '--import',
  import.meta.resolve('../../examples/saas/clock.mjs'),
];
const upgradeTest = needing({ 'the git history of 2.1.0': hasCommit(RELEASE_2_1_0) }, test);

/** Starts three nodes of 2.1.0 at noon of TODAY, and imports the customers with these numbers. */
async function startOldCluster(t: ExecutionContext, customers: readonly number[]) {
  const directory = mkdtempSync(join(tmpdir(), 'quorate-2.1.0-'));
  const [clock, policies] = [join(directory, 'clock'), join(directory, 'policies.yaml')];
  writeFileSync(clock, new Date(TODAY + DAY_MS / 2).toISOString());
  writeFileSync(policies, POLICIES);
  process.env.CLOCK_FILE = clock;
  const code = checkOut(RELEASE_2_1_0, directory);
  const program = join(code, 'src/quorate.mjs');
  const cluster = await ProcessCluster.start(3, ['--policies', policies], false, program);
  t.teardown(() => cluster.dispose().finally(() => rmSync(directory, { recursive: true })));
  const first = cluster.nodes[0] as NodeProcess;
  for (let at = 0; at < customers.length; at += 500) {
    const records = customers.slice(at, at + 500).map(recordsOf);
    const [counters, entries] = [records.map(({ counter }) => counter), records.map(({ entry }) => entry)];
    // A new cluster asks for a retry until it has agreed on the time.
    await eventually('the customers are imported', async () => {
      const { status, body } = await first.request('POST', '/import', JSON.stringify({ counters, entries }));
      if (![200, 503, 520].includes(status)) throw new Error(`/import returned ${status}: ${body}`);
      return status === 200 || null;
    });
  }
  return { cluster, first, old: { program, client: join(code, 'clients/js/src/quorate.ts') } };
}

/** Changes a node's release as docs/operate/upgrade.md describes. */
async function install(node: NodeProcess, program: string): Promise<void> {
  const code = await node.stop('SIGTERM');
  if (code !== 0) throw new Error(`node ${node.id} exited with ${code}\n${node.log}`);
  node.program = program;
  await node.start();
}

async function succeed(node: NodeProcess, ...request: Parameters<NodeProcess['request']>): Promise<string> {
  const { status, body } = await node.request(...request);
  if (status !== 200) throw new Error(`${request[1]} at node ${node.id} returned ${status}: ${body}`);
  return body;
}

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

const [CUSTOMERS, CALLERS, CALLS_PER_STEP] = isFull ? [100_000, 32, 5_000] : [300, 8, 100];

upgradeTest(
  'a cluster of 2.1.0 upgrades one node at a time under load, with no failed call, lost write or changed invoice',
  async (t) => {
    t.timeout(isFull ? 1_200_000 : 300_000);
    const customers = Array.from({ length: CUSTOMERS }, (_, at) => at);
    const { cluster, first, old } = await startOldCluster(t, customers);
    const { nodes } = cluster;
    const invoices = await invoicesAt(first);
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
    // The pause lasts as long as a node takes to start, which has no bound on a busy machine.
    const patience = isFull ? {} : { timeout: 60_000 };
    const clients = releases.map((Client) => new Client({ nodes: nodes.map(({ url }) => url), ...patience }));
    // The nodes' clocks are years ahead. A client learns that from its first write, which fails if it also needs a retry.
    for (const client of clients)
      await eventually('a client knows the cluster time', () => client.add('clock', 1).catch(() => null));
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

    const upgrade = async (node: NodeProcess, ...ready: readonly NodeProcess[]) => {
      await install(node, NodeProcess.defaultProgram);
      for (const one of ready) await one.ready();
    };
    const [, second, third] = nodes as [NodeProcess, NodeProcess, NodeProcess];

    await step('2.1.0 serves', async () => {});
    await step('node 1 upgrades, and 2.1.0 keeps the majority', () => upgrade(first));
    for (const node of nodes)
      await eventually(`node ${node.id} says why it has no link`, async () => {
        const status = await succeed(node, 'GET', '/status');
        return [status, node.log].every((text) => text.includes('different peer protocols')) || null;
      });
    const { output } = await quorate('status', '--node', first.node);
    t.regex(output, /between two major releases.*Upgrade the remaining nodes/s);
    await step('node 2 upgrades, and the majority changes sides', () => upgrade(second, first, second));
    await step('node 3 upgrades', () => upgrade(third, third));
    // Releases with the same protocol differ from a restart only in their code.
    for (const node of nodes) await step(`node ${node.id} restarts`, () => upgrade(node, node));
    await step('all nodes report', () => compareInvoices(nodes));
    await load.stop();

    t.deepEqual(load.failures, []);
    for (const node of nodes) {
      const differences = await load.differencesFrom(await download(node, '/export'));
      t.deepEqual(differences.slice(0, 10), [], `${differences.length} customers differ at node ${node.id}`);
    }
  },
);
