/** Faults that stay in place. */
import type { SeededRandom } from '../../../../testbed/random.ts';
import { describeValue } from '../../journal.ts';
import { INTACT, type Machine, type MeshCluster, type Wire } from './mesh-cluster.ts';

export const CUT = { maxBytes: 0 };

/** Injects faults, and remembers enough to tell which nodes must keep serving. */
export class Damage {
  readonly cluster: MeshCluster;
  readonly random: SeededRandom;
  /** The nodes in random order, except that the leader usually comes first. */
  readonly nodes: readonly [Machine, Machine, ...Machine[]];
  /** The round trip of an intact link, in milliseconds. */
  roundTrip = 2 * INTACT.latency;
  readonly #sick = new Set<Machine>();
  readonly #broken = new Set<Wire>();

  constructor(cluster: MeshCluster, random: SeededRandom) {
    this.cluster = cluster;
    this.random = random;
    const first = random.chance(0.7) ? cluster.leader : null;
    const keyed = cluster.machines.map((node) => ({ node, key: node === first ? -1 : random.next() }));
    this.nodes = keyed.sort((a, b) => a.key - b.key).map(({ node }) => node) as [Machine, Machine];
  }

  /** The nodes without a fault that have intact links to a majority of such nodes. */
  get healthy(): Machine[] {
    const well = this.nodes.filter((node) => !this.#sick.has(node));
    const reach = (a: Machine) => well.filter((b) => !this.#broken.has(this.cluster.wire(a, b))).length;
    return well.filter((node) => 2 * reach(node) > this.nodes.length);
  }

  link(from: Machine, to: Machine, change: Partial<Wire>, isOneWay = this.random.chance(0.4)): void {
    this.cluster.world.journal?.note(
      `> ${from.node} ${isOneWay ? '>' : '<>'} ${to.node}: ${describeValue(change)}`,
    );
    this.#broken.add(this.cluster.wire(from, to)).add(this.cluster.wire(to, from));
    if (isOneWay) Object.assign(this.cluster.wire(from, to), change);
    else this.cluster.shape(from, to, change);
  }

  /** `isCut` gets two positions in `nodes`, in ascending order. */
  cut(isCut: (a: number, b: number) => boolean): void {
    for (const [a, one] of this.nodes.entries())
      for (const [b, other] of this.nodes.entries()) {
        if (a >= b || !isCut(a, b)) continue;
        if (this.random.chance(0.5)) this.link(one, other, CUT);
        else this.link(other, one, CUT);
      }
  }

  minority(afflict: (node: Machine) => void): void {
    for (const node of this.nodes.slice(0, 1 + this.random.below((this.nodes.length - 1) >> 1))) {
      this.#sick.add(node);
      afflict(node);
    }
  }

  /** Changes what each node of a minority sends, receives, or both. */
  interfaces(change: Partial<Wire>): void {
    this.minority((node) => {
      const way = this.random.pick(['out', 'out', 'in', 'both']);
      for (const peer of this.nodes.filter((other) => other !== node))
        if (way === 'in') this.link(peer, node, change, true);
        else this.link(node, peer, change, way === 'out');
    });
  }
}

/** Runs the process for `runs` milliseconds, then stops it for `stops`, and so on while `isOn`. */
export function starve(
  cluster: MeshCluster,
  { host }: Machine,
  runs: number,
  stops: number,
  isOn = () => true,
): void {
  cluster.every(
    () => (host.isPaused ? stops : runs),
    () => host.pause(!host.isPaused && isOn()),
  );
}

/** The load of a simulation is light, so links must be very narrow to fall behind. */
const narrow = ({ random }: Damage) => ({ bytesPerMs: random.between(0.1, 0.6) });
const distant = ({ random }: Damage) => ({ latency: random.between(100, 280) });

/** The first three are the scenarios of Ng, Haridi and Carbone, Omni-Paxos, EuroSys 2023, section 2. */
export const FAULTS = {
  'quorum loss': (damage) => damage.cut((a, b) => a !== 1 && b !== 1),
  'constrained election': (damage) => {
    const { cluster, nodes } = damage;
    // The only node that reaches a majority has missed the latest writes.
    for (const node of nodes) cluster.shape(nodes[1], node, CUT);
    cluster.runFor(700);
    for (const node of nodes) cluster.shape(nodes[1], node, INTACT);
    damage.cut((a, b) => a === 0 || (a !== 1 && b !== 1));
  },
  chained: (damage) => damage.cut((a, b) => b - a > Math.ceil((damage.nodes.length >> 1) / 2)),
  bridge: (damage) => damage.cut((a, b) => a < damage.nodes.length >> 1 && b > damage.nodes.length >> 1),
  ring: (damage) => {
    const { length } = damage.nodes;
    damage.cut((a, b) => Math.min(b - a, length - (b - a)) > Math.ceil((length >> 1) / 2));
  },
  'random cuts': (damage) => damage.cut(() => damage.random.chance(0.4)),
  'cuts and a restart': (damage) => {
    const { cluster, random, nodes } = damage;
    damage.cut((a, b) => b === 1 || (a > 0 && random.chance(0.2)));
    cluster.runFor(random.between(0, 1_500));
    const node = random.pick(nodes);
    node.crash();
    cluster.runFor(random.between(0, 300));
    node.start();
  },
  'flapping link': (damage) => {
    const { cluster, random, nodes } = damage;
    damage.link(nodes[0], nodes[1], CUT, false);
    cluster.every(
      () => random.between(600, 1_200),
      () => cluster.shape(nodes[0], nodes[1], cluster.wire(nodes[0], nodes[1]).maxBytes > 0 ? CUT : INTACT),
    );
  },
  'narrow link': (damage) => damage.link(damage.nodes[0], damage.nodes[1], narrow(damage)),
  'distant link': (damage) => damage.link(damage.nodes[0], damage.nodes[1], distant(damage)),
  throttled: (damage) => damage.interfaces(narrow(damage)),
  distant: (damage) => damage.interfaces(distant(damage)),
  'small packets only': (damage) => damage.interfaces({ maxBytes: 1_400 }),
  starved: (damage) =>
    damage.minority((node) => starve(damage.cluster, node, 30, damage.random.between(200, 900))),
  'slow disk': (damage) =>
    damage.minority(({ host }) => {
      host.diskSlowness = damage.random.between(250, 1_000);
    }),
  'all equally slow': (damage) => {
    const latency = damage.random.between(25, 50);
    damage.roundTrip = 3 * latency;
    for (const [a, b] of damage.cluster.pairs)
      damage.cluster.shape(a, b, { latency: latency * damage.random.between(0.7, 1.5) });
  },
} satisfies Record<string, (damage: Damage) => void>;

export type FaultName = keyof typeof FAULTS;
