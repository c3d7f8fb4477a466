import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { availableParallelism, tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import test, { type ExecutionContext } from 'ava';
import { availableCores } from '../../../src/base/runtime/cores.ts';
import { v8Flags } from '../../../src/base/runtime/node-command.ts';

/** The cores in a file system that has these cgroup memberships, and a quota in microseconds at `path`. */
function coresWith(t: ExecutionContext, memberships: string, path: string, quota: number): number {
  const root = mkdtempSync(join(tmpdir(), 'cores-'));
  t.teardown(() => rmSync(root, { recursive: true }));
  for (const [name, text] of Object.entries({
    'proc/self/cgroup': memberships,
    [`sys/fs/cgroup/cpu${path}/cpu.cfs_quota_us`]: quota,
    [`sys/fs/cgroup/cpu${path}/cpu.cfs_period_us`]: 100_000,
  })) {
    mkdirSync(dirname(join(root, name)), { recursive: true });
    writeFileSync(join(root, name), `${text}\n`);
  }
  return availableCores(root);
}

test("the quota of cgroup v1 counts, although Node.js 26.15's availableParallelism (libuv 1.52.1) misses it", (t) => {
  t.is(coresWith(t, '3:cpuset:/other\n2:cpu,cpuacct:/a/b', '/a/b', 50_000), 0.5);
  t.is(coresWith(t, '2:cpuacct:/other\n1:cpu:/a', '/a', 45_000), 0.45);
  t.is(coresWith(t, '2:cpuacct,cpu:/docker/abc', '', 25_000), 0.25);
});

test('without such a quota, Node.js counts the cores', (t) => {
  t.is(coresWith(t, '1:cpu:/', '', -1), availableParallelism());
  t.is(coresWith(t, '0::/a', '', 50_000), availableParallelism());
  t.is(availableCores('/nonexistent'), availableParallelism());
});

test('only a node with less than two cores gives up parallel garbage collection', (t) => {
  const isSerial = (cores: number) => v8Flags(cores).includes('--optimize-gc-for-battery');
  t.deepEqual([0.5, 1, 1.5, 2, 64].map(isSerial), [true, true, true, false, false]);
});
