/**
 * What a node concludes from the delays that it and its peers measure on their links (docs/internals/protocol.md, "Partial failures"):
 * which peer can relay around a bad link, and which nodes are slow. Every verdict is relative to the best-connected node, so
 * that nothing changes when all nodes are equally slow. Safety depends on none of it.
 */

import { SLOW_COOLDOWN_MS, SLOW_DELAY_FACTOR, SLOW_DELAY_MS, scaleOf } from '../../base/limits.ts';
import { majority } from '../paxos/environment.ts';
import type { Address } from './configuration.ts';
import type { PeerTimeouts } from './peer-timeouts.ts';

/** A node's direct links, and the delay of each: the milliseconds of a round trip that its distance doesn't explain. */
export type LinkState = ReadonlyMap<Address, number>;

export class Topology {
  /** This node's link state, and the latest one of each peer that was reachable lately. */
  readonly states = new Map<Address, LinkState>();
  voters: readonly Address[] = [];
  /** Longer delays are slow. Infinity while no node is known to have direct links to a majority. */
  threshold = Infinity;
  readonly timeouts: PeerTimeouts;
  readonly #degraded = new Map<Address, Suspicion>();
  readonly #isReachable: (node: Address) => boolean;

  constructor(isReachable: (node: Address) => boolean, timeouts: PeerTimeouts) {
    this.timeouts = timeouts;
    this.#isReachable = isReachable;
  }

  /** The delay of a direct link, or Infinity if there is none. The worse end counts, because a slow node reports late. */
  delay(a: Address, b: Address): number {
    if (a === b) return 0;
    const reported = (from: Address, to: Address) => {
      const state = this.states.get(from);
      return state === undefined ? 0 : (state.get(to) ?? Infinity);
    };
    return Math.max(reported(a, b), reported(b, a));
  }

  /** The delay of the slower hop. */
  delayVia(from: Address, via: Address, to: Address): number {
    const reported = this.states.get(via)?.get(to) ?? Infinity;
    // The last state of an unreachable node may predate its link to the relay.
    return Math.max(this.delay(from, via), reported, this.#isReachable(to) ? this.delay(via, to) : 0);
  }

  /** One relay is enough: two nodes that each have links to a majority have a neighbor in common. */
  bestRelay(from: Address, to: Address): { readonly via: Address; readonly delay: number } | null {
    let best: ReturnType<Topology['bestRelay']> = null;
    for (const via of this.states.keys()) {
      const delay = via === from || via === to ? Infinity : this.delayVia(from, via, to);
      if (delay < (best?.delay ?? Infinity)) best = { via, delay };
    }
    return best;
  }

  /** Whether a path with the delay `current` is worth leaving for one with the delay `other`. */
  isWorse(current: number, other: number): boolean {
    return other <= this.threshold && current > Math.max(this.threshold, this.#thresholdOver(other));
  }

  /** The lowest value that `delayOf` doesn't exceed for a majority of the voters. */
  ofMajority(delayOf: (voter: Address) => number): number {
    return this.voters.map(delayOf).sort((a, b) => a - b)[majority(this.voters.length) - 1] ?? Infinity;
  }

  /** Whether `node` lacks fast, direct links to a majority, although another node has them. */
  isDegraded(node: Address): boolean {
    return this.#degraded.get(node)?.isConfirmed === true;
  }

  /** Updates the verdicts. `elapsed` is the time since the last call, in milliseconds. */
  review(elapsed: number): void {
    const known = this.voters.filter((node) => this.states.has(node));
    const delays = new Map(known.map((node) => [node, this.ofMajority((voter) => this.delay(node, voter))]));
    this.threshold = this.#thresholdOver(Math.min(...delays.values()));
    for (const [node, delay] of delays) {
      if (!this.#isReachable(node)) continue;
      this.#degraded.getOrInsertComputed(node, () => new Suspicion()).review(delay, this, elapsed);
    }
  }

  /** The node has restarted or left. */
  forget(node: Address): void {
    this.states.delete(node);
    this.#degraded.delete(node);
  }

  #thresholdOver(delay: number): number {
    return SLOW_DELAY_MS * scaleOf(this.voters.length) + SLOW_DELAY_FACTOR * delay;
  }
}

/** Turns a series of delays into a verdict that doesn't flap. */
export class Suspicion {
  isConfirmed = false;
  #slowFor = 0;
  #cooldown = 0;

  review(delay: number, { threshold, voters, timeouts }: Topology, elapsed: number): void {
    if (threshold === Infinity) return;
    if (delay <= threshold) {
      this.#slowFor = 0;
      this.#cooldown -= elapsed;
      if (this.#cooldown <= 0) this.isConfirmed = false;
      return;
    }
    if (this.#slowFor >= timeouts.slowAfter * scaleOf(voters.length)) this.isConfirmed = true;
    this.#slowFor += elapsed;
    // A narrow link looks fast as soon as it is spared. A missing one can't deceive like that.
    if (this.isConfirmed && delay < Infinity) this.confirm();
  }

  confirm(): void {
    this.isConfirmed = true;
    this.#cooldown = SLOW_COOLDOWN_MS;
  }
}
