import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { readFile } from 'node:fs/promises';
import test from 'ava';
import { eventually } from '../../testbed/cluster/processes.ts';
import { usageOf } from './instance.ts';

test('a process that has exited has no resource usage, even before it is reaped', async (t) => {
  // The shell becomes `cat`, which never reaps its child.
  const parent = spawn('sh', ['-c', 'tail -f /dev/null & echo $!; exec cat']);
  t.teardown(() => parent.kill());
  const pid = Number(await once(parent.stdout, 'data'));
  const reports = (path: string, wanted: RegExp) =>
    eventually(`${path} matches ${wanted}`, async () => wanted.test(await readFile(path, 'utf8')) || null);
  await reports(`/proc/${parent.pid}/comm`, /^cat/);
  process.kill(pid, 'SIGKILL');
  await reports(`/proc/${pid}/status`, /zombie/);
  t.is(await usageOf(pid), null);
  t.true(((await usageOf(process.pid))?.rssBytes ?? 0) > 0);
});
