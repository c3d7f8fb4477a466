import {
  type Address,
  type Configuration,
  formerNode,
  isAwaited,
  type NodeChange,
  nextConfiguration,
  type View,
  viewOf,
} from '../cluster/configuration.ts';
import { type GossipState, type Membership, mergeGossip, NO_GOSSIP } from '../cluster/membership.ts';
import type { MemberMessage } from '../cluster/messages.ts';
import type { Engine } from '../engine/engine.ts';
import { STATUS_INTERVAL_TICKS } from '../limits.ts';
import type { NodeId } from '../paxos/ballot.ts';
import { majority } from '../paxos/environment.ts';
import { EMPTY_REGISTER } from '../paxos/message.ts';
import type { Freshness } from '../sync/catch-up.ts';
import { StateTransfer } from '../sync/state-transfer.ts';
import { NextConfiguration } from './next-configuration.ts';

interface MembersOptions {
  readonly engine: Engine;
  readonly membership: Membership;
  readonly pageSize?: number | undefined;
  /** This node is in a new epoch, or knows more names. */
  readonly entered: (isNewEpoch: boolean) => void;
  /** This node was removed, and nothing of it is left to count. */
  readonly left: () => void;
}

/** The part of a running node that bootstrap, reconfiguration and status reports use. `Core` implements it. */
export interface LocalNode {
  readonly members: Pick<Members, 'membership' | 'carriedOver' | 'isCaughtUp' | 'stopProposing' | 'moved'>;
  /** The reachable voters, including this node if it is one. */
  readonly alive: ReadonlySet<NodeId>;
  readonly hasMajority: boolean;
  readonly freshness: Freshness;
  propose(change: NodeChange): void;
  receive(from: NodeId, messages: readonly MemberMessage[]): void;
}

/** How far a node has come in its epoch: from 0 to 1. */
interface Status {
  readonly epoch: number;
  readonly carriedOver: number;
}

/**
 * The nodes of the cluster as this one knows them. It closes an epoch when it hears of the next configuration,
 * carries the counters over, and tells the other nodes (docs/protocol.md, "Changing the nodes").
 */
export class Members {
  readonly #options: MembersOptions;
  readonly #engine: Engine;
  #membership: Membership;
  #next: NextConfiguration;
  #transfer: StateTransfer;
  readonly #statuses = new Map<NodeId, Status>();
  /** The nodes that know that this one has drained. */
  readonly #confirmed = new Set<NodeId>();
  /** The drained leavers that this node has stored. It names only those to others: a leaver that is named may end. */
  #drained: readonly NodeId[];
  #isClosing = false;
  #isCaughtUp: boolean;
  #statusDueAt = 0;

  constructor(options: MembersOptions) {
    this.#options = options;
    this.#engine = options.engine;
    this.#membership = options.membership;
    this.#drained = options.membership.drained;
    this.#isCaughtUp = options.membership.cursor === null;
    this.#next = this.#newNextConfiguration();
    this.#transfer = this.#newTransfer();
  }

  get membership(): Membership {
    return this.#membership;
  }

  /** A later configuration is being stored. Until that is done, this node handles no message. */
  get isClosing(): boolean {
    return this.#isClosing;
  }

  /** Whether this node durably holds every vote that was chosen in earlier epochs, or a higher one. */
  get isCaughtUp(): boolean {
    return this.#isCaughtUp;
  }

  /** Whether the sweep of this epoch has passed the counter. */
  isBehindCursor(counter: string): boolean {
    return this.#transfer.includes(counter);
  }

  /** How far each node is known to have come in this epoch. */
  carriedOver(node: NodeId): number {
    if (this.#isClosing) return 0;
    const { self, epoch } = this.#engine.environment;
    if (epoch === 1) return 1;
    if (node === self) return this.#isCaughtUp ? 1 : this.#transfer.progress;
    const status = this.#statuses.get(node);
    return status?.epoch === epoch ? status.carriedOver : 0;
  }

  rememberPeers(peers: Membership['peers'], when: 'now' | 'later'): void {
    this.#update({ peers }, when);
  }

  /** Proposes to change the nodes. The voters may decide on another proposal. */
  propose(change: NodeChange): void {
    const { configuration, stores, drained } = this.#membership;
    if (formerNode(configuration, change) !== null) throw new RangeError('a removed node cannot come back');
    const all = { ...change, drained: [...new Set([...drained, ...change.drained])] };
    this.#next.propose(nextConfiguration(configuration, stores, all));
  }

  stopProposing(): void {
    this.#next.stopProposing();
  }

  /** `place`: the address at which `node` was listed first. */
  linkUp(node: NodeId, initialAddress: Address): void {
    const { configuration, stores } = this.#membership;
    if (isAwaited(configuration, stores, initialAddress))
      this.#learn({ ...NO_GOSSIP, stores: { [initialAddress]: [node] } });
    this.#engine.send(node, this.#gossip);
    this.#statusDueAt = 0;
    this.#transfer.linkUp();
    this.#next.livenessChanged();
  }

  /** `node` is reached at another address since its start with that `incarnation`. */
  moved(node: NodeId, address: Address, incarnation: number): void {
    this.#learn({ ...NO_GOSSIP, moves: { [node]: { address, incarnation } } });
  }

  linkDown(): void {
    this.#next.livenessChanged();
  }

  receive(from: NodeId, message: MemberMessage): void {
    switch (message.type) {
      case 'configuration':
        this.#receiveGossip(message);
        if (message.drained.includes(this.#membership.self)) this.#confirmed.add(from);
        if (message.configuration.epoch < this.#engine.environment.epoch)
          this.#engine.send(from, this.#gossip);
        else if (message.drained.includes(from) && this.#engine.environment.isVoter)
          this.#engine.whenDurable(() => this.#engine.send(from, this.#gossip));
        break;
      case 'status':
        this.#statuses.set(from, message);
        // A node of a later epoch answers with its configuration.
        if (message.epoch !== this.#engine.environment.epoch) this.#engine.send(from, this.#gossip);
        break;
      case 'nextConfiguration':
        if (message.epoch === this.#engine.environment.epoch) this.#next.receive(from, message.message);
        break;
      default:
        this.#transfer.receive(from, message);
    }
  }

  tick(): void {
    const { environment } = this.#engine;
    if (this.#isClosing) return;
    this.#next.tick();
    this.#transfer.tick();
    if (environment.epoch === 1 || environment.now < this.#statusDueAt) return;
    this.#statusDueAt = environment.now + STATUS_INTERVAL_TICKS;
    const { self, epoch } = environment;
    this.#broadcast({ type: 'status', epoch, carriedOver: this.carriedOver(self) });
    this.#drain();
  }

  get #gossip(): MemberMessage {
    const { configuration, stores, moves } = this.#membership;
    return { type: 'configuration', configuration, stores, moves, drained: this.#drained };
  }

  /**
   * A removed node says when nothing of it is left to count. It ends when a majority of the voters knows that, and has
   * carried all counters over: until then they may need it, even if the operator has given it up.
   */
  #drain(): void {
    const { environment } = this.#engine;
    const { self, nodes, leavers, gone, before } = environment;
    const isLeaver = leavers.includes(self);
    if (isLeaver ? this.#hasPending() : !gone.includes(self)) return;
    if (isLeaver && !this.#membership.drained.includes(self)) this.#learn({ ...NO_GOSSIP, drained: [self] });
    const unaware = isLeaver ? nodes.filter((node) => !this.#confirmed.has(node)) : [];
    for (const node of unaware) this.#engine.send(node, this.#gossip);
    const isNeeded = isLeaver || before.includes(self);
    const caughtUp = nodes.filter((node) => this.carriedOver(node) === 1 && !unaware.includes(node));
    if (!isNeeded || caughtUp.length >= majority(nodes.length)) this.#leave();
  }

  /** Whether this node has increments that are not known to be committed. */
  #hasPending(): boolean {
    const { store, cache } = this.#engine;
    return store.allPending(null, 1).length > 0 || cache.all().some(({ counter }) => counter.isCounting);
  }

  #leave(): void {
    if (this.#membership.hasLeft) return;
    this.#update({ hasLeft: true }, 'now');
    this.#engine.whenDurable(() => this.#options.left());
  }

  #receiveGossip({ configuration, ...gossip }: MemberMessage & { readonly type: 'configuration' }): void {
    if (configuration.epoch > this.#membership.configuration.epoch) this.#enter(configuration, gossip);
    else this.#learn(gossip);
  }

  /** Stores the facts that another node has sent, and passes new ones on. */
  #learn(received: GossipState): void {
    const merged = mergeGossip(this.#membership, received);
    if (merged === null) return;
    this.#update(merged, 'now');
    if (!this.#isClosing) {
      this.#engine.environment.enter(this.#view);
      this.#options.entered(false);
    }
    this.#engine.whenDurable(() => {
      this.#drained = merged.drained;
      this.#broadcast(this.#gossip);
    });
  }

  /** Closes the present epoch: no ballot of it is accepted any more once `configuration` is durable. */
  #enter(configuration: Configuration, gossip: GossipState): void {
    this.#isClosing = true;
    this.#learn(gossip);
    this.#update({ configuration, next: EMPTY_REGISTER, cursor: '' }, 'now');
    this.#engine.whenDurable(() => {
      if (this.#membership.configuration !== configuration) return;
      this.#isClosing = false;
      // The other nodes may have been faster.
      for (const [node, { epoch }] of this.#statuses)
        if (epoch < configuration.epoch) this.#statuses.delete(node);
      this.#statusDueAt = 0;
      this.#isCaughtUp = false;
      this.#engine.environment.enter(this.#view);
      this.#next = this.#newNextConfiguration();
      this.#transfer = this.#newTransfer();
      this.#broadcast(this.#gossip);
      this.#options.entered(true);
    });
  }

  get #view(): View {
    const { self, configuration, stores, drained } = this.#membership;
    return viewOf(self, configuration, stores, drained);
  }

  #broadcast(message: MemberMessage): void {
    const { self, nodes, leavers, before } = this.#engine.environment;
    for (const node of new Set([...nodes, ...leavers, ...before]))
      if (node !== self) this.#engine.send(node, message);
  }

  #update(changed: Partial<Membership>, when: 'now' | 'later'): void {
    this.#membership = { ...this.#membership, ...changed };
    this.#engine.groupCommit.persistMembership(this.#membership, when);
  }

  #newNextConfiguration(): NextConfiguration {
    const { environment } = this.#engine;
    const { epoch } = environment;
    return new NextConfiguration(
      {
        environment,
        isCaughtUp: () => this.isCaughtUp,
        send: (to, message) => this.#engine.send(to, { type: 'nextConfiguration', epoch, message }),
        persist: (next, run) => {
          // Its epoch is over.
          if (this.#isClosing) return;
          this.#update({ next }, 'now');
          this.#engine.whenDurable(() => {
            if (environment.epoch === epoch) run();
          });
        },
        decided: (configuration) => {
          // This node may have heard of it, or of a later one, while the decision was being stored.
          if (configuration.epoch > this.#membership.configuration.epoch)
            this.#enter(configuration, NO_GOSSIP);
        },
      },
      this.#membership.next,
    );
  }

  #newTransfer(): StateTransfer {
    const { engine, pageSize } = this.#options;
    const { environment } = engine;
    const { cursor } = this.#membership;
    const { epoch } = environment;
    const advanced = (to: string | null) => {
      if (this.#isClosing || environment.epoch !== epoch) return;
      this.#update({ cursor: to }, to === null ? 'now' : 'later');
      if (to !== null) return;
      this.#engine.whenDurable(() => {
        if (environment.epoch !== epoch) return;
        this.#isCaughtUp = true;
        this.#statusDueAt = 0;
      });
    };
    const isBehind = (node: NodeId) => !environment.before.includes(node) && this.carriedOver(node) < 1;
    const isNewNodeBehind = () => [...environment.alive].some(isBehind);
    return new StateTransfer({ engine, pageSize, cursor, advanced, isNewNodeBehind });
  }
}
