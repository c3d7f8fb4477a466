/** The files in deploy, and how deploy/check.sh starts. The checks themselves need root and many tools, and are run by hand. */
import { execFileSync, spawnSync } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync, symlinkSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test from 'ava';
import { parse, parseAllDocuments } from 'yaml';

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
  [['upgrade'], 'etcd kube-apiserver kube-controller-manager kubectl git'],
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

const read = (file: string) => readFileSync(join(import.meta.dirname, '../deploy', file), 'utf8');
const manifest = parseAllDocuments(read('kubernetes.yaml')).map((document) => document.toJS());
const services = Object.values<{ environment: object }>(
  parse(read('compose.yaml'), { merge: true }).services,
);

test('the nodes of Compose and Kubernetes have tokens and a secret, and none is open', (t) => {
  const { env } = manifest.find(({ kind }) => kind === 'StatefulSet').spec.template.spec.containers[0];
  const pod = env.map(({ name }: { name: string }) => name);
  for (const names of [pod, ...services.map(({ environment }) => Object.keys(environment))])
    t.true(names.includes('QUORATE_TOKENS') && names.includes('QUORATE_SECRET'));
  for (const file of ['Containerfile', 'compose.yaml', 'kubernetes.yaml', 'quorate.service'])
    t.notRegex(read(file), /^[^#\n]*(?:--open|QUORATE_OPEN)/m, file);
});

test("a service mesh treats the peers' port as plain TCP", (t) => {
  const ports = manifest.flatMap(({ kind, spec }) => (kind === 'Service' ? spec.ports : []));
  const names = ports.flatMap(({ name, port }) => (port === 7777 ? [name.split('-')[0]] : []));
  t.deepEqual(names, ['tcp', 'tcp']);
});

test('only one Compose service builds the image', (t) => {
  t.is(services.filter((service) => 'build' in service).length, 1);
});
