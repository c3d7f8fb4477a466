import type { ClusterVersion } from '../counter/version.ts';
import type { Engine } from '../engine/engine.ts';
import type { NodeId } from '../paxos/ballot.ts';

/**
 * Raises the cluster version once every member supports this node's (docs/internals/protocol.md, "Cluster version"). That needs no
 * consensus, because what a node supports never decreases: an older release can't open its data directory.
 */
export class Upgrade {
  readonly #engine: Engine;
  readonly #supported: ClusterVersion;
  readonly #isCaughtUp: () => boolean;
  /** The nodes that are known to support the same version as this one. */
  readonly #upgraded: Set<NodeId>;

  constructor(engine: Engine, supported: ClusterVersion, isCaughtUp: () => boolean) {
    this.#engine = engine;
    this.#supported = supported;
    this.#isCaughtUp = isCaughtUp;
    this.#upgraded = new Set([engine.environment.self]);
  }

  linkUp(node: NodeId, supported: ClusterVersion): void {
    if (supported >= this.#supported) this.#upgraded.add(node);
    this.review();
  }

  review(): void {
    const { environment, groupCommit } = this.#engine;
    const { version, isVoter, nodes, leavers, drained } = environment;
    if (version >= this.#supported || !isVoter) return;
    // A departing node is needed until it has handed over its pending increments and its votes.
    const isNeeded = (node: NodeId) =>
      !drained.includes(node) || environment.isLinked(node) || !this.#isCaughtUp();
    if (![...nodes, ...leavers.filter(isNeeded)].every((node) => this.#upgraded.has(node))) return;
    environment.raiseVersion(this.#supported);
    groupCommit.persistShared('later');
  }
}
