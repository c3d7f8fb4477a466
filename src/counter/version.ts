/**
 * The cluster version selects the formats and rules that nodes use (docs/internals/protocol.md, "Cluster version"). As in etcd, it
 * rises once every member supports a higher one, and never decreases.
 */

/** The release that introduced each version. */
export const VERSION_NAMES = ['1.0', '1.1', '1.2'] as const;

export const [V1_0, V1_1, V1_2] = [0, 1, 2] as const;
export type ClusterVersion = typeof V1_0 | typeof V1_1 | typeof V1_2;

/**
 * The lowest version that this node runs at. Records and digests from 1.0 remain on disk and in backups, so its encodings are
 * still read.
 */
export const OLDEST_VERSION: ClusterVersion = V1_1;
/** The highest version that this node supports. */
export const LATEST_VERSION: ClusterVersion = V1_2;
