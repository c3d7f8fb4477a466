import {
  CONNECT_TIMEOUT_MS,
  GOSSIP_DELAY_MS,
  GOSSIP_INTERVAL_MS,
  GOSSIP_INTERVAL_PER_NODE_MS,
  HANDSHAKE_TIMEOUT_MS,
  HEARTBEAT_INTERVAL_MS,
  HEARTBEAT_TIMEOUT_MS,
  LOOKUP_INTERVAL_MS,
  MAX_DIAL_BACKOFF_MS,
  MIN_DIAL_BACKOFF_MS,
  SLOW_HANDSHAKE_TIMEOUT_MS,
  scaleOf,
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
