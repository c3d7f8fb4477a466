import {
  GOSSIP_INTERVAL_MS,
  HEARTBEAT_INTERVAL_MS,
  MAX_DISTANCE_MS,
  scaleOf,
  TICK_MS,
  ticks,
} from '../../base/limits.ts';
import { peerTimeouts } from '../cluster/peer-timeouts.ts';

/** How often each peer's name is looked up, so that a failure is reported before a link depends on it. */
const LOOKUP_INTERVAL_MS = 5_000;
/** The TCP connect timeout for links. It is short because TCP would wait a full second to retransmit a lost SYN. */
const CONNECT_TIMEOUT_MS = 150;
/** The time allowed for each later step of opening a link, such as the exchange of hellos. */
export const HANDSHAKE_TIMEOUT_MS = 300;
/** One attempt per peer may outlast those two timeouts and take this long for each step, in case the peer is far away. */
export const SLOW_HANDSHAKE_TIMEOUT_MS = 2_000;
/** The delay between attempts to reach a peer. It doubles from the minimum to the maximum. */
const MIN_DIAL_BACKOFF_MS = 20;
export const MAX_DIAL_BACKOFF_MS = 200;
/** How long a link must be down before a node offers its configuration to the peer. */
export const GOSSIP_DELAY_MS = 500;
/** The time between offers to a peer that had a link, per node of the cluster. A wiped peer stops serving when it gets an offer. */
const GOSSIP_INTERVAL_PER_NODE_MS = 200;
/** What a link's timeouts add for its distance. TCP may need this long to replace a packet that is lost twice. */
const LINK_ROUND_TRIPS = 4;

export type LinkTimings = Readonly<ReturnType<typeof linkTimings>>;

/** The timeouts and intervals of links in a cluster of this size, in ticks. */
export function linkTimings(nodes: number, timeouts = peerTimeouts()) {
  const factor = scaleOf(nodes);
  return {
    heartbeatInterval: ticks(HEARTBEAT_INTERVAL_MS * factor),
    heartbeatTimeout: ticks(timeouts.heartbeat * factor),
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
