import { readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import test from 'ava';
import { eventually, freePorts, NodeProcess } from '../../testbed/cluster/processes.ts';
import { temporaryDirectory } from '../consensus/store/temporary.ts';
import { npm } from '../npm.ts';

for (const signal of ['SIGTERM', 'SIGINT', 'SIGHUP', 'SIGKILL'] as const) {
  test(`${signal} to \`npm run quorate\` shuts the node down gracefully`, async (t) => {
    const args = ['--listen', '127.0.0.1:0', '--data', await temporaryDirectory(t)];
    const running = npm(t, ['run', 'quorate', '--', 'start', '1', ...args]);
    await eventually('the node has started', async () =>
      running.output.includes('"started"') ? true : null,
    );
    running.child.kill(signal);
    await eventually('all processes have exited', async () => (running.ended ? true : null));
    t.regex(running.output, /"stopped"/);
  });
}

test('SIGHUP shuts a node down gracefully, and SIGUSR1 does not open the inspector port', async (t) => {
  const [port = 0] = await freePorts(1);
  const node = new NodeProcess('1', port, await temporaryDirectory(t), []);
  t.teardown(() => node.stop('SIGKILL'));
  await node.start();
  node.signal('SIGUSR1');
  t.is((await node.request('GET', '/livez')).status, 200);
  t.is(await node.stop('SIGHUP'), 0);
  t.regex(node.log, /"stopped"/);
  t.notRegex(node.log, /Debugger/);
});

test('a node notifies systemd of readiness if NOTIFY_SOCKET is set', async (t) => {
  const directory = await temporaryDirectory(t);
  const notified = join(directory, 'notified');
  await writeFile(join(directory, 'systemd-notify'), `#!/bin/sh\necho "$@" > ${notified}`, { mode: 0o755 });
  const [port = 0] = await freePorts(1);
  const node = new NodeProcess('1', port, directory, []);
  t.teardown(() => node.stop('SIGKILL'));
  await node.start(`export NOTIFY_SOCKET=/run/systemd/notify PATH=${directory}:$PATH`);
  const message = await eventually(
    'systemd is notified',
    async () => (await readFile(notified, 'utf8').catch(() => '')) || null,
  );
  t.is(message, '--ready\n');
});
