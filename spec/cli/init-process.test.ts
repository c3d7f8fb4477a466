/** In a container, the command is PID 1, which the kernel spares the default action of a signal (pid_namespaces(7)). */
import { spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { readFile } from 'node:fs/promises';
import { type AddressInfo, createServer } from 'node:net';
import test from 'ava';
import { LAUNCHER } from '../built.ts';

const UNSHARE = ['--map-root-user', '--pid', '--fork', '--kill-child'];
const namespaceTest = spawnSync('unshare', [...UNSHARE, 'true']).status === 0 ? test : test.skip;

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
  process.kill(Number(await readFile(`/proc/${child.pid}/task/${child.pid}/children`, 'utf8')), 'SIGTERM');
  t.deepEqual(await exit, [143, null]);
});
