/** How long a node waits for a peer before it gives up on it. All of these follow from --peer-timeout, and are in milliseconds. */
import { DEFAULT_PEER_TIMEOUT_MS } from '../../base/limits.ts';

export interface PeerTimeouts {
  /** A link that has received nothing for this long is closed. */
  readonly heartbeat: number;
  /** For each round trip of an HTTP request to a peer: TCP, TLS, the challenge-response and the request. */
  readonly request: number;
  /** A hung peer delays the links of a restarted node by this long twice: over its link, scaled like its timings, and over HTTP. */
  readonly cloneCheck: number;
  /** How long a node must be slow before that counts. */
  readonly slowAfter: number;
  /** How long the dashboard waits for a peer's status, apart from the distance. */
  readonly status: number;
}

export function peerTimeouts(peerTimeout = DEFAULT_PEER_TIMEOUT_MS): PeerTimeouts {
  return {
    heartbeat: peerTimeout,
    request: 2 * peerTimeout,
    cloneCheck: peerTimeout,
    slowAfter: 1.5 * peerTimeout,
    status: Math.ceil(peerTimeout / 2),
  };
}
