/**
 * One other node, as the transport sees it. While there is no link, this node keeps dialing (if it is the side that
 * dials) and gossips: it sends a hello over plain HTTP, followed by the configuration if the peer lacks it or may have
 * an older one.
 */

import type { Clock } from '../../base/clock.ts';
import type { Log } from '../../base/observe/log.ts';
import { throttled } from '../../base/observe/throttle.ts';
import { nodeEndpoint } from '../cluster/addresses.ts';
import type { Address } from '../cluster/configuration.ts';
import { type ClusterState, membersOf } from '../cluster/membership.ts';
import { Dialer, type DialerOptions, type LinkFailure } from './dialer.ts';
import { dials, FORBIDDEN, GONE, type HelloResult, TOO_EARLY, UNCONFIGURED } from './hello.ts';
import type { Link } from './link.ts';
import type { RequestPeer } from './peer-client.ts';
import { INVITATION_PATH, type Invitation } from './peer-routes.ts';

export interface PeerOptions extends Omit<DialerOptions, 'failed'> {
  readonly clock: Clock;
  readonly log: Log;
  readonly clusterState: () => ClusterState;
  /** Resolves with null if no Quorate node responds in time. */
  readonly sendHello: () => Promise<HelloResult | null>;
  readonly requestPeer: RequestPeer;
}

/** The peer chooses the text of a rejection, so the number of distinct reasons must be bounded. */
const MAX_LOGGED_FAILURES = 16;

/** How a peer with different security settings responds. A TLS port answers a plaintext request with 400. */
const AUTH_FAILURES = [400, FORBIDDEN];
const AUTH_ADVICE =
  "Compare --tls-cert, --tls-ca, --secret and the clocks on both nodes. The peer's log may have more details.";

/** How often in a row an upgrade must time out while hellos succeed. Once could be a peer that was paused. */
const STALLS_BEFORE_WARNING = 2;
const MTU_ADVICE =
  'Small requests reach this peer, but full-size packets seem to be dropped. Check the MTU on both nodes and on the path between them.';

export class Peer {
  readonly address: Address;
  readonly #options: PeerOptions;
  readonly #host: string;
  /** Null if the peer is the side that dials. */
  readonly #dialer: Dialer | null;
  link: Link | null = null;
  /** Why the peer rejected the latest hello. Null if it didn't respond, or if waiting will resolve it. */
  rejection: string | null = null;
  /** Logs each reason for a failure once per outage. */
  #throttledLog: Log;
  /** A peer that once had a link has the configuration, and needs it again only if it loses its disk. */
  #wasLinked = false;
  #ticksDown = 0;
  #ticksSinceGossip = Infinity;
  #isGossiping = false;
  #ticksToLookup = 0;
  /** Whether an upgrade has timed out since the last hello. */
  #hasStalled = false;
  #stalls = 0;

  constructor(options: PeerOptions) {
    this.address = options.peer;
    this.#options = options;
    this.#host = nodeEndpoint(options.peer).host;
    this.#throttledLog = failureLog(options);
    const failed = (failure: LinkFailure) => {
      this.#logFailure(failure);
      if (failure.isStalled) this.#hasStalled = true;
      // In a cluster that is just forming, another node's invitation is probably on its way.
      const isForming = !this.#wasLinked && this.#ticksDown <= options.timings().gossipDelay;
      if (failure.status === UNCONFIGURED && !isForming) this.invite();
    };
    this.#dialer = dials(options.settings.self, options.peer) ? new Dialer({ ...options, failed }) : null;
  }

  get lookupError(): string | null {
    return this.#options.security.resolver?.errorOf(this.#host) ?? null;
  }

  linkUp(link: Link): void {
    this.#hasStalled = false;
    this.#stalls = 0;
    this.link = link;
    this.rejection = null;
    this.#throttledLog = failureLog(this.#options);
  }

  linkDown(): void {
    this.link = null;
    this.#dialer?.lost();
  }

  /** Gossips on the next tick instead of waiting for the interval, unless there is a link by then. */
  invite(): void {
    this.#ticksDown = Infinity;
    this.#ticksSinceGossip = Infinity;
  }

  postponeGossip(): void {
    this.#ticksDown = 0;
    this.#ticksSinceGossip = 0;
  }

  stopDialing(): void {
    this.#dialer?.stop();
  }

  tick(): void {
    this.#dialer?.tick();
    this.#refreshAddresses();
    if (this.link !== null) {
      this.#wasLinked = true;
      this.postponeGossip();
      return;
    }
    const { gossipDelay, gossipInterval, gossipIntervalAfterLink } = this.#options.timings();
    this.#ticksDown += 1;
    this.#ticksSinceGossip += 1;
    const interval = this.#wasLinked ? gossipIntervalAfterLink : gossipInterval;
    if (this.#ticksDown <= gossipDelay || this.#ticksSinceGossip <= interval || this.#isGossiping) return;
    this.#ticksSinceGossip = 0;
    void this.#gossip();
  }

  #refreshAddresses(): void {
    this.#ticksToLookup -= 1;
    if (this.#ticksToLookup > 0) return;
    this.#ticksToLookup = this.#options.timings().lookupInterval;
    void this.#options.security.resolver?.refresh(this.#host);
  }

  /** An upgrade is padded and a hello is not, so if only hellos get through, the path probably drops large packets. */
  #checkMtu(hello: HelloResult | null): void {
    if (hello !== 'admitted') this.#stalls = 0;
    else if (this.#hasStalled) this.#stalls += 1;
    this.#hasStalled = false;
    if (this.#stalls >= STALLS_BEFORE_WARNING)
      this.#throttledLog('warn', 'link handshake stalls', { peer: this.address, advice: MTU_ADVICE });
  }

  /** The hello goes first, so that a peer that lost its store finds out and doesn't join as if it were new. */
  async #gossip(): Promise<void> {
    const { sendHello, clusterState } = this.#options;
    this.#isGossiping = true;
    const result = await sendHello();
    this.#checkMtu(result);
    this.rejection = this.link === null ? lastingRejection(result) : null;
    if (result === 'unconfigured') {
      // An empty node at the address of a removed one is not a member.
      const isVoter = membersOf(clusterState()).voters.some(({ address }) => address === this.address);
      if (isVoter) await this.#sendConfiguration();
    } else if (result !== null && result !== 'admitted') {
      // The peer may be a new store waiting for a configuration with its ID, or may have missed the addition of this node.
      const mayBeBehind = result.status !== TOO_EARLY && clusterState().configuration.epoch > 1;
      if (!mayBeBehind || result.status !== GONE) this.#logFailure(result);
      if (mayBeBehind) await this.#sendConfiguration();
    }
    this.#isGossiping = false;
  }

  async #sendConfiguration(): Promise<void> {
    const { peer, settings, clusterState, requestPeer, log } = this.#options;
    const invitation: Invitation = { address: peer, from: settings.self, ...clusterState() };
    const response = await requestPeer(peer, INVITATION_PATH, { json: invitation });
    log('debug', 'configuration sent', { peer, status: response?.status ?? null });
  }

  #logFailure({ status, reason }: LinkFailure): void {
    const { peer } = this.#options;
    if (status === null) {
      this.#throttledLog('debug', 'peer unreachable', { peer, reason });
      return;
    }
    // These are normal while a cluster bootstraps and right after a restart.
    const isExpected = status === UNCONFIGURED || status === TOO_EARLY;
    const advice = AUTH_FAILURES.includes(status) ? { advice: AUTH_ADVICE } : {};
    this.#throttledLog(isExpected ? 'info' : 'warn', 'link rejected', { peer, status, reason, ...advice });
  }
}

function lastingRejection(result: HelloResult | null): string | null {
  if (result === null || typeof result === 'string') return null;
  // A 5xx may come from a proxy in front of a node that is down.
  if (result.status === TOO_EARLY || result.status >= 500) return null;
  // The peer chooses this text, and it ends up on the operator's terminal.
  return result.reason.replace(/\p{C}+/gu, ' ').trim();
}

function failureLog({ log, clock }: PeerOptions): Log {
  return throttled(log, {
    intervalMs: Infinity,
    by: ['status', 'reason'],
    maxKinds: MAX_LOGGED_FAILURES,
    clock,
  });
}
