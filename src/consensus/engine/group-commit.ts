import { present } from '../../base/assert.ts';
import { LAZY_FLUSH_SIZE, LAZY_FLUSH_TICKS, SLOW_DISK_TICKS } from '../../base/limits.ts';
import type { Membership } from '../cluster/membership.ts';
import { higherVote, type VoteId } from '../paxos/ballot.ts';
import { EMPTY_REGISTER } from '../paxos/message.ts';
import type { CounterEffect } from '../register/counter.ts';
import type {
  Chosen,
  CounterRegister,
  PendingWrite,
  RegisterWrite,
  SharedState,
  Store,
  StoreWrite,
} from '../store/store.ts';
import { NameMap } from '../store/tables/name-map.ts';
import type { EntryRows } from './entry-rows.ts';
import type { LoadedCounter, LoadedCounters } from './loaded-counters.ts';

/** If the previous flush had this many counters, the next one waits for as many to accumulate. */
export const GROUP_COMMIT_SIZE = 16;
/** The longest that a flush waits for them. It is shorter than a tick, so it has its own timer. */
export const GROUP_COMMIT_DELAY_MS = 1;

/** A message or a reply. */
export type OutputEffect = Extract<CounterEffect, { type: 'send' | 'reply' }>;

export type Deferred =
  | { readonly loaded: LoadedCounter; readonly effect: OutputEffect }
  /** `run` is called when the flush is durable. With `evenOnFailure`, it then sees the previous durable state. */
  | { readonly loaded: null; readonly run: () => void; readonly evenOnFailure: boolean };

interface Flush {
  readonly number: number;
  readonly counters: LoadedCounter[];
  /** The records that it deletes without their counters being in memory. */
  readonly purged: NameMap<RegisterWrite>;
  /** The counters of such records that were loaded while it was running. */
  readonly adopted: LoadedCounter[];
  /** The effects to execute, in order, once the flush is durable. */
  readonly deferred: Deferred[];
  membership: Membership | null;
  /** The tick of its first change, or Infinity while it has none. */
  since: number;
  /** The number of counters that are waiting for it, or at least 1 if anything else is. */
  urgent: number;
  /** Whether the flush is being delayed so that more counters can share it. `done` means that the delay has elapsed. */
  gathering: 'not' | 'gathers' | 'done';
}

function emptyFlush(number: number): Flush {
  return {
    number,
    counters: [],
    purged: new NameMap(),
    adopted: [],
    deferred: [],
    membership: null,
    since: Infinity,
    urgent: 0,
    gathering: 'not',
  };
}

export interface GroupCommitOptions {
  readonly store: Store;
  readonly counters: LoadedCounters;
  readonly entries: Pick<EntryRows, 'backlog' | 'take' | 'flushed'>;
  readonly shared: { readonly snapshot: SharedState; durable: SharedState };
  /** Calls `run` once, after GROUP_COMMIT_DELAY_MS. */
  readonly delay: (run: () => void) => void;
  /** The target number of urgent changes per flush. Infinity disables the delay. */
  readonly flushGroup: number;
  readonly release: (deferred: readonly Deferred[]) => void;
  readonly failed: (error: Error) => void;
}

/**
 * Enforces "persist before send" (docs/internals/protocol.md, "Storage"). Each flush atomically writes every change made so far, so
 * changes become durable in the order they were made, and a crash loses only the latest ones. Only one flush runs at a
 * time. A lazy change doesn't start a flush until it has waited for LAZY_FLUSH_TICKS.
 */
export class GroupCommit {
  /** The highest chosen vote that any register has learned since the node started, and the highest that is durable. */
  highestChosen: Chosen = null;
  durableChosen: VoteId | null = null;
  /** How many records and entries have been added to the store since the node started. */
  readonly created = { records: 0, entries: 0 };
  readonly #options: GroupCommitOptions;
  #now = 0;
  #next = emptyFlush(1);
  #running: Flush | null = null;
  /** The flush that all effects must wait for, because it raises the standing promise or enters a term. */
  #awaits = 0;
  /** The number of urgent changes in the last flush. */
  #lastSize = 0;
  /** The tick in which the latest flush started. `#lastTook` is the duration of the last completed flush, in ticks. */
  #beganAt = 0;
  #lastTook = 0;
  #hasFailed = false;
  #idle: (() => void)[] = [];

  constructor(options: GroupCommitOptions) {
    this.#options = options;
  }

  get isIdle(): boolean {
    return this.#running === null && this.#next.since === Infinity;
  }

  /** The number of counters and entries waiting for the next flush to start. */
  get backlog(): number {
    return this.#next.counters.length + this.#next.purged.size + this.#options.entries.backlog;
  }

  /** Whether a flush is running, and either it or the previous one has taken at least SLOW_DISK_TICKS. */
  get isSlow(): boolean {
    return this.#running !== null && this.flushTicks >= SLOW_DISK_TICKS;
  }

  /** The ticks that the running flush has taken so far, or that a recent one took. */
  get flushTicks(): number {
    const age = this.#now - this.#beganAt;
    if (this.#running !== null) return Math.max(this.#lastTook, age);
    return age - this.#lastTook <= LAZY_FLUSH_TICKS ? this.#lastTook : 0;
  }

  persist(loaded: LoadedCounter, what: 'register' | 'records', when: 'now' | 'later'): void {
    const next = this.#changed('later');
    if (what === 'records') loaded.isPendingChanged = true;
    else this.highestChosen = higherVote(this.highestChosen, loaded.counter.register.chosen);
    if (when === 'now' && loaded.awaits !== next.number) {
      loaded.awaits = next.number;
      next.urgent += 1;
    }
    if (loaded.writtenBy === next.number) return;
    loaded.writtenBy = next.number;
    next.counters.push(loaded);
  }

  /** Lazily deletes the stored `register` of a counter that isn't in memory. */
  purge(name: string, register: CounterRegister): void {
    this.#changed('later').purged.set(name, { counter: name, register: EMPTY_REGISTER, replaces: register });
  }

  /** Whether the store still has the counter's record, although it was purged. */
  isPurging(name: string): boolean {
    return this.#next.purged.has(name) || this.#running?.purged.has(name) === true;
  }

  /** Applies the purge in flight to a counter that was just loaded, and keeps it in memory until that is durable. */
  adopt(loaded: LoadedCounter): void {
    const flush = this.#next.purged.delete(loaded.name)
      ? this.#next
      : present(this.#running, 'the flush of a purge');
    if (flush !== this.#next) flush.adopted.push(loaded);
    loaded.counter.register = EMPTY_REGISTER;
    loaded.writtenBy = flush.number;
    flush.counters.push(loaded);
  }

  persistShared(when: 'now' | 'later'): void {
    const { number } = this.#changed(when);
    if (when === 'now') this.#awaits = number;
  }

  persistEntries(): void {
    this.#changed('later');
  }

  persistMembership(membership: Membership, when: 'now' | 'later'): void {
    this.#changed(when).membership = membership;
  }

  #changed(when: 'now' | 'later'): Flush {
    const next = this.#next;
    if (next.since === Infinity) next.since = this.#now;
    if (when === 'now') next.urgent ||= 1;
    return next;
  }

  tick(now: number): void {
    this.#now = now;
  }

  /** Makes the lazy changes urgent. */
  flushNow(): void {
    if (this.#next.since !== Infinity) this.#next.urgent ||= 1;
  }

  /** Queues `effect` behind the urgent changes that it may depend on. Returns false if they are all durable. */
  defer(loaded: LoadedCounter, effect: OutputEffect): boolean {
    const number = Math.max(loaded.awaits, this.#awaits);
    if (number <= this.#options.counters.flushed) return false;
    loaded.pins += 1;
    (number === this.#next.number ? this.#next : this.#running)?.deferred.push({ loaded, effect });
    return true;
  }

  /** Calls `run` once all changes made so far are durable. */
  after(run: () => void, evenOnFailure = false): void {
    this.flushNow();
    const flush = this.#next.since === Infinity ? this.#running : this.#next;
    if (flush === null || (this.#hasFailed && evenOnFailure)) run();
    else flush.deferred.push({ loaded: null, run, evenOnFailure });
  }

  /** Stops permanently after a store failure. */
  abandon(): void {
    this.#hasFailed = true;
    runAnyway(this.#next.deferred.splice(0));
    this.#notifyIdle();
  }

  /** Calls `done` once everything is durable or the store has failed. */
  whenIdle(done: () => void): void {
    if (this.isIdle || this.#hasFailed) done();
    else this.#idle.push(done);
  }

  /** Starts the next flush if it is due and none is running. */
  start(): void {
    const flush = this.#next;
    if (this.#running !== null || this.#hasFailed) return;
    const isOverdue =
      this.#now - flush.since >= LAZY_FLUSH_TICKS ||
      this.backlog >= LAZY_FLUSH_SIZE ||
      (this.#idle.length > 0 && flush.since !== Infinity);
    if (!isOverdue && (flush.urgent === 0 || this.#shouldDelay(flush))) return;
    this.#lastSize = flush.urgent;
    this.#next = emptyFlush(flush.number + 1);
    this.#running = flush;
    this.#beganAt = this.#now;
    this.#write(flush);
  }

  #write(flush: Flush): void {
    const counters: RegisterWrite[] = [];
    const allPending: PendingWrite[] = [];
    const written: LoadedCounter[] = [];
    const recorded: LoadedCounter[] = [];
    for (const loaded of flush.counters) {
      const { counter } = loaded;
      if (counter.register !== counter.durable) {
        counters.push({ counter: counter.name, register: counter.register, replaces: counter.durable });
        written.push(loaded);
        if (counter.durable === EMPTY_REGISTER) this.created.records += 1;
      }
      if (!loaded.isPendingChanged) continue;
      loaded.isPendingChanged = false;
      allPending.push({ counter: counter.name, pending: counter.pending });
      recorded.push(loaded);
    }
    for (const write of flush.purged.values()) counters.push(write);
    const { store, shared, entries } = this.#options;
    const write = {
      counters,
      allPending,
      entries: entries.take(),
      shared: shared.snapshot,
      membership: flush.membership,
    } satisfies StoreWrite;
    for (const { row, replaces } of write.entries)
      if (row !== null && replaces === null) this.created.entries += 1;
    const { highestChosen } = this;
    store.write(write, (error) => {
      if (error === null) {
        written.forEach(({ counter }, at) => {
          counter.durable = present(counters[at], 'the write of a counter').register;
        });
        for (const { counter } of flush.adopted) counter.durable = EMPTY_REGISTER;
        for (const [at, { counter }] of recorded.entries())
          counter.durablePending = allPending[at]?.pending ?? null;
        shared.durable = write.shared;
        this.durableChosen = highestChosen;
        entries.flushed();
      }
      this.#finish(flush, error);
    });
  }

  #finish(flush: Flush, error: Error | null): void {
    const { counters, release, failed } = this.#options;
    this.#running = null;
    this.#lastTook = this.#now - this.#beganAt;
    if (error !== null) {
      failed(error);
      runAnyway(flush.deferred);
      return;
    }
    counters.flushed = flush.number;
    for (const loaded of flush.counters) counters.release(loaded);
    release(flush.deferred);
    if (this.isIdle) this.#notifyIdle();
  }

  /** Whether to wait for more counters (Helland et al., Group Commit Timers, 1987). */
  #shouldDelay(flush: Flush): boolean {
    const { flushGroup } = this.#options;
    const isWorthIt = this.#lastSize >= flushGroup && flush.urgent < flushGroup;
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

  #notifyIdle(): void {
    for (const done of this.#idle.splice(0)) done();
  }
}

function runAnyway(deferred: readonly Deferred[]): void {
  for (const one of deferred) if (one.loaded === null && one.evenOnFailure) one.run();
}
