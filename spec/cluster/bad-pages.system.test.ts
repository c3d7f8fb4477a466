/** A bad page in one node's data file, on three real nodes. Every answer is right or an error, and the damage doesn't spread. */

import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import test, { type ExecutionContext } from 'ava';
import { DATA_FILE, openLmdbStore } from '../../src/consensus/store/lmdb-store.ts';
import { COUNTER_MACHINE } from '../../src/counter/machine.ts';
import {
  eventually,
  type NodeProcess,
  ProcessCluster,
  toleratePauses,
} from '../../testbed/cluster/processes.ts';
import { quorate } from '../../testbed/cluster/quorate.ts';
import { countersIn } from '../app/cli/backups.ts';
import {
  earlierVersion,
  type Node,
  overwrite,
  type Page,
  pagesOf,
  withFlippedBit,
  withZeroedSector,
} from '../consensus/store/sweep/pages.ts';
import { checkpointAll } from '../consensus/store/sweep/trial.ts';

toleratePauses();

const CUSTOMERS = Array.from({ length: 1_000 }, (_, at) => `customer-${1_000 + at}`);

const addToAll = (node: NodeProcess) =>
  node.request('POST', '/counters', CUSTOMERS.map((name) => `${name} 10\n`).join(''));

/** Null if the node fails the request, or is gone. */
async function answerOf(node: NodeProcess, path: string, body?: string): Promise<string | null> {
  const response = await node.request(body === undefined ? 'GET' : 'POST', path, body).catch(() => null);
  return response?.status === 200 ? response.body : null;
}

async function valuesIn(backup: string): Promise<string[]> {
  return (await countersIn(backup)).map(({ name, value }) => `${name} ${value}`);
}

const allAt = (value: number) => CUSTOMERS.map((name) => `${name} ${value}`);

/** Three nodes with all customers at 10. `c` is the one whose disk fails. */
async function started(t: ExecutionContext) {
  const cluster = await ProcessCluster.start(3);
  t.teardown(() => cluster.dispose());
  const [a, b, c] = cluster.nodes as [NodeProcess, NodeProcess, NodeProcess];
  const file = join(cluster.home(c), DATA_FILE);
  await addToAll(a);
  /** Moves all of c's records to its data file, and makes it the leader. Returns that file, and a page in the middle of its counters. */
  const settle = async () => {
    await c.request('GET', '/export');
    await c.stop('SIGTERM');
    const directory = cluster.home(c);
    const store = await openLmdbStore({
      machine: COUNTER_MACHINE,
      directory,
      durability: 'process',
      journalBytes: 1,
    });
    await checkpointAll(store);
    await store.close();
    await c.start();
    await c.ready();
    await eventually(
      'it leads',
      async () => (await quorate('move-leader', c.node, '--node', c.node)).code === 0 || null,
    );
    const bytes = readFileSync(file);
    const leaves = pagesOf(bytes).filter(({ table, kind }) => table === 'registers' && kind === 'leaf');
    return { bytes, page: leaves[leaves.length >> 1] as Page };
  };
  return { cluster, a, b, c, file, settle };
}

const middleOf = ({ nodes }: Page) => nodes[nodes.length >> 1] as Node;

for (const [what, damage] of Object.entries({
  'a zeroed sector': (page: Page) => withZeroedSector(page, 4),
  "a flipped bit in a name's length": (page: Page) => withFlippedBit(page, middleOf(page).at + 6),
}))
  test(`${what} fails an export instead of cutting it short, and check finds it`, async (t) => {
    const { cluster, a, c, file, settle } = await started(t);
    const { page } = await settle();
    overwrite(file, page.number, damage(page));
    t.not((await quorate('export', '--node', c.node)).code, 0);
    t.is(await c.exited(), 74);
    const checked = await quorate('check', c.id, '--data', cluster.directory);
    t.not(checked.code, 0);
    t.regex(checked.output, /registers\/.* is damaged/);
    t.deepEqual(await valuesIn((await quorate('export', '--node', a.node)).output), allAt(10));
  });

test('a new node does not copy a gap from a damaged one', async (t) => {
  const { cluster, a, b, c, file, settle } = await started(t);
  const { page } = await settle();
  await b.stop('SIGKILL');
  await cluster.lose(b);
  await b.start();
  overwrite(file, page.number, withZeroedSector(page, 4));
  // Whether this change completes depends on whom the new node asks first.
  void answerOf(c, '/config', cluster.config);
  await eventually('the damaged node stops', async () => {
    if ((await answerOf(b, '/readyz')) !== null) await answerOf(c, '/export');
    return c.unexpectedExit;
  });
  t.is(await c.exited(), 74);
  const last = `/counter/${CUSTOMERS.at(-1)}`;
  const values = await Promise.all([a, b].map((node) => answerOf(node, `${last}/consistent_value`)));
  for (const value of values) t.true(value === null || value === '10', `it read ${value}`);
  await a.stop('SIGKILL');
  t.deepEqual(await valuesIn((await quorate('export', '--data', cluster.home(a))).output), allAt(10));
});

test('a leader whose page is its own earlier version neither reads it nor builds on it', async (t) => {
  const { a, b, c, file, settle } = await started(t);
  const earlier = await settle();
  await addToAll(a);
  const { page } = await settle();
  const counter = `/counter/${middleOf(page).key}`;
  overwrite(file, page.number, earlierVersion(page, earlier.bytes) as Buffer);
  t.is(await answerOf(c, `${counter}/value`), null);
  await a.request('POST', counter, '1');
  t.is(await c.exited(), 74);
  for (const node of [a, b]) t.is(await answerOf(node, `${counter}/consistent_value`), '21');
});
