/** One flipped bit in one node's data file, on three real nodes. Compare nats-io/nats-server#7549. */

import { readFile, rename, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import test from 'ava';
import { openLmdbStore } from '../../src/consensus/store/lmdb-store.ts';
import { COUNTER_MACHINE } from '../../src/counter/machine.ts';
import { countersIn, fileWith } from '../app/cli/backups.ts';
import { quorate } from '../app/cli/quorate.ts';
import { nothing, persist } from '../consensus/store/samples.ts';
import { eventually, type NodeProcess, ProcessCluster, toleratePauses } from './processes.ts';

toleratePauses();

const POLICIES = `policies:
  api: { prefix: "api:", expire: never, history: 3, default: free, plans: { free: { limit: 100/year }, pro: { limit: 10000/year } } }`;

/** Moves all records of a stopped node from its journal to its data file, and then turns "api:acme" into "api:acmd" there. */
async function damage(directory: string): Promise<void> {
  const store = await openLmdbStore({
    machine: COUNTER_MACHINE,
    directory,
    durability: 'disk',
    journalBytes: 1,
  });
  for (const _ of [1, 2, 3]) await persist(store, { ...nothing, shared: store.shared() });
  await store.close();
  const file = join(directory, 'quorate.mdb');
  const bytes = await readFile(file);
  for (let at = bytes.indexOf('api:acme'); at >= 0; at = bytes.indexOf('api:acme', at + 1))
    if (bytes.readUInt16LE(at - 2) === 'api:acme'.length) bytes.write('api:acmd', at);
  await writeFile(file, bytes);
}

test('a damaged node leaves service without harming a customer, and the runbook brings it back', async (t) => {
  const cluster = await ProcessCluster.start(3, ['--policies', await fileWith(t, POLICIES)]);
  t.teardown(() => cluster.dispose());
  const [a, b, c] = cluster.nodes as [NodeProcess, NodeProcess, NodeProcess];
  const succeed = async (...command: string[]) => {
    const result = await quorate(...command, '--node', a.node);
    t.is(result.code, 0, result.errors);
    return result.output;
  };
  await a.request('POST', '/counter/other', '1');
  await succeed('plan', 'set', 'api:acme', 'pro');
  await succeed('credits', 'grant', 'api:acme', 'first', '5000');
  await c.request('POST', '/counter/api:acme', '9000');
  await c.request('GET', '/export');
  await c.stop('SIGTERM');
  await damage(cluster.home(c));

  // Nothing asks this node for the customer, so only its scrub can find the damage.
  await c.start().catch(() => {});
  t.is(await c.exited(), 74);
  t.regex(c.log, /registers\/api:acmd is damaged.*quorate check 3/);
  await t.throwsAsync(c.start(), { message: /registers\/api:acmd is damaged/ });
  await c.exited();
  await succeed('credits', 'grant', 'api:acme', 'second', '10');

  const checked = await quorate('check', '3', '--data', cluster.directory);
  t.is(checked.code, 1);
  const left = await quorate('export', '--data', cluster.home(c));
  t.deepEqual(await countersIn(left.output), [{ name: 'other', value: '1' }]);
  t.regex(left.output, /"damaged":1/);
  t.is(left.code, 5);
  await rename(cluster.home(c), `${cluster.home(c)}.damaged`);
  await c.start();
  const [, replace = ''] = /quorate (members replace .*)/.exec(checked.output) ?? [];
  t.like(await quorate(...replace.split(' ')), { code: 0 });
  await c.ready();
  await eventually(
    'it leads',
    async () => (await quorate('move-leader', c.node, '--node', c.node)).code === 0 || null,
  );
  for (const node of [a, b, c]) {
    t.is((await node.request('GET', '/counter/api:acme/consistent_value')).body, '9000');
    t.like(JSON.parse((await node.request('GET', '/counter/api:acme/plan')).body), { plan: 'pro' });
    t.regex((await node.request('GET', '/counter/api:acme/credits')).body, /5010/);
  }
});
