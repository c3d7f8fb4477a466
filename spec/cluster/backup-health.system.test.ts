/** What real nodes store and report when their backup location fails them, or when they stop. */
import { execFileSync, spawnSync } from 'node:child_process';
import { readdir, rename, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import test, { type ExecutionContext } from 'ava';
import { DirectoryArchive } from '../../src/service/backup/archive/directory.ts';
import {
  eventually,
  type NodeProcess,
  ProcessCluster,
  toleratePauses,
} from '../../testbed/cluster/processes.ts';
import { quorate } from '../../testbed/cluster/quorate.ts';
import { mounting } from '../consensus/store/disk.ts';
import { temporaryDirectory } from '../consensus/store/temporary.ts';
import { needing } from '../needs.ts';
import { restoredFrom } from '../service/backup/backed-up.ts';

toleratePauses();

async function start(t: ExecutionContext, size: number, location: string, interval = '200ms') {
  const cluster = await ProcessCluster.start(size, ['--backup', location, '--backup-interval', interval]);
  t.teardown(() => cluster.dispose());
  for (const node of cluster.nodes) await until(node, ({ time }) => time !== null);
  return { cluster, node: cluster.nodes[0] as NodeProcess };
}

type Health = Record<'time' | 'error' | 'lost', string | null>;

function until(node: NodeProcess, isMet: (health: Health) => boolean): Promise<Health> {
  return eventually(`${isMet}`, async () => {
    const response = await fetch(`${node.url}/status`, { headers: { accept: 'application/json' } });
    const { backup } = JSON.parse(await response.text());
    return isMet(backup) ? backup : null;
  });
}

const statusOf = async ({ node }: NodeProcess) => (await quorate('status', '--node', node)).output;

for (const stopping of ['at once', 'one after another']) {
  test(`nodes that get SIGTERM ${stopping} leave a backup with every acknowledged write`, async (t) => {
    const location = await temporaryDirectory(t);
    const { cluster, node } = await start(t, 3, location, '5m');
    t.like(await node.request('POST', '/counter/last', '5000'), { status: 200 });
    const acknowledged: string[] = [];
    const write = async (to: NodeProcess) => {
      for (let turn = 0; ; turn += 1) {
        const name = `${to.id}-${turn}`;
        const response = await to.request('POST', `/counter/${name}`, '1').catch(() => null);
        if (response === null) return;
        if (response.status === 200) acknowledged.push(name);
      }
    };
    if (stopping === 'at once') {
      const clients = cluster.nodes.map(write);
      await eventually('the clients write', async () => acknowledged.length > 30 || null);
      t.deepEqual(await Promise.all(cluster.nodes.map((one) => one.stop('SIGTERM'))), [0, 0, 0]);
      await Promise.all(clients);
    } else for (const one of cluster.nodes) t.is(await one.stop('SIGTERM'), 0);
    const restored = await restoredFrom(new DirectoryArchive(location));
    t.is(restored?.get('last'), 5_000, cluster.logs);
    t.deepEqual(
      acknowledged.filter((name) => !restored?.has(name)),
      [],
      cluster.logs,
    );
    const stored = cluster.nodes.map(({ log }) => log.includes('"last backup stored"'));
    t.deepEqual(stored, [true, true, stopping === 'at once'], cluster.logs);
  });
}

needing(mounting('tmpfs'), test)(
  'a node stores nothing on the empty mount point of its volume, even after a restart',
  async (t) => {
    const [volume, mountPoint] = [await temporaryDirectory(t), await temporaryDirectory(t)];
    execFileSync('mount', ['-t', 'tmpfs', 'none', volume]);
    t.teardown(() => void spawnSync('umount', ['--lazy', mountPoint, volume]));
    const mount = () => execFileSync('mount', ['--bind', volume, mountPoint]);
    mount();
    const { node } = await start(t, 1, join(mountPoint, 'quorate'));
    await eventually('no file is open', async () => spawnSync('umount', [mountPoint]).status === 0 || null);
    const isUnmounted = ({ error }: Health) => /is not mounted.*Mount it again/.test(error ?? '');
    await until(node, isUnmounted);
    await node.stop('SIGTERM');
    await node.start();
    t.not((await until(node, isUnmounted)).time, null);
    t.deepEqual(await readdir(mountPoint), []);
    mount();
    t.like(await until(node, ({ error }) => error === null), { lost: null });
  },
);

needing(mounting('tmpfs'), test)(
  'a volume that is unmounted after a write does not look like lost backups',
  async (t) => {
    const mountPoint = await temporaryDirectory(t);
    execFileSync('mount', ['-t', 'tmpfs', 'none', mountPoint]);
    const archive = new DirectoryArchive(join(mountPoint, 'quorate'));
    t.teardown(() => archive.close());
    await archive.prepare().finally(() => execFileSync('umount', [mountPoint]));
    await t.throwsAsync(archive.list('store/'), { name: 'NotMounted' });
  },
);

test('the loss of the whole directory shows in the status, the metrics and the log', async (t) => {
  const parent = await temporaryDirectory(t);
  const { node } = await start(t, 1, join(parent, 'backups'));
  await rename(join(parent, 'backups'), join(parent, 'gone'));
  await until(node, ({ lost, error, time }) => lost !== null && error === null && time !== null);
  t.regex(await statusOf(node), /backups of node 1 were lost.*Backups: the latest is/s);
  t.regex(
    (await node.request('GET', '/metrics')).body,
    /^quorate_backup_failing 0$.*^quorate_backup_lost 1$/ms,
  );
  t.regex(node.log, /"backups lost"/);
});

test('a node that restarts while its directory is unusable knows its latest backup', async (t) => {
  const parent = await temporaryDirectory(t);
  const location = join(parent, 'backups');
  const { node } = await start(t, 1, location);
  await node.stop('SIGTERM');
  // Permissions wouldn't stop root.
  await rename(location, join(parent, 'away'));
  await writeFile(location, '');
  await node.start();
  await until(node, ({ error }) => error !== null);
  t.regex(await statusOf(node), /Backups are failing.*ENOTDIR.*Backups: the latest is \d+ (s|min) old/s);
});

test('a restore names the node that the backup could not reach', async (t) => {
  const location = await temporaryDirectory(t);
  const { cluster, node } = await start(t, 3, location);
  const absent = cluster.nodes[2] as NodeProcess;
  await absent.stop('SIGKILL');
  t.like(await node.request('POST', '/counter/n', '1'), { status: 200 });
  const since = Date.now();
  await until(node, ({ time }) => Date.parse(time ?? '') > since);
  await cluster.dispose();
  const empty = await ProcessCluster.spawn(1);
  t.teardown(() => empty.dispose());
  const { code, errors } = await quorate('restore', location, '--members', empty.nodes[0]?.node ?? '');
  t.is(code, 0, errors);
  t.true(errors.includes(`Warning: ${absent.node} could not be reached for the backup`), errors);
});
