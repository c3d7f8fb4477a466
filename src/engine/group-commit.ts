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
  /** The same, but also called if the store fails: then it finds the former content. */
  | { readonly show: () => void };

interface Flush {
  readonly entries: Entry[];
  /** Registers of counters that are not in memory. */
  readonly adopted: CounterWrite[];
  /** The effects that leave when the flush is durable, in order. */
  readonly held: Held[];
  membership: Membership | null;
  isNeeded: boolean;
  /** Whether the flush waits for more counters to share it, or is `done` waiting. */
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
  /** The number of counters that makes a flush worth waiting for. Infinity means no flush waits. */
  readonly flushGroup: number;
  readonly release: (held: readonly Held[]) => void;
  readonly failed: (error: Error) => void;
}

/**
 * Persist before send (protocol.md, "Phase 1" 1-2, "Phase 2" 5). Everything that an effect waits for goes to
 * the store in one write and one flush. The effect leaves when that is durable. One flush runs at a time. A
 * change that no effect waits for goes with the next vote of its counter, or after a while.
 */
export class GroupCommit {
  readonly #options: GroupCommitOptions;
  /** The number of counters in the last flush. */
  #lastSize = 0;
  #now = 0;
  #next = emptyFlush();
  #bulk: Flush | null = null;
  #running: Flush | null = null;
  /** The tick in which the latest flush began, and how many ticks the latest finished one took. */
  #beganAt = 0;
  #lastTook = 0;
  /** Counters with changes that nothing waits for, and the tick of the first such change. Oldest first. */
  readonly #later = new Map<Entry, number>();
  /** A membership that nothing waits for, and the tick of its first change. */
  #membership: Membership | null = null;
  #membershipSince = Infinity;
  /** A membership that has to wait for the chosen votes of tick `at`: it says that this node knows them. */
  #deferredMembership: { readonly membership: Membership; readonly at: number } | null = null;
  /** The last tick in which something waited for the disk. */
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

  /** How many counters wait for the next flush to begin. */
  get backlog(): number {
    return this.#next.entries.length;
  }

  /** Whether a flush is running, and it or the one before has taken SLOW_DISK_TICKS or longer. */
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

  /** The number of the next change of a chosen vote. */
  nextChange(): number {
    this.#lastChange += 1;
    return this.#lastChange;
  }

  /**
   * Writes registers of counters that are not in memory, then calls `done`. Those of `unknown` counters, which the
   * store has never held, get a flush of their own before the next one.
   */
  adopt(unknown: CounterWrite[], known: readonly CounterWrite[], done: () => void): void {
    if (unknown.length > 0) this.#bulk = { ...emptyFlush(), adopted: unknown };
    this.#next.adopted.push(...known);
    if (known.length === 0 && this.#bulk !== null) this.#bulk.held.push({ run: done });
    else this.afterNext(done);
  }

  /** Calls `run` when all changes are durable that something waits for. */
  afterNext(run: () => void): void {
    this.#next.held.push({ run });
    this.#next.isNeeded = true;
  }

  persistMembership(membership: Membership, when: 'now' | 'later'): void {
    this.#membership = membership;
    this.#membershipSince = Math.min(this.#membershipSince, this.#now);
    if (when === 'now') this.flushAllNow();
  }

  /** Writes changes that nothing has waited for when they are old enough. Call it once per tick. */
  tick(now: number): void {
    const isBusy = now - this.#urgentAt <= DISK_BUSY_TICKS;
    const due = now - (isBusy ? MAX_CHOSEN_FLUSH_DELAY_TICKS : CHOSEN_FLUSH_DELAY_TICKS);
    this.#now = now;
    let budget = CHOSEN_FLUSHES_PER_TICK;
    const [oldest = Infinity] = this.#later.values();
    // If nothing else needs the disk, one flush takes all of them, not only those that are due.
    const latest = isBusy || oldest > due ? due : now;
    for (const [entry, since] of this.#later) {
      if (since > latest || budget-- === 0) break;
      this.flushNow(entry);
    }
    this.#flushDeferredMembership(due);
  }

  /**
   * Writes the membership after the chosen votes that it depends on. It does not hurry those: with many
   * counters, that would be one flush of thousands.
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

  /** Something waits for the unwritten changes of `entry` now. */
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

  /** Puts all unwritten changes into the next flush. */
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

  /** Stops for good, because the store has failed. Requests for `value` still get the durable value. */
  abandon(): void {
    this.#hasFailed = true;
    showAll(this.#next.held.splice(0));
    this.#notifyIdle();
  }

  /** Calls `done` when everything is durable, or the store has failed. */
  whenIdle(done: () => void): void {
    if (this.isIdle || this.#hasFailed) done();
    else this.#idle.push(done);
  }

  /** Queues `held` behind the flush that makes `entry` durable. Returns false if nothing has to wait. */
  hold(entry: Entry, held: Held): boolean {
    if (entry.unwritten === 'now') this.#next.held.push(held);
    else if (entry.isFlushing) this.#running?.held.push(held);
    else return false;
    return true;
  }

  /** Calls `run` when all present changes are durable. */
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
