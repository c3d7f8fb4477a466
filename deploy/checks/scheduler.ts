/** Where the real scheduler puts the pods of kubernetes.yaml. The machines are only API objects. See deploy/check.sh. */
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { eventually } from '../../testbed/cluster/processes.ts';
import { api, kubectl, type Pod, startControlPlane } from './kubelet.ts';
import { root } from './runtime.ts';

const directory = process.argv[2] ?? assert.fail('usage: scheduler.ts WORK_DIRECTORY');
const MANIFEST = readFileSync(join(root, 'deploy/kubernetes.yaml'), 'utf8');
const NINE = ['a1', 'a2', 'a3', 'b1', 'b2', 'b3', 'c1', 'c2', 'c3'];
/** The scheduler breaks ties at random. */
const INSTALLS = 20;
let replicas = 3;

function file(name: string, content: string): string {
  writeFileSync(join(directory, name), content);
  return join(directory, name);
}

/** A name's letter is its zone, and a machine without one has no zone label. The scheduler prefers a `roomy` one. */
async function useMachines(names: readonly string[], roomy: readonly string[] = []): Promise<void> {
  await kubectl('delete', 'nodes', '--all', '--wait=false');
  const items = names.map((name) => {
    const labels = { 'kubernetes.io/hostname': name, 'topology.kubernetes.io/zone': /^\D/.exec(name)?.[0] };
    const size = roomy.includes(name) ? { cpu: 64, memory: '64Gi' } : { cpu: 2, memory: '2Gi' };
    const status = { allocatable: { ...size, pods: 110 } };
    return { apiVersion: 'v1', kind: 'Node', metadata: { name, labels }, status };
  });
  await kubectl(
    'create',
    '--filename',
    file('nodes', JSON.stringify({ apiVersion: 'v1', kind: 'List', items })),
  );
}

/** The machines of the pods, once the scheduler has tried to place them all. It omits pending pods. */
function placement(): Promise<string[]> {
  return eventually('the scheduler has seen every pod', async () => {
    const { items } = await api<{ items: Pod[] }>('GET', 'pods?labelSelector=app.kubernetes.io/name');
    const isSettled =
      items.length === replicas && items.every(({ status }) => status.conditions !== undefined);
    return isSettled ? items.flatMap(({ spec }) => spec.nodeName ?? []) : null;
  });
}

/** Deletes the pods, which the StatefulSet then creates again. */
async function reschedule(selector = 'labelSelector=app.kubernetes.io/name'): Promise<string[]> {
  await api('DELETE', `pods?gracePeriodSeconds=0&${selector}`);
  return placement();
}

/** Installs the manifest from scratch. */
async function install(count: number, manifest = MANIFEST): Promise<string[]> {
  await kubectl('delete', 'statefulset/quorate', '--ignore-not-found', '--wait=false');
  await api('DELETE', 'pods?gracePeriodSeconds=0');
  replicas = count;
  const edited = manifest.replace(/replicas: \d+/, `replicas: ${count}`);
  await kubectl('apply', '--validate=strict', '--filename', file('kubernetes.yaml', edited));
  return placement();
}

/** Checks the number of pods in each place, such as [2, 2, 1]. */
function assertSpread(places: readonly string[], expected: readonly number[]): void {
  const counts = [...Map.groupBy(places, (place) => place).values()].map(({ length }) => length);
  assert.deepEqual(counts.sort().reverse(), expected, `the pods are in ${places.join(', ')}`);
}

const zonesOf = (machines: readonly string[]) => machines.map((name) => name.charAt(0));

/** Drains each machine and brings it back, as an upgrade does. Returns the placement after each one. */
async function drainInTurn(machines: readonly string[], isReplaced = false): Promise<string[][]> {
  const placements: string[][] = [];
  for (const name of machines) {
    await kubectl('cordon', name);
    await reschedule(`fieldSelector=spec.nodeName=${name}`);
    if (isReplaced) {
      const cordoned = file('node', await kubectl('get', 'node', name, '--output=json'));
      await kubectl('delete', 'node', name, '--wait=false');
      await reschedule('fieldSelector=spec.nodeName=');
      await kubectl('create', '--filename', cordoned);
    }
    await kubectl('uncordon', name);
    const placed = await eventually('every pod has a machine', async () => {
      const found = await placement();
      return found.length === replicas ? found : null;
    });
    placements.push(placed);
  }
  return placements;
}

await startControlPlane(directory);
// Nothing provisions volumes here. Without these plugins, a volume follows its pod anywhere, which is the harder case.
const disabled = ['VolumeBinding', 'VolumeZone', 'NodeVolumeLimits'].map((name) => ({ name }));
const configuration = {
  apiVersion: 'kubescheduler.config.k8s.io/v1',
  kind: 'KubeSchedulerConfiguration',
  clientConnection: { kubeconfig: process.env.KUBECONFIG },
  leaderElection: { leaderElect: false },
  profiles: [{ plugins: { multiPoint: { disabled } } }],
};
const options = ['--secure-port=0', '--config', file('scheduler', JSON.stringify(configuration))];
spawn('kube-scheduler', options, { stdio: 'ignore' });

console.log('Each pod gets its own zone, at installation and while the machines are drained');
await useMachines(NINE);
await install(3);
for (let count = 0; count < INSTALLS; count += 1) assertSpread(zonesOf(await reschedule()), [1, 1, 1]);
for (const machines of await drainInTurn(NINE)) assertSpread(zonesOf(machines), [1, 1, 1]);

console.log('No zone gets a majority of five pods, even if its machines have far more room');
await useMachines(NINE, ['a1', 'a2', 'a3']);
await install(5);
for (let count = 0; count < INSTALLS; count += 1) assertSpread(zonesOf(await reschedule()), [2, 2, 1]);

for (const [title, three] of [
  ['in three zones', ['a1', 'b1', 'c1']],
  ['in one zone', ['a1', 'a2', 'a3']],
  ['without zones', ['1', '2', '3']],
  ['of which one has a zone', ['a1', '2', '3']],
] as const) {
  console.log(`No machine gets a majority, with three machines ${title} that are drained or replaced`);
  await useMachines(three, three.slice(0, 1));
  assertSpread(await install(5), [2, 2, 1]);
  assertSpread(await install(3), [1, 1, 1]);
  for (const isReplaced of [false, true])
    for (const machines of await drainInTurn(three, isReplaced)) assertSpread(machines, [1, 1, 1]);
}

console.log('With DoNotSchedule for zones, a pod waits for the only machine of its zone');
await useMachines(['a1', 'a2', 'b1', 'c1']);
await install(3, MANIFEST.replace('whenUnsatisfiable: ScheduleAnyway', 'whenUnsatisfiable: DoNotSchedule'));
for (const machines of await drainInTurn(['b1', 'c1'])) assertSpread(zonesOf(machines), [1, 1, 1]);

console.log('A single machine runs all pods only without minDomains');
await useMachines(['1']);
assertSpread(await install(3), [1]);
assertSpread(await install(3, MANIFEST.replace(/^ *minDomains: .*$/m, '')), [3]);

console.log('passed');
process.exit(0);
