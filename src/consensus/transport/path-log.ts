/** Tells the operator about relayed links and slow nodes. */

import type { Log } from '../../base/observe/log.ts';
import { type MeshView, type PeerPaths, STABLE_LINK_MS } from './peer-paths.ts';

const RELAY_ADVICE =
  'The direct link is down or slow. Requests still succeed, but check the network between this node and that peer.';
const SLOW_ADVICE =
  "It lacks fast, direct links to a majority, so it doesn't lead. Check its network, CPU and disk.";

/** A brief detour needs no attention. One is common while links come up. */
export function logChanges(
  { clock, topology }: MeshView,
  { address: peer, via, relayed, logged }: PeerPaths,
  log: Log,
  throttledLog = log,
): void {
  const isLasting =
    logged.isRelayed || clock.now - (relayed?.since ?? 0) > STABLE_LINK_MS + 8 * clock.interval;
  const [isRelayed, isDegraded] = [via !== undefined && isLasting, topology.isDegraded(peer)];
  if (isRelayed && !logged.isRelayed) log('warn', 'link relayed', { peer, via, advice: RELAY_ADVICE });
  if (!isRelayed && logged.isRelayed) log('info', 'link restored', { peer });
  if (isDegraded && !logged.isDegraded) throttledLog('warn', 'node is slow', { peer, advice: SLOW_ADVICE });
  if (!isDegraded && logged.isDegraded) throttledLog('info', 'node has recovered', { peer });
  Object.assign(logged, { isRelayed, isDegraded });
}
