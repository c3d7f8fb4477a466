/** What the parts of the mesh share: the paths to each peer, and the clock by which they are measured. */

import { LINK_PROBE_INTERVAL_MS } from '../../base/limits.ts';
import type { Address } from '../cluster/configuration.ts';
import { Suspicion, type Topology } from '../cluster/topology.ts';
import type { Hello } from './hello.ts';
import type { Link } from './link.ts';
import { DelayHistory, Distance, type Prober } from './prober.ts';
import type { Tunnel } from './tunnel.ts';

/** A new link must last this long to replace a tunnel, and a tunnel is closed once it has been unused for as long. */
export const STABLE_LINK_MS = 3_000;
export const REPLACED = 'replaced by a new link';

export interface LinkPath {
  readonly link: Link;
  readonly prober: Prober;
  readonly since: number;
}

/** The paths to one peer. Messages are received on both, so changing from one to the other loses none. */
export class PeerPaths {
  readonly address: Address;
  /** The process at the other end of the paths, or the last one that was. */
  hello: Hello | null = null;
  direct: LinkPath | null = null;
  relayed: LinkPath | null = null;
  /** The path that this node sends on. */
  active: LinkPath | null = null;
  /** The connection under `relayed`, or the latest attempt to open one. */
  tunnel: Tunnel | null = null;
  tunnelUsedAt = 0;
  /** Since when a relay has been both needed and available. */
  detourSince: number | null = null;
  avoidsDirectUntil = 0;
  /** When the peer sent its latest link state, by its own clock. */
  stateSentAt = 0;
  /** When it last became unreachable. */
  lostAt = 0;
  distance = new Distance();
  /** It outlasts the process, whose successor is probably in the same place. */
  lastDistance = 0;
  history = new DelayHistory();
  slowness = new Suspicion();
  readonly logged = { isRelayed: false, isDegraded: false };

  constructor(address: Address) {
    this.address = address;
  }

  get via(): Address | undefined {
    return this.active !== null && this.active === this.relayed ? this.tunnel?.carrier.peer : undefined;
  }
}

/** Milliseconds since the start. */
export class MeshClock {
  /** The factor by which intervals grow with the size of the cluster. */
  scale = 1;
  readonly #monotonic: () => number;
  #elapsed = 0;
  /** The reading that `#elapsed` is based on. */
  #reading: number;

  constructor(monotonic: () => number) {
    this.#monotonic = monotonic;
    this.#reading = monotonic();
  }

  /** The time between two probes. */
  get interval(): number {
    return LINK_PROBE_INTERVAL_MS * this.scale;
  }

  /** As of the last `read`. */
  get now(): number {
    return Math.floor(this.#elapsed);
  }

  /** A hypervisor or libfaketime can set even the monotonic clock back. */
  read(): number {
    const reading = this.#monotonic();
    this.#elapsed += Math.max(0, reading - this.#reading);
    this.#reading = reading;
    return this.now;
  }

  lagOf(path: LinkPath | null | undefined): number {
    return path?.prober.lag(this.now, this.interval) ?? 0;
  }
}

export interface MeshView {
  readonly clock: MeshClock;
  readonly topology: Topology;
  readonly routes: ReadonlyMap<Address, PeerPaths>;
}
