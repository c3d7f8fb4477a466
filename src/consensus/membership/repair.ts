/**
 * The side of a repair that the damaged node runs (docs/internals/protocol.md, "Repair"). Its new store knows no members, but they
 * keep sending hellos to its address. It asks each sender to replace the old store, until it has been invited.
 */
import { MAX_NODES, ticks } from '../../base/limits.ts';
import type { Log } from '../../base/observe/log.ts';
import { parseNode } from '../cluster/addresses.ts';
import type { Address } from '../cluster/configuration.ts';
import type { Predecessor } from '../store/store.ts';
import { MAX_REASON_LENGTH } from '../transport/hello.ts';
import type { RequestPeer } from '../transport/peer-client.ts';
import { queryPeer, repairResultSchema } from '../transport/peer-routes.ts';
import { DECISION_TIMEOUT_MS } from './reconfiguration.ts';

/** The pause between two requests. A peer that dials this node sends many hellos per second. */
const REQUEST_INTERVAL_TICKS = ticks(250);
/** The peer first probes this node, and then waits for the decision. */
const REQUEST_TIMEOUT_MS = 2 * DECISION_TIMEOUT_MS;

interface RepairOptions {
  /** The store that this node's store replaces. Null if there is none, or once this node is configured. */
  readonly predecessor: () => Predecessor | null;
  readonly requestPeer: RequestPeer;
  readonly log: Log;
}

export class Repair {
  readonly #options: RepairOptions;
  /** The peers that have sent a hello since they were last asked, in that order. */
  readonly #greeters = new Set<Address>();
  /** The ticks until the next request, or Infinity while one is in flight. */
  #pause = 0;
  #obstacle: string | null = null;

  constructor(options: RepairOptions) {
    this.#options = options;
  }

  /** Why the last peer that responded has not replaced the old store. Null if it has, or if none has responded. */
  get obstacle(): string | null {
    return this.#obstacle;
  }

  /** Call this for every hello, even one that is rejected. */
  greeted(from: Address): void {
    if (this.#options.predecessor() === null || this.#greeters.size >= MAX_NODES) return;
    const parsed = parseNode(from);
    if (parsed.kind === 'node') this.#greeters.add(parsed.node);
  }

  tick(): void {
    if (this.#pause > 0) this.#pause -= 1;
    if (this.#pause > 0 || this.#greeters.size === 0) return;
    const [peer] = this.#greeters;
    const predecessor = this.#options.predecessor();
    if (peer === undefined || predecessor === null) this.#greeters.clear();
    else void this.#ask(peer, predecessor);
  }

  /** One request at a time, because two coordinators would compete for the same change. */
  async #ask(peer: Address, { id }: Predecessor): Promise<void> {
    const { requestPeer, log, predecessor } = this.#options;
    this.#pause = Infinity;
    const query = { type: 'repair', id } as const;
    const result = await queryPeer(requestPeer, peer, query, repairResultSchema, REQUEST_TIMEOUT_MS);
    this.#greeters.delete(peer);
    this.#pause = REQUEST_INTERVAL_TICKS;
    if (result === null || predecessor() === null) return;
    // The peer chooses this text, and it ends up on the operator's terminal.
    const reason = result.obstacle?.slice(0, MAX_REASON_LENGTH).replace(/\p{C}+/gu, ' ') ?? null;
    if (reason !== null && reason !== this.#obstacle) log('warn', 'repair is waiting', { peer, reason });
    this.#obstacle = reason;
  }
}
