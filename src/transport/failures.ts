/** Logs why a peer has no link: each reason once until the link is up. */
import type { Address } from '../cluster/configuration.ts';
import { FORBIDDEN, TOO_EARLY, UNCONFIGURED } from './hello.ts';
import type { LinkLog } from './link.ts';

export interface LinkFailure {
  /** The HTTP status of a refusal; null if the connection failed or timed out. */
  readonly status: number | null;
  readonly reason: string;
}

/** Reasons logged per peer. The peer writes the text, so it could vary without end. */
const MAX_LOGGED = 16;

/** The statuses of a peer that is secured in another way. A port with TLS answers 400 to a caller without. */
const UNPROVEN = [400, FORBIDDEN];
const ADVICE =
  'Compare --tls-cert, --tls-ca and --secret of both nodes, and their clocks. The log of the peer may say more.';

export class Failures {
  readonly #log: LinkLog;
  readonly #logged = new Map<Address, Set<string>>();

  constructor(log: LinkLog) {
    this.#log = log;
  }

  note(peer: Address, { status, reason }: LinkFailure): void {
    const logged = this.#logged.get(peer) ?? new Set<string>();
    this.#logged.set(peer, logged);
    const said = `${status} ${reason}`;
    if (logged.has(said) || logged.size >= MAX_LOGGED) return;
    logged.add(said);
    // Expected while a cluster is being set up, and when a node has just started.
    const isExpected = status === UNCONFIGURED || status === TOO_EARLY;
    const advice = status !== null && UNPROVEN.includes(status) ? { advice: ADVICE } : {};
    if (status === null) this.#log('debug', 'peer not reached', { peer, reason });
    else this.#log(isExpected ? 'info' : 'warn', 'link refused', { peer, status, reason, ...advice });
  }

  /** To be called when the peer has a link, or was removed. */
  forget(peer: Address): void {
    this.#logged.delete(peer);
  }
}
