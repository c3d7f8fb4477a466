import { setTimeout as pause } from 'node:timers/promises';
import { SLOW_LINK_COOLDOWN_MS } from '../../src/consensus/transport/detour.ts';
import type { Cut } from '../../testbed/network/network.ts';
import type { SeededRandom } from '../../testbed/random.ts';
import type { Load } from '../history/load.ts';
import { InvariantViolation } from '../history/operation.ts';
import type { Deployment } from './deployment.ts';
import type { Instance, Traffic } from './instance.ts';
import {
  type Availability,
  acknowledged,
  firstCounted,
  includes,
  type Phase,
  type Side,
} from './measures.ts';

/** How quickly the cluster recovered, in milliseconds since the last fault was removed. */
export interface Recovery {
  readonly after: string;
  /** Until every instance had returned a 200 again. */
  readonly firstSuccess: number;
  /** Until each counter's acknowledged increments were all visible to a consistent read on some node. */
  readonly firstReads: number;
  /** Until they were visible on every node. */
  readonly fullAgreement: number;
}

/** A limit that a scenario sets in addition to correctness. It is evaluated after the run. */
export interface Expectation {
  readonly what: string;
  /** Infinity if the figure is only reported. */
  readonly limit: number;
  /** Defaults to milliseconds. */
  readonly unit?: string;
  measure(availability: readonly Availability[]): number;
}

export interface StageOptions {
  readonly deployment: Deployment;
  readonly members: readonly Instance[];
  readonly load: Load;
  readonly random: SeededRandom;
  readonly cut: Cut;
  /** The multiplier for all of the scenario's durations. */
  readonly scale: number;
}

/**
 * Milliseconds within which all increments must be readable after a heal: for up to 10 instances, and for more on two
 * cores.
 */
const RECOVERS_MS = 1_000;
const RECOVERS_LARGE_MS = 3_000;
const POLL_MS = 10;
/** A cluster that has not recovered after this many milliseconds is broken, even on a slow machine. */
const RECOVERY_TIMEOUT_MS = 30_000;
/** The maximum number of counters that are read to check for recovery. */
const WATCHED = 8;

/** What a scenario controls: the instances, the network, and the client load. */
export class Stage {
  readonly deployment: Deployment;
  readonly nodes: readonly Instance[];
  /** The current members of the cluster. */
  members: readonly Instance[];
  readonly load: Load;
  readonly random: SeededRandom;
  readonly phases: Phase[] = [];
  readonly recoveries: Recovery[] = [];
  readonly expectations: Expectation[] = [];
  readonly #cut: Cut;
  readonly #scale: number;
  #phase: Omit<Phase, 'end'> | null = null;

  constructor({ deployment, members, load, random, cut, scale }: StageOptions) {
    this.deployment = deployment;
    this.nodes = deployment.instances;
    this.members = members;
    this.load = load;
    this.random = random;
    this.#cut = cut;
    this.#scale = scale;
  }

  /** Looks an instance up by its 1-based ID. */
  node(id: number): Instance {
    const node = this.nodes[id - 1];
    if (node === undefined) throw new Error(`this scenario needs at least ${id} nodes`);
    return node;
  }

  others(...some: readonly Instance[]): Instance[] {
    return this.nodes.filter((node) => !some.includes(node));
  }

  /** The size of the smallest majority. */
  get majority(): number {
    return Math.floor(this.nodes.length / 2) + 1;
  }

  /** Starts a phase in which the instances within each side can reach each other. */
  phase(name: string, sides: Readonly<Record<string, readonly Instance[]>> = { all: this.nodes }): void {
    this.endPhase();
    const named: Side[] = Object.entries(sides).map(([side, instances]) => ({
      name: side,
      nodes: instances.map(({ node }) => node),
    }));
    this.#phase = { name, start: performance.now(), sides: named };
  }

  endPhase(): void {
    if (this.#phase !== null) this.phases.push({ ...this.#phase, end: performance.now() });
    this.#phase = null;
  }

  /** Lets the load run for this many seconds, times the scale. */
  wait(seconds: number): Promise<void> {
    return pause(seconds * 1_000 * this.#scale);
  }

  /** Blocks all packets between `some` and the other instances. */
  async partition(some: readonly Instance[], how = this.#cut): Promise<void> {
    const others = this.others(...some);
    await Promise.all([this.cut(some, others, how), this.cut(others, some, how)]);
  }

  /** Blocks packets from `from` to `to`, in that direction only. */
  async cut(from: readonly Instance[], to: readonly Instance[], how = this.#cut): Promise<void> {
    const ids = (nodes: readonly Instance[]) => nodes.map(({ id }) => id);
    await this.deployment.network.cut(ids(from), ids(to), how);
  }

  /** Waits until exactly one instance reports that it is the leader, and returns it. All instances must be running. */
  async leader(): Promise<Instance> {
    let leaders: Instance[] = [];
    await within('the cluster has one leader', async () => {
      const metrics = await Promise.all(this.members.map((node) => node.request('/metrics')));
      leaders = this.members.filter((_, index) => /^quorate_is_leader 1$/m.test(metrics[index]?.body ?? ''));
      return leaders.length === 1;
    });
    return leaders[0] as Instance;
  }

  /** Ends the current phase, removes all partitions, and waits until the cluster has recovered. */
  async heal(): Promise<void> {
    const after = this.#phase?.name;
    this.endPhase();
    await this.deployment.network.heal();
    await this.recover(after);
  }

  /** Waits until every node can read all acknowledged increments and has returned a 200 again. */
  async recover(after = this.#phase?.name ?? 'start'): Promise<void> {
    const healed = performance.now();
    this.phase(`${after}, recovery`);
    const promised = [...acknowledged(this.load.operations, healed)].slice(0, WATCHED);
    const firsts = new Map<string, number>();
    await Promise.all(
      this.members.map(async (node) => {
        // Each node reads one counter at a time and starts with a different one, so that this measures recovery rather
        // than peak load.
        const from = node.id % Math.max(1, promised.length);
        for (const [counter, amounts] of [...promised.slice(from), ...promised.slice(0, from)]) {
          await this.#reads(node, counter, amounts);
          if (!firsts.has(counter)) firsts.set(counter, performance.now() - healed);
        }
      }),
    );
    const firstReads = Math.max(0, ...firsts.values());
    const fullAgreement = performance.now() - healed;
    const firstSuccess = await this.#served(healed);
    this.recoveries.push({ after, firstSuccess, firstReads, fullAgreement });
    const limit = this.nodes.length > 10 ? RECOVERS_LARGE_MS : RECOVERS_MS;
    const what = `after ${after}: time until all acknowledged writes are readable`;
    this.expectations.push({ what, limit, measure: () => firstReads });
    this.phase(`${after}, recovered`);
  }

  /** Waits until every member has a direct link to every other one. */
  async linked(): Promise<void> {
    // A link can be slow while many nodes start on few cores, and is then bypassed for a while.
    const timeoutMs = SLOW_LINK_COOLDOWN_MS + RECOVERY_TIMEOUT_MS;
    for (const node of this.members) {
      const isLinked = async () => {
        const { status, body } = await node.request('/config');
        return status === 200 && !/"(unreachableSince|via)"/.test(body);
      };
      await within(`${node.node} has direct links to all of its peers`, isLinked, timeoutMs);
    }
  }

  /** What all instances together send while `act` runs. They must be running before and after it. */
  async trafficOf(act: () => Promise<void>): Promise<Traffic> {
    const read = () => Promise.all(this.nodes.map((node) => node.traffic()));
    const before = await read();
    await act();
    const after = await read();
    const total = (all: readonly Traffic[], key: keyof Traffic) =>
      all.reduce((sum, one) => sum + one[key], 0);
    const grown = (key: keyof Traffic) => total(after, key) - total(before, key);
    return {
      connections: grown('connections'),
      failedConnections: grown('failedConnections'),
      packets: grown('packets'),
      bytes: grown('bytes'),
    };
  }

  expectCount(what: string, count: number, unit: string, limit = Infinity): void {
    this.expectations.push({ what, limit, unit, measure: () => count });
  }

  /** Expects that this side never goes more than `limit` milliseconds without a 200. */
  expectCounted(phase: string, side: string, limit: number): void {
    const measure = (availability: readonly Availability[]) => find(availability, phase, side).gap.counted;
    this.expectations.push({ what: `${phase}, ${side}: longest time without a 200`, limit, measure });
  }

  /** Expects that this side never goes more than `limit` milliseconds without a 200 or 202. */
  expectServed(phase: string, side: string, limit: number): void {
    const measure = (availability: readonly Availability[]) => find(availability, phase, side).gap.accepted;
    this.expectations.push({ what: `${phase}, ${side}: longest time without a 200 or 202`, limit, measure });
  }

  /** Expects this side to return 202s, with a p99 latency of at most `limit` milliseconds. */
  expectRecorded(phase: string, side: string, limit: number): void {
    const measure = (availability: readonly Availability[]) => {
      const { outcomes, recorded } = find(availability, phase, side);
      return (outcomes.recorded ?? 0) > 0 ? recorded.p99 : Infinity;
    };
    this.expectations.push({ what: `${phase}, ${side}: p99 latency of 202s`, limit, measure });
  }

  async #reads(node: Instance, counter: string, amounts: bigint): Promise<void> {
    await within(
      `a consistent read of ${counter} at ${node.node} includes all acknowledged increments`,
      async () => {
        const { status, body } = await node.request(`/counter/${counter}/consistent_value`);
        return status === 200 && includes(body, amounts);
      },
    );
  }

  async #served(since: number): Promise<number> {
    const nodes = this.members.map(({ node }) => node);
    const first = () => firstCounted(this.load.operations, nodes, since);
    await within('every instance returns a 200', async () => !first().includes(null));
    return Math.max(...first().map((ms) => ms ?? 0));
  }
}

export async function within(
  what: string,
  holds: () => Promise<boolean>,
  timeoutMs = RECOVERY_TIMEOUT_MS,
): Promise<void> {
  const deadline = performance.now() + timeoutMs;
  while (!(await holds())) {
    if (performance.now() > deadline)
      throw new InvariantViolation(`timed out after ${timeoutMs} ms: ${what}`);
    await pause(POLL_MS);
  }
}

function find(availability: readonly Availability[], phase: string, side: string): Availability {
  const found = availability.find((one) => one.phase === phase && one.side === side);
  if (found === undefined) throw new Error(`phase ${phase} has no side ${side}`);
  return found;
}
