/** A machine has only one version of cgroups, so these tests use directories that look like each. */
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import test, { type ExecutionContext } from 'ava';
import { Cgroup, NoCgroups } from '../../bench/tail/cgroups.ts';

const LIMITS = { cpus: 0.5, memory: 256 };

/** Creates the files in a new directory, whose path replaces each `~`. It also stands for /proc/self. */
function machine(t: ExecutionContext, files: Record<string, string>) {
  const root = mkdtempSync(join(tmpdir(), 'quorate-spec-cgroups-'));
  t.teardown(() => rmSync(root, { recursive: true }));
  for (const [file, text] of Object.entries(files)) {
    mkdirSync(dirname(join(root, file)), { recursive: true });
    writeFileSync(join(root, file), `${text.replaceAll('~', root)}\n`);
  }
  return { root, read: (file: string) => readFileSync(join(root, file), 'utf8') };
}

const V2 = { cgroup: '0::/user/session', mountinfo: '30 1 0:26 / ~/v2 rw shared:9 - cgroup2 cgroup2 rw' };

test("with v1, each limit goes beneath this process's cgroup, even if a container mounts only that", (t) => {
  const { root, read } = machine(t, {
    cgroup: '5:cpuset:/\n4:memory:/docker/a\n2:cpu,cpuacct:/jobs\n0::/',
    mountinfo: [
      V2.mountinfo,
      '31 1 0:27 / ~/cpuset rw - cgroup cgroup rw,cpuset',
      '32 1 0:28 / ~/cpu rw - cgroup cgroup rw,cpu,cpuacct',
      '33 1 0:29 /docker/a ~/memory rw - cgroup cgroup rw,memory',
    ].join('\n'),
  });
  new Cgroup().create('node', LIMITS, root);
  t.is(read('cpu/jobs/node/cpu.cfs_quota_us'), '50000');
  t.is(read('memory/node/memory.limit_in_bytes'), '268435456');
});

test('with v2, both limits go in one cgroup, beneath the nearest that enables both controllers', (t) => {
  const { root, read } = machine(t, {
    ...V2,
    'v2/cgroup.subtree_control': 'cpuset cpu memory',
    'v2/user/cgroup.subtree_control': 'cpuset memory',
    'v2/user/session/cgroup.subtree_control': '',
  });
  const cgroup = new Cgroup();
  cgroup.create('node', LIMITS, root);
  t.is(read('v2/node/cpu.max'), '50000 100000');
  t.is(read('v2/node/memory.max'), '268435456');
  t.is(cgroup.enter, `true && echo $$ > '${root}/v2/node/cgroup.procs'`);
  writeFileSync(join(root, 'v2/node/memory.events'), 'oom 3\noom_kill 1\noom_group_kill 0\n');
  t.is(cgroup.kills, 1);
});

test('a limit that cannot be applied is an error that names the remedy', (t) => {
  const { root } = machine(t, { ...V2, cgroup: '0::/', 'v2/cgroup.subtree_control': '' });
  t.throws(() => new Cgroup().create('node', LIMITS, root), { instanceOf: NoCgroups, message: /as root/ });
});
