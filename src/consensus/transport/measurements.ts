/** What the mesh concludes from its probes: the delay of each direct link, and how far away a majority is. */

import { MAX_DISTANCE_MS, TICK_MS } from '../../base/limits.ts';
import type { Address } from '../cluster/configuration.ts';
import type { NetworkHealth } from '../cluster/network-health.ts';
import type { LinkState, Topology } from '../cluster/topology.ts';
import type { MeshView, PeerPaths } from './peer-paths.ts';

/** A sample of a link's delay includes the time by which flushes take longer than this. */
const BUSY_DISK_MS = 100;

/** Readings in milliseconds. */
export interface Gauges {
  readonly monotonic: () => number;
  /** The CPU time that the event loop's thread has used. */
  readonly cpuTime: () => number;
  /** How long flushes currently take. */
  readonly flushTime: () => number;
  /** How long the oldest unhandled message from a peer has been waiting. */
  readonly inboxAge: () => number;
}

export class LinkMeter {
  /** The delays of this node's direct links. It is the same object until one of them changes. */
  state: LinkState = new Map();
  /** The most CPU time between two ticks since the last review. */
  work = 0;
  readonly #gauges: Gauges;
  #cpuTime: number;

  constructor(gauges: Gauges) {
    this.#gauges = gauges;
    this.#cpuTime = gauges.cpuTime();
  }

  tick(): void {
    const cpuTime = this.#gauges.cpuTime();
    this.work = Math.max(this.work, Math.round(cpuTime - this.#cpuTime));
    this.#cpuTime = cpuTime;
  }

  /** Updates this node's link state. A slow disk delays replies just as a slow network does, so it counts for every link. */
  measure({ clock, routes }: MeshView): void {
    const disk = Math.max(0, this.#gauges.flushTime() - BUSY_DISK_MS);
    const state = new Map<Address, number>();
    let hasChanged = false;
    for (const route of routes.values()) {
      const { address, direct, distance, history } = route;
      if (direct === null || !direct.prober.isProven) continue;
      const sample = direct.prober.delay(clock.now, clock.interval, this.work);
      distance.add(clock.now, direct.prober.roundTrip, sample);
      route.lastDistance = distance.lowest ?? route.lastDistance;
      const delay = history.add(disk + Math.max(0, sample - distance.allowance));
      state.set(address, delay);
      hasChanged ||= delay !== this.state.get(address);
    }
    if (hasChanged || state.size !== this.state.size) this.state = state;
  }
}

/** The delay of the path that `self` sends on. */
export function delayOf(topology: Topology, self: Address, { address, via }: PeerPaths): number {
  return via === undefined ? topology.delay(self, address) : topology.delayVia(self, via, address);
}

type HealthSummary = Pick<
  NetworkHealth,
  'majorityLag' | 'majorityQueuing' | 'majorityDelay' | 'farthest' | 'remoteness'
>;

export function summarize(view: MeshView, self: Address): HealthSummary {
  const { clock, topology, routes } = view;
  const ticksOfMajority = (of: (route: PeerPaths) => number) => {
    const milliseconds = topology.ofMajority((voter) => {
      const route = routes.get(voter);
      if (route === undefined) return 0;
      return route.active === null ? Infinity : of(route);
    });
    return milliseconds === Infinity ? 0 : Math.floor(milliseconds / TICK_MS);
  };
  const majorityLag = ticksOfMajority(({ active }) => clock.lagOf(active));
  const majorityQueuing = ticksOfMajority(({ active }) => active?.prober.peerInboxAge ?? 0);
  const majorityDelay = ticksOfMajority((route) => route.lastDistance + delayOf(topology, self, route));
  const distances = [...routes.values()].map(({ lastDistance }) => lastDistance);
  const farthest = Math.min(MAX_DISTANCE_MS, Math.max(0, ...distances));
  const remoteness = {
    lowest: remotenessBy(view, ({ via, distance }) => (via === undefined ? (distance.lowest ?? 0) : 0)),
    highest: remotenessBy(view, ({ via, distance }) =>
      via === undefined ? distance.highest : MAX_DISTANCE_MS,
    ),
  };
  return { majorityLag, majorityQueuing, majorityDelay, farthest, remoteness };
}

/** A write takes a round trip to the leader, and one from there to a majority. */
function remotenessBy({ topology, routes }: MeshView, distanceOf: (route: PeerPaths) => number): number {
  const to = (voter: Address) => {
    const route = routes.get(voter);
    if (route === undefined) return 0;
    return route.active === null ? Infinity : distanceOf(route);
  };
  const [reachable, majority] = [topology.voters.map(to).filter(Number.isFinite), topology.ofMajority(to)];
  return majority === Infinity ? 0 : reachable.reduce((sum, distance) => sum + distance + majority, 0);
}
