/** The faults of docs/internals/testing.md, "Partial failures". */
import { setTimeout as pause } from 'node:timers/promises';
import type { Deployment } from '../deployment.ts';
import type { Instance } from '../instance.ts';
import type { Traffic } from './traffic.ts';

/** The cluster just before a fault. */
export interface Scene {
  readonly deployment: Deployment;
  readonly traffic: Traffic;
  readonly leader: Instance;
  /** The export runs at the first of these that stays healthy, so a broken link should affect that one. */
  readonly followers: readonly [Instance, Instance, ...Instance[]];
  /** Aborted when the fault ends. */
  readonly signal: AbortSignal;
}

export interface Fault {
  readonly name: string;
  readonly title: string;
  readonly minNodes?: number;
  /** Whether the faulty node's /readyz must fail. */
  readonly expectsUnready?: true;
  /** Resolves once the fault is in place, with the faulty node, or with null if all nodes count as healthy. */
  inject(scene: Scene): Promise<Instance | null>;
}

export const BASELINE: Fault = {
  name: 'dead',
  title: 'one node dead',
  inject: (scene) => powerOff(scene, scene.followers[0]),
};

export const FAULTS: readonly Fault[] = [
  {
    name: 'bridge',
    title: 'bridge',
    async inject({ deployment, leader, followers }) {
      const hub = Math.floor(followers.length / 2);
      await sever(deployment, followers.slice(0, hub), [leader, ...followers.slice(hub + 1)]);
      return null;
    },
  },
  {
    name: 'ring',
    title: 'ring',
    minNodes: 4,
    async inject({ deployment, leader, followers: [first, second, ...rest] }) {
      const ring = [leader, second, first, ...rest];
      const distant = (at: number) => [...ring, ...ring].slice(at + 2, at + ring.length - 1);
      await Promise.all(ring.map((node, at) => deployment.network.cut(ids(distant(at)), [node.id], 'drop')));
      return null;
    },
  },
  {
    name: 'one-way',
    title: 'one-way cut',
    async inject({ deployment, leader, followers: [follower] }) {
      await deployment.network.cut([leader.id], [follower.id], 'drop');
      return null;
    },
  },
  {
    name: 'star',
    title: 'star (quorum loss)',
    minNodes: 4,
    async inject({ deployment, followers: [, hub] }) {
      const leaves = ids(others(deployment, hub));
      await deployment.network.cut(leaves, leaves, 'drop');
      return null;
    },
  },
  {
    name: 'constrained',
    title: 'constrained election',
    expectsUnready: true,
    async inject({ deployment, leader, followers: [first, hub, ...rest] }) {
      const { network, instances } = deployment;
      await sever(deployment, [hub], others(deployment, hub));
      await pause(2_000);
      await network.cut(ids(instances), ids(instances), 'drop');
      const leaves = ids([first, ...rest]);
      await Promise.all([network.restore([hub.id], leaves), network.restore(leaves, [hub.id])]);
      return leader;
    },
  },
  {
    name: 'throttled',
    title: 'leader sends 128 kbit/s',
    async inject({ deployment, leader }) {
      await deployment.network.throttleEgress(leader.id, 128);
      return leader;
    },
  },
  {
    name: 'starved',
    title: 'leader runs 30 ms in 330',
    async inject({ leader, signal }) {
      void starve(leader, signal);
      return leader;
    },
  },
  {
    name: 'mtu',
    title: 'a node loses large packets',
    expectsUnready: true,
    async inject({ deployment, followers: [follower] }) {
      await deployment.network.limitPacketSize(follower.id, 1_400);
      return follower;
    },
  },
  {
    name: 'slow-dns',
    title: 'DNS takes 1 s',
    async inject({ deployment, leader, followers: [follower] }) {
      deployment.nameServer.delayMs = 1_000;
      await freeze(follower, 1_500);
      await freeze(leader, 1_500);
      return null;
    },
  },
  {
    name: 'dead-dns',
    title: 'DNS ignores a dead node',
    async inject(scene) {
      const { instances, nameServer } = scene.deployment;
      // All other nodes dial the last one, so they all look up its name.
      const [survivor, dead] = instances.slice(-2) as [Instance, Instance];
      nameServer.ignored.add(dead.node);
      await powerOff(scene, dead);
      // Give unanswered lookups time to pile up.
      await pause(3_000);
      await freeze(survivor, 1_500);
      return dead;
    },
  },
];

export async function heal({ network, nameServer, instances }: Deployment): Promise<void> {
  nameServer.heal();
  await Promise.all([network.heal(), network.removeLimits()]);
  for (const node of instances) node.resume();
}

/** To its peers, the node has lost power. Unlike a killed process, it needs no new warm-up for the next fault. */
async function powerOff({ deployment, traffic }: Scene, node: Instance): Promise<Instance> {
  await traffic.avoid(node);
  node.pause();
  await sever(deployment, [node], others(deployment, node));
  return node;
}

async function sever(
  { network }: Deployment,
  left: readonly Instance[],
  right: readonly Instance[],
): Promise<void> {
  await Promise.all([network.cut(ids(left), ids(right), 'drop'), network.cut(ids(right), ids(left), 'drop')]);
}

async function starve(node: Instance, signal: AbortSignal): Promise<void> {
  while (!signal.aborted) {
    await freeze(node, 300);
    await pause(30);
  }
}

async function freeze(node: Instance, ms: number): Promise<void> {
  node.pause();
  await pause(ms);
  node.resume();
}

export function others({ instances }: Deployment, node: Instance | null): Instance[] {
  return instances.filter((other) => other !== node);
}

function ids(nodes: readonly Instance[]): number[] {
  return nodes.map(({ id }) => id);
}
