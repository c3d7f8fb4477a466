import { assert, present } from '../../base/assert.ts';
import {
  COUNTERS_PER_PAGE,
  FLAPPING_LINK_MS,
  HEARTBEAT_INTERVAL_MS,
  MIN_ADAPTIVE_TIMEOUT_TICKS,
  scaleOf,
  ticks,
} from '../../base/limits.ts';
import type { ClusterTime } from '../cluster/clocks.ts';
import type { Heartbeat, Nominee, PeerMessage, TermMessage } from '../cluster/messages.ts';
import type { Engine } from '../engine/engine.ts';
import {
  type Ballot,
  compareBallots,
  compareVotes,
  higherVote,
  highestVote,
  type NodeId,
  nextTerm,
  type VoteId,
  voteId,
} from '../paxos/ballot.ts';
import { majority, majorityAlive } from '../paxos/environment.ts';
import { type Candidate, Placement } from './placement.ts';
import { Term } from './term.ts';

/** After this many degraded leaders in a row, leading itself seems to be the cause, so the next one stays for a while. */
const MAX_DEGRADED_LEADERS = 2;
const DEGRADED_LEADER_GRACE_TICKS = ticks(30_000);
/** A leader that is healthy for this long resets that count. */
const HEALTHY_LEADER_TICKS = ticks(5_000);
/** The minimum time between heartbeats that report only progress. It grows with the cluster size, like link timings. */
export const PROGRESS_HEARTBEAT_TICKS = ticks(HEARTBEAT_INTERVAL_MS);
/** A heartbeat is repeated after this many of those intervals even if nothing has changed, in case it was lost. */
export const IDLE_HEARTBEAT_FACTOR = 4;
/** A node waits this long for each better candidate to start a term before it starts one itself. */
export const ELECTION_STAGGER_TICKS = ticks(300);
/** The leader reclaims registers that have their own ballot by starting the next term, at most this often. */
export const MIN_TERM_TICKS = ticks(1_000);

/** Whether a node has learned what it missed while it was down or had no majority. */
export type Freshness = 'current' | 'behind';

interface ElectionOptions {
  readonly engine: Engine;
  readonly clock: Pick<ClusterTime, 'hasFailed'>;
  readonly isDiskFull?: (() => boolean) | undefined;
  readonly priority?: number | undefined;
  /** The maximum number of records to examine per page. */
  readonly pageSize?: number | undefined;
}

/**
 * Decides who leads (docs/internals/protocol.md, "Terms"). Nodes exchange heartbeats, and one starts a term when both it and a
 * majority lack a leader that they trust. Safety doesn't depend on any of this: a term is just a ballot.
 */
export class Election {
  /** The term that this node leads. */
  term: Term | null = null;
  /** The latest heartbeat of each peer on its current link. */
  readonly heartbeats = new Map<NodeId, Heartbeat>();
  readonly placement: Placement;
  readonly #options: ElectionOptions;
  readonly #engine: Engine;
  /** The last heartbeat that this node sent, and the tick in which it did. */
  #sent: Heartbeat | null = null;
  #sentAt = 0;
  /** The value of `isInFullMinority` when it did. */
  #wasInFullMinority = false;
  /** Every write asks for `fullNode`, and until this is set, that needs no look at the peers. */
  #hasHeardOfFullDisk = false;
  /** The durable commit point that this node last reported. */
  #reported: VoteId | null = null;
  /** The tick since which a majority has lacked a leader. */
  #leaderlessSince: number | null = null;
  #isCurrent = false;
  /** The commit point that this node must reach to be current. Null until an established leader has been found. */
  #awaited: VoteId | null = null;
  /** The degraded leaders since the last healthy one, latest first, each with the tick at which that was noticed. */
  readonly #degradedLeaders: { readonly leader: NodeId; readonly since: number }[] = [];
  /** The last tick in which the leader was degraded. */
  #degradedAt = 0;
  /** The leader that this node wants to have replaced. It keeps using that leader until a majority agrees. */
  #distrusted: NodeId | null = null;
  /** The last tick in which each voter was degraded or unreachable, and the tick of the term that `#planFence` wants. */
  readonly #unwellAt = new Map<NodeId, number>();
  #fenceAt = Infinity;

  constructor(options: ElectionOptions) {
    this.#options = options;
    this.#engine = options.engine;
    this.placement = new Placement(options.engine, options.priority ?? 0, () => this.#candidates);
  }

  get freshness(): Freshness {
    this.#reviewFreshness();
    return this.#isCurrent ? 'current' : 'behind';
  }

  /**
   * A node that is down to its disk reserve, if the reachable voters that have space are no majority. Otherwise null, because
   * the cluster can do without a full minority, just as it can without a dead one.
   */
  get fullNode(): NodeId | null {
    const { self, nodes, alive } = this.#engine.environment;
    let full = this.#reportsFullDisk() ? self : null;
    if (full === null && !this.#hasHeardOfFullDisk) return null;
    let withSpace = 0;
    for (const node of alive) {
      if (node === self ? this.#reportsFullDisk() : this.heartbeats.get(node)?.isDiskFull) full ??= node;
      else withSpace += 1;
    }
    return withSpace >= majority(nodes.length) ? null : full;
  }

  /** Whether this node is down to its disk reserve while the others keep adding rows, so that it may soon have to exit. */
  get isInFullMinority(): boolean {
    return this.#reportsFullDisk() && this.fullNode === null;
  }

  /** Whether `node` says that it should not lead, because it is stopping, slow or unwell. */
  isUnfit(node: NodeId): boolean {
    if (node === this.#engine.environment.self) return !this.#isCandidate;
    return this.heartbeats.get(node)?.isCandidate === false;
  }

  linkUp(node: NodeId): void {
    this.heartbeats.delete(node);
    this.#review();
    this.term?.linkUp(node);
    this.#engine.send(node, this.#heartbeat);
  }

  linkDown(node: NodeId): void {
    this.heartbeats.delete(node);
    this.#review();
  }

  enterEpoch(): void {
    this.#leaderlessSince = null;
    this.#review();
  }

  receive(from: NodeId, message: Exclude<TermMessage, { type: 'run' | 'advance' }>): void {
    const { environment, shared, entries } = this.#engine;
    if (message.type === 'heartbeat') {
      if (!environment.isLinked(from)) return;
      this.heartbeats.set(from, message);
      this.#hasHeardOfFullDisk ||= message.isDiskFull === true;
      entries.reported(from, message.commitPoint);
      // A node in a later epoch also sends its configuration.
      if (message.epoch > environment.epoch) return;
      for (const ballot of [message.leader, message.highest]) if (ballot !== null) shared.see(ballot);
      this.#review();
      if (message.epoch === environment.epoch) this.#acceptNomination(message.nominee, message.leader);
    } else if (message.type === 'durable') entries.reported(from, message.commitPoint);
    else if (message.type === 'prepareAll') this.#promise(from, message);
    else if (this.term === null || compareBallots(message.ballot, this.term.ballot) !== 0) return;
    else if (message.type === 'promiseAll') this.term.promised(from, message);
    else this.term.sequencer.accepted(from, message);
  }

  turn(): void {
    this.#review();
    this.#acceptNomination(this.placement.nominee, this.#engine.shared.leader);
    this.term?.turn();
    if (this.#hasNews) this.#broadcast();
    else this.#reportEntries();
  }

  /**
   * Whether `message` has a nomination that may have lapsed on its way, as it does while this node is frozen. Ask when it
   * arrives, because its link may be replaced before its turn.
   */
  isLapsed(from: NodeId, message: PeerMessage): boolean {
    if (message.type !== 'heartbeat' || message.nominee === undefined) return false;
    const { network } = this.#engine.environment;
    return network.lag(from) >= ticks(network.timeouts.heartbeat + network.distance(from));
  }

  /** A heartbeat that names another leader is out of date. */
  #acceptNomination(nominee: Nominee | undefined, leader: Ballot | null): void {
    const { environment, shared } = this.#engine;
    if (nominee?.node !== environment.self || !this.#isCandidate) return;
    if (compareBallots(leader, shared.leader) !== 0) return;
    // A pin would not last, because this node's own nominee may have taken over already.
    if (this.term !== null && (this.placement.nominee ?? nominee).node !== environment.self) return;
    if (this.term === null) this.#beginTerm();
    this.placement.accepted(nominee);
    this.#review();
  }

  /** Reports to the leader that entries are on this node's disk. A busy counter has no space for new ones until a majority has. */
  #reportEntries(): void {
    const { environment, shared, entries } = this.#engine;
    const { commitPoint } = shared.durable;
    const leader = shared.leader?.node ?? environment.self;
    if (leader === environment.self || commitPoint === this.#reported) return;
    if (compareVotes(entries.highestStamp, this.#reported) <= 0) return;
    this.#reported = commitPoint;
    this.#engine.send(leader, { type: 'durable', commitPoint }, true);
  }

  tick(): void {
    this.#reviewFreshness();
    this.#judgeLeader();
    this.#planFence();
    this.placement.tick();
    this.term?.tick();
    const { now, nodes } = this.#engine.environment;
    const interval = PROGRESS_HEARTBEAT_TICKS * scaleOf(nodes.length);
    if (now - this.#sentAt >= (this.#hasProgress ? 1 : IDLE_HEARTBEAT_FACTOR) * interval) this.#broadcast();
  }

  #judgeLeader(): void {
    const { environment, shared } = this.#engine;
    const { now, self, network } = environment;
    const leader = shared.leader?.node;
    const recent = this.#degradedLeaders;
    this.#distrusted = null;
    if (leader === undefined || !network.isDegraded(leader)) {
      if (recent.length > 0 && now - this.#degradedAt >= HEALTHY_LEADER_TICKS) recent.length = 0;
      return;
    }
    this.#degradedAt = now;
    if (recent[0]?.leader !== leader) recent.unshift({ leader, since: now });
    recent.splice(MAX_DEGRADED_LEADERS + 1);
    const isTolerated =
      recent.length > MAX_DEGRADED_LEADERS && now - (recent[0]?.since ?? 0) < DEGRADED_LEADER_GRACE_TICKS;
    if (leader !== self && !isTolerated && (this.#isCandidate || this.#hasOtherCandidate))
      this.#distrusted = leader;
  }

  /**
   * Before a node found that it is degraded, it may have started ballots, which can be queued on its links for a long time.
   * One more term makes them obsolete before they arrive.
   */
  #planFence(): void {
    const { nodes, alive, network, now } = this.#engine.environment;
    for (const node of nodes) {
      if (alive.has(node) && !network.isDegraded(node)) continue;
      // A link that was down lately has nothing old in its queue.
      const isNews = now - (this.#unwellAt.get(node) ?? -Infinity) > ticks(FLAPPING_LINK_MS);
      const isQueued = network.lag(node) >= MIN_ADAPTIVE_TIMEOUT_TICKS + 2 * network.majorityLag;
      if (isNews && isQueued) this.#fenceAt = now + MIN_TERM_TICKS;
      this.#unwellAt.set(node, now);
    }
    if (this.term === null && now >= this.#fenceAt) this.#fenceAt = Infinity;
  }

  #trusted(leader: Ballot | null): Ballot | null {
    return leader?.node === this.#distrusted ? null : leader;
  }

  get #heartbeat(): Heartbeat {
    const { environment, shared, store } = this.#engine;
    const { highest, leader } = shared;
    const { commitPoint } = shared.durable;
    const { epoch } = environment;
    return {
      type: 'heartbeat',
      epoch,
      commitPoint,
      highest,
      leader: this.#trusted(leader),
      isCandidate: this.#isCandidate,
      ...(this.#reportsFullDisk() && { isDiskFull: true }),
      position: store.position(),
      ...this.placement.standing,
    };
  }

  #reportsFullDisk(): boolean {
    return this.#options.isDiskFull?.() === true;
  }

  /** Whether something has changed that peers should hear about immediately. */
  get #hasNews(): boolean {
    const { environment, shared } = this.#engine;
    const sent = this.#sent;
    if (sent?.epoch !== environment.epoch || sent.leader !== this.#trusted(shared.leader)) return true;
    const { nominee, isPinned } = this.placement;
    if (sent.nominee !== nominee || (sent.isPinned === true) !== isPinned) return true;
    if ((sent.isDiskFull === true) !== this.#reportsFullDisk()) return true;
    if (this.#wasInFullMinority !== this.isInFullMinority) return true;
    if (sent.isCandidate !== this.#isCandidate || (sent.highest === null && shared.highest !== null))
      return true;
    return compareBallots(sent.commitPoint?.ballot ?? null, shared.durable.commitPoint?.ballot ?? null) !== 0;
  }

  get #hasProgress(): boolean {
    const { shared, store } = this.#engine;
    const sent = this.#sent;
    if (sent?.commitPoint !== shared.durable.commitPoint) return true;
    return sent.highest !== shared.highest || sent.position !== store.position();
  }

  #broadcast(): void {
    const { self, nodes, leavers, before, now } = this.#engine.environment;
    this.#sent = this.#heartbeat;
    this.#sentAt = now;
    this.#wasInFullMinority = this.isInFullMinority;
    this.#reported = this.#sent.commitPoint;
    for (const node of new Set([...nodes, ...leavers, ...before]))
      if (node !== self && this.#engine.environment.isLinked(node)) this.#engine.send(node, this.#sent);
  }

  get #canLead(): boolean {
    const { environment } = this.#engine;
    return environment.isVoter && majorityAlive(environment);
  }

  /** A stopping leader carries on while its successor takes over. Without one, it resigns. */
  get #isSound(): boolean {
    if (this.placement.isRetiring && this.placement.nominee === undefined) return false;
    if (this.isInFullMinority) return false;
    return this.#canLead && !this.#options.clock.hasFailed && !this.#engine.groupCommit.isSlow;
  }

  get #isCandidate(): boolean {
    return this.#isSound && !this.#engine.environment.isDegraded && !this.placement.isRetiring;
  }

  get #candidates(): Candidate[] {
    const { environment, shared } = this.#engine;
    const others = this.#voters.filter((voter) => this.#stands(voter));
    const own = { ...this.placement.standing, commitPoint: shared.commitPoint };
    return this.#isCandidate ? [[environment.self, own], ...others] : others;
  }

  /** A degraded node's heartbeat may be long out of date. */
  #stands([node, { isCandidate }]: readonly [NodeId, Heartbeat]): boolean {
    return isCandidate && !this.#engine.environment.network.isDegraded(node);
  }

  get #hasOtherCandidate(): boolean {
    return this.#voters.some((voter) => this.#stands(voter));
  }

  /** A degraded node's new term would reach its peers late, and depose the leader that they have elected by then. */
  get #shouldYield(): boolean {
    return (this.#engine.environment.isDegraded || this.placement.isRetiring) && this.#hasOtherCandidate;
  }

  /** The heartbeats of the reachable voters that are in this node's epoch. */
  get #voters(): (readonly [NodeId, Heartbeat])[] {
    const { alive, epoch } = this.#engine.environment;
    return [...this.heartbeats].filter(([node, heartbeat]) => alive.has(node) && heartbeat.epoch === epoch);
  }

  /** Ends, replaces or starts this node's term as needed, and updates the leader that the counters use. */
  #review(): void {
    const engine = this.#engine;
    const { shared } = engine;
    if (!this.#canLead && !engine.environment.awaitsNewVoters) {
      this.#isCurrent = false;
      this.#awaited = null;
    }
    if (this.term !== null) this.#reviewTerm(this.term);
    if (this.#trusted(this.#liveLeader) !== null || !this.#isLeaderless) this.#leaderlessSince = null;
    else {
      this.#leaderlessSince ??= engine.environment.now;
      if (engine.environment.now >= this.#leaderlessSince + this.#rank * ELECTION_STAGGER_TICKS)
        this.#beginTerm();
    }
    const leader = this.#liveLeader;
    if (leader !== shared.leader) {
      shared.leader = leader;
      engine.livenessChanged();
    }
    this.placement.review();
  }

  #reviewTerm(term: Term): void {
    const { environment, shared } = this.#engine;
    const { ballot } = term;
    const highest = present(shared.highest, "a leader's highest ballot");
    const isOver =
      ballot.epoch !== environment.epoch ||
      highest.term > ballot.term ||
      compareBallots(shared.highestTerm, ballot) > 0 ||
      !this.#canLead ||
      (!this.#isSound && this.#hasOtherCandidate);
    // Some register has a ballot of its own, and only a higher term brings it back.
    const isPassed =
      term.isEstablished && highest.round > 0 && environment.now >= term.beganAt + MIN_TERM_TICKS;
    const needsNext = isPassed || term.isStuck || environment.now >= this.#fenceAt;
    if (isOver || (needsNext && this.#shouldYield)) this.#setTerm(null);
    else if (needsNext) this.#beginTerm();
  }

  /** The owner of the highest term, unless it is unreachable or has reported that it no longer leads. */
  get #liveLeader(): Ballot | null {
    const { environment, shared } = this.#engine;
    const ballot = shared.highestTerm;
    if (this.term !== null) return this.term.ballot;
    if (ballot?.epoch !== environment.epoch || ballot.node === environment.self) return null;
    if (!environment.alive.has(ballot.node)) return null;
    const heartbeat = this.heartbeats.get(ballot.node);
    const hasResigned =
      heartbeat !== undefined &&
      compareBallots(heartbeat.highest, ballot) >= 0 &&
      compareBallots(heartbeat.leader, ballot) !== 0;
    return hasResigned ? null : ballot;
  }

  /** A cluster that has never been written to needs no leader. Its nodes then remain free to join another cluster. */
  get #isLeaderless(): boolean {
    const { environment, shared } = this.#engine;
    if (!this.#canLead || (environment.epoch === 1 && shared.highest === null)) return false;
    if (this.#shouldYield) return false;
    return (
      1 + this.#voters.filter(([, { leader }]) => leader === null).length >=
      majority(environment.nodes.length)
    );
  }

  /** The number of better candidates. The best has the highest commit point, and comes first in the list. */
  get #rank(): number {
    const { environment, shared } = this.#engine;
    const { nodes, self } = environment;
    const isBetter = (voter: readonly [NodeId, Heartbeat]) => {
      const [node, { commitPoint }] = voter;
      if (this.#stands(voter) !== this.#isCandidate) return !this.#isCandidate;
      const order = compareVotes(commitPoint, shared.durable.commitPoint);
      return order === 0 ? nodes.indexOf(node) < nodes.indexOf(self) : order > 0;
    };
    return this.#voters.filter(isBetter).length;
  }

  #beginTerm(): void {
    const engine = this.#engine;
    const { environment, shared } = engine;
    const term = new Term(engine, nextTerm(shared.highest, environment.epoch, environment.self));
    assert(compareBallots(term.ballot, shared.standing) > 0, 'a leader never reuses a term ballot');
    shared.promise(term.ballot);
    engine.tracing?.termBegun(term.ballot);
    this.#leaderlessSince = null;
    this.#setTerm(term);
    engine.whenDurable(() => {
      if (this.term !== term) return;
      term.begin();
      engine.livenessChanged();
    });
  }

  #setTerm(term: Term | null): void {
    this.term?.end();
    this.term = term;
    if (term === null) this.placement.isPinned = false;
    if (this.#engine.environment.now >= this.#fenceAt) this.#fenceAt = Infinity;
    this.#engine.shared.ownTerm = term;
    this.#engine.livenessChanged();
  }

  /** The page comes from the store, so it must wait until the promise and all earlier votes are durable. */
  #promise(from: NodeId, { ballot, after, above }: TermMessage & { readonly type: 'prepareAll' }): void {
    const engine = this.#engine;
    const { environment, shared, store } = engine;
    // A leader with a lower ballot finds out from the next heartbeat.
    if (ballot.epoch !== environment.epoch || !shared.promise(ballot)) return;
    this.#review();
    engine.whenDurable(() => {
      const { commitPoint } = shared.durable;
      const floor = higherVote(commitPoint, above);
      const { registers, until } = store.above(
        floor,
        after || null,
        this.#options.pageSize ?? COUNTERS_PER_PAGE,
      );
      const votes = registers.flatMap(({ counter, register: { vote } }) =>
        vote !== null && compareVotes(vote, floor) > 0 ? { counter, vote: voteId(vote) } : [],
      );
      engine.send(from, { type: 'promiseAll', ballot, after, until, commitPoint, votes });
    });
  }

  /**
   * An established leader's commit point covers everything that was chosen before its term, and nearly everything since.
   * A single peer may be as far behind as this node, so the target is the highest commit point among a majority. Later
   * writes don't extend it, so a node can become current under load.
   */
  #reviewFreshness(): void {
    if (this.#isCurrent || !this.#canLead) return;
    const { environment, shared } = this.#engine;
    const voters = this.#voters;
    if (1 + voters.length < majority(environment.nodes.length)) return;
    const latest = highestVote(voters.map(([, { commitPoint }]) => commitPoint));
    if (latest !== null && voters.some(([, { leader }]) => compareBallots(leader, latest.ballot) === 0))
      this.#awaited ??= latest;
    const isEmpty = environment.epoch === 1 && shared.highest === null;
    const hasReached = this.#awaited !== null && compareVotes(shared.commitPoint, this.#awaited) >= 0;
    this.#isCurrent = isEmpty || hasReached || this.term?.isEstablished === true;
  }
}
