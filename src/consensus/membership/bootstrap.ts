/** Configures this node, either from an operator's POST /config or from a configured node's invitation. */

import type { Clock } from '../../base/clock.ts';
import type { Log } from '../../base/observe/log.ts';
import type { ListenAddress } from '../cluster/addresses.ts';
import type { Address } from '../cluster/configuration.ts';
import {
  type ClusterState,
  firstMembership,
  invited,
  isOwnCluster,
  type Membership,
  membersOf,
  neverHadMajority,
  REMOVED,
} from '../cluster/membership.ts';
import type { NodeId } from '../paxos/ballot.ts';
import type { NodeStore, Predecessor } from '../store/store.ts';
import { FOREIGN, type LinkRejection } from '../transport/hello.ts';
import type { Links } from '../transport/links.ts';
import type { Invitation, JoinStatus, RepairResult } from '../transport/peer-routes.ts';
import { type Admission, hasVotes } from './admission.ts';
import type { LocalNode } from './members.ts';
import {
  DECISION_TIMEOUT_MS,
  isSame,
  joinStatusOf,
  Reconfiguration,
  relay,
  replaceableVoter,
} from './reconfiguration.ts';
import type { ConfigRequest, ConfigResult, RepairCheck } from './results.ts';
import { awaitingRepair, conflict, storeFailed, unavailable } from './results.ts';
import { identify, sameNode } from './self-discovery.ts';

const HAS_CONFIG: LinkRejection = { status: 200, reason: 'this node is already configured' };

/** The node that is being configured. `ClusterNode` implements it. */
interface Host {
  readonly id: NodeId;
  readonly core: LocalNode | null;
  readonly membership: Membership | null;
  readonly failure: Error | null;
  readonly admission: Admission;
  readonly links: Links;
  locate(): Promise<void>;
  greet(membership: Membership, addresses: readonly Address[]): Promise<readonly Address[]>;
  replace(membership: Membership): Promise<Error | null>;
}

interface BootstrapOptions {
  readonly clock: Clock;
  /** `id` names this node's data directory. `advertise` is its address, if the operator has set one. */
  readonly settings: { readonly id: string; readonly advertise?: Address };
  readonly store: NodeStore;
  /** The address that the server is bound to, with its actual port. */
  readonly listening: () => ListenAddress;
  readonly log: Log;
  readonly repairCheck?: RepairCheck | undefined;
}

export class Bootstrap {
  readonly #node: Host;
  readonly #store: NodeStore;
  readonly #options: BootstrapOptions;
  /** The tail of the request queue. Requests are handled one at a time. */
  #last: Promise<unknown> = Promise.resolve();
  /**
   * The node that is about to add this one to its cluster. Until the reservation expires, this node won't bootstrap.
   */
  #reserved: { readonly by: Address; readonly until: number } | null = null;
  /** The voters whose repair this node is handling, so that repeated queries don't pile up. */
  readonly #repairing = new Set<NodeId>();

  constructor(node: Host, options: BootstrapOptions) {
    this.#node = node;
    this.#store = options.store;
    this.#options = options;
  }

  /** Bootstraps a cluster with this node list, or changes the existing cluster's membership to match it. */
  async configure(request: ConfigRequest): Promise<ConfigResult> {
    const sorted = { ...request, addresses: [...request.addresses].sort() };
    let outcome = await this.#enqueue(() => this.#configure(sorted, 'operator'));
    const node = this.#node;
    const { rejection } = node.admission;
    // The relay runs outside the queue: the other node is going to invite this one, and the invitation needs the queue.
    if (rejection !== null && outcome.type === 'conflict' && request.backup === undefined) {
      outcome = await relay(node.links, rejection.by, sorted, outcome);
      // To a node that can't reach this one, the list looks unchanged, with one member down.
      if (outcome.type === 'configured' && !outcome.changed && node.admission.rejection !== null)
        return unavailable(`${rejection.by} could not reach this node to readmit it; nothing was changed`);
    }
    return outcome.type === 'configured'
      ? { ...outcome, self: node.membership?.address ?? outcome.self }
      : outcome;
  }

  /** Determines this node's address. Configuration requests and invitations wait until that is done. */
  locate(): Promise<void> {
    return this.#enqueue(() => this.#node.locate());
  }

  /** Why this node isn't participating although it is configured and hasn't been rejected. Otherwise null. */
  get inactiveReason(): string | null {
    const { core, membership, admission } = this.#node;
    if (core !== null || membership === null || admission.rejection !== null) return null;
    if (membership.hasLeft) return `this node ${REMOVED}`;
    return admission.wasRejectionCleared
      ? null
      : 'this node is starting and has not determined its address yet';
  }

  /** The damaged store that this node's store is waiting to replace, or null. */
  get predecessor(): Predecessor | null {
    return this.#node.membership === null ? (this.#store.predecessor ?? null) : null;
  }

  /** Resolves when all queued requests have completed. */
  get idle(): Promise<unknown> {
    return this.#last;
  }

  /** Handles a configuration sent by another node. This node may be joining, or may have missed a membership change. */
  async invited(invitation: Invitation): Promise<LinkRejection> {
    const { core, id } = this.#node;
    if (core === null || !isOwnCluster(core.members.membership, invitation))
      return this.#enqueue(() => this.#invited(invitation));
    const { configuration, stores, moves, drained } = invitation;
    if (configuration.epoch > core.members.membership.configuration.epoch)
      core.receive(id, [{ type: 'configuration', configuration, stores, moves, drained }]);
    return HAS_CONFIG;
  }

  /** Reports to the coordinator of a membership change whether this node can join its cluster. */
  async joinStatus(reservedBy: Address | null): Promise<JoinStatus> {
    const { core, admission } = this.#node;
    const obstacle = this.#obstacle();
    if (reservedBy !== null && obstacle === null) {
      this.#reserved = { by: reservedBy, until: this.#options.clock.monotonic() + DECISION_TIMEOUT_MS };
      if (core !== null) await admission.reserve(reservedBy);
    }
    const address = core?.members.membership.address ?? null;
    const epoch = core?.members.membership.configuration.epoch ?? 0;
    const { predecessor } = this;
    const replacement = predecessor && {
      id: this.#store.identity,
      predecessor: predecessor.id,
      drainedAt: predecessor.drainedAt,
      fingerprint: this.#options.repairCheck?.fingerprint() ?? null,
    };
    return {
      address,
      obstacle,
      isOldCopy: admission.rejection?.isOldCopy === true,
      epoch,
      ...(replacement && { replacement }),
    };
  }

  /** Handles a query to replace the damaged voter `id`. */
  async repair(id: NodeId): Promise<RepairResult> {
    if (this.#repairing.has(id)) return { obstacle: 'an earlier request is still in progress' };
    this.#repairing.add(id);
    const failure = await this.#repair(id).finally(() => this.#repairing.delete(id));
    return { obstacle: failure !== null && 'reason' in failure ? failure.reason : null };
  }

  async #repair(id: NodeId): Promise<ConfigResult | null> {
    const { core, links } = this.#node;
    if (core === null) return unavailable('the node that was asked is not a member');
    const voter = replaceableVoter(core, id);
    if ('type' in voter) return voter;
    // Without peer authentication, anyone can send the query. Only the node at the voter's address can give up that voter.
    const { address } = voter;
    const replacement = (await joinStatusOf(links, address, null))?.replacement;
    if (replacement?.predecessor !== id) return conflict(`${address} did not confirm that it is damaged`);
    const { repairCheck, log } = this.#options;
    const failure =
      repairCheck?.veto(address, replacement.fingerprint) ??
      (await this.#enqueue(() => this.#reconfiguration().replaceDamaged(replacement)));
    if (failure === null) log('warn', 'damaged node replaced', { peer: address, store: id });
    return failure;
  }

  /**
   * Why this store can't join another cluster, where its votes would be mistaken for that cluster's. Null if it can.
   */
  #obstacle(): string | null {
    const { core, admission } = this.#node;
    if (admission.rejection?.isOldCopy) return 'runs on an old copy of its data';
    if (core !== null && !neverHadMajority(core.members.membership)) {
      const nodes = membersOf(core.members.membership).voters.map(({ address }) => address);
      return `belongs to another cluster (${nodes.join(', ')})`;
    }
    return hasVotes(this.#store) ? 'holds counters that were written outside this cluster' : null;
  }

  #enqueue<T>(act: () => Promise<T>): Promise<T> {
    const result = this.#last.then(act);
    this.#last = result.catch(() => {});
    return result;
  }

  async #configure(request: ConfigRequest, sender: 'operator' | 'peer'): Promise<ConfigResult> {
    const node = this.#node;
    const { addresses, backup } = request;
    if (node.failure !== null) return unavailable(storeFailed(node.failure));
    if (this.inactiveReason !== null) return unavailable(this.inactiveReason);
    if (!this.#canBootstrap(request)) return this.#change(request);
    // Otherwise two damaged nodes and a startup script would serve an empty database.
    const { predecessor } = this.#store;
    if (predecessor !== undefined && backup === undefined)
      return conflict(`nothing was changed, because this node ${awaitingRepair(predecessor)}`);
    const rejectedBy = node.admission.rejection === null ? [] : [node.admission.rejection.by];
    await node.admission.begin(addresses);
    if (node.admission.rejection !== null) return rejected(node);
    const { settings, listening } = this.#options;
    const identified = await identify(addresses, {
      advertise: settings.advertise ?? null,
      listen: listening(),
      findSelf: (sorted) => node.links.whoAmI(sorted),
    });
    if (identified.type === 'unidentified') return identified;
    const { self: address } = identified;
    const membership = firstMembership(node.id, address, addresses, backup);
    // If the peers remember a different store at this address, this node was wiped and must not bootstrap again.
    const others = addresses.filter((other) => other !== address);
    // A peer's list is already in effect, so rejecting it would only keep this node out.
    const checked = sender === 'operator' ? others : [];
    const [ids, admitting] = await Promise.all([
      node.links.identify(checked),
      node.greet(membership, [...new Set([...others, ...rejectedBy])]),
    ]);
    if (node.admission.rejection !== null) return rejected(node);
    const twice = listedTwice(new Map([[address, this.#store.identity], ...ids]));
    if (twice !== null) return sameNode(twice);
    const obstacle = foreignNode(node, others);
    if (obstacle !== null) return { type: 'conflict', reason: obstacle };
    if (this.#reserved !== null && this.#options.clock.monotonic() < this.#reserved.until) {
      const reason = `${this.#reserved.by} is adding this node to its cluster; nothing was changed`;
      return { type: 'conflict', reason, isTransient: true };
    }
    // Check again, because this node may have voted during the handshakes.
    if (!this.#canBootstrap(request)) return this.#change(request);
    const installed = await this.#install(membership);
    // The node that has invited this one invites the others too. If all did, the requests would grow with the square of their number.
    node.links.postponeGossip(sender === 'peer' ? others : admitting);
    return installed;
  }

  /**
   * Whether this node may bootstrap with `addresses`. It may if it is unconfigured, or if it has never voted and
   * never reached a majority of its previous list, so that nothing was committed with its help.
   */
  #canBootstrap({ addresses, backup }: ConfigRequest): boolean {
    const { core } = this.#node;
    if (core === null) return true;
    const { membership } = core.members;
    // Its pending increments would get into the restored cluster ahead of the backup.
    if (backup !== undefined && backup !== membership.backup) return false;
    return !isSame(membership.cluster, addresses) && neverHadMajority(membership) && !hasVotes(this.#store);
  }

  async #change(request: ConfigRequest): Promise<ConfigResult> {
    const node = this.#node;
    if (request.backup !== undefined) return repeatedRestore(node.membership as Membership, request.backup);
    return this.#reconfiguration().change(request);
  }

  #reconfiguration(): Reconfiguration {
    const node = this.#node;
    return new Reconfiguration({
      clock: this.#options.clock,
      links: node.links,
      greet: async (addresses) => {
        if (node.membership !== null) await node.greet(node.membership, addresses);
      },
      core: () => node.core,
    });
  }

  async #invited({ address, from, ...state }: Invitation): Promise<LinkRejection> {
    const node = this.#node;
    const { epoch, voters } = state.configuration;
    if (this.inactiveReason !== null) return HAS_CONFIG;
    if (node.core !== null && (epoch === 1 || !neverHadMajority(node.core.members.membership)))
      return HAS_CONFIG;
    if (epoch > 1 && !voters.some(({ id }) => id === this.#store.identity)) {
      if (from !== undefined) node.admission.checkListed(state, from, address);
      return { status: 409, reason: `that configuration lists a different node at ${address}` };
    }
    // The damaged store's own cluster may have been created from a backup too, and is not a new restore.
    const { predecessor } = this.#store;
    if (
      epoch === 1 &&
      predecessor !== undefined &&
      Object.values(state.stores).flat().includes(predecessor.id)
    )
      return { status: 409, reason: `${address} ${awaitingRepair(predecessor)}` };
    const { rejection } = node.admission;
    if (rejection?.isOldCopy) return { status: 409, reason: rejection.reason };
    const obstacle = epoch === 1 || wasMember(node.membership, state) ? null : this.#obstacle();
    if (obstacle !== null) return { status: 409, reason: `${address} ${obstacle}` };
    if (epoch > 1) await node.admission.clearRejection();
    const outcome =
      epoch === 1
        ? await this.#configure(
            { addresses: state.cluster, forget: [], epoch: null, backup: state.backup },
            'peer',
          )
        : await this.#install(invited(this.#store.identity, address, state));
    if (outcome.type === 'configured') return { status: 200, reason: 'configured' };
    return { status: outcome.type === 'unavailable' ? 503 : 409, reason: outcome.reason };
  }

  async #install(membership: Membership): Promise<ConfigResult> {
    const node = this.#node;
    const error = await node.replace(membership);
    if (error !== null) return unavailable(storeFailed(error));
    if (node.admission.rejection !== null) return rejected(node);
    return { type: 'configured', self: membership.address, changed: true };
  }
}

/** The response of a configured node to a request to create its cluster from `backup`. */
function repeatedRestore(membership: Membership, backup: string): ConfigResult {
  const { address: self } = membership;
  if (membership.backup === backup) return { type: 'configured', self, changed: false };
  const which =
    membership.backup === undefined ? '' : ', which was created from another backup or with other options';
  const advice = 'A restore needs nodes with empty data directories: see docs/operate/restore.md#restore';
  return {
    type: 'conflict',
    reason: `${self} already belongs to a cluster${which}; nothing was changed. ${advice}`,
  };
}

/** Two addresses that lead to the same node, or null. The second would be a member that never responds. */
function listedTwice(ids: ReadonlyMap<Address, NodeId>): readonly Address[] | null {
  const seen = new Map<NodeId, Address>();
  for (const [address, id] of ids) {
    const first = seen.get(id);
    if (first !== undefined) return [first, address];
    seen.set(id, address);
  }
  return null;
}

/** Whether this store's votes were cast in the cluster that `state` describes. */
function wasMember(membership: Membership | null, state: ClusterState): boolean {
  if (membership === null || !isOwnCluster(membership, state)) return false;
  return (
    membership.configuration.epoch > 1 ||
    state.stores[membership.initialAddress]?.includes(membership.self) === true
  );
}

function rejected({ admission }: Host): ConfigResult {
  return { type: 'conflict', reason: admission.rejection?.reason ?? 'the cluster has rejected this node' };
}

/** Why this node must not bootstrap: a listed node already holds counters of another cluster. Null if none does. */
function foreignNode({ links }: Host, addresses: readonly Address[]): string | null {
  for (const address of addresses) {
    const response = links.helloResults.get(address);
    if (typeof response !== 'object' || response.status !== FOREIGN) continue;
    const advice = `to add this node to that cluster, POST the new node list to ${address}; otherwise stop that node`;
    return `${response.reason}; ${advice}; nothing was changed`;
  }
  return null;
}
