/**
 * Prevents a cloned machine from voting alongside the original (spec/tla/membership, Clones.tla). Before this node
 * accepts a link from a new process of a known node, it asks its other peers whether they are connected to a different
 * process with that ID. Once the link is up, it notifies them, so that they drop the older process.
 */
import type { Clock } from '../../base/clock.ts';
import { QUERY_ROUND_TRIPS } from '../../base/limits.ts';
import type { Address } from '../cluster/configuration.ts';
import type { Instance, RememberedInstance } from '../cluster/instance.ts';
import type { PeerMemory } from '../cluster/membership.ts';
import type { NodeId } from '../paxos/ballot.ts';
import type { Hello } from '../transport/hello.ts';
import type { Links } from '../transport/links.ts';
import { type CloneReport, cloneReportSchema, NONCE_PATH, type PeerQuery } from '../transport/peer-routes.ts';

/** Peers that are queried about a new process. With up to 11 nodes, they intersect every quorum of the old process. */
export const MAX_CLONE_CHECK_PEERS = 5;

interface CloneDetectorOptions {
  readonly clock: Clock;
  readonly links: () => Pick<Links, 'alive' | 'query' | 'requestPeer' | 'drop' | 'mesh'>;
  /** The last process of node `id` that was connected to this node. */
  readonly remembered: (id: NodeId) => PeerMemory | null;
  readonly addressOf: (id: NodeId) => Address;
  /** Called when a check finds that the sender of `hello` is not a clone. */
  readonly cleared: (hello: Hello) => void;
}

interface CloneCheck {
  /** The latest handshake from the process being checked. */
  hello: Hello;
  result: CloneReport['other'] | 'asking';
  ended?: Promise<void>;
}

export class CloneDetector {
  readonly #options: CloneDetectorOptions;
  /** The latest process of each node, as reported by other peers. */
  readonly #reported = new Map<NodeId, PeerMemory>();
  readonly #checks = new Map<NodeId, CloneCheck>();

  constructor(options: CloneDetectorOptions) {
    this.#options = options;
  }

  /** A node's latest process and change number, as far as this node and the peers that it asked know. */
  known(id: NodeId): RememberedInstance | null {
    const own = this.#options.remembered(id);
    if (own === null) return null;
    const known = { ...merged(own, this.#reported.get(id)), id };
    const check = this.#checks.get(id);
    return check?.result === 'running' ? { ...known, clone: check.hello.boot } : known;
  }

  /**
   * Whether the sender is the only process with its node ID. If that is still unknown, starts a check and returns
   * false.
   */
  isAlone(hello: Hello): boolean {
    const { id, boot } = hello;
    const known = this.known(id);
    const isLinked = this.#hasOtherLink(id, boot);
    if (!isLinked && (known === null || known.boot === boot)) return true;
    const check = this.#checks.get(id);
    if (check?.result === 'asking' || (check?.hello.boot === boot && check.result !== 'linked')) {
      if (check.hello.boot === boot) check.hello = hello;
      return check.result === 'none' && !isLinked;
    }
    if (this.#options.links().alive().size === 0) return true;
    const started: CloneCheck = { hello, result: 'asking' };
    started.ended = this.#check(started);
    return false;
  }

  /** Waits for the check of node `id`, but for much less time than its hello waits for a response. */
  async checked(id: NodeId): Promise<void> {
    const { clock, links } = this.#options;
    const timeout = clock.pause(links().mesh.timeouts.request / 4, { ref: false });
    await Promise.race([this.#checks.get(id)?.ended, timeout]);
  }

  linkUp(hello: Hello): void {
    const check = this.#checks.get(hello.id);
    if (check?.result !== 'none') return;
    // If the previous process has reconnected instead, the new one must be checked again.
    this.#checks.delete(hello.id);
    if (check.hello.boot === hello.boot) void this.#askPeers(hello, true);
  }

  async answerCheck({
    id,
    instance,
    isLinked,
  }: Omit<PeerQuery & { type: 'cloneCheck' }, 'type'>): Promise<CloneReport> {
    const { links, addressOf, remembered } = this.#options;
    if (isLinked) {
      this.#learn(id, { ...instance, position: 0 });
      if (this.known(id)?.boot === instance.boot && this.#hasOtherLink(id, instance.boot))
        links().drop(id, 'a newer process of this node has taken over');
    }
    if (!this.#hasOtherLink(id, instance.boot)) return { known: this.known(id), other: 'none' };
    const response = await links().requestPeer(addressOf(id), NONCE_PATH, {
      timeoutMs: this.#timeout / 2,
    });
    const known = this.known(id);
    if (!this.#hasOtherLink(id, instance.boot)) return { known, other: 'none' };
    return { known, other: response?.body === remembered(id)?.boot ? 'running' : 'linked' };
  }

  async #check(check: CloneCheck): Promise<void> {
    const { hello } = check;
    const { id } = hello;
    this.#checks.set(id, check);
    const [own, others] = await Promise.all([
      this.answerCheck({ id, instance: hello, isLinked: false }),
      this.#askPeers(hello, false),
    ]);
    for (const { known } of others) if (known !== null) this.#learn(id, known);
    const findings = [own, ...others].map(({ other }) => other);
    check.result = (['running', 'linked'] as const).find((other) => findings.includes(other)) ?? 'none';
    if (check.result === 'none') this.#options.cleared(check.hello);
  }

  async #askPeers({ id, identity, incarnation, boot }: Hello, isLinked: boolean): Promise<CloneReport[]> {
    const { links, addressOf } = this.#options;
    const instance: Instance = { identity, incarnation, boot };
    const query = { type: 'cloneCheck', id, instance, isLinked } as const;
    const peers = [...links().alive()]
      .filter((peer) => peer !== id)
      .sort(links().mesh.nearestFirst)
      .slice(0, MAX_CLONE_CHECK_PEERS);
    const responses = await Promise.all(
      peers.map((peer) =>
        links().query({ id: peer, address: addressOf(peer) }, query, cloneReportSchema, this.#timeout),
      ),
    );
    return responses.filter((response) => response !== null);
  }

  /** A query includes the peer's own request to the other process, which gets half of this. */
  get #timeout(): number {
    const { timeouts, farthest } = this.#options.links().mesh;
    return timeouts.cloneCheck + 2 * QUERY_ROUND_TRIPS * farthest;
  }

  #hasOtherLink(id: NodeId, boot: string): boolean {
    const { links, remembered } = this.#options;
    return links().alive().has(id) && remembered(id)?.boot !== boot;
  }

  #learn(id: NodeId, reported: PeerMemory): void {
    const own = this.#options.remembered(id);
    if (own !== null) this.#reported.set(id, merged(this.#reported.get(id) ?? own, reported));
  }
}

function merged(own: PeerMemory, reported: PeerMemory | undefined): PeerMemory {
  if (reported?.identity !== own.identity) return own;
  return {
    ...(reported.incarnation > own.incarnation ? reported : own),
    position: Math.max(own.position, reported.position),
  };
}
