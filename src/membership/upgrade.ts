import { neverHadMajority } from '../cluster/membership.ts';
import type { ClusterVersion } from '../counter/version.ts';
import type { Engine } from '../engine/engine.ts';
import type { NodeId } from '../paxos/ballot.ts';
import type { Members } from './members.ts';

type Progress = Pick<Members, 'membership' | 'isCaughtUp'>;

/**
 * Raises the cluster version once every member supports this node's (docs/internals/protocol.md, "Cluster version"). That needs no
 * consensus, because what a node supports never decreases: an older release can't open its data directory.
 */
export class Upgrade {
  readonly #engine: Engine;
  readonly #supported: ClusterVersion;
  readonly #members: Progress;
  readonly #startsAtLatest: boolean;
  /** The nodes that are known to support the same version as this one. */
  readonly #upgraded: Set<NodeId>;

  /** @param startsAtLatest Whether all first members said that they support `supported`, when this node was bootstrapped. */
  constructor(engine: Engine, supported: ClusterVersion, members: Progress, startsAtLatest = false) {
    this.#engine = engine;
    this.#supported = supported;
    this.#members = members;
    this.#startsAtLatest = startsAtLatest;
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
    const { membership, isCaughtUp } = this.#members;
    // Until it has had a majority, this node can still move to another cluster, where its version would lock out older nodes.
    const isNew =
      this.#startsAtLatest && membership.configuration.epoch === 1 && !neverHadMajority(membership);
    // A departing node is needed until it has handed over its pending increments and its votes.
    const isNeeded = (node: NodeId) => !drained.includes(node) || environment.isLinked(node) || !isCaughtUp;
    if (!isNew && ![...nodes, ...leavers.filter(isNeeded)].every((node) => this.#upgraded.has(node))) return;
    environment.raiseVersion(this.#supported);
    groupCommit.persistShared('later');
  }
}
