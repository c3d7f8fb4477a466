/** The faults that a soak injects, one at a time. Each leaves all nodes healthy again. */
import { rm } from 'node:fs/promises';
import { setTimeout as pause } from 'node:timers/promises';
import { type Certificates, operate } from '../../testbed/cluster/certificates.ts';
import { eventually, type NodeProcess, type ProcessCluster } from '../../testbed/cluster/processes.ts';
import type { Plans } from './plans.ts';

/** How long each fault lasts, in milliseconds. */
const FOR_MS = 5_000;

export interface Stage {
  readonly cluster: ProcessCluster;
  readonly certificates: Certificates;
  readonly plans: Plans;
  /** The nodes that clients may use. A fault can remove one temporarily. */
  readonly serving: Set<NodeProcess>;
  /** The node that is never restarted, so that leaks become visible there. */
  readonly survivor: NodeProcess;
  /** One of the other nodes, in rotation. */
  readonly victim: NodeProcess;
}

export interface Fault {
  readonly name: string;
  inject(stage: Stage): Promise<void>;
}

const killed: Fault = {
  name: 'kill -9',
  async inject({ victim }) {
    await victim.stop('SIGKILL');
    await pause(FOR_MS);
    await victim.start();
  },
};

const stopped = (name: string, which: (stage: Stage) => NodeProcess): Fault => ({
  name,
  async inject(stage) {
    const node = which(stage);
    node.signal('SIGSTOP');
    await pause(FOR_MS);
    node.signal('SIGCONT');
  },
});

const lost: Fault = {
  name: 'a lost disk',
  async inject(stage) {
    const { cluster, serving, victim } = stage;
    // Increments that got a 202 here would be lost with the disk, so drain the node first.
    serving.delete(victim);
    await pause(FOR_MS);
    await eventually(`node ${victim.id} has no pending increments`, async () => {
      const { body } = await victim.request('GET', '/metrics');
      return /^quorate_pending_counters 0$/m.test(body) ? true : null;
    });
    await victim.stop('SIGKILL');
    await cluster.lose(victim);
    await victim.start();
    await members(stage, 'replace', victim.node, victim.node);
    await members(stage, 'forget', victim.node);
    await victim.ready();
    serving.add(victim);
  },
};

const changed: Fault = {
  name: 'a node added and removed',
  async inject(stage) {
    const { cluster, serving } = stage;
    const [added] = await cluster.add(1);
    if (added === undefined) throw new RangeError('no node was added');
    await members(stage, 'add', added.node);
    serving.add(added);
    await pause(FOR_MS);
    serving.delete(added);
    await members(stage, 'remove', added.node);
    const code = await added.exited();
    if (code !== 0) throw new Error(`the removed node exited with code ${code}\n${added.log}`);
    await rm(cluster.home(added), { recursive: true });
    cluster.nodes.splice(cluster.nodes.indexOf(added), 1);
  },
};

export const faults: readonly Fault[] = [
  killed,
  { name: 'policies reloaded', inject: ({ cluster, plans }) => plans.reload(cluster.nodes) },
  stopped('SIGSTOP', ({ victim }) => victim),
  lost,
  changed,
  { name: 'certificates renewed', inject: ({ cluster, certificates }) => certificates.renew(cluster.nodes) },
  stopped('SIGSTOP of the oldest process', ({ survivor }) => survivor),
];

function members({ survivor, certificates }: Stage, ...args: readonly string[]): Promise<void> {
  return operate('members', ...args, '--node', survivor.node, '--tls-ca', certificates.ca);
}
