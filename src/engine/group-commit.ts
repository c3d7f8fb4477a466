import type { Membership } from '../cluster/membership.ts';
import type { CounterEffect } from '../counter/counter.ts';
import {
  CHOSEN_FLUSH_DELAY_TICKS,
  CHOSEN_FLUSHES_PER_TICK,
  DISK_BUSY_TICKS,
  MAX_CHOSEN_FLUSH_DELAY_TICKS,
  SLOW_DISK_TICKS,
} from '../limits.ts';
import type { CounterWrite, Store, StoreWrite } from '../store/store.ts';
import type { Entry } from './entry.ts';

/** A message or a reply. */
export type OutputEffect = Exclude<CounterEffect, { type: 'persist' | 'observe' }>;
type Held =
  | { readonly entry: Entry; readonly effect: OutputEffect }
  /** Called when the flush is durable. */
  | { readonly run: () => void }
  /** Like `run`, but also called if the store fails, in which case it sees the previous durable state. */
  | { readonly show: () => void };

interface Flush {
  readonly entries: Entry[];
  /** Registers of counters that are not in memory. */
  readonly adopted: CounterWrite[];
  /** The effects to execute, in order, once the flush is durable. */
  readonly held: Held[];
  membership: Membership | null;
  isNeeded: boolean;
  /** Whether the flush is being delayed so that more counters can share it. `done` means that the delay has elapsed. */
  gathering: 'not' | 'gathers' | 'done';
}

const emptyFlush = (): Flush => ({
  entries: [],
  adopted: [],
  held: [],
  membership: null,
  isNeeded: false,
  gathering: 'not',
});

/** Calls `run` once, after GROUP_COMMIT_DELAY_MS. */
type Delay = (run: () => void) => void;

export interface GroupCommitOptions {
  readonly store: Store;
  readonly delay: Delay;
  /** The target number of counters per flush. Infinity disables the delay. */
  readonly flushGroup: number;
  readonly release: (held: readonly Held[]) => void;
  readonly failed: (error: Error) => void;
}

/**
 * Enforces "persist before send" (docs/protocol.md, "Phase 1" and "Phase 2"). All changes that effects are waiting
 * for go to the store in one write, and the effects are executed once it is durable. Only one flush runs at a time. A
 * change that nothing waits for is written lazily, with its counter's next vote or after a timeout.
 */
export class GroupCommit {
  readonly #options: GroupCommitOptions;
  /** The number of counters in the last flush. */
  #lastSize = 0;
  #now = 0;
  #next = emptyFlush();
  #bulk: Flush | null = null;
  #running: Flush | null = null;
  /** The tick in which the latest flush started. `#lastTook` is the duration of the last completed flush, in ticks. */
  #beganAt = 0;
  #lastTook = 0;
  /** Counters with lazy changes, each with the tick of its first such change, oldest first. */
  readonly #later = new Map<Entry, number>();
  /** A lazy membership update. `#membershipSince` is the tick in which it first changed. */
  #membership: Membership | null = null;
  #membershipSince = Infinity;
  /**
   * A membership update that must wait for the chosen votes up to tick `at`, because it records that this node has
   * them.
   */
  #deferredMembership: { readonly membership: Membership; readonly at: number } | null = null;
  /** The last tick in which any counter needed an immediate flush. */
  #urgentAt = -Infinity;
  #lastChange: number;
  #hasFailed = false;
  #idle: (() => void)[] = [];

  constructor(options: GroupCommitOptions) {
    this.#options = options;
    this.#lastChange = options.store.lastChange();
  }

  get isIdle(): boolean {
    return this.#running === null && this.#bulk === null && !this.#isUnwritten();
  }

  /** The number of counters waiting for the next flush to start. */
  get backlog(): number {
    return this.#next.entries.length;
  }

  /** Whether a flush is running, and either it or the previous one has taken at least SLOW_DISK_TICKS. */
  get isSlow(): boolean {
    return this.#running !== null && Math.max(this.#lastTook, this.#now - this.#beganAt) >= SLOW_DISK_TICKS;
  }

  persist(entry: Entry, what: 'register' | 'records', when: 'now' | 'later'): void {
    if (what === 'register') entry.registerIsUnwritten = true;
    else entry.recordsAreUnwritten = true;
    if (when === 'now') {
      this.#urgentAt = this.#now;
      entry.urgentAt = this.#now;
      this.#joinNext(entry);
    } else if (entry.unwritten === 'nothing') {
      entry.unwritten = 'later';
      this.#later.set(entry, this.#now);
    }
  }

  /** Allocates the next number in the change log of chosen votes. */
  nextChange(): number {
    this.#lastChange += 1;
    return this.#lastChange;
  }

  /**
   * Writes the registers of counters that are not in memory, then calls `done`. The `unknown` ones, which the store
   * has never held, get a separate bulk write ahead of the next flush.
   */
  adopt(unknown: CounterWrite[], known: readonly CounterWrite[], done: () => void): void {
    if (unknown.length > 0) this.#bulk = { ...emptyFlush(), adopted: unknown };
    this.#next.adopted.push(...known);
    if (known.length === 0 && this.#bulk !== null) this.#bulk.held.push({ run: done });
    else this.afterNext(done);
  }

  /** Forces a flush of the urgent changes, and calls `run` once it is durable. */
  afterNext(run: () => void): void {
    this.#next.held.push({ run });
    this.#next.isNeeded = true;
  }

  persistMembership(membership: Membership, when: 'now' | 'later'): void {
    this.#membership = membership;
    this.#membershipSince = Math.min(this.#membershipSince, this.#now);
    if (when === 'now') this.flushAllNow();
  }

  /** Flushes the lazy changes that are due. Call this once per tick. */
  tick(now: number): void {
    const isBusy = now - this.#urgentAt <= DISK_BUSY_TICKS;
    const due = now - (isBusy ? MAX_CHOSEN_FLUSH_DELAY_TICKS : CHOSEN_FLUSH_DELAY_TICKS);
    this.#now = now;
    let budget = CHOSEN_FLUSHES_PER_TICK;
    const [oldest = Infinity] = this.#later.values();
    // If the disk is otherwise idle, flush all lazy changes together, even those that aren't due yet.
    const latest = isBusy || oldest > due ? due : now;
    for (const [entry, since] of this.#later) {
      if (since > latest || budget-- === 0) break;
      this.flushNow(entry);
    }
    this.#flushDeferredMembership(due);
  }

  /**
   * Writes the membership once the chosen votes that it depends on have been written. It doesn't flush them
   * early, because that could put thousands of counters into one flush.
   */
  #flushDeferredMembership(due: number): void {
    if (this.#deferredMembership === null && this.#membership !== null && this.#membershipSince <= due) {
      this.#deferredMembership = { membership: this.#membership, at: this.#now };
      this.#membership = null;
      this.#membershipSince = Infinity;
    }
    const [oldest = Infinity] = this.#later.values();
    if (this.#deferredMembership === null || oldest <= this.#deferredMembership.at) return;
    this.#next.membership = this.#deferredMembership.membership;
    this.#next.isNeeded = true;
    this.#deferredMembership = null;
  }

  /** Adds the unwritten changes of `entry` to the next flush. */
  flushNow(entry: Entry): void {
    if (entry.unwritten !== 'nothing') this.#joinNext(entry);
  }

  #joinNext(entry: Entry): void {
    if (entry.unwritten === 'now') return;
    if (entry.unwritten === 'later') this.#later.delete(entry);
    entry.unwritten = 'now';
    this.#next.entries.push(entry);
    this.#next.isNeeded = true;
  }

  /** Adds all unwritten changes to the next flush. */
  flushAllNow(): void {
    for (const entry of [...this.#later.keys()]) this.flushNow(entry);
    const latest = this.#membership ?? this.#deferredMembership?.membership;
    if (latest === undefined) return;
    this.#next.membership = latest;
    this.#next.isNeeded = true;
    this.#membership = null;
    this.#membershipSince = Infinity;
    this.#deferredMembership = null;
  }

  /** Stops permanently after a store failure. Waiting local reads still get the last durable value. */
  abandon(): void {
    this.#hasFailed = true;
    showAll(this.#next.held.splice(0));
    this.#notifyIdle();
  }

  /** Calls `done` once everything is durable or the store has failed. */
  whenIdle(done: () => void): void {
    if (this.isIdle || this.#hasFailed) done();
    else this.#idle.push(done);
  }

  /** Queues `held` behind the flush that makes `entry` durable. Returns false if there is no flush to wait for. */
  hold(entry: Entry, held: Held): boolean {
    if (entry.unwritten === 'now') this.#next.held.push(held);
    else if (entry.isFlushing) this.#running?.held.push(held);
    else return false;
    return true;
  }

  /** Calls `run` once all changes made so far are durable. */
  after(run: () => void): void {
    this.flushAllNow();
    const flush = this.#isUnwritten() ? this.#next : (this.#bulk ?? this.#running);
    if (flush === null) run();
    else flush.held.push({ run });
  }

  /** Starts the next flush if it is needed and none is running. */
  start(): void {
    if (this.#running !== null || this.#hasFailed) return;
    const flush = this.#bulk ?? this.#next;
    if (flush === this.#bulk) {
      this.#bulk = null;
      this.#run(flush, { ...this.#write(flush), isBulk: true });
    } else if (flush.isNeeded && !this.#shouldDelay(flush)) {
      this.#lastSize = flush.entries.length;
      this.#next = emptyFlush();
      this.#run(flush, this.#write(flush));
    }
  }

  #run(flush: Flush, write: StoreWrite): void {
    const { store, release, failed } = this.#options;
    this.#running = flush;
    this.#beganAt = this.#now;
    store.write(write, (error) => {
      this.#running = null;
      this.#lastTook = this.#now - this.#beganAt;
      if (error !== null) {
        failed(error);
        showAll(flush.held);
        return;
      }
      for (const entry of flush.entries) {
        entry.isFlushing = false;
        entry.durable = entry.written;
      }
      release(flush.held);
      if (this.isIdle) this.#notifyIdle();
    });
  }

  /** Whether to wait for more counters (Helland et al., Group Commit Timers, 1987). */
  #shouldDelay(flush: Flush): boolean {
    const { flushGroup } = this.#options;
    const isWorthIt = this.#lastSize >= flushGroup && flush.entries.length < flushGroup;
    if (!isWorthIt || flush.gathering === 'done') return false;
    if (flush.gathering === 'not') {
      flush.gathering = 'gathers';
      this.#options.delay(() => {
        flush.gathering = 'done';
        this.start();
      });
    }
    return true;
  }

  #isUnwritten(): boolean {
    const { entries, adopted, membership } = this.#next;
    if (entries.length > 0 || adopted.length > 0 || membership !== null) return true;
    return this.#later.size > 0 || this.#membership !== null || this.#deferredMembership !== null;
  }

  #notifyIdle(): void {
    for (const done of this.#idle.splice(0)) done();
  }

  #write(flush: Flush): StoreWrite {
    const counters: CounterWrite[] = [...flush.adopted];
    const allPending: StoreWrite['allPending'][number][] = [];
    for (const entry of flush.entries) {
      const { name, counter, written, change: previousChange } = entry;
      if (entry.registerIsUnwritten) {
        const { register } = counter;
        if (register.chosen !== written.register.chosen) entry.change = this.nextChange();
        entry.written = { register, pending: written.pending };
        counters.push({ counter: name, register, change: entry.change, previousChange });
      }
      if (entry.recordsAreUnwritten) {
        const { pending } = counter;
        entry.written = { register: entry.written.register, pending };
        allPending.push({ counter: name, pending });
      }
      entry.unwritten = 'nothing';
      entry.registerIsUnwritten = false;
      entry.recordsAreUnwritten = false;
      entry.isFlushing = true;
    }
    return { counters, allPending, membership: flush.membership };
  }
}

function showAll(held: readonly Held[]): void {
  for (const one of held) if ('show' in one) one.show();
}
