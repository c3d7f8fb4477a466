import type { Engine } from '../engine/engine.ts';
import type { NodeId } from '../paxos/ballot.ts';
import type { ClusterVersion } from '../register/version.ts';
import type { Members } from './members.ts';

/**
 * Raises the cluster version once every member supports this node's (docs/internals/protocol.md, "Cluster version"). That needs no
 * consensus, because the version travels ahead of every message, and a node that doesn't support it loses its links.
 */
export class Upgrade {
  readonly #engine: Engine;
  readonly #supported: ClusterVersion;
  readonly #members: Pick<Members, 'isCaughtUp'>;
  /** What each peer supported when its latest link came up. */
  readonly #peers = new Map<NodeId, ClusterVersion>();

  constructor(engine: Engine, supported: ClusterVersion, members: Pick<Members, 'isCaughtUp'>) {
    this.#engine = engine;
    this.#supported = supported;
    this.#members = members;
  }

  linkUp(node: NodeId, supported: ClusterVersion): void {
    this.#peers.set(node, supported);
    this.review();
  }

  /** What `node` supported when its latest link came up, or 0 if there has been none. */
  supportedBy(node: NodeId): ClusterVersion {
    return this.#peers.get(node) ?? 0;
  }

  review(): void {
    const { environment, groupCommit } = this.#engine;
    const { self, version, isVoter, nodes, leavers, drained } = environment;
    if (version >= this.#supported || !isVoter) return;
    // A departing node is needed until it has handed over its pending increments and its votes.
    const isNeeded = (node: NodeId) =>
      !drained.includes(node) || environment.isLinked(node) || !this.#members.isCaughtUp;
    // A node that is down may come back with the previous release.
    const isUpgraded = (node: NodeId) =>
      node === self || (environment.isLinked(node) && this.supportedBy(node) >= this.#supported);
    if (![...nodes, ...leavers.filter(isNeeded)].every(isUpgraded)) return;
    environment.raiseVersion(this.#supported);
    groupCommit.persistShared('later');
  }
}
