import { BYTES_PER_PAGE, COUNTERS_PER_PAGE, LAZY_FLUSH_SIZE, ticks } from '../../base/limits.ts';
import type { CatchUpMessage } from '../cluster/messages.ts';
import type { Engine } from '../engine/engine.ts';
import { compareBallots, compareVotes, higherVote, type NodeId, type VoteId } from '../paxos/ballot.ts';
import { majority } from '../paxos/environment.ts';
import { compareNames, earliest } from '../register/name-order.ts';
import { sizeOfRow } from '../register/recent-entries.ts';
import type { NamedVote } from '../register/run.ts';
import { newVote, sizeOf } from '../register/vote.ts';
import { entryKey } from '../store/store.ts';
import type { Election } from './election.ts';
import type { Follower } from './follower.ts';

/** Records in a page for a slow peer, which may keep losing its link and asking again. */
const COUNTERS_PER_SLOW_PAGE = 512;
/** About as many records are sent in a page within a data center, while the majority has no node to spare. */
const COUNTERS_PER_SHORT_PAGE = 128;
/** Pages ignore the distance for this long, because a new link to a busy node seems longer than it is. */
export const DISTANCE_DELAY_TICKS = ticks(5_000);
/** How long a node that follows the leader waits for the missing advances before it catches up instead. */
export const CATCH_UP_DELAY_TICKS = ticks(400);
/** A page is requested again once a probe that was sent this much later has come back without it. */
export const CATCH_UP_TIMEOUT_TICKS = ticks(500);
/** A catch-up fetches this many pages back to back. After that it pauses between pages if clients are writing. */
export const UNPACED_PAGES = 8;

type CatchUpPage = CatchUpMessage & { readonly type: 'catchUpPage' };
type EntriesPage = CatchUpMessage & { readonly type: 'entriesPage' };

interface Page<Row> {
  readonly rows: readonly Row[];
  readonly until: string | null;
}

interface CatchUpOptions {
  readonly engine: Engine;
  readonly election: Pick<Election, 'heartbeats' | 'term'>;
  readonly follower: Pick<Follower, 'hasGap' | 'follow'>;
  /** See `Changes.resynced`. */
  readonly resynced: (purgePoint: VoteId | null) => void;
  /** Whether clients have written lately, through any node. */
  readonly isInUse: () => boolean;
  /** The maximum number of records to examine per page. */
  readonly pageSize?: number | undefined;
}

/** A catch-up in progress. */
interface CatchUpRun {
  readonly start: VoteId | null;
  /** The commit point on the first page. Null until that arrives. */
  target: VoteId | null;
  /** The entries follow once all counters are complete. */
  stage: 'counters' | 'entries';
  /** All names, or entry keys, up to and including this one are complete. */
  after: string;
  /** The highest purge point on any page. */
  purgePoint: VoteId | null;
  /** The tick at which the last page was requested, and the one at which to request a page next. */
  askedAt: number;
  askAt: number;
  /** The peer that was asked last, if it hasn't responded yet. */
  awaited: NodeId | null;
  /** The last peer that didn't respond in time, perhaps because its disk hangs. */
  silent: NodeId | null;
  /** The number of pages since the start, or since the last one that was mostly newer than the target. */
  pages: number;
  /** The number of counters on the pages so far, and the number of records that the peer has. */
  counters: number;
  size: number;
}

/**
 * Takes this node from its own commit point to a peer's (docs/internals/protocol.md, "Catch-up"). It is how a node enters a new
 * term, recovers from a lost message or an outage, and gets its data when it joins. The peer sends all chosen votes
 * above this node's commit point, in pages ordered by name. If it has purged any of them, it also lists the names that it
 * still has, so that this node can delete the rest. That is a full resync. After the counters, it sends all entries that are
 * stamped above this node's commit point, even those above the target, because they may have replaced earlier ones.
 */
export class CatchUp {
  /** The number of completed catch-ups, and how many of them were full resyncs. */
  readonly completed = { catchUps: 0, fullResyncs: 0 };
  readonly #options: CatchUpOptions;
  readonly #engine: Engine;
  #run: CatchUpRun | null = null;
  /** A commit point that a peer has reported and this node hasn't reached, and the tick of that report. */
  #behind: { readonly commitPoint: VoteId; readonly since: number } | null = null;
  /** The tick at which a peer last asked for a first page. */
  #servingSince = 0;

  constructor(options: CatchUpOptions) {
    this.#options = options;
    this.#engine = options.engine;
  }

  /** An estimate of the fraction that is done, always less than 1. */
  get progress(): number {
    const { counters = 0, size = 0 } = this.#run ?? {};
    return size === 0 ? 0 : Math.min(0.99, counters / size);
  }

  /** The ticks for which this node's commit point has been behind a peer's. */
  get lag(): number {
    return this.#behind === null ? 0 : this.#engine.environment.now - this.#behind.since;
  }

  get target(): VoteId | null {
    return this.#run?.target ?? null;
  }

  /** See `Shared.passedTarget`. */
  passedTarget(name: string): VoteId | null {
    const run = this.#run;
    return run !== null && (run.stage === 'entries' || compareNames(name, run.after) <= 0)
      ? run.target
      : null;
  }

  receive(from: NodeId, message: CatchUpMessage): void {
    if (message.type === 'catchUpPage') this.#received(message);
    else if (message.type === 'entriesPage') this.#receivedEntries(message);
    else if (message.type === 'catchUpEntries') this.#respondWithEntries(from, message);
    // The first page sets the target. It must cover all advances that were sent before the requester's link came up.
    else if (message.after === '') this.#engine.whenDurable(() => this.#respond(from, message));
    else this.#respond(from, message);
  }

  /**
   * Starts or continues a catch-up if that is due. Call this on every tick and for every heartbeat. `isNewLink` marks the
   * first heartbeat on a link: the advances that this node missed before it will never arrive.
   */
  review(isNewLink = false): void {
    const { environment, shared } = this.#engine;
    const { now } = environment;
    const hasReached = (id: VoteId | null | undefined) =>
      id != null && compareVotes(shared.commitPoint, id) >= 0;
    if (hasReached(this.#behind?.commitPoint)) this.#behind = null;
    if (hasReached(this.#run?.target)) this.#run = null;
    if (this.#run?.awaited != null && this.#isDue(this.#run)) this.#run.silent = this.#run.awaited;
    const source = environment.isVoter ? this.#source(this.#run?.silent ?? null) : null;
    if (source === null) {
      // No reachable peer can continue this catch-up, but one may be able to serve a lower target.
      if (this.#run !== null && this.#isDue(this.#run)) this.#run = null;
      return;
    }
    const { commitPoint } = source;
    this.#behind ??= { commitPoint, since: now };
    if (this.#run === null && (isNewLink || this.#isNeeded(commitPoint))) {
      const progress = {
        pages: 0,
        counters: 0,
        size: 0,
        askedAt: now,
        askAt: now,
        awaited: null,
        silent: null,
      };
      this.#run = {
        start: shared.commitPoint,
        target: null,
        stage: 'counters',
        after: '',
        purgePoint: null,
        ...progress,
      };
    }
    const run = this.#run;
    const isLost =
      run?.awaited != null &&
      (!environment.isLinked(run.awaited) || (this.#isPoor(run.awaited) && !this.#isPoor(source.node)));
    if (run !== null && (this.#isDue(run) || isLost)) this.#request(run, source.node);
  }

  /** On a narrow link, a page can take much longer than the timeout. Asking again would only queue a copy behind it. */
  #isDue({ awaited, askAt }: CatchUpRun): boolean {
    const { environment } = this.#engine;
    return awaited === null ? environment.now >= askAt : environment.isOverdue(awaited, askAt);
  }

  /** Whether the peer itself is slow, and not just this node's link to it, which the pages may be filling. */
  #isPoor(node: NodeId): boolean {
    const { network } = this.#engine.environment;
    return network.isSlow(node) && network.isDegraded(node);
  }

  /** A node that follows the leader is often slightly behind a peer, and the next advance fixes that. */
  #isNeeded(commitPoint: VoteId): boolean {
    const { leader, commitPoint: own } = this.#engine.shared;
    const isFollowing = leader !== null && compareBallots(commitPoint.ballot, own?.ballot ?? null) === 0;
    const { follower, election } = this.#options;
    if (!isFollowing || election.term !== null || follower.hasGap) return true;
    return this.lag >= CATCH_UP_DELAY_TICKS + this.#engine.environment.lag(leader.node);
  }

  /**
   * The peer to ask: the leader, whose advances continue exactly where its pages end, or else the peer with the highest
   * commit point. Slow peers and `silent` are the last resort. Null if no peer is ahead.
   */
  #source(
    silent: NodeId | null,
    isChoosy = true,
  ): { readonly node: NodeId; readonly commitPoint: VoteId } | null {
    const { environment, shared } = this.#engine;
    let best: { readonly node: NodeId; readonly commitPoint: VoteId } | null = null;
    for (const [node, { commitPoint }] of this.#options.election.heartbeats) {
      if (commitPoint === null || commitPoint.ballot.epoch > environment.epoch) continue;
      if (compareVotes(commitPoint, shared.commitPoint) <= 0) continue;
      if (isChoosy && (node === silent || this.#isPoor(node))) continue;
      if (node === shared.leader?.node && compareBallots(commitPoint.ballot, shared.leader) === 0)
        return { node, commitPoint };
      if (compareVotes(commitPoint, best?.commitPoint ?? null) > 0) best = { node, commitPoint };
    }
    return best === null && isChoosy ? this.#source(null, silent !== null) : best;
  }

  #request(run: CatchUpRun, node: NodeId): void {
    const { environment, groupCommit } = this.#engine;
    // Let the disk keep up.
    if (groupCommit.backlog >= 4 * LAZY_FLUSH_SIZE) return;
    run.awaited = node;
    run.askedAt = environment.now;
    run.askAt = environment.now + Math.max(CATCH_UP_TIMEOUT_TICKS, environment.adaptiveTimeout);
    const type = run.stage === 'counters' ? 'catchUp' : 'catchUpEntries';
    this.#engine.send(node, { type, start: run.start, after: run.after });
  }

  /** Pages are short if the majority depends on the node that catches up, because each step of every write waits there behind one. */
  get #hasShortPages(): boolean {
    const { alive, nodes } = this.#engine.environment;
    const { pageSize = COUNTERS_PER_PAGE } = this.#options;
    return alive.size <= majority(nodes.length) && pageSize > COUNTERS_PER_SHORT_PAGE;
  }

  /** A short page examines as many records as any other, unless it finds enough to send. It grows with the distance, because it costs a round trip. */
  #readPage<Row>(
    to: NodeId,
    after: string,
    read: (after: string | null, limit: number) => Page<Row>,
  ): Page<Row> {
    const { network, farthest, now } = this.#engine.environment;
    const { pageSize = network.isSlow(to) ? COUNTERS_PER_SLOW_PAGE : COUNTERS_PER_PAGE } = this.#options;
    const scale = now - this.#servingSince < DISTANCE_DELAY_TICKS ? 1 : 1 + farthest;
    const enough = this.#hasShortPages ? scale * COUNTERS_PER_SHORT_PAGE : pageSize;
    const rows: Row[] = [];
    let [until, left] = [after || null, pageSize];
    do {
      const part = read(until, Math.min(left, enough));
      rows.push(...part.rows);
      [until, left] = [part.until, left - enough];
    } while (until !== null && left > 0 && rows.length < enough / 2);
    return { rows, until };
  }

  /** The page is a snapshot of the durable state. */
  #respond(to: NodeId, { start, after }: CatchUpMessage): void {
    const { store, shared, environment } = this.#engine;
    if (after === '') this.#servingSince = environment.now;
    const { commitPoint, purgePoint } = shared.durable;
    const isFull = compareVotes(purgePoint, start) > 0;
    const page = this.#readPage(to, after, (from, limit) => {
      const { registers, until } = store.above(isFull ? null : start, from, limit);
      return { rows: registers, until };
    });
    const votes: NamedVote[] = [];
    const others: string[] = [];
    let { until } = page;
    let bytes = 0;
    for (const { counter, register } of page.rows) {
      const vote = register.chosen;
      if (vote === null) continue;
      if (compareVotes(vote, start) > 0) {
        votes.push({ counter, vote });
        bytes += sizeOf(this.#engine.machine, vote);
      } else if (isFull) others.push(counter);
      bytes += counter.length;
      if (bytes < BYTES_PER_PAGE) continue;
      until = counter;
      break;
    }
    const size = store.size();
    this.#engine.send(to, {
      type: 'catchUpPage',
      start,
      after,
      until,
      commitPoint,
      purgePoint,
      votes,
      others,
      size,
      hasEntries: compareVotes(store.highestStamp(), start) > 0,
    });
  }

  #respondWithEntries(to: NodeId, { start, after }: CatchUpMessage): void {
    const { store, shared } = this.#engine;
    const page = this.#readPage(to, after, (from, limit) => store.entriesAbove(start, from, limit));
    let bytes = 0;
    const last = page.rows.find((row) => {
      bytes += sizeOfRow(row);
      return bytes >= BYTES_PER_PAGE;
    });
    const entries = last === undefined ? page.rows : page.rows.slice(0, page.rows.indexOf(last) + 1);
    const until = last === undefined ? page.until : entryKey(last);
    const { commitPoint } = shared.durable;
    this.#engine.send(to, { type: 'entriesPage', start, after, until, commitPoint, entries });
  }

  /** Purged entries don't invalidate a page: the sender's horizon, which arrives with it, makes them expire here too. */
  #receivedEntries(page: EntriesPage): void {
    const run = this.#run;
    if (run?.stage !== 'entries' || page.after !== run.after || compareVotes(page.start, run.start) !== 0)
      return;
    if (run.target === null || compareVotes(page.commitPoint, run.target) < 0) {
      this.#run = null;
      return;
    }
    for (const entry of page.entries) this.#engine.entries.learn(entry);
    this.#options.election.term?.progressed();
    const stamps = page.entries.map(({ stamp }) => stamp);
    if (page.until === null) this.#finish(run, run.target);
    else this.#continue(run, page.until, stamps);
  }

  #received(page: CatchUpPage): void {
    const engine = this.#engine;
    const run = this.#run;
    if (run?.stage !== 'counters' || page.after !== run.after || compareVotes(page.start, run.start) !== 0)
      return;
    const target = run.target ?? page.commitPoint;
    // The sender may have restarted since the first page, or may have purged a counter that was alive at the target.
    const isValid = compareVotes(page.purgePoint, target) <= 0 && compareVotes(target, page.commitPoint) <= 0;
    const isUseful = target !== null && compareVotes(target, engine.shared.commitPoint) > 0;
    if (!isValid || !isUseful || target.ballot.epoch > engine.environment.epoch) {
      this.#run = null;
      return;
    }
    run.target = target;
    run.purgePoint = higherVote(run.purgePoint, page.purgePoint);
    for (const { counter, vote } of page.votes) engine.learn(counter, vote);
    const isFull = compareVotes(page.purgePoint, run.start) > 0;
    const until = isFull ? this.#deleteUnlisted(page, target) : page.until;
    this.#options.election.term?.progressed();
    run.counters += page.votes.length + page.others.length;
    run.size = page.size;
    const votes = page.votes.map(({ vote }) => vote);
    if (until !== null) this.#continue(run, until, votes);
    else if (!page.hasEntries) this.#finish(run, target);
    else {
      run.stage = 'entries';
      this.#continue(run, '', votes);
    }
  }

  /** Returns the end of the range that was compared. It is before the page's end if this node has many more records. */
  #deleteUnlisted({ after, until: end, votes, others }: CatchUpPage, target: VoteId): string | null {
    const engine = this.#engine;
    const usual = this.#hasShortPages
      ? COUNTERS_PER_SHORT_PAGE
      : (this.#options.pageSize ?? COUNTERS_PER_PAGE);
    const limit = 2 * Math.max(usual, votes.length + others.length);
    const stored = engine.store.names(after || null, limit);
    const until = earliest([end, stored[limit - 1] ?? null]);
    const own = [...stored, ...engine.counters.unflushed(after || null, until).map(({ name }) => name)];
    const listed = new Set([...votes.map(({ counter }) => counter), ...others]);
    const deleted = newVote(engine.machine, target.ballot, target.slot, engine.machine.zero);
    for (const name of own)
      if (!listed.has(name) && (until === null || compareNames(name, until) <= 0))
        engine.learn(name, deleted);
    return until;
  }

  /**
   * While clients are writing, a long catch-up pauses after each page for twice as long as that page took. It hurries once
   * most of a page was written after the target, because writes can add names ahead of it faster than paced pages cover them.
   * Short pages need no pauses to let writes through.
   */
  #continue(run: CatchUpRun, until: string, received: readonly VoteId[]): void {
    const { now } = this.#engine.environment;
    run.after = until;
    run.awaited = null;
    run.pages += 1;
    const newer = received.filter((id) => compareVotes(id, run.target) > 0).length;
    // A few hot counters on an otherwise empty page don't make the catch-up any longer.
    if (2 * newer > Math.max(received.length, this.#options.pageSize ?? COUNTERS_PER_SLOW_PAGE))
      run.pages = 0;
    const isPaced = run.pages >= UNPACED_PAGES && this.#options.isInUse() && !this.#hasShortPages;
    run.askAt = isPaced ? now + Math.min(CATCH_UP_DELAY_TICKS, Math.max(1, 2 * (now - run.askedAt))) : now;
    this.review();
  }

  #finish({ start, purgePoint }: CatchUpRun, target: VoteId): void {
    const { shared } = this.#engine;
    this.#run = null;
    // A third node that catches up from this one must find out about the purges too.
    shared.raisePurgePoint(purgePoint);
    shared.commit(target);
    if (compareVotes(purgePoint, start) > 0) this.#options.resynced(purgePoint);
    this.#engine.tracing?.committed('catch-up');
    this.#options.follower.follow();
    this.completed.catchUps += 1;
    if (start !== null && compareVotes(purgePoint, start) > 0) this.completed.fullResyncs += 1;
  }
}
