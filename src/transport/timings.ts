import {
  CONNECT_TIMEOUT_MS,
  GOSSIP_DELAY_MS,
  GOSSIP_INTERVAL_MS,
  GOSSIP_INTERVAL_PER_NODE_MS,
  HANDSHAKE_TIMEOUT_MS,
  HEARTBEAT_INTERVAL_MS,
  HEARTBEAT_TIMEOUT_MS,
  LINK_ROUND_TRIPS,
  LOOKUP_INTERVAL_MS,
  MAX_DIAL_BACKOFF_MS,
  MAX_DISTANCE_MS,
  MIN_DIAL_BACKOFF_MS,
  SLOW_HANDSHAKE_TIMEOUT_MS,
  scaleOf,
  TICK_MS,
  ticks,
} from '../limits.ts';

export type LinkTimings = Readonly<ReturnType<typeof linkTimings>>;

/** The timeouts and intervals of links in a cluster of this size, in ticks. limits.ts explains each one. */
export function linkTimings(nodes: number) {
  const factor = scaleOf(nodes);
  return {
    heartbeatInterval: ticks(HEARTBEAT_INTERVAL_MS * factor),
    heartbeatTimeout: ticks(HEARTBEAT_TIMEOUT_MS * factor),
    /** Not scaled, because the peer's kernel accepts connections even when its process is busy. */
    connectTimeout: ticks(CONNECT_TIMEOUT_MS),
    handshakeTimeout: ticks(HANDSHAKE_TIMEOUT_MS * factor),
    slowHandshakeTimeout: ticks(SLOW_HANDSHAKE_TIMEOUT_MS * factor),
    lookupInterval: ticks(LOOKUP_INTERVAL_MS * factor),
    minBackoff: ticks(MIN_DIAL_BACKOFF_MS * factor),
    maxBackoff: ticks(MAX_DIAL_BACKOFF_MS * factor),
    gossipDelay: ticks(GOSSIP_DELAY_MS * factor),
    gossipInterval: ticks(GOSSIP_INTERVAL_MS * factor),
    gossipIntervalAfterLink: ticks(GOSSIP_INTERVAL_PER_NODE_MS * nodes),
  };
}

/** `timings` for a link whose lowest round trip takes `distance` milliseconds. */
export function atDistance(timings: LinkTimings, distance: number): LinkTimings {
  const extra = LINK_ROUND_TRIPS * Math.floor(Math.min(MAX_DISTANCE_MS, distance) / TICK_MS);
  if (extra === 0) return timings;
  return {
    ...timings,
    heartbeatTimeout: timings.heartbeatTimeout + extra,
    connectTimeout: timings.connectTimeout + extra,
    handshakeTimeout: timings.handshakeTimeout + extra,
  };
}
