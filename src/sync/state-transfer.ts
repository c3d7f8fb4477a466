import type { MemberMessage, TransferredCounter } from '../cluster/messages.ts';
import { compareNames } from '../counter/name-order.ts';
import type { CounterState } from '../counter/state.ts';
import type { Engine } from '../engine/engine.ts';
import {
  BYTES_PER_PAGE,
  COUNTERS_PER_JOIN_PAGE,
  COUNTERS_PER_PAGE,
  JOIN_MAX_BURST_MS,
  JOIN_PAGE_INTERVAL_MS,
  PAGE_SIZE_INCREMENT,
  TICK_MS,
  TRANSFER_PAUSE_FACTOR,
  TRANSFER_RETRY_TICKS,
  TRANSFER_YIELD_TICKS,
} from '../limits.ts';
import { compareBallots, compareVotes, epochOf, type NodeId, startOf } from '../paxos/ballot.ts';
import { isMajority, majority } from '../paxos/environment.ts';
import {
  type Adopted,
  EMPTY,
  type NamedRegister,
  type NamedVote,
  type StoredCounter,
} from '../store/store.ts';
import { earliest } from '../store/stored-page.ts';

type TransferMessage = Extract<MemberMessage, { readonly type: 'transferRequest' | 'transferPage' }>;

type Page = Extract<MemberMessage, { readonly type: 'transferPage' }>;

interface StateTransferOptions {
  readonly engine: Engine;
  /** The last counter that had been transferred when the node started or the epoch began. */
  readonly cursor: string | null;
  /** The maximum number of counters per page. */
  readonly pageSize?: number | undefined;
  /** Whether a reachable joining node still lacks counters. */
  readonly isNewNodeBehind: () => boolean;
  /** Called when all counters up to `cursor` have been transferred. Null means that the transfer is complete. */
  readonly advanced: (cursor: string | null) => void;
}

/**
 * Transfers all counters to a new epoch in the background, one page of votes at a time. Clients don't wait for it: a
 * counter that they access is transferred on demand (src/paxos/transfer.ts).
 */
export class StateTransfer {
  readonly #options: StateTransferOptions;
  readonly #engine: Engine;
  readonly #pace: TransferPace;
  #cursor: string | null;
  /** The responses for the current page, by sender. */
  #pages = new Map<NodeId, Page>();
  /** Counters of the current page that are being transferred individually. */
  #missing: string[] = [];
  #until: string | null | undefined;
  #isStoring = false;
  /** Whether all of this node's votes from earlier epochs are durable. */
  #isClosed = false;
  /**
   * A node that had already transferred the previous page. Its response alone will probably suffice for this one too.
   */
  #ahead: NodeId | null = null;
  /** Nodes that lacked most of a page's states. They are asked last. */
  readonly #behind = new Set<NodeId>();
  #askedForStates: NodeId = '';
  /** Whether some counters of the page are in memory, and may have unwritten changes. */
  #isUnwritten = false;
  /** The number of counters in the pages so far. `#total` is the largest store size that a node has reported. */
  #passed = 0;
  #total = 0;
  #askAgainAt = 0;
  #askedAt = 0;
  /** Whether the first request for this page has timed out. */
  #isAskedAgain = false;
  #isAsked = false;
  /** Whether the previous page contained states that this node lacked. */
  #lacksStates = true;

  constructor(options: StateTransferOptions) {
    this.#options = options;
    this.#engine = options.engine;
    this.#cursor = options.cursor;
    this.#pace = new TransferPace(options.engine.environment.time);
  }

  /** The fraction of the counters transferred so far. It is an estimate, and always less than 1. */
  get progress(): number {
    return this.#total === 0 ? 0 : Math.min(0.99, this.#passed / this.#total);
  }

  get isDone(): boolean {
    return this.#cursor === null;
  }

  /** Whether `counter` is behind the cursor. */
  includes(counter: string): boolean {
    return this.#cursor === null || (this.#cursor !== '' && compareNames(counter, this.#cursor) <= 0);
  }

  receive(from: NodeId, message: TransferMessage): void {
    if (message.epoch !== this.#engine.environment.epoch) return;
    if (message.type === 'transferRequest') this.#respond(from, message);
    else if (message.after === this.#cursor && this.#until === undefined) {
      this.#pages.set(from, message);
      if (from === this.#ahead && !message.isTransferred) {
        this.#ahead = null;
        this.#isAsked = false;
        this.#request();
      } else this.#merge();
    }
  }

  /** Retries at the next tick, since there is another node to ask. */
  linkUp(): void {
    this.#askAgainAt = 0;
  }

  tick(): void {
    const { isVoter, now } = this.#engine.environment;
    if (this.isDone || !isVoter) return;
    if (this.#until !== undefined) this.#review();
    else if (now >= this.#askAgainAt) this.#request();
  }

  #request(): void {
    const { environment } = this.#engine;
    const { self, before, nodes, now, epoch } = environment;
    this.#askAgainAt = now + TRANSFER_RETRY_TICKS;
    this.#askedAt = now;
    const after = this.#cursor ?? '';
    if (before.includes(self) && !this.#pages.has(self))
      this.#pages.set(self, this.#page(self, after, false));
    // The first voters lead and vote, so clients wait for them. Prefer removed nodes, and then the last voters.
    const removed = before.filter((node) => !nodes.includes(node));
    const staying = nodes.filter((node) => before.includes(node));
    const old = [...removed, ...staying.toReversed()];
    const byPreference = [
      this.#ahead ?? self,
      ...old.filter((node) => !this.#behind.has(node)),
      ...old,
      ...nodes,
    ];
    const others = new Set(byPreference.filter((node) => node !== self));
    this.#isAskedAgain = this.#isAsked;
    this.#isAsked = true;
    let withStates = this.#lacksStates && (this.#isAskedAgain || !this.#hasStates);
    // Serving a page is expensive, so ask only a majority at first, and all nodes on a retry.
    const enough = this.#ahead === null ? majority(before.length) - this.#pages.size : 1;
    let missing = this.#isAskedAgain ? Infinity : enough;
    for (const node of others) {
      // On a retry, include nodes that have responded. One may have transferred the page since, and then its response
      // alone suffices.
      if (!environment.isLinked(node) || (this.#pages.has(node) && !this.#isAskedAgain)) continue;
      if (missing-- <= 0) break;
      this.#engine.send(node, { type: 'transferRequest', epoch, after, withStates });
      if (withStates) this.#askedForStates = node;
      // One copy of the states is enough.
      withStates &&= this.#isAskedAgain;
    }
    this.#merge();
  }

  #respond(to: NodeId, request: TransferMessage & { readonly type: 'transferRequest' }): void {
    if (!this.#isClosed) {
      // Pages are read from the store, so flush first: this node may have voted for its own proposal while closing
      // the last epoch.
      this.#engine.whenDurable(() => {
        this.#isClosed = true;
        this.receive(to, request);
      });
      return;
    }
    const { self, before, isVoter } = this.#engine.environment;
    const page = this.#page(to, request.after, request.withStates);
    if (before.includes(self) || (isVoter && page.isTransferred)) this.#engine.send(to, page);
  }

  #page(to: NodeId, after: string, withStates: boolean): Page {
    const { environment, store } = this.#engine;
    const { pageSize: max = Infinity } = this.#options;
    const pageSize = Math.min(max, this.#pace.nextPageSize(!environment.before.includes(to)));
    const { counters, until } = withStates
      ? pageOfStates(store.registers(after || null, pageSize), pageSize, environment.epoch)
      : pageOfVotes(store.votes(after || null, pageSize), pageSize);
    const isTransferred = environment.isVoter && (until === null ? this.isDone : this.includes(until));
    return {
      type: 'transferPage',
      epoch: environment.epoch,
      after,
      until,
      isTransferred,
      size: store.size(),
      counters,
    };
  }

  /**
   * Adopts each counter's highest vote once a majority of the previous voters has responded, or one node that has
   * transferred the page.
   */
  #merge(): void {
    const { self, before } = this.#engine.environment;
    const [ahead = null, done] = [...this.#pages].find(([, page]) => page.isTransferred) ?? [];
    if (done === undefined && !isMajority(before, [...this.#pages.keys()])) return;
    const pages = [...this.#pages.values()];
    // Waiting for the response that includes the states is faster than fetching them one by one.
    if (this.#lacksStates && !this.#isAskedAgain && !this.#hasStates) return;
    const needed = done === undefined ? pages : [done];
    const until = earliest(needed.map((page) => page.until));
    const highest = pages.map(({ counters }) => counters).reduce(merged);
    const end =
      highest.findLastIndex(({ counter }) => until === null || compareNames(counter, until) <= 0) + 1;
    this.#passed += end;
    this.#total = Math.max(...pages.map(({ size }) => size));
    const own = this.#pages.get(self)?.counters ?? [];
    // Not `clear()`: V8 would keep the pages in the Map's old table until the next full garbage collection.
    this.#pages = new Map();
    this.#until = until;
    this.#ahead = before.includes(ahead ?? '') ? ahead : null;
    this.#adopt(highest.slice(0, end), own, until);
    if (this.#missing.length > end / 2) this.#behind.add(this.#askedForStates);
    this.#review();
  }

  /**
   * `held` lists this node's own votes in the same order. Most are already the highest, so their registers needn't be
   * loaded.
   */
  #adopt(
    highest: readonly TransferredCounter[],
    held: readonly TransferredCounter[],
    until: string | null,
  ): void {
    const engine = this.#engine;
    const { environment, cache } = engine;
    const isUnknown =
      held.length > 0 ? () => false : cache.unknownBetween(this.#cursor || null, until, highest.length + 1);
    const start = startOf(environment.epoch);
    const adopted: Adopted[] = [];
    this.#lacksStates = false;
    let at = 0;
    for (const { counter, vote, state: sent, isChosen } of highest) {
      if (held[at]?.counter === counter && compareVotes(held[at++]?.vote ?? null, vote) >= 0) continue;
      const hasNothing = isUnknown(counter);
      const hot = hasNothing ? null : (cache.peek(counter)?.counter.register ?? null);
      this.#isUnwritten ||= hot !== null;
      const former = hasNothing ? EMPTY : hot === null ? cache.load(counter) : null;
      const own = hot ?? (former as StoredCounter).register;
      if (compareBallots(own.promise, start) >= 0 || compareVotes(own.vote, vote) >= 0) continue;
      // A node outside the quorum has usually learned the state.
      const known = compareVotes(own.chosen, vote) === 0 ? own.chosen?.state : undefined;
      const state = known ?? sent;
      this.#lacksStates ||= known === undefined;
      if (state === null || former === null) {
        this.#isUnwritten = true;
        this.#missing.push(counter);
        engine.put(engine.load(counter), { type: 'transfer' });
        continue;
      }
      const adoptedVote = { ballot: vote.ballot, slot: vote.slot, state };
      const chosen = isChosen && compareVotes(vote, own.chosen) > 0 ? adoptedVote : own.chosen;
      const promise = compareBallots(vote.ballot, start) > 0 ? vote.ballot : start;
      adopted.push({ counter, former, register: { promise, vote: adoptedVote, chosen } });
    }
    if (adopted.length > 0) cache.adopt(adopted, engine.groupCommit, this.#storing());
  }

  /** Pauses the transfer until the returned function is called. */
  #storing(): () => void {
    this.#isStoring = true;
    return () => {
      this.#isStoring = false;
      this.#engine.attempt(() => this.#review());
    };
  }

  /** Advances to the next page once every counter of this one has been durably transferred. */
  #review(): void {
    if (this.#isStoring) return;
    const { cache, groupCommit, environment } = this.#engine;
    this.#missing = this.#missing.filter((counter) => !cache.isTransferred(counter));
    if (this.#missing.length > 0 || this.#until === undefined) return;
    if (this.#isUnwritten) {
      // Counters that were transferred in memory must reach the store first, because this node serves its pages from
      // there.
      this.#isUnwritten = false;
      groupCommit.afterNext(this.#storing());
      return;
    }
    this.#cursor = this.#until;
    this.#until = undefined;
    this.#isAsked = false;
    this.#isAskedAgain = false;
    this.#options.advanced(this.#cursor);
    const { before, self, now, time } = environment;
    const isNew = !before.includes(self);
    this.#askAgainAt =
      now +
      (isNew ? this.#pace.ofNewNode(time, this.#engine.isInUse) : this.#pauseAfter(now - this.#askedAt));
    // A joining node that needs no pause sends its next request without waiting for a tick.
    if (isNew) this.tick();
  }

  /** Ticks that an existing node pauses after a page. The pause grows with the ticks that the page `took`, and so with the load. */
  #pauseAfter(took: number): number {
    if (!this.#engine.isInUse) return 0;
    if (this.#options.isNewNodeBehind()) return TRANSFER_YIELD_TICKS;
    return Math.min(TRANSFER_RETRY_TICKS, TRANSFER_PAUSE_FACTOR * Math.max(1, took));
  }

  /** Whether a response has included the states, or this node was the only voter and so has them all. */
  get #hasStates(): boolean {
    const { self, before } = this.#engine.environment;
    const has = ([node, { counters }]: [NodeId, Page]) =>
      node === self ? before.length === 1 : counters.every(({ state }) => state !== null);
    return [...this.#pages].some(has);
  }
}

/** Sizes the pages of a state transfer, and paces a joining node's requests to leave time for clients. */
export class TransferPace {
  /** When the joining node's current page was due. */
  #due: number;
  #pagesRead = 0;

  /** Times are in milliseconds rather than ticks, because a busy node misses ticks. */
  constructor(time: number) {
    this.#due = time;
  }

  /** The number of counters in the next page that this node reads, for itself or for a peer. */
  nextPageSize(isForNewNode: boolean): number {
    this.#pagesRead += 1;
    return Math.min(
      this.#pagesRead * PAGE_SIZE_INCREMENT,
      isForNewNode ? COUNTERS_PER_JOIN_PAGE : COUNTERS_PER_PAGE,
    );
  }

  /**
   * Ticks that a joining node pauses. The cluster is one replica short until it catches up, so more load doesn't slow
   * it further.
   */
  ofNewNode(time: number, isInUse: boolean): number {
    // The clock may have been set back.
    const due = Math.max(Math.min(this.#due, time) + JOIN_PAGE_INTERVAL_MS, time - JOIN_MAX_BURST_MS);
    this.#due = isInUse ? due : time;
    return Math.max(0, Math.ceil((this.#due - time) / TICK_MS));
  }
}

const SMALL_TOTAL = 2n ** 64n;
/** The maximum encoded size of a value's windows. */
const WINDOWS_BYTES = 160;

/** Builds a page of vote IDs. It ends at the name `until`, which is null on the last page. */
function pageOfVotes(found: readonly NamedVote[], pageSize: number) {
  const counters: TransferredCounter[] = [];
  for (const { counter, vote } of found)
    if (vote !== null) counters.push({ counter, vote, state: null, isChosen: false });
  return { counters, until: endOf(found, pageSize) };
}

/** Like `pageOfVotes`, but includes the states. The page ends early if they are large. */
export function pageOfStates(found: readonly NamedRegister[], pageSize: number, epoch: number) {
  const counters: TransferredCounter[] = [];
  let bytesLeft = BYTES_PER_PAGE;
  for (const { counter, register } of found) {
    const { chosen } = register;
    // A node that was not asked to vote has the latest state only as a chosen vote. The receiver needs that state.
    const isLearned =
      chosen !== null && epochOf(chosen.ballot) < epoch && compareVotes(chosen, register.vote) > 0;
    const vote = isLearned ? chosen : register.vote;
    if (vote === null) continue;
    const { state } = vote;
    counters.push({ counter, vote, state, isChosen: compareVotes(vote, chosen) === 0 });
    bytesLeft -= weightOf(state);
    if (bytesLeft <= 0) return { counters, until: counter };
  }
  return { counters, until: endOf(found, pageSize) };
}

function endOf(found: readonly { readonly counter: string }[], pageSize: number): string | null {
  return found.length < pageSize ? null : (found.at(-1)?.counter ?? null);
}

/** Merges two pages that are sorted by name. */
export function merged(
  some: readonly TransferredCounter[],
  others: readonly TransferredCounter[],
): TransferredCounter[] {
  const all: TransferredCounter[] = [];
  let at = 0;
  for (const one of some) {
    let other = others[at];
    while (
      other !== undefined &&
      other.counter !== one.counter &&
      compareNames(other.counter, one.counter) < 0
    ) {
      all.push(other);
      other = others[++at];
    }
    if (other?.counter === one.counter) {
      all.push(higher(one, other));
      at += 1;
    } else all.push(one);
  }
  return all.concat(others.slice(at));
}

/** Returns the higher vote. If the votes are equal, combines what both pages know about it. */
function higher(a: TransferredCounter, b: TransferredCounter): TransferredCounter {
  const order = compareVotes(a.vote, b.vote);
  if (order !== 0) return order > 0 ? a : b;
  return { counter: a.counter, vote: a.vote, state: a.state ?? b.state, isChosen: a.isChosen || b.isChosen };
}

/** Estimates the encoded size of a state in bytes. Most totals are small, but one may have thousands of digits. */
function weightOf({ total, origins, ops }: CounterState): number {
  const digits = total < SMALL_TOTAL && total > -SMALL_TOTAL ? 8 : total.toString(16).length / 2;
  const ofOperations =
    ops === undefined ? 0 : ops.keys.packed.length + ops.batches.length * (digits + WINDOWS_BYTES);
  return (origins.size + 1) * (digits + 8) + ofOperations;
}
