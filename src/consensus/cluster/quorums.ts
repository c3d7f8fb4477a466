import {
  DISTANCE_NOISE_MS,
  LINK_PROBE_INTERVAL_MS,
  MAX_ADAPTIVE_TIMEOUT_TICKS,
  ticks,
} from '../../base/limits.ts';
import type { NodeId } from '../paxos/ballot.ts';
import { majority } from '../paxos/environment.ts';
import { HEDGE_FACTOR } from './adaptive-timeout.ts';
import type { NetworkHealth } from './network-health.ts';

/** How long proposers avoid a node whose vote was late, because it may be hung. */
export const SLOW_VOTER_COOLDOWN_TICKS = ticks(10_000);

/** Chooses the voters that an accept goes to first: the nearest majority of those that have not been late. */
export class Quorums {
  /** The other voters, rotated to start after this one, so that different leaders use different quorums. */
  others: readonly NodeId[] = [];
  /** The ticks that its distance alone justifies waiting for the usual quorum. A leader without clients has no other samples. */
  timeout = 0;
  readonly #self: NodeId;
  readonly #network: NetworkHealth;
  readonly #lateUntil = new Map<NodeId, number>();
  #nodes: readonly NodeId[] = [];
  /** The quorum while no node is late. */
  #usual: readonly NodeId[] = [];

  constructor(self: NodeId, network: NetworkHealth) {
    this.#self = self;
    this.#network = network;
  }

  /** Switches to new voters. */
  enter(nodes: readonly NodeId[]): void {
    const index = nodes.indexOf(this.#self);
    this.#nodes = nodes;
    this.others = [...nodes.slice(index + 1), ...nodes.slice(0, Math.max(0, index))];
    this.#chooseUsual();
  }

  tick(now: number): void {
    if (now % ticks(LINK_PROBE_INTERVAL_MS) === 0) this.#chooseUsual();
    for (const node of this.#usual) if (this.#network.isSlow(node)) this.#lateUntil.set(node, now + 1);
  }

  avoid(late: readonly NodeId[], now: number): void {
    for (const node of late) this.#lateUntil.set(node, now + SLOW_VOTER_COOLDOWN_TICKS);
  }

  at(now: number): readonly NodeId[] {
    if (this.#lateUntil.size === 0) return this.#usual;
    for (const [node, until] of this.#lateUntil) if (until <= now) this.#lateUntil.delete(node);
    return this.#quorumOf(this.#lateUntil);
  }

  #chooseUsual(): void {
    this.#usual = this.#quorumOf(new Map());
    const farthest = Math.max(...this.#usual.map((node) => this.#network.distance(node)));
    this.timeout = Math.min(MAX_ADAPTIVE_TIMEOUT_TICKS, ticks(HEDGE_FACTOR * farthest));
  }

  #quorumOf(late: ReadonlyMap<NodeId, number>): readonly NodeId[] {
    const rank = (node: NodeId) => (late.size > 0 && this.#network.isSlow(node) ? 2 : Number(late.has(node)));
    const distance = (node: NodeId) => Math.floor(this.#network.distance(node) / DISTANCE_NOISE_MS);
    const others = this.others.toSorted((a, b) => rank(a) - rank(b) || distance(a) - distance(b));
    const count = majority(this.#nodes.length) - (late.has(this.#self) ? 0 : 1);
    return [this.#self, ...others.slice(0, count)];
  }
}
