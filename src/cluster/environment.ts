import type { Minority } from '../counter/sum-batcher.ts';
import {
  ADAPTIVE_TIMEOUT_FACTOR,
  HEDGE_FACTOR,
  MAX_ADAPTIVE_TIMEOUT_TICKS,
  MIN_ADAPTIVE_TIMEOUT_TICKS,
  MIN_HEDGE_TICKS,
  PREFERRED_LEADER_COOLDOWN_TICKS,
  RETRIES_PER_TICK,
  SLOW_VOTER_COOLDOWN_TICKS,
} from '../limits.ts';
import type { NodeId } from '../paxos/ballot.ts';
import type { Observation } from '../paxos/effects.ts';
import { type Environment, majority, type Random } from '../paxos/environment.ts';
import type { ClusterTime } from './clocks.ts';
import type { View } from './configuration.ts';

export interface NodeEnvironmentOptions extends Minority {
  readonly view: View;
  readonly incarnation: number;
  /** The last result of `nextSequence` in this incarnation, in case this node has left the cluster and rejoined. */
  readonly lastSequence?: number;
  readonly random: Random;
  readonly clock: ClusterTime;
  readonly isTraced: boolean;
  /** False if increments accepted without a majority might never commit. That forces `minority` to `reject`. */
  readonly isAdmitted?: () => boolean;
  /** Whether more than one client request is in flight at this node. */
  readonly hasConcurrentRequests: () => boolean;
}

/** The environment shared by all Paxos roles on one node. */
export class NodeEnvironment implements Environment, Minority {
  readonly self: NodeId;
  readonly incarnation: number;
  readonly random: Random;
  readonly isTraced: boolean;
  readonly commitTimeout: number;
  readonly alive = new Set<NodeId>();
  now = 0;
  epoch = 1;
  nodes: readonly NodeId[] = [];
  leavers: readonly NodeId[] = [];
  drained: readonly NodeId[] = [];
  before: readonly NodeId[] = [];
  gone: readonly NodeId[] = [];
  isVoter = false;
  /** The number of counters with work in flight. The engine updates it every turn. */
  inFlight = 0;
  readonly #adaptiveTimeout = new AdaptiveTimeout();
  readonly #options: NodeEnvironmentOptions;
  readonly #avoidUntil = new Map<NodeId, number>();
  readonly #lateUntil = new Map<NodeId, number>();
  /** All connected peers, regardless of their role in the current epoch. */
  readonly #linked = new Set<NodeId>();
  /** The other voters, rotated to start after this one, so that different leaders use different quorums. */
  #others: readonly NodeId[] = [];
  /** The quorum while no node is late. */
  #usualQuorum: readonly NodeId[] = [];
  #sequence: number;

  constructor(options: NodeEnvironmentOptions) {
    const { view, incarnation, lastSequence = 0, random, isTraced, commitTimeout } = options;
    this.#options = options;
    this.self = view.self;
    this.incarnation = incarnation;
    this.#sequence = lastSequence;
    this.random = random;
    this.isTraced = isTraced;
    this.commitTimeout = commitTimeout;
    this.enter(view);
  }

  /** Switches to a new epoch's view, or to one in which more IDs are known. */
  enter(view: View): void {
    this.epoch = view.epoch;
    this.nodes = view.nodes;
    this.leavers = view.leavers;
    this.drained = view.drained ?? [];
    this.before = view.before;
    this.gone = view.gone;
    const index = view.nodes.indexOf(this.self);
    this.isVoter = index >= 0;
    this.#others = [...view.nodes.slice(index + 1), ...view.nodes.slice(0, Math.max(0, index))];
    this.#usualQuorum = this.#quorumOf(new Map());
    this.#updateAlive();
  }

  linkUp(node: NodeId): void {
    this.#linked.add(node);
    this.#updateAlive();
  }

  linkDown(node: NodeId): void {
    this.#linked.delete(node);
    this.#updateAlive();
  }

  isLinked(node: NodeId): boolean {
    return node === this.self || this.#linked.has(node);
  }

  #updateAlive(): void {
    this.alive.clear();
    for (const node of this.nodes) if (this.isLinked(node)) this.alive.add(node);
  }

  get time(): number {
    return this.#options.clock.now;
  }

  get isSynchronized(): boolean {
    return this.#options.clock.isSynchronized;
  }

  get minority(): Minority['minority'] {
    return this.#options.isAdmitted?.() === false ? 'reject' : this.#options.minority;
  }

  get lastSequence(): number {
    return this.#sequence;
  }

  /** Grows with the backlog too: while nothing completes there are no samples, and retries would crowd out the work. */
  get adaptiveTimeout(): number {
    const paced = Math.min(MAX_ADAPTIVE_TIMEOUT_TICKS, Math.floor(this.inFlight / RETRIES_PER_TICK));
    return Math.max(this.#adaptiveTimeout.ticks, paced);
  }

  get hedge(): number {
    return this.#adaptiveTimeout.hedge;
  }

  get hasConcurrentRequests(): boolean {
    return this.#options.hasConcurrentRequests();
  }

  /**
   * A single request is fastest if this node leads. Many requests are cheapest if one node leads all
   * counters: its accepts share frames and flushes, and so do the votes for them.
   */
  get preferredLeader(): NodeId {
    if (!this.hasConcurrentRequests && this.isVoter) return this.self;
    const isEligible = (node: NodeId) =>
      this.alive.has(node) && (this.#avoidUntil.get(node) ?? 0) <= this.now;
    return this.nodes.find(isEligible) ?? (this.isVoter ? this.self : (this.nodes[0] ?? this.self));
  }

  observed(observation: Observation): void {
    switch (observation.type) {
      case 'late':
        for (const node of observation.nodes) this.#lateUntil.set(node, this.now + SLOW_VOTER_COOLDOWN_TICKS);
        break;
      case 'unanswered':
        this.#avoidUntil.set(observation.leader, this.now + PREFERRED_LEADER_COOLDOWN_TICKS);
        break;
      case 'settled':
        this.#adaptiveTimeout.settled(observation.ticks);
    }
  }

  /**
   * The nodes that an accept goes to first: normally a majority, one more if this node's own disk is slow, and all
   * nodes while any is unreachable.
   */
  get quorum(): readonly NodeId[] {
    if (this.alive.size < this.nodes.length) return this.nodes;
    for (const [node, until] of this.#lateUntil) if (until <= this.now) this.#lateUntil.delete(node);
    return this.#lateUntil.size === 0 ? this.#usualQuorum : this.#quorumOf(this.#lateUntil);
  }

  #quorumOf(late: ReadonlyMap<NodeId, number>): readonly NodeId[] {
    const others = this.#others.toSorted((a, b) => Number(late.has(a)) - Number(late.has(b)));
    const count = majority(this.nodes.length) - (late.has(this.self) ? 0 : 1);
    return [this.self, ...others.slice(0, count)];
  }

  nextSequence(): number {
    this.#sequence += 1;
    return this.#sequence;
  }
}

/** The moving average of the latency covers about this many batches. */
const AVERAGE_WINDOW = 16;

/** How long to wait for a response before retrying: a small multiple of the average batch latency. */
export class AdaptiveTimeout {
  #average = 0;

  get ticks(): number {
    return Math.min(
      MAX_ADAPTIVE_TIMEOUT_TICKS,
      Math.max(MIN_ADAPTIVE_TIMEOUT_TICKS, Math.ceil(ADAPTIVE_TIMEOUT_FACTOR * this.#average)),
    );
  }

  /** Ticks after which an accept also goes to the nodes outside the quorum. */
  get hedge(): number {
    return Math.min(this.ticks, Math.max(MIN_HEDGE_TICKS, Math.ceil(HEDGE_FACTOR * this.#average)));
  }

  /** Records the latency of a batch. */
  settled(ticks: number): void {
    this.#average += (ticks - this.#average) / AVERAGE_WINDOW;
  }
}
