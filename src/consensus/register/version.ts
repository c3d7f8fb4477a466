/**
 * The cluster version selects what nodes send and store (docs/internals/protocol.md, "Cluster version"). As in etcd, it rises once
 * every member supports a higher one, and never decreases. It is also the number of the peer protocol and of the store format.
 */
export type ClusterVersion = number;

/** The lowest version that this node runs at, and the one at which a new cluster starts. */
export const OLDEST_VERSION: ClusterVersion = 17;
/** The release that introduced each version, from the oldest on. */
const RELEASES = ['2.0', '2.1'];
/** The highest version that this node supports. */
export const LATEST_VERSION: ClusterVersion = OLDEST_VERSION + RELEASES.length - 1;

/** The version from which nodes may use the formats and rules of 2.1. */
export const VERSION_2_1: ClusterVersion = OLDEST_VERSION + RELEASES.indexOf('2.1');

export function releaseOf(version: ClusterVersion): string {
  return version < OLDEST_VERSION ? '1.x' : (RELEASES[version - OLDEST_VERSION] ?? 'a later release');
}

/** What to do about a node or a data directory below OLDEST_VERSION. */
export const MIGRATION_ADVICE =
  'run `quorate export` with 1.x, then `quorate restore` on new nodes with empty data directories';
