/** Decides when to bypass a direct link. */

import type { Address } from '../cluster/configuration.ts';
import type { Topology } from '../cluster/topology.ts';
import { type MeshView, type PeerPaths, STABLE_LINK_MS } from './peer-paths.ts';

/** How long a slow link is bypassed. Only real traffic shows whether it has recovered, and that traffic suffers if not. */
export const SLOW_LINK_COOLDOWN_MS = 60_000;

export type Detour = ReturnType<Topology['bestRelay']>;

/** The best relay, or null if the direct link is preferable. */
export function bestDetour({ clock, topology, routes }: MeshView, self: Address, route: PeerPaths): Detour {
  const { address, direct } = route;
  const { now } = clock;
  if (direct === null) return topology.bestRelay(self, address);
  const delay = topology.delay(self, address);
  const isUnproven = route.relayed !== null && now - direct.since < STABLE_LINK_MS;
  if (delay <= topology.threshold && now >= route.avoidsDirectUntil && !isUnproven) return null;
  const relay = topology.bestRelay(self, address);
  if (relay === null || relay.delay > topology.threshold) {
    route.avoidsDirectUntil = 0;
    return null;
  }
  // When all links slow down at once, some delays rise before the others do, but their lags show it already.
  const via = routes.get(relay.via) as PeerPaths;
  const excessOf = ({ direct, distance }: PeerPaths) => clock.lagOf(direct) - distance.allowance;
  const detour = Math.max(relay.delay, excessOf(via));
  // A detour through a distant relay pays off only if the link is slower still.
  const current = Math.min(delay, excessOf(route)) - via.distance.allowance;
  // The delay is infinite until the peer has reported a new link, and outlasts a fault by up to three seconds.
  if (delay < Infinity && topology.isWorse(current, detour))
    route.avoidsDirectUntil = now + SLOW_LINK_COOLDOWN_MS;
  return isUnproven || now < route.avoidsDirectUntil ? relay : null;
}
