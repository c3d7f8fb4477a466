import {
  COMMIT_TIMEOUT_TICKS,
  DISTANCE_NOISE_MS,
  LINK_PROBE_INTERVAL_MS,
  MAX_ADAPTIVE_TIMEOUT_TICKS,
  MAX_DISTANCE_MS,
  MIN_ADAPTIVE_TIMEOUT_TICKS,
  READ_TIMEOUT_TICKS,
  RETRY_ROUND_TRIPS,
  TICK_MS,
  ticks,
} from '../../base/limits.ts';
import type { NodeId, VoteId } from '../paxos/ballot.ts';
import type { Observation } from '../paxos/effects.ts';
import { majority, majorityAlive, type Random } from '../paxos/environment.ts';
import { compareNumbers } from '../paxos/message.ts';
import {
  type Acks,
  ackOf,
  mergeAcks,
  withAck,
  withClosed,
  withFloor,
  withHorizon,
} from '../register/acks.ts';
import { type ClosedTime, type ClosedTimes, currentOf } from '../register/closed-time.ts';
import { checkOwnBatch, type Minority, type OriginEnvironment } from '../register/delivery.ts';
import type { BatchNumber } from '../register/state.ts';
import type { ClusterTime } from './clocks.ts';
import type { View } from './configuration.ts';

/**
 * By default, no request times out before this many round trips to the farthest node. A write to a hot counter takes six: its
 * node's previous batch and its own each need a trip to the leader and two votes. The rest is for jitter, loss and reservations.
 */
export const REQUEST_ROUND_TRIPS = 16;
/** How long requests wait for a majority that needs new voters. Their distance is unknown, so this assumes the longest. */
export const NEW_VOTERS_TICKS = REQUEST_ROUND_TRIPS * ticks(MAX_DISTANCE_MS);
/** What a reservation adds for the origin's distance: one round trip, and two for jitter and a lost packet. */
const RESERVATION_ROUND_TRIPS = 3;
/** The adaptive timeout, as a multiple of the average batch latency. */
const ADAPTIVE_TIMEOUT_FACTOR = 6;
/** When an accept also goes to nodes outside the quorum: the minimum, and a multiple of the average batch latency. */
export const MIN_HEDGE_TICKS = ticks(20);
const HEDGE_FACTOR = 3;
/** A vote stays reserved for the retry of a conflicting command for as long as the hedge delay, but at least this long. */
export const MIN_RESERVATION_TICKS = ticks(100);
/** How long proposers avoid a node whose vote was late, because it may be hung. */
export const SLOW_VOTER_COOLDOWN_TICKS = ticks(10_000);
/**
 * The retry timeout is at least one tick per this many counters in flight, capping retries at about 10,000 per second.
 */
const RETRIES_PER_TICK = 100;

/** What the transport has measured (docs/internals/protocol.md, "Partial failures"). It affects only timing and who leads. */
export interface NetworkHealth {
  /** Whether the peer responds to this node much more slowly than a majority does to the best-connected node. */
  isSlow(node: NodeId): boolean;
  /** Whether the node, which may be this one, lacks fast, direct links to a majority, although another node has them. */
  isDegraded(node: NodeId): boolean;
  /** The lowest round trip to the peer in milliseconds, or 0 if it is unknown. Queuing doesn't raise it. */
  distance(node: NodeId): number;
  /** The distance to the farthest peer, even if its link is down, up to MAX_DISTANCE_MS. */
  readonly farthest: number;
  /** Bounds on the milliseconds that one write from each reachable voter would take in all, if this node led. */
  readonly remoteness: { readonly lowest: number; readonly highest: number };
  /** The ticks that a round trip to the peer takes right now. */
  lag(node: NodeId): number;
  /** What the peer has sent in response to messages that are at least this many ticks old has arrived. */
  echoAge(node: NodeId): number;
  /** The lag of the nearest majority, and its sustained value. Both are 0 without a majority. */
  readonly majorityLag: number;
  readonly majorityDelay: number;
  /** The age of the peer's inbox in ticks, and the same for the least busy majority. */
  queuing(node: NodeId): number;
  readonly majorityQueuing: number;
}

export const UNMEASURED: NetworkHealth = {
  isSlow: () => false,
  isDegraded: () => false,
  distance: () => 0,
  farthest: 0,
  remoteness: { lowest: 0, highest: 0 },
  lag: () => 0,
  echoAge: () => 0,
  majorityLag: 0,
  majorityDelay: 0,
  queuing: () => 0,
  majorityQueuing: 0,
};

export interface NodeEnvironmentOptions extends Pick<Minority, 'minority'> {
  /** In ticks. A timeout that is given here is fixed. The defaults follow the distances. */
  readonly commitTimeout?: number | undefined;
  readonly readTimeout?: number | undefined;
  /** See `Minority`. The default is 0. */
  readonly connectedBy?: () => number;
  readonly network?: NetworkHealth | undefined;
  readonly view: View;
  readonly incarnation: number;
  /** The last result of `nextSequence` in this incarnation, in case this node has left the cluster and rejoined. */
  readonly lastSequence?: number;
  readonly random: Random;
  readonly clock: ClusterTime;
  readonly isTraced: boolean;
  /** False if increments accepted without a majority might never commit. That forces `minority` to `reject`. */
  readonly isAdmitted?: () => boolean;
  /** The stored ack numbers. */
  readonly acks: Acks;
  /** Whether the store holds pending increments. */
  readonly hasPending: boolean;
}

/** The environment shared by all Paxos roles on one node. */
export class NodeEnvironment implements OriginEnvironment {
  readonly self: NodeId;
  readonly incarnation: number;
  readonly random: Random;
  readonly isTraced: boolean;
  readonly network: NetworkHealth;
  readonly alive = new Set<NodeId>();
  now = 0;
  epoch = 1;
  nodes: readonly NodeId[] = [];
  leavers: readonly NodeId[] = [];
  drained: readonly NodeId[] = [];
  before: readonly NodeId[] = [];
  gone: readonly NodeId[] = [];
  isVoter = false;
  /** The number of counters with work in flight. The engine updates it every turn. */
  inFlight = 0;
  /** The ticks that distance alone can make a request take. Nothing that waits for one should give up sooner. */
  minTimeout = 0;
  queuing = 0;
  readonly #adaptiveTimeout = new AdaptiveTimeout();
  readonly #options: NodeEnvironmentOptions;
  readonly #lateUntil = new Map<NodeId, number>();
  /** All connected peers, regardless of their role in the current epoch. */
  readonly #linked = new Set<NodeId>();
  /** The other voters, rotated to start after this one, so that different leaders use different quorums. */
  #others: readonly NodeId[] = [];
  /** The quorum while no node is late. */
  #usualQuorum: readonly NodeId[] = [];
  /** The ticks that its distance alone justifies waiting for that quorum. A leader without clients has no other samples. */
  #quorumTimeout = 0;
  /** The tick at which `awaitsNewVoters` ends. */
  #newVotersDueAt = 0;
  /** The first tick in which writes can time out again. New voters need several more round trips once they have connected. */
  #timeoutsResumeAt = 0;
  #sequence: number;
  #acks: Acks;
  readonly #open = new OpenBatches();
  /** No pending batch in the store has a lower number. Null if there are none. */
  #lowestPending: BatchNumber | null;
  /** The lowest number recorded since the current scan of the pending batches began. */
  #lowestRecorded: BatchNumber | null = null;

  constructor(options: NodeEnvironmentOptions) {
    const { view, incarnation, lastSequence = 0, random, isTraced } = options;
    this.#options = options;
    this.self = view.self;
    this.incarnation = incarnation;
    this.#sequence = lastSequence;
    this.random = random;
    this.network = options.network ?? UNMEASURED;
    this.isTraced = isTraced;
    this.#acks = options.acks;
    this.#lowestPending = options.hasPending ? { incarnation: 0, sequence: 0 } : null;
    this.enter(view);
  }

  /** Switches to a new epoch's view, or to one in which more IDs are known. */
  enter(view: View): void {
    if (view.epoch > this.epoch) this.#expectNewVoters(view);
    this.epoch = view.epoch;
    this.nodes = view.nodes;
    this.leavers = view.leavers;
    this.drained = view.drained ?? [];
    this.before = view.before;
    this.gone = view.gone;
    const { origins } = this.#acks;
    if (origins.some(({ origin }) => view.gone.includes(origin)))
      this.#acks = { ...this.#acks, origins: origins.filter(({ origin }) => !view.gone.includes(origin)) };
    const index = view.nodes.indexOf(this.self);
    this.isVoter = index >= 0;
    this.#others = [...view.nodes.slice(index + 1), ...view.nodes.slice(0, Math.max(0, index))];
    this.#chooseQuorum();
    this.#updateAlive();
  }

  /** The change's coordinator has just heard from each new voter. */
  #expectNewVoters({ nodes }: View): void {
    const needed = majority(nodes.length);
    const linked = nodes.filter((node) => this.isLinked(node));
    const expected = nodes.filter((node) => this.isLinked(node) || !this.nodes.includes(node));
    const isServing = majorityAlive(this) && nodes.includes(this.self);
    this.#newVotersDueAt = 0;
    if (!isServing || linked.length >= needed || expected.length < needed) return;
    this.#newVotersDueAt = this.now + NEW_VOTERS_TICKS;
    this.minTimeout = NEW_VOTERS_TICKS;
    if (this.#options.commitTimeout === undefined) this.#timeoutsResumeAt = this.#newVotersDueAt;
  }

  get expiredBy(): number {
    return this.now < this.#timeoutsResumeAt ? -1 : this.now;
  }

  get awaitsNewVoters(): boolean {
    return this.now < this.#newVotersDueAt;
  }

  #chooseQuorum(): void {
    this.#usualQuorum = this.#quorumOf(new Map());
    const farthest = Math.max(...this.#usualQuorum.map((node) => this.network.distance(node)));
    this.#quorumTimeout = Math.min(MAX_ADAPTIVE_TIMEOUT_TICKS, ticks(HEDGE_FACTOR * farthest));
  }

  linkUp(node: NodeId): void {
    this.#linked.add(node);
    this.#updateAlive();
  }

  linkDown(node: NodeId): void {
    this.#linked.delete(node);
    this.#updateAlive();
  }

  isLinked(node: NodeId): boolean {
    return node === this.self || this.#linked.has(node);
  }

  isResponsive(node: NodeId): boolean {
    return this.isLinked(node) && !this.network.isSlow(node);
  }

  lag(node: NodeId): number {
    return this.network.lag(node);
  }

  get isDegraded(): boolean {
    return this.network.isDegraded(this.self);
  }

  get deputy(): NodeId | null {
    if (!this.isDegraded) return null;
    return this.#others.find((node) => this.alive.has(node) && !this.network.isDegraded(node)) ?? null;
  }

  /** Whether a reply that was due from `node` at the tick `dueAt` is lost, rather than queued in an inbox or on a link that still delivers. */
  isOverdue(node: NodeId, dueAt: number): boolean {
    return this.now >= dueAt + this.network.echoAge(node) + this.queuing;
  }

  /** Peers count twice: their reports are late, and a forwarded write passes the leader's inbox twice. A slow leader isn't worth waiting for. */
  measureQueuing(inboxAgeMs: number, leader: NodeId | undefined): void {
    const { network } = this;
    const atLeader = leader === undefined || network.isSlow(leader) ? 0 : network.queuing(leader);
    this.queuing = Math.floor(inboxAgeMs / TICK_MS) + 2 * (atLeader + network.majorityQueuing);
  }

  tick(): void {
    this.now += 1;
    // It falls no faster than time passes, so that deadlines stay in the order of arrival.
    this.minTimeout = Math.max(this.minTimeout - 1, REQUEST_ROUND_TRIPS * this.farthest);
    if (this.now % ticks(LINK_PROBE_INTERVAL_MS) === 0) this.#chooseQuorum();
    for (const node of this.#usualQuorum)
      if (this.network.isSlow(node)) this.#lateUntil.set(node, this.now + 1);
  }

  #updateAlive(): void {
    this.alive.clear();
    for (const node of this.nodes) if (this.isLinked(node)) this.alive.add(node);
    if (majorityAlive(this)) this.#newVotersDueAt = 0;
  }

  get time(): number {
    return this.#options.clock.now;
  }

  get isSynchronized(): boolean {
    return this.#options.clock.isSynchronized;
  }

  get minority(): Minority['minority'] {
    return this.#options.isAdmitted?.() === false ? 'reject' : this.#options.minority;
  }

  get connectedBy(): number {
    return this.#options.connectedBy?.() ?? 0;
  }

  get lastSequence(): number {
    return this.#sequence;
  }

  /** In ticks, which makes it 0 within a data center. */
  get farthest(): number {
    return Math.floor(this.network.farthest / TICK_MS);
  }

  get commitTimeout(): number {
    return this.#options.commitTimeout ?? Math.max(COMMIT_TIMEOUT_TICKS, this.minTimeout);
  }

  get readTimeout(): number {
    return this.#options.readTimeout ?? Math.max(READ_TIMEOUT_TICKS, this.minTimeout);
  }

  /** Grows with the backlog here and on the links: while nothing completes there are no samples, and retries would crowd out the work. */
  get adaptiveTimeout(): number {
    const backlog = Math.max(Math.floor(this.inFlight / RETRIES_PER_TICK), 2 * this.network.majorityLag);
    return Math.max(
      this.#adaptiveTimeout.ticks,
      this.#quorumTimeout,
      RETRY_ROUND_TRIPS * this.farthest,
      Math.min(MAX_ADAPTIVE_TIMEOUT_TICKS, backlog),
    );
  }

  get hedge(): number {
    return Math.max(this.#adaptiveTimeout.hedge, this.#quorumTimeout);
  }

  reservation(origin: NodeId): number {
    // The distance of a relayed peer includes queuing.
    const distance = Math.min(this.farthest, Math.floor(this.network.distance(origin) / TICK_MS));
    return Math.max(MIN_RESERVATION_TICKS, this.hedge) + RESERVATION_ROUND_TRIPS * distance;
  }

  observed(observation: Observation): void {
    if (observation.type === 'settled') this.#adaptiveTimeout.settled(observation.ticks);
    else
      for (const node of observation.nodes) this.#lateUntil.set(node, this.now + SLOW_VOTER_COOLDOWN_TICKS);
  }

  /**
   * The nodes that an accept goes to first: normally the nearest majority, one more if this node's own disk is slow, and all
   * nodes while any is unreachable.
   */
  get quorum(): readonly NodeId[] {
    if (this.alive.size < this.nodes.length) return this.nodes;
    if (this.#lateUntil.size === 0) return this.#usualQuorum;
    for (const [node, until] of this.#lateUntil) if (until <= this.now) this.#lateUntil.delete(node);
    return this.#quorumOf(this.#lateUntil);
  }

  #quorumOf(late: ReadonlyMap<NodeId, number>): readonly NodeId[] {
    const rank = (node: NodeId) => (late.size > 0 && this.network.isSlow(node) ? 2 : Number(late.has(node)));
    const distance = (node: NodeId) => Math.floor(this.network.distance(node) / DISTANCE_NOISE_MS);
    const others = this.#others.toSorted((a, b) => rank(a) - rank(b) || distance(a) - distance(b));
    const count = majority(this.nodes.length) - (late.has(this.self) ? 0 : 1);
    return [this.self, ...others.slice(0, count)];
  }

  nextSequence(): number {
    this.#sequence += 1;
    return this.#sequence;
  }

  /** The ack numbers of all origins, as of the last call to `acknowledge`. */
  get acks(): Acks {
    return this.#acks;
  }

  get horizon(): number {
    return this.#acks.horizon;
  }

  get closed(): ClosedTimes {
    return this.#acks.closed;
  }

  get closedTime(): number {
    return currentOf(this.#acks.closed).time;
  }

  /** A node that is gone has acknowledged everything. */
  isAcknowledged(origin: NodeId, number: BatchNumber): boolean {
    const ack = ackOf(this.#acks, origin);
    return (
      (ack !== null && compareNumbers(number, ack) < 0) ||
      (this.gone.length > 0 && this.gone.includes(origin))
    );
  }

  /** Merges a peer's ack numbers. Throws StolenIdentity if they cover a batch that this node has not sent yet. */
  receiveAcks(received: Acks): void {
    const own = ackOf(received, this.self);
    if (own !== null) checkOwnBatch(this, { incarnation: own.incarnation, sequence: own.sequence - 1 });
    const { origins, horizon, floor, closed } = received;
    const present =
      this.gone.length === 0 ? origins : origins.filter(({ origin }) => !this.gone.includes(origin));
    this.#acks = mergeAcks(this.#acks, { origins: present, horizon, floor, closed });
  }

  raiseHorizon(horizon: number): void {
    this.#acks = withHorizon(this.#acks, horizon);
  }

  raiseClosedTime(closed: ClosedTime): void {
    this.#acks = withClosed(this.#acks, closed);
  }

  raiseFloor(floor: VoteId | null): void {
    this.#acks = withFloor(this.#acks, floor);
  }

  /** Raises this node's ack number to the lowest batch that it waits for, or that a crash could bring back as pending. */
  acknowledge(): void {
    const sequence = this.#open.lowest() ?? this.#sequence + 1;
    const number = lower({ incarnation: this.incarnation, sequence }, this.#lowestPending);
    this.#acks = withAck(this.#acks, { origin: this.self, number });
  }

  openBatch(): BatchNumber {
    const sequence = this.nextSequence();
    this.#open.add(sequence);
    return { incarnation: this.incarnation, sequence };
  }

  closeBatch({ incarnation, sequence }: BatchNumber): void {
    if (incarnation === this.incarnation) this.#open.delete(sequence);
  }

  recordBatch(number: BatchNumber): void {
    this.#lowestPending = lower(number, this.#lowestPending);
    this.#lowestRecorded = lower(number, this.#lowestRecorded);
  }

  /** Whether the store may hold pending increments. */
  get mayHavePending(): boolean {
    return this.#lowestPending !== null;
  }

  /** Starts a scan. The caller then waits until all writes are durable, and passes each stored batch to `recordBatch`. */
  beginPendingScan(): void {
    this.#lowestRecorded = null;
  }

  endPendingScan(): void {
    this.#lowestPending = this.#lowestRecorded;
  }
}

/** A set of sequence numbers, which are added in ascending order and are usually deleted in about that order too. */
class OpenBatches {
  /** In ascending order of their magnitude. A deleted number is negated. */
  #sequences: number[] = [];
  /** All entries before this index are deleted. */
  #first = 0;
  #size = 0;

  add(sequence: number): void {
    this.#sequences.push(sequence);
    this.#size += 1;
  }

  delete(sequence: number): void {
    const sequences = this.#sequences;
    let [low, high] = [this.#first, sequences.length - 1];
    if (sequences[low] === sequence) high = low;
    while (low < high) {
      const middle = (low + high) >>> 1;
      if (Math.abs(sequences[middle] as number) < sequence) low = middle + 1;
      else high = middle;
    }
    if (sequences[low] !== sequence) return;
    sequences[low] = -sequence;
    this.#size -= 1;
    while (this.#first < sequences.length && (sequences[this.#first] as number) < 0) this.#first += 1;
  }

  lowest(): number | undefined {
    // With more slack, each array would live long enough to be promoted.
    if (this.#sequences.length > 2 * this.#size + 64) {
      this.#sequences = this.#sequences.filter((sequence) => sequence > 0);
      this.#first = 0;
    }
    return this.#size === 0 ? undefined : this.#sequences[this.#first];
  }
}

function lower(number: BatchNumber, other: BatchNumber | null): BatchNumber {
  return other !== null && compareNumbers(other, number) < 0 ? other : number;
}

/** The moving average of the latency covers about this many batches. */
const AVERAGE_WINDOW = 16;

/** How long to wait for a response before retrying: a small multiple of the average batch latency. */
export class AdaptiveTimeout {
  #average = 0;

  get ticks(): number {
    return Math.min(
      MAX_ADAPTIVE_TIMEOUT_TICKS,
      Math.max(MIN_ADAPTIVE_TIMEOUT_TICKS, Math.ceil(ADAPTIVE_TIMEOUT_FACTOR * this.#average)),
    );
  }

  /** Ticks after which an accept also goes to the nodes outside the quorum. */
  get hedge(): number {
    return Math.min(this.ticks, Math.max(MIN_HEDGE_TICKS, Math.ceil(HEDGE_FACTOR * this.#average)));
  }

  /** Records the latency of a batch. */
  settled(ticks: number): void {
    this.#average += (ticks - this.#average) / AVERAGE_WINDOW;
  }
}
