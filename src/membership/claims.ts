/** Notices that another cluster still counts this node's address as one of its members. */
import { parseNode } from '../cluster/addresses.ts';
import type { Address } from '../cluster/configuration.ts';
import { CLAIM_LOG_INTERVAL_TICKS, CLAIM_TTL_TICKS } from '../limits.ts';
import type { Log } from '../observe/log.ts';
import type { Hello } from '../transport/hello.ts';

const ADVICE =
  'Clients of that cluster who reach this node see a different database. If this node lost its data and was sent the ' +
  'wrong list, empty it again and run `quorate members replace` there. If the address was reused on purpose, run ' +
  '`quorate members remove` there.';

/**
 * The node only reports a claim, and keeps serving. It can't distinguish a wiped member from a machine that was
 * reused on purpose, and without peer authentication anyone can send a handshake.
 */
export class Claims {
  readonly #log: Log;
  #now = 0;
  #latest: { readonly by: Address; readonly at: number } | null = null;
  #loggedAt = -Infinity;

  constructor(log: Log) {
    this.#log = log;
  }

  /**
   * The node of another cluster that most recently claimed this one. Null once its connection attempts have stopped.
   */
  get claimant(): Address | null {
    const latest = this.#latest;
    return latest !== null && this.#now - latest.at < CLAIM_TTL_TICKS ? latest.by : null;
  }

  /** Handles a handshake from a node of another cluster. */
  note({ from, isToVoter, known }: Hello): void {
    if (isToVoter !== true || known === null) return;
    // The address ends up in /readyz, so it must not be arbitrary text.
    const parsed = parseNode(from);
    if (parsed.kind !== 'node') return;
    this.#latest = { by: parsed.node, at: this.#now };
    if (this.#now - this.#loggedAt < CLAIM_LOG_INTERVAL_TICKS) return;
    this.#loggedAt = this.#now;
    this.#log('error', 'claimed by another cluster', { peer: parsed.node, advice: ADVICE });
  }

  tick(): void {
    this.#now += 1;
  }
}
