/** In a container, the command is PID 1, which the kernel spares the default action of a signal (pid_namespaces(7)). */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { readFile } from 'node:fs/promises';
import { type AddressInfo, createServer } from 'node:net';
import { join } from 'node:path';
import test from 'ava';
import { LAUNCHER } from '../../../testbed/built.ts';
import { eventually, ProcessCluster } from '../../../testbed/cluster/processes.ts';
import { LONG_AMOUNT, rotateJournal } from '../../cluster/journal.ts';
import { firstLine, start } from '../../consensus/store/programs/child.ts';
import { fullTest } from '../../extent.ts';
import { needing, succeeds } from '../../needs.ts';

const UNSHARE = ['--map-root-user', '--pid', '--fork', '--kill-child'];
const NAMESPACES = { 'PID namespaces': succeeds('unshare', ...UNSHARE, 'true') };
const namespaceTest = needing(NAMESPACES, test);
const slowNamespaceTest = needing(NAMESPACES, fullTest);

/** Sends SIGTERM to the command that `unshare` has forked. */
async function terminateChildOf(pid: number | undefined): Promise<void> {
  process.kill(Number(await readFile(`/proc/${pid}/task/${pid}/children`, 'utf8')), 'SIGTERM');
}

namespaceTest('as PID 1, a command that has no handler for SIGTERM yet still exits', async (t) => {
  const silent = createServer((socket) => socket.resume().on('error', () => {})).listen(0, '127.0.0.1');
  await once(silent, 'listening');
  const node = `127.0.0.1:${(silent.address() as AddressInfo).port}`;
  const child = spawn('unshare', [...UNSHARE, process.execPath, LAUNCHER, 'get', 'a', '--node', node], {
    stdio: 'ignore',
  });
  t.teardown(() => {
    child.kill('SIGKILL');
    silent.close();
  });
  await once(silent, 'connection');
  const exit = once(child, 'exit');
  await terminateChildOf(child.pid);
  t.deepEqual(await exit, [143, null]);
});

slowNamespaceTest('as PID 1, a node whose disk hangs still exits', async (t) => {
  const cluster = await ProcessCluster.start(1);
  t.teardown(() => cluster.dispose());
  const [node] = cluster.nodes;
  if (node === undefined) throw new RangeError('no node');
  await node.stop('SIGTERM');
  await node.start(`set -- unshare ${UNSHARE.join(' ')} "$@"`);
  await node.ready();
  await firstLine(start(t, 'block', join(cluster.home(node), 'quorate.mdb')));
  await rotateJournal(cluster.home(node), (counter) =>
    node.request('POST', `/counter/${counter}`, LONG_AMOUNT),
  );
  await terminateChildOf(node.pid);
  await eventually('the node exits', async () => node.unexpectedExit);
  t.is(await node.exited(), 137);
  t.regex(node.log, /"exiting after a failure".*the disk has not responded.*\n$/);
});
