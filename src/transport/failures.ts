/** Logs why a peer has no link: each reason once until the link is up. */
import type { Address } from '../cluster/configuration.ts';
import { TOO_EARLY, UNCONFIGURED } from './hello.ts';
import type { LinkLog } from './link.ts';

export interface LinkFailure {
  /** The HTTP status of a refusal; null if the connection failed or timed out. */
  readonly status: number | null;
  readonly reason: string;
}

/** Reasons logged per peer. The peer writes the text, so it could vary without end. */
const MAX_LOGGED = 16;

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
    if (status === null) this.#log('debug', 'peer not reached', { peer, reason });
    else this.#log(isExpected ? 'info' : 'warn', 'link refused', { peer, status, reason });
  }

  /** To be called when the peer has a link, or was removed. */
  forget(peer: Address): void {
    this.#logged.delete(peer);
  }
}
