/** How deploy/check.sh starts. The checks themselves need root and many tools, and are run by hand. */
import { execFileSync, spawnSync } from 'node:child_process';
import { mkdtempSync, rmSync, symlinkSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test from 'ava';

/** A PATH with only what the script needs to start, so that no check can run. */
const bin = mkdtempSync(join(tmpdir(), 'quorate-deploy-'));
test.after.always(() => rmSync(bin, { recursive: true }));
for (const tool of ['bash', 'dirname'])
  symlinkSync(execFileSync('sh', ['-c', `command -v ${tool}`], { encoding: 'utf8' }).trim(), join(bin, tool));

function check(...args: string[]) {
  const script = join(import.meta.dirname, '../deploy/check.sh');
  return spawnSync(script, args, { env: { PATH: bin }, encoding: 'utf8' });
}

for (const [args, tools] of [
  [[], 'podman buildah busybox docker-compose'],
  [['compose'], 'docker-compose busybox grpcurl weed'],
  [['kubernetes'], 'etcd kube-apiserver kube-controller-manager kube-scheduler kubectl grpcurl weed'],
  [['prometheus'], 'prometheus promtool'],
  [['production'], 'prometheus promtool weed'],
  [['container', 'docker'], 'docker'],
] as const)
  test(`${['check.sh', ...args].join(' ')} fails if its tools are missing, and names them all`, (t) => {
    t.like(check(...args), { status: 1, stderr: `cannot run this check without: ${tools}\n` });
  });

test('check.sh rejects arguments that it would not check', (t) => {
  // The script must not mistake a command or one of its own functions for a check.
  for (const args of [['true'], ['image'], ['services'], [''], ['compose', 'prometheus'], ['container']]) {
    const { status, stderr } = check(...args);
    t.is(status, 2, args.join(' '));
    t.regex(stderr, /^usage: /);
  }
});
