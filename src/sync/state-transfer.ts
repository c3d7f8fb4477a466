import type { MemberMessage, TransferredCounter } from '../cluster/messages.ts';
import { compareNames } from '../counter/name-order.ts';
import type { Cache } from '../engine/cache.ts';
import { TRANSFER_RETRY_TICKS } from '../limits.ts';
import { compareBallots, compareVotes, type NodeId, startOf } from '../paxos/ballot.ts';
import { isMajority, majority } from '../paxos/environment.ts';
import { type Adopted, type CounterRegister, EMPTY, type Store, type StoredCounter } from '../store/store.ts';
import { type PaceOptions, TransferPace } from './transfer-pace.ts';
import { merged, pageOfStates, pageOfVotes } from './transfer-page.ts';

export type TransferMessage = Extract<MemberMessage, { readonly type: 'transferRequest' | 'transferPage' }>;

type Page = Extract<MemberMessage, { readonly type: 'transferPage' }>;

export interface StateTransferOptions extends PaceOptions {
  readonly environment: {
    readonly self: NodeId;
    readonly epoch: number;
    readonly now: number;
    readonly time: number;
    readonly nodes: readonly NodeId[];
    readonly before: readonly NodeId[];
    readonly isVoter: boolean;
    isLinked(node: NodeId): boolean;
  };
  /** The last counter that was carried over when the node started, or when the epoch began. */
  readonly cursor: string | null;
  readonly send: (to: NodeId, message: TransferMessage) => void;
  /** Calls `run` when all present changes are durable. */
  readonly whenDurable: (run: () => void) => void;
  readonly store: Pick<Store, 'registers' | 'votes' | 'size'>;
  /** Counters in a page, at most. */
  readonly pageSize?: number | undefined;
  /** Reads a counter that is not in memory. */
  readonly load: (counter: string) => StoredCounter;
  readonly unknownBetween: Cache['unknownBetween'];
  readonly isTransferred: (counter: string) => boolean;
  readonly inMemory: (counter: string) => CounterRegister | null;
  /** Has the counter carried over by itself. */
  readonly transfer: (counter: string) => void;
  /** Makes registers durable of counters that are not in memory, then calls `done`. */
  readonly adopt: (adopted: readonly Adopted[], done: () => void) => void;
  /** Calls `run` after the next flush. */
  readonly afterFlush: (run: () => void) => void;
  /** All counters up to `cursor` are carried over. Null: all there are. */
  readonly advanced: (cursor: string | null) => void;
}

/**
 * Carries all counters over into a new epoch, in pages of names and votes. Clients do not wait for it: a counter
 * that is asked for is carried over by itself, at once (src/paxos/transfer.ts).
 */
export class StateTransfer {
  readonly #options: StateTransferOptions;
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
    this.#cursor = options.cursor;
    this.#pace = new TransferPace(options, options.environment.time);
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
    if (message.epoch !== this.#options.environment.epoch) return;
    if (message.type === 'transferRequest') this.#answer(from, message);
    else if (message.after === this.#cursor && this.#until === undefined) {
      this.#pages.set(from, message);
      if (from === this.#ahead && !message.isTransferred) {
        this.#ahead = null;
        this.#isAsked = false;
        this.#ask();
      } else this.#merge();
    }
  }

  /** Another node can be asked now. */
  linkUp(): void {
    this.#askAgainAt = 0;
  }

  tick(): void {
    const { isVoter, now } = this.#options.environment;
    if (this.isDone || !isVoter) return;
    if (this.#until !== undefined) this.#review();
    else if (now >= this.#askAgainAt) this.#ask();
  }

  #ask(): void {
    const { environment, send } = this.#options;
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
    const inTurn = [this.#ahead ?? self, ...old.filter((node) => !this.#behind.has(node)), ...old, ...nodes];
    const others = new Set(inTurn.filter((node) => node !== self));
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
      send(node, { type: 'transferRequest', epoch, after, withStates });
      if (withStates) this.#askedForStates = node;
      // One copy of the states is enough.
      withStates &&= this.#isAskedAgain;
    }
    this.#merge();
  }

  #answer(to: NodeId, question: TransferMessage & { readonly type: 'transferRequest' }): void {
    if (!this.#isClosed) {
      // Pages are read from the store. This node may have voted for its own proposal while it closed the last epoch.
      this.#options.whenDurable(() => {
        this.#isClosed = true;
        this.receive(to, question);
      });
      return;
    }
    const { self, before, isVoter } = this.#options.environment;
    const page = this.#page(to, question.after, question.withStates);
    if (before.includes(self) || (isVoter && page.isTransferred)) this.#options.send(to, page);
  }

  #page(to: NodeId, after: string, withStates: boolean): Page {
    const { environment, store, pageSize: most = Infinity } = this.#options;
    const pageSize = Math.min(most, this.#pace.nextPageSize(!environment.before.includes(to)));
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
    const { self, before } = this.#options.environment;
    const [ahead = null, done] = [...this.#pages].find(([, page]) => page.isTransferred) ?? [];
    if (done === undefined && !isMajority(before, [...this.#pages.keys()])) return;
    const pages = [...this.#pages.values()];
    // To ask for each state alone takes longer than to wait for the page that has them.
    if (this.#lacksStates && !this.#isAskedAgain && !this.#hasStates) return;
    const needed = done === undefined ? pages : [done];
    const until = this.#earliest(needed.map((page) => page.until));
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
    this.#take(highest.slice(0, end), own, until);
    if (this.#missing.length > end / 2) this.#behind.add(this.#askedForStates);
    this.#review();
  }

  /** `held`: votes that this node has, in the same order. Most are the highest, and need not be read again. */
  #take(
    highest: readonly TransferredCounter[],
    held: readonly TransferredCounter[],
    until: string | null,
  ): void {
    const { environment, load, unknownBetween, inMemory, transfer } = this.#options;
    const isUnknown =
      held.length > 0 ? () => false : unknownBetween(this.#cursor || null, until, highest.length + 1);
    const start = startOf(environment.epoch);
    const adopted: Adopted[] = [];
    this.#lacksStates = false;
    let at = 0;
    for (const { counter, vote, state: sent, isChosen } of highest) {
      if (held[at]?.counter === counter && compareVotes(held[at++]?.vote ?? null, vote) >= 0) continue;
      const hasNothing = isUnknown(counter);
      const hot = hasNothing ? null : inMemory(counter);
      this.#isUnwritten ||= hot !== null;
      const former = hasNothing ? EMPTY : hot === null ? load(counter) : null;
      const own = hot ?? (former as StoredCounter).register;
      if (compareBallots(own.promise, start) >= 0 || compareVotes(own.vote, vote) >= 0) continue;
      // A node that was not asked to vote has usually learned the state.
      const known = compareVotes(own.chosen, vote) === 0 ? own.chosen?.state : undefined;
      const state = known ?? sent;
      this.#lacksStates ||= known === undefined;
      if (state === null || former === null) {
        this.#isUnwritten = true;
        this.#missing.push(counter);
        transfer(counter);
        continue;
      }
      const taken = { ballot: vote.ballot, slot: vote.slot, state };
      const chosen = isChosen && compareVotes(vote, own.chosen) > 0 ? taken : own.chosen;
      const promise = compareBallots(vote.ballot, start) > 0 ? vote.ballot : start;
      adopted.push({ counter, former, register: { promise, vote: taken, chosen } });
    }
    if (adopted.length > 0) this.#options.adopt(adopted, this.#storing());
  }

  /** Stops this sweep until the result is called. */
  #storing(): () => void {
    this.#isStoring = true;
    return () => {
      this.#isStoring = false;
      this.#review();
    };
  }

  /** Goes on to the next page once all of this one is carried over, durably. */
  #review(): void {
    if (this.#isStoring) return;
    const { isTransferred, advanced } = this.#options;
    this.#missing = this.#missing.filter((counter) => !isTransferred(counter));
    if (this.#missing.length > 0 || this.#until === undefined) return;
    if (this.#isUnwritten) {
      // The store may not have what was carried over in memory. The pages that this node answers are read from there.
      this.#isUnwritten = false;
      this.#options.afterFlush(this.#storing());
      return;
    }
    this.#cursor = this.#until;
    this.#until = undefined;
    this.#isAsked = false;
    this.#isAskedAgain = false;
    advanced(this.#cursor);
    const { before, self, now, time } = this.#options.environment;
    const isNew = !before.includes(self);
    this.#askAgainAt = now + (isNew ? this.#pace.ofNewNode(time) : this.#pace.ofOldNode(now - this.#askedAt));
    // A new node that needs no pause asks at once, not at the next tick.
    if (isNew) this.tick();
  }

  /** Whether another node has sent states, or none is needed to. */
  get #hasStates(): boolean {
    const { self, before } = this.#options.environment;
    const has = ([node, { counters }]: [NodeId, Page]) =>
      node === self ? before.length === 1 : counters.every(({ state }) => state !== null);
    return [...this.#pages].some(has);
  }

  #earliest(names: readonly (string | null)[]): string | null {
    return names.reduce((earliest, name) => {
      if (earliest === null || name === null) return earliest ?? name;
      return compareNames(name, earliest) < 0 ? name : earliest;
    }, null);
  }
}
