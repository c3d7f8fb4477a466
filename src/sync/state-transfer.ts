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
 * Carries all counters over into a new epoch, in pages of names and votes. Clients do not wait for it: a counter
 * that is asked for is carried over by itself, at once (src/paxos/transfer.ts).
 */
export class StateTransfer {
  readonly #options: StateTransferOptions;
  readonly #engine: Engine;
  readonly #pace: TransferPace;
  #cursor: string | null;
  /** The pages after the cursor, by the node that sent them. */
  #pages = new Map<NodeId, Page>();
  /** Counters up to `until` that are carried over one by one. */
  #missing: string[] = [];
  #until: string | null | undefined;
  #isStoring = false;
  /** All votes of earlier epochs are durable. */
  #isClosed = false;
  /** A node that had carried the last page over. It is likely to be enough for this one, too. */
  #ahead: NodeId | null = null;
  /** The nodes that lacked most states of a page. This node asks them last. */
  readonly #behind = new Set<NodeId>();
  #askedForStates: NodeId = '';
  /** Some counters of the page are in memory. */
  #isUnwritten = false;
  /** The counters in the pages so far, and all that another node has. */
  #passed = 0;
  #total = 0;
  #askAgainAt = 0;
  #askedAt = 0;
  /** The nodes that were asked first for this page have not answered in time. */
  #isAskedAgain = false;
  #isAsked = false;
  /** The last page had states that this node lacked. */
  #lacksStates = true;

  constructor(options: StateTransferOptions) {
    this.#options = options;
    this.#engine = options.engine;
    this.#cursor = options.cursor;
    this.#pace = new TransferPace(options.engine.environment.time);
  }

  /** The share of the counters that are carried over, below 1. */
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

  /** Another node can be asked now. */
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
    // Clients wait for the first voters, which lead and vote. So this node asks removed nodes first, then the last voters.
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
    // Each page costs its sender time, so a majority is asked first. If a node does not answer, all are.
    const enough = this.#ahead === null ? majority(before.length) - this.#pages.size : 1;
    let missing = this.#isAskedAgain ? Infinity : enough;
    for (const node of others) {
      // A node that has told its page may have carried it over since. Then this page is enough alone.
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
      // Pages are read from the store. This node may have voted for its own proposal while it closed the last epoch.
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

  /** Takes the highest vote of each counter, if a majority of the former voters or one that is done has told it. */
  #merge(): void {
    const { self, before } = this.#engine.environment;
    const [ahead = null, done] = [...this.#pages].find(([, page]) => page.isTransferred) ?? [];
    if (done === undefined && !isMajority(before, [...this.#pages.keys()])) return;
    const pages = [...this.#pages.values()];
    // To ask for each state alone takes longer than to wait for the page that has them.
    if (this.#lacksStates && !this.#isAskedAgain && !this.#hasStates) return;
    const needed = done === undefined ? pages : [done];
    const until = earliest(needed.map((page) => page.until));
    const highest = pages.map(({ counters }) => counters).reduce(merged);
    const end =
      highest.findLastIndex(({ counter }) => until === null || compareNames(counter, until) <= 0) + 1;
    this.#passed += end;
    this.#total = Math.max(...pages.map(({ size }) => size));
    const own = this.#pages.get(self)?.counters ?? [];
    // Not `clear()`: V8 would keep the pages in the Map's former table until its next full collection.
    this.#pages = new Map();
    this.#until = until;
    this.#ahead = before.includes(ahead ?? '') ? ahead : null;
    this.#adopt(highest.slice(0, end), own, until);
    if (this.#missing.length > end / 2) this.#behind.add(this.#askedForStates);
    this.#review();
  }

  /** `held`: votes that this node has, in the same order. Most are the highest, and need not be read again. */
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
      // A node that was not asked to vote has usually learned the state.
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

  /** Stops this sweep until the result is called. */
  #storing(): () => void {
    this.#isStoring = true;
    return () => {
      this.#isStoring = false;
      this.#engine.attempt(() => this.#review());
    };
  }

  /** Goes on to the next page once all of this one is carried over, durably. */
  #review(): void {
    if (this.#isStoring) return;
    const { cache, groupCommit, environment } = this.#engine;
    this.#missing = this.#missing.filter((counter) => !cache.isTransferred(counter));
    if (this.#missing.length > 0 || this.#until === undefined) return;
    if (this.#isUnwritten) {
      // The store may not have what was carried over in memory. The pages that this node answers are read from there.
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
    // A new node that needs no pause asks at once, not at the next tick.
    if (isNew) this.tick();
  }

  /** Ticks that an existing node pauses after a page. The pause grows with the ticks that the page `took`, and so with the load. */
  #pauseAfter(took: number): number {
    if (!this.#engine.isInUse) return 0;
    if (this.#options.isNewNodeBehind()) return TRANSFER_YIELD_TICKS;
    return Math.min(TRANSFER_RETRY_TICKS, TRANSFER_PAUSE_FACTOR * Math.max(1, took));
  }

  /** Whether another node has sent states, or none is needed to. */
  get #hasStates(): boolean {
    const { self, before } = this.#engine.environment;
    const has = ([node, { counters }]: [NodeId, Page]) =>
      node === self ? before.length === 1 : counters.every(({ state }) => state !== null);
    return [...this.#pages].some(has);
  }
}

/** The sizes of a sweep's pages, and the pauses that it leaves to clients after each page, in ticks. */
export class TransferPace {
  /** When the present page of a new node was due. */
  #due: number;
  #pagesRead = 0;

  /** All times are milliseconds by the clock: a busy node misses ticks. */
  constructor(time: number) {
    this.#due = time;
  }

  /** The counters in the next page that this node reads, for itself or for another node. */
  nextPageSize(isForNewNode: boolean): number {
    this.#pagesRead += 1;
    return Math.min(
      this.#pagesRead * PAGE_SIZE_INCREMENT,
      isForNewNode ? COUNTERS_PER_JOIN_PAGE : COUNTERS_PER_PAGE,
    );
  }

  /** The cluster lacks a copy until a new node is whole, so its rate does not depend on the load. */
  ofNewNode(time: number, isInUse: boolean): number {
    // The clock may have been set back.
    const due = Math.max(Math.min(this.#due, time) + JOIN_PAGE_INTERVAL_MS, time - JOIN_MAX_BURST_MS);
    this.#due = isInUse ? due : time;
    return Math.max(0, Math.ceil((this.#due - time) / TICK_MS));
  }
}

const SMALL_TOTAL = 2n ** 64n;
/** Of all windows that a value can have. */
const WINDOWS_BYTES = 160;

/** The votes in `found`, up to the name `until`. That is null if no counter follows. */
function pageOfVotes(found: readonly NamedVote[], pageSize: number) {
  const counters: TransferredCounter[] = [];
  for (const { counter, vote } of found)
    if (vote !== null) counters.push({ counter, vote, state: null, isChosen: false });
  return { counters, until: endOf(found, pageSize) };
}

/** The same with states. The page ends earlier if they are large. */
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

/** Merges two pages in the order of names. */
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

/** The higher vote, with all that either page tells of it. */
function higher(a: TransferredCounter, b: TransferredCounter): TransferredCounter {
  const order = compareVotes(a.vote, b.vote);
  if (order !== 0) return order > 0 ? a : b;
  return { counter: a.counter, vote: a.vote, state: a.state ?? b.state, isChosen: a.isChosen || b.isChosen };
}

/** About the bytes of an encoded state. Most totals take a few, but one may have thousands of digits. */
function weightOf({ total, origins, steps }: CounterState): number {
  const digits = total < SMALL_TOTAL && total > -SMALL_TOTAL ? 8 : total.toString(16).length / 2;
  const ofSteps =
    steps === undefined ? 0 : steps.keys.packed.length + steps.batches.length * (digits + WINDOWS_BYTES);
  return (origins.size + 1) * (digits + 8) + ofSteps;
}
