/** The timeouts of a cluster's links, in ticks. limits.ts has the reasons. */
import {
  CONNECT_TIMEOUT_MS,
  GOSSIP_DELAY_MS,
  GOSSIP_INTERVAL_MS,
  GOSSIP_INTERVAL_PER_NODE_MS,
  HANDSHAKE_TIMEOUT_MS,
  HEARTBEAT_INTERVAL_MS,
  HEARTBEAT_TIMEOUT_MS,
  MAX_DIAL_BACKOFF_MS,
  MIN_DIAL_BACKOFF_MS,
  ticks,
  UNSCALED_NODES,
} from '../limits.ts';

export type LinkTimings = Readonly<ReturnType<typeof linkTimings>>;

export function linkTimings(nodes: number) {
  const factor = Math.max(1, nodes / UNSCALED_NODES);
  return {
    /** Silence after which this node sends a beat. */
    beat: ticks(HEARTBEAT_INTERVAL_MS * factor),
    /** Silence after which the link is closed. */
    suspect: ticks(HEARTBEAT_TIMEOUT_MS * factor),
    /** Not scaled: the peer's kernel answers, even if its process is busy. */
    connect: ticks(CONNECT_TIMEOUT_MS),
    handshake: ticks(HANDSHAKE_TIMEOUT_MS * factor),
    firstPause: ticks(MIN_DIAL_BACKOFF_MS * factor),
    longestPause: ticks(MAX_DIAL_BACKOFF_MS * factor),
    gossipAfter: ticks(GOSSIP_DELAY_MS * factor),
    gossipPause: ticks(GOSSIP_INTERVAL_MS * factor),
    gossipAgainPause: ticks(GOSSIP_INTERVAL_PER_NODE_MS * nodes),
  };
}
