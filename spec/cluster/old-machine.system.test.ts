/** A machine that was off during a restore boots on its old disk, and remembers other stores at its peers' addresses. */
import { rename } from 'node:fs/promises';
import test, { type ExecutionContext } from 'ava';
import {
  eventually,
  type NodeProcess,
  ProcessCluster,
  toleratePauses,
} from '../../testbed/cluster/processes.ts';
import { quorate } from '../../testbed/cluster/quorate.ts';
import { backupOf, fileWith } from '../app/cli/backups.ts';
import { fullTest } from '../extent.ts';

toleratePauses();

const BACKUP = await backupOf([{ name: 'a', value: '7' }]);

async function says(node: NodeProcess, path: string, wanted: RegExp): Promise<string> {
  return eventually(`${path} of node ${node.id} matches ${wanted}`, async () => {
    const { body } = await node.request('GET', path);
    return wanted.test(body) ? body : null;
  });
}

async function restore(t: ExecutionContext, { nodes }: ProcessCluster, backup: string) {
  return quorate('restore', await fileWith(t, backup), '--members', nodes.map(({ node }) => node).join());
}

/** Writes to a cluster, stops it, and starts a bare majority on empty disks. With `backup`, that cluster is a restored one too. */
async function afterDisaster(t: ExecutionContext, size: number, backup?: string) {
  const cluster = await ProcessCluster.spawn(size);
  t.teardown(async () => {
    if (!t.passed) t.log(cluster.logs);
    await cluster.dispose();
  });
  const { nodes } = cluster;
  if (backup === undefined) await cluster.configure();
  else t.like(await restore(t, cluster, backup), { code: 0 });
  for (const node of nodes) await says(node, '/readyz', new RegExp(`^ready, ${size} of ${size}`));
  for (const node of nodes) t.is((await node.request('POST', '/counter/a', '100')).status, 200);
  await Promise.all(nodes.map((node) => node.stop('SIGKILL')));
  const [fresh, old] = [nodes.slice(0, (size + 1) / 2), nodes.slice((size + 1) / 2)];
  for (const node of fresh) await cluster.lose(node);
  // Requests to an old machine fail only at their timeout.
  for (const node of old) node.extraFlags = ['--commit-timeout', '1s', '--read-timeout', '1s'];
  await Promise.all(fresh.map((node) => node.start()));
  return { cluster, fresh, old, first: fresh[0] as NodeProcess };
}

/** Starts the old machines, and waits until each restored node has heard from one. */
async function boot(t: ExecutionContext, old: readonly NodeProcess[], fresh: readonly NodeProcess[]) {
  await Promise.all(old.map((node) => node.start()));
  for (const node of fresh)
    t.regex(await says(node, '/readyz', /another cluster|was rejected by/), /lists this node as a member/);
  for (const node of old) {
    t.like(await node.request('POST', '/counter/a', '1'), { status: 503 });
    t.like(await node.request('GET', '/counter/a/consistent_value'), { status: 503 });
    t.regex((await node.request('GET', '/readyz')).body, /was restored from a backup/);
  }
}

async function expectServing(t: ExecutionContext, nodes: readonly NodeProcess[], value: number) {
  for (const [index, node] of nodes.entries()) {
    await node.ready();
    t.like(await node.request('POST', '/counter/a', '1'), { status: 200, body: `${value + index + 1}` });
  }
}

test('restored nodes serve beside an old machine, which joins once it is emptied', async (t) => {
  const { cluster, fresh, old, first } = await afterDisaster(t, 3);
  const [machine] = old as [NodeProcess];
  const restored = await restore(t, cluster, BACKUP);
  t.is(restored.code, 0, restored.errors);
  await boot(t, old, fresh);
  await expectServing(t, fresh, 7);
  t.regex(restored.errors, /is unreachable. Start it with an empty data directory/);
  await says(first, '/config', /"rejection": "[^"]*still has the data of the cluster before the restore/);

  await first.stop('SIGKILL');
  await first.start();
  await expectServing(t, fresh, 9);

  await machine.stop('SIGKILL');
  await cluster.lose(machine);
  machine.extraFlags = [];
  await machine.start();
  await expectServing(t, cluster.nodes, 11);
});

test('an old machine does not stop a restored cluster that has had no write', async (t) => {
  const { cluster, fresh, old, first } = await afterDisaster(t, 3);
  const { sha256: backup } = JSON.parse(BACKUP.trim().split('\n').at(-1) as string);
  // This is all that an interrupted `quorate restore` has done.
  await first.request('POST', '/config', JSON.stringify({ ...JSON.parse(cluster.config), backup }));
  for (const node of fresh) await says(node, '/readyz', /being restored/);
  await boot(t, old, fresh);
  t.like(await restore(t, cluster, BACKUP), { code: 0 });
  await expectServing(t, fresh, 7);
});

test('an old machine does not stop a cluster that was restored from the same backup again', async (t) => {
  const { cluster, fresh, old } = await afterDisaster(t, 3, BACKUP);
  t.like(await restore(t, cluster, BACKUP), { code: 0 });
  await boot(t, old, fresh);
  await expectServing(t, fresh, 7);
});

test('after a second restore, no node advises wiping a restored node', async (t) => {
  const { cluster, fresh, old, first } = await afterDisaster(t, 3, await backupOf([]));
  const [machine] = old as [NodeProcess];
  const expectAdvice = async () => {
    const { nodes } = JSON.parse(await says(first, '/config', /"rejection": "/));
    const { rejection } = nodes.find(({ address }: { address: string }) => address === machine.node);
    t.regex(rejection, /Stop the one that has the data from before the latest restore/);
  };
  t.like(await restore(t, cluster, BACKUP), { code: 0 });
  await boot(t, old, fresh);
  await expectAdvice();

  // Once an empty node has joined at that address, each side remembers another store at the other's address.
  const home = cluster.home(machine);
  await machine.stop('SIGKILL');
  await rename(home, `${home}.old`);
  await machine.start();
  await says(first, '/readyz', /^ready, 3 of 3/);
  await expectServing(t, cluster.nodes, 7);
  await machine.stop('SIGKILL');
  await cluster.lose(machine);
  await rename(`${home}.old`, home);
  await machine.start();
  await expectAdvice();
  await expectServing(t, fresh, 10);
});

fullTest(
  'two old machines of five do not stop a cluster that was restored from an empty backup',
  async (t) => {
    const { cluster, fresh, old } = await afterDisaster(t, 5);
    t.like(await restore(t, cluster, await backupOf([])), { code: 0 });
    await boot(t, old, fresh);
    await expectServing(t, fresh, 0);
  },
);

const KINDS = [
  ['a cluster', undefined],
  ['a restored cluster', BACKUP],
] as const;

for (const [kind, backup] of KINDS)
  test(`an old machine of ${kind} does not take its address in a later epoch for its own`, async (t) => {
    const { cluster, fresh, old, first } = await afterDisaster(t, 3, backup);
    const [machine] = old as [NodeProcess];
    t.like(await restore(t, cluster, BACKUP), { code: 0 });
    // The restored nodes have never seen a store there, so they list the removed node by its address.
    t.like(await quorate('members', 'remove', machine.node, '--node', first.node), { code: 0 });
    await machine.start();
    const { actors, epoch, leavers } = JSON.parse((await first.request('GET', '/config')).body);
    await first.stop('SIGKILL');
    first.extraFlags = ['--log-level', 'debug'];
    await first.start();
    await eventually(
      'the old machine gets the configuration',
      async () =>
        first.log
          .split('\n')
          .some((line) => line.includes('configuration sent') && line.includes(machine.node)) || null,
    );
    await expectServing(t, fresh, 7);
    t.like(JSON.parse((await machine.request('GET', '/config')).body), { epoch: 1 });
    t.like(JSON.parse((await first.request('GET', '/config')).body), { actors, epoch, leavers });
    t.like(await machine.request('POST', '/counter/a', '1'), { status: 503 });
  });

for (const [kind, backup] of KINDS)
  test(`two wiped nodes of ${kind} and a startup script stop when the survivor returns`, async (t) => {
    const { cluster, fresh, old } = await afterDisaster(t, 3, backup);
    for (const node of fresh) await node.request('POST', '/config', cluster.config);
    await expectServing(t, fresh, 0);
    await Promise.all(old.map((node) => node.start()));
    for (const node of fresh) {
      await says(node, '/readyz', /has lost its store.*no longer participates/);
      t.like(await node.request('POST', '/counter/a', '1'), { status: 503 });
    }
  });
