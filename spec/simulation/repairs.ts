/**
 * Nodes that find damage and get themselves replaced (docs/internals/protocol.md, "Repair"). The production code decides whether
 * to propose a change, and which one. The files, the queries and their timeouts are modeled here, because that code is asynchronous.
 */
import { membersOf } from '../../src/consensus/cluster/membership.ts';
import {
  checkPreconditions,
  DECISION_TIMEOUT_MS,
  planRepair,
} from '../../src/consensus/membership/reconfiguration.ts';
import type { NodeId } from '../../src/consensus/paxos/ballot.ts';
import { isCaughtUp } from '../../src/consensus/paxos/environment.ts';
import type { MemoryDisk } from '../consensus/store/memory-store.ts';
import { InvariantViolation } from '../history/operation.ts';
import type { Cluster } from './cluster.ts';
import { waitUntil } from './convergence.ts';
import type { Host, Process } from './host.ts';
import type { Step } from './steps.ts';
import { Violation } from './violation.ts';
import type { World } from './world.ts';

const REQUEST_INTERVAL_MS = 250;
/** Milliseconds in which a healed cluster must replace its damaged nodes. A request that was in flight may time out first. */
const REPAIR_TIMEOUT_MS = 3 * DECISION_TIMEOUT_MS;

type Damage = Extract<Step, { kind: 'damage' }>;

interface Repair {
  readonly predecessor: NodeId;
  /** The store that was set aside. */
  readonly kept: MemoryDisk;
  readonly replacement: Host;
  readonly drainedAt: number | null;
  isReplaced: boolean;
}

export class Repairs {
  readonly #world: World;
  readonly #cluster: Cluster;
  readonly #repairs: Repair[] = [];
  /** The processes that are coordinating a repair. Each handles one at a time. */
  readonly #busy = new Set<Process>();
  /** Whether the intact nodes have been enough to carry on after each damage. */
  #isSurvivable = true;

  constructor(world: World, cluster: Cluster) {
    this.#world = world;
    this.#cluster = cluster;
  }

  /** Stops the node and sets its store aside. The spare with the same index becomes the new store at its address. */
  damage({ node, for: downtime, provesDrained }: Damage): void {
    const { agenda, history, journal, nodes, spares } = this.#world;
    const host = this.#cluster.host(node);
    const { disk: kept } = host;
    // The new store of a founder that nobody has met is invited like the founder itself, which isn't simulated.
    if (host.isWiped || !this.#isKnown(node)) return;
    history.count('damaged');
    if (this.#repairs.some(({ isReplaced }) => !isReplaced)) history.count('damaged before a replacement');
    else if (!this.#cluster.members.every((one) => this.#hasCopied(one)))
      history.count('damaged during a copy');
    if (host.proc !== null && this.#busy.has(host.proc)) history.count('coordinator damaged');
    host.wipe();
    // The flush that was in progress must not complete after the store has been read.
    kept.incarnation += 1;
    this.#isSurvivable &&= this.#hasMajority();
    const replacement = this.#cluster.host(spares[nodes.indexOf(node)] as NodeId);
    replacement.address = host.address;
    const drainedAt = provesDrained && kept.allPending.size === 0 ? kept.position : null;
    const repair = { predecessor: node, kept, replacement, drainedAt, isReplaced: false };
    this.#repairs.push(repair);
    agenda.after(downtime, () => {
      journal?.note(`${replacement.node} asks to replace ${node}, which is drained at ${drainedAt}`);
      this.#ask(repair);
    });
  }

  /** Call this when the first node enters an epoch. */
  entered(): void {
    if (this.#repairs.length === 0) return;
    const { history } = this.#world;
    const evicted = this.#previous.find(
      (node) => this.#isIntact(node) && !this.#cluster.voters.includes(node),
    );
    if (evicted !== undefined) throw new Violation('evicted', `a repair removed ${evicted}, which is intact`);
    for (const repair of this.#repairs) {
      const { predecessor, kept, isReplaced } = repair;
      if (isReplaced || this.#cluster.voters.includes(predecessor)) continue;
      repair.isReplaced = true;
      const isForgotten = history.latest?.gone.includes(predecessor);
      history.count(isForgotten ? 'predecessor forgotten' : 'predecessor departing');
      // Only a departing node tells the operator that 202s are left in its old data.
      if (isForgotten || kept.allPending.size === 0) continue;
      history.count('pending increments set aside');
      history.release(predecessor);
    }
  }

  /** Waits until every new store has joined. Returns false if too many nodes were damaged for that, so that it takes a restore. */
  finish(): boolean {
    const waiting = () => this.#repairs.find(({ replacement }) => replacement.disk.membership === null);
    waitUntil(this.#world, REPAIR_TIMEOUT_MS, () => waiting() === undefined);
    const stuck = waiting();
    if (stuck !== undefined && this.#isSurvivable)
      throw new InvariantViolation(`${stuck.predecessor} is never replaced`);
    return stuck === undefined;
  }

  /** Whether a majority of the voters is intact, and either has the data or can copy it from a majority of the previous ones. */
  #hasMajority(): boolean {
    const { voters } = this.#cluster;
    const isMajority = (nodes: readonly NodeId[], counts: (node: NodeId) => boolean) =>
      2 * nodes.filter(counts).length > nodes.length;
    const isIntact = (node: NodeId) => this.#isIntact(node);
    return (
      isMajority(voters, (node) => this.#hasCopied(node)) ||
      (isMajority(voters, isIntact) && isMajority(this.#previous, isIntact))
    );
  }

  /** The voters of the previous epoch. Those of the first may have no ID. */
  get #previous(): NodeId[] {
    const { nodes, history } = this.#world;
    const firstAt = (address: string) => nodes.filter((node) => this.#cluster.host(node).address === address);
    return history.latest?.before.flatMap(({ id, address }) => id ?? firstAt(address)) ?? [];
  }

  /** Whether the store of `node` has the IDs of all voters, which it learns only once they have learned its own. */
  #isKnown(node: NodeId): boolean {
    const { membership } = this.#cluster.host(node).disk;
    return membership !== null && membersOf(membership).voters.every(({ id }) => id !== null);
  }

  #isIntact(node: NodeId): boolean {
    return !this.#cluster.host(node).isWiped;
  }

  #hasCopied(node: NodeId): boolean {
    const { membership, shared } = this.#cluster.host(node).disk;
    return membership !== null && isCaughtUp(shared.commitPoint, this.#cluster.epoch);
  }

  /** Asks one of the nodes that dial the new store's address, until the store has been invited. */
  #ask(repair: Repair, random = this.#world.rng(`repair of ${repair.predecessor}`)): void {
    const { node, address, disk } = repair.replacement;
    if (disk.membership !== null) return;
    const greeters = [...this.#cluster.hosts].filter(
      (host) =>
        host.proc !== null &&
        host.isAwake &&
        this.#cluster.network.reaches(host.node, node) &&
        membersOf(host.proc.core.members.membership).voters.some((voter) => voter.address === address),
    );
    if (greeters.length > 0) {
      const peer = random.pick(greeters);
      const roundTrip = random.next() * 2 * this.#world.faultRates.delay;
      peer.run(peer.proc, (proc) => this.#coordinate(peer, proc, repair, roundTrip));
    }
    // A new store waits for each response, unless it has crashed. This one never waits, so that coordinators compete.
    this.#world.agenda.after(REQUEST_INTERVAL_MS, () => this.#ask(repair, random));
  }

  /** Follows `Reconfiguration.replaceDamaged`. It takes `roundTrip` milliseconds to reserve the new store. */
  #coordinate(host: Host, proc: Process, repair: Repair, roundTrip: number): void {
    const { agenda, history, journal } = this.#world;
    const { predecessor, replacement, drainedAt } = repair;
    const { core } = proc;
    if (this.#busy.has(proc)) return;
    const plan = planRepair(core, { id: replacement.node, predecessor, drainedAt });
    if ('type' in plan || checkPreconditions(core, plan.found) !== null) {
      history.count('repair refused');
      return;
    }
    if (this.#busy.size > 0) history.count('rivals');
    this.#busy.add(proc);
    const { epoch } = core.members.membership.configuration;
    const isDecided = () => core.members.membership.configuration.epoch > epoch;
    const poll = (deadline: number) => {
      if (host.proc === proc && !isDecided() && agenda.now < deadline) {
        agenda.after(20, () => poll(deadline));
        return;
      }
      if (host.proc !== proc) history.count('coordinator stopped');
      host.run(proc, () => isDecided() || core.members.stopProposing());
      this.#busy.delete(proc);
    };
    agenda.after(roundTrip, () => {
      host.run(proc, () => {
        if (isDecided()) return;
        journal?.note(`${host.node} proposes to replace ${predecessor}`);
        core.propose(plan.change);
      });
      poll(agenda.now + DECISION_TIMEOUT_MS);
    });
  }
}
