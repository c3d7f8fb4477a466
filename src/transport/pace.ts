/** The timeouts of a cluster's links, in ticks. limits.ts has the reasons. */
import {
  BEAT_MS,
  CONNECT_TIMEOUT_MS,
  DIAL_PAUSE_MS,
  DIAL_TIMEOUT_MS,
  GOSSIP_AFTER_MS,
  GOSSIP_AGAIN_PAUSE_MS,
  GOSSIP_PAUSE_MS,
  MAX_DIAL_PAUSE_MS,
  SUSPECT_MS,
  ticks,
  UNSCALED_NODES,
} from '../limits.ts';

export type Pace = Readonly<ReturnType<typeof paceOf>>;

export function paceOf(nodes: number) {
  const factor = Math.max(1, nodes / UNSCALED_NODES);
  return {
    /** Silence after which this node sends a beat. */
    beat: ticks(BEAT_MS * factor),
    /** Silence after which the link is closed. */
    suspect: ticks(SUSPECT_MS * factor),
    /** Not scaled: the peer's kernel answers, even if its process is busy. */
    connect: ticks(CONNECT_TIMEOUT_MS),
    handshake: ticks(DIAL_TIMEOUT_MS * factor),
    firstPause: ticks(DIAL_PAUSE_MS * factor),
    longestPause: ticks(MAX_DIAL_PAUSE_MS * factor),
    gossipAfter: ticks(GOSSIP_AFTER_MS * factor),
    gossipPause: ticks(GOSSIP_PAUSE_MS * factor),
    gossipAgainPause: ticks(GOSSIP_AGAIN_PAUSE_MS * nodes),
  };
}
