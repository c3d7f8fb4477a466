import { ticks } from '../../base/limits.ts';
import type { Instance } from '../cluster/instance.ts';
import type { Membership, PeerMemory } from '../cluster/membership.ts';
import type { NodeId } from '../paxos/ballot.ts';

/** How often a node persists the store positions that its peers have reported. */
const PEER_MEMORY_INTERVAL_TICKS = ticks(1_000);

type Persist = (peers: Membership['peers'], when: 'now' | 'later') => void;

/** Remembers each peer's store and how far it has got, in order to detect a lost disk or an old copy. */
export class Peers {
  readonly #peers: Map<NodeId, PeerMemory>;
  readonly #persist: Persist;
  /** Ticks until the positions are persisted, or 0 if they haven't changed. */
  #persistIn = 0;

  constructor(peers: Membership['peers'], persist: Persist) {
    this.#peers = new Map(Object.entries(peers));
    this.#persist = persist;
  }

  /** The last instance of `node` that was connected, or null if it has never connected. */
  instanceOf(node: NodeId): PeerMemory | null {
    return this.#peers.get(node) ?? null;
  }

  linkUp(node: NodeId, { identity, incarnation, boot }: Instance): void {
    const known = this.#peers.get(node);
    if (known?.identity === identity && known.boot === boot) return;
    const isNew = known?.identity !== identity;
    this.#peers.set(node, { identity, incarnation, boot, position: isNew ? 0 : known.position });
    // If a new peer votes and then loses its disk, this node must notice.
    this.#save(isNew ? 'now' : 'later');
  }

  reported(node: NodeId, position: number): void {
    const known = this.#peers.get(node);
    if (known === undefined || position <= known.position) return;
    this.#peers.set(node, { ...known, position });
    this.#persistIn ||= PEER_MEMORY_INTERVAL_TICKS;
  }

  tick(): void {
    if (this.#persistIn === 1) this.#save('later');
    else if (this.#persistIn > 0) this.#persistIn -= 1;
  }

  /** Persists the positions if they have changed. */
  settle(): void {
    if (this.#persistIn > 0) this.#save('later');
  }

  #save(when: 'now' | 'later'): void {
    this.#persistIn = 0;
    this.#persist(Object.fromEntries(this.#peers), when);
  }
}
