/** Three real nodes, and the ways in which one of them can be bad. */
import { rename, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { leaderAmong } from '../cluster/metrics.ts';
import { eventually, NodeProcess, ProcessCluster } from '../cluster/processes.ts';
import type { Injected } from './inject.ts';
import type { Scope } from './proxies.ts';

export async function startCluster(
  scope: Scope,
  flags?: (port: number) => string[],
): Promise<ProcessCluster> {
  const { nodeFlags } = NodeProcess;
  NodeProcess.nodeFlags = [...nodeFlags, '--import', import.meta.resolve('./inject.ts')];
  scope.teardown(async () => {
    NodeProcess.nodeFlags = nodeFlags;
  });
  const cluster = await ProcessCluster.start(3, flags);
  scope.teardown(() => cluster.dispose());
  return cluster;
}

export type Role = 'the leader' | 'a follower';

/** Waits for a healthy cluster, and picks a node. It comes first in `addresses`, because a gateway may prefer that one. */
export async function pickVictim({ nodes }: ProcessCluster, role: Role) {
  for (const node of nodes)
    await eventually(`node ${node.id} reaches all peers`, async () => {
      const { status, body } = await node.request('GET', '/readyz');
      return status === 200 && body.includes('3 of 3') ? true : null;
    });
  const leader = (await leaderAmong(nodes.map(({ url }) => url))) ?? 0;
  const victim = nodes[(leader + (role === 'the leader' ? 0 : 1)) % nodes.length] as NodeProcess;
  return { victim, addresses: [...new Set([victim, ...nodes])].map(({ node }) => node) };
}

export interface Fault {
  readonly name: string;
  /** Whether it starts by killing the node. A gateway that noticed this would avoid the node before it is in its state. */
  readonly restarts?: true;
  /** Resolves once the node is in this state. */
  inject(cluster: ProcessCluster, victim: NodeProcess): Promise<void>;
  heal(cluster: ProcessCluster, victim: NodeProcess): Promise<void>;
}

async function announce(cluster: ProcessCluster, injected: Injected): Promise<void> {
  const file = join(cluster.directory, 'fault.json');
  await writeFile(`${file}.new`, JSON.stringify(injected));
  await rename(`${file}.new`, file);
  for (const { pid } of cluster.nodes) process.kill(pid, 'SIGUSR2');
}

async function untilError(
  node: NodeProcess,
  method: 'GET' | 'POST',
  path: string,
  reason: RegExp,
): Promise<void> {
  await eventually(`node ${node.id} responds with ${reason}`, async () => {
    const { status, headers, body } = await node.request(method, path, method === 'POST' ? '1' : undefined);
    return status === 503 && reason.test(`${headers.get('quorate-error')} ${body}`) ? true : null;
  });
}

/** Makes exactly these nodes reject every operation as overloaded. */
export async function overload(cluster: ProcessCluster, victims: readonly NodeProcess[]): Promise<void> {
  await announce(cluster, { overloaded: victims.map(({ node }) => node) });
  for (const node of cluster.nodes)
    await eventually(`node ${node.id} has noticed`, async () => {
      const { status, headers } = await node.request('POST', '/counter/probe', '1');
      return (victims.includes(node) ? headers.has('quorate-overloaded') : status === 200) || null;
    });
  if (victims.length !== 1) return;
  await eventually('the node has forgotten that others were overloaded', async () => {
    const options = { method: 'HEAD', headers: { 'Quorate-Limit': 'limit=1/1s' } };
    const { headers } = await fetch(`${victims[0]?.url}/gateway/probe`, options);
    return !headers.has('x-envoy-ratelimited') || null;
  });
}

async function restartEmpty(cluster: ProcessCluster, victim: NodeProcess): Promise<void> {
  await victim.stop('SIGKILL');
  await rename(cluster.home(victim), `${cluster.home(victim)}.saved`);
  await victim.start();
}

/** This is safe, because the empty node has never voted. */
async function restoreData(cluster: ProcessCluster, victim: NodeProcess): Promise<void> {
  await victim.stop('SIGKILL');
  await cluster.lose(victim);
  await rename(`${cluster.home(victim)}.saved`, cluster.home(victim));
  await victim.start();
}

export const FAULTS: readonly Fault[] = [
  {
    name: 'killed',
    inject: async (_, victim) => void (await victim.stop('SIGKILL')),
    heal: (_, victim) => victim.start(),
  },
  {
    name: 'frozen',
    inject: async (_, victim) => victim.signal('SIGSTOP'),
    heal: async (_, victim) => victim.signal('SIGCONT'),
  },
  {
    name: 'cut off',
    async inject(cluster, victim) {
      await announce(cluster, { cutOff: victim.node });
      await untilError(victim, 'GET', '/readyz', /not-ready/);
    },
    heal: (cluster) => announce(cluster, {}),
  },
  {
    name: 'overloaded',
    inject: (cluster, victim) => overload(cluster, [victim]),
    heal: (cluster) => announce(cluster, {}),
  },
  {
    name: 'unconfigured',
    restarts: true,
    async inject(cluster, victim) {
      // Otherwise its peers would reject the node for having lost its data.
      await announce(cluster, { cutOff: victim.node });
      await restartEmpty(cluster, victim);
      await untilError(victim, 'GET', '/readyz', /not-configured/);
    },
    heal: (cluster, victim) => restoreData(cluster, victim).then(() => announce(cluster, {})),
  },
  {
    name: 'emptied',
    restarts: true,
    async inject(cluster, victim) {
      await restartEmpty(cluster, victim);
      await untilError(victim, 'GET', '/readyz', /node-rejected/);
    },
    heal: restoreData,
  },
];
