import { type Clock, sleep, type Timer } from './clock.ts';
import { Contention, type QuorateError, Unknown } from './errors.ts';
import type { BoundParameters, HoldRef, Holds } from './holds.ts';
import { serializable } from './json.ts';
import {
  MAX_HOLDS_IN_FLIGHT,
  MAX_SETTLEMENTS,
  MAX_SETTLEMENTS_IN_FLIGHT,
  REPEAT_MS,
  SETTLE_PAUSE_MS,
  SETTLE_PROBES,
  SETTLE_RETRY_MS,
} from './limits.ts';
import { notify } from './log.ts';
import { unref } from './runtime.ts';
import type { Schedule } from './write.ts';
import type { Writes } from './writes.ts';

/**
 * A commit that the client has given up, or that is still failing 45 minutes before the cluster may forget its hold. It may have
 * been counted, or may still be, and is safe to repeat with `commit(it, it.amount, { force: true })`.
 */
export interface FailedCommit extends HoldRef {
  readonly amount: bigint;
  /** The deadline for repeating it. It is absent if the hold has the nodes' own retention, which is a day by default. */
  readonly repeatBy?: Date;
}

export type OnCommitFailed = (commit: FailedCommit, error: QuorateError) => unknown;

interface Settlement {
  readonly hold: HoldRef;
  /** The amount to commit, or 0 to void the hold. */
  readonly amount: bigint;
  /** Until when the cluster remembers the hold at least, on the monotonic clock. Null if that is unknown. */
  readonly keptUntil: number | null;
  /** Set while the hold has yet to be placed, with these bounds. */
  unplaced?: BoundParameters | undefined;
  /** That of the latest attempt. */
  error?: QuorateError;
  /** The retry in flight. It resolves with whether the settlement has ended. */
  retry?: Promise<boolean> | undefined;
  /** Gives it up. */
  timer?: Timer;
  /** Reports it while there is still time to repeat it. */
  reportTimer?: Timer;
  /** Set once `flush` waits for it. */
  ended?: Promise<void>;
  onEnd?: () => void;
  /** The call of `onCommitFailed`. */
  reported?: Promise<unknown>;
}

/** Those that were tried last come last. */
class RetryQueue {
  readonly all = new Set<Settlement>();
  readonly byName = new Map<string, Set<Settlement>>();

  add(settlement: Settlement): void {
    const { name } = settlement.hold;
    this.all.add(settlement);
    this.byName.set(name, (this.byName.get(name) ?? new Set<Settlement>()).add(settlement));
  }

  delete(settlement: Settlement): boolean {
    const same = this.byName.get(settlement.hold.name);
    if (same?.delete(settlement) && same.size === 0) this.byName.delete(settlement.hold.name);
    return this.all.delete(settlement);
  }
}

/** The commits of running jobs are due sooner. */
const LAST: Schedule = { dueAt: Infinity };

/** Commits and voids the holds of jobs that have ended, and retries in the background if an outage or an overload is in the way. */
export class Settlements {
  /** One for each request that is yet to be answered, which ends its job if the caller has hung up. */
  readonly abandonable = new Set<() => unknown>();
  /** One for each running job, which commits what it has reported so far. */
  readonly running = new Set<() => unknown>();
  readonly #clock: Clock;
  readonly #holds: Holds;
  readonly #writes: Writes;
  readonly #timeoutMs: number;
  readonly #onCommitFailed: OnCommitFailed;
  /** All that have not ended, including those in their first attempt. */
  readonly #pending = new Set<Settlement>();
  /** In an outage, every new job leaves a hold in doubt. They must not crowd out the holds that are known to exist. */
  readonly #placed = new RetryQueue();
  readonly #inDoubt = new RetryQueue();
  readonly #queues = [this.#placed, this.#inDoubt];
  #waitingJobs = 0;
  #isRunning = false;

  constructor(
    clock: Clock,
    holds: Holds,
    writes: Writes,
    timeoutMs: number,
    onCommitFailed: OnCommitFailed = logFailure,
  ) {
    this.#clock = clock;
    this.#holds = holds;
    this.#writes = writes;
    this.#timeoutMs = timeoutMs;
    this.#onCommitFailed = onCommitFailed;
  }

  /** A commit is never dropped for lack of room, so no new job may start while this is true. */
  get isFull(): boolean {
    return this.#placed.all.size >= MAX_SETTLEMENTS;
  }

  get #isIdle(): boolean {
    return this.#queues.every(({ all }) => all.size === 0);
  }

  /** Whether any hold on this counter is being retried. */
  has(name: string): boolean {
    return this.#queues.some(({ byName }) => byName.has(name));
  }

  /** Commits `amount`, or voids the hold if that is 0. Resolves after the first attempt, and never rejects. */
  async settle(
    settlement: Pick<Settlement, 'hold' | 'amount' | 'keptUntil' | 'unplaced'>,
    schedule: Schedule,
    retries = true,
  ): Promise<void> {
    this.#pending.add(settlement);
    if (await this.#attempt(settlement, schedule)) return;
    if (retries) this.#enqueue(settlement, this.#placed);
    else this.#end(settlement);
  }

  /** Voids a hold under which nothing has run. Its ID must be the client's own, or a retry could be running under it. */
  release(hold: HoldRef, kind: 'placed' | 'in doubt'): void {
    const queue = kind === 'placed' ? this.#placed : this.#inDoubt;
    // A hold that isn't voided expires.
    if (queue.all.size >= MAX_SETTLEMENTS) return;
    const settlement = { hold, amount: 0n, keptUntil: null };
    this.#pending.add(settlement);
    this.#enqueue(settlement, queue);
  }

  /** Waits for the settlements that are pending now. If `signal` aborts first, it gives them up. */
  async flush(signal: AbortSignal | undefined, includesRunning: boolean): Promise<void> {
    if (includesRunning) for (const commitReported of this.running) commitReported();
    for (const settleIfGone of this.abandonable) settleIfGone();
    const all = [...this.#pending];
    for (const one of all) one.ended ??= new Promise((resolve) => Object.assign(one, { onEnd: resolve }));
    const done = new AbortController();
    const stop = () => done.abort();
    if (signal?.aborted) stop();
    signal?.addEventListener('abort', stop);
    void Promise.all(all.map(({ ended }) => ended)).then(stop);
    // This timer also keeps the process running.
    await sleep(this.#clock, SETTLE_RETRY_MS + this.#timeoutMs, done.signal);
    signal?.removeEventListener('abort', stop);
    for (const settlement of all) this.#giveUp(settlement);
    await Promise.all(all.map(({ reported }) => reported));
  }

  /**
   * Keeps a job's retry from being rejected because of its own first call. The wait must not shorten the timeout of the new holds,
   * or at a slow cluster, each job would leave behind the hold that makes the next one fail.
   */
  async makeRoom(names: readonly string[]): Promise<void> {
    if (this.#waitingJobs >= MAX_HOLDS_IN_FLIGHT) return;
    this.#waitingJobs += 1;
    const ended = new AbortController();
    await Promise.race([this.#retryNext(names), sleep(this.#clock, this.#timeoutMs / 2, ended.signal)]);
    ended.abort();
    this.#waitingJobs -= 1;
  }

  #enqueue(settlement: Settlement, queue: RetryQueue): void {
    queue.add(settlement);
    settlement.timer = this.#clock.setTimeout(() => this.#giveUp(settlement), SETTLE_RETRY_MS);
    // Only a commit is a reason to keep the process running.
    if (settlement.amount === 0n) unref(settlement.timer);
    const reportInMs = (settlement.keptUntil ?? Infinity) - REPEAT_MS - this.#clock.monotonic();
    if (settlement.amount !== 0n && reportInMs < SETTLE_RETRY_MS)
      settlement.reportTimer = this.#clock.setTimeout(
        () => this.#report(settlement),
        Math.max(0, reportInMs),
      );
    if (!this.#isRunning) void this.#run();
  }

  async #run(): Promise<void> {
    this.#isRunning = true;
    // Yield once, so that all holds of a job are tried before the process can exit.
    await null;
    for (let pauses = 0; !this.#isIdle; pauses += 1) {
      // A proxy may not forward the probe, so sometimes try regardless.
      let isUp = pauses % SETTLE_PROBES === 0 || (await this.#writes.isClusterUp());
      while (isUp && !this.#isIdle) isUp = await this.#retryNext();
      if (!isUp)
        await new Promise<void>((resolve) =>
          unref(this.#clock.setTimeout(resolve, SETTLE_PAUSE_MS * (0.5 + Math.random()))),
        );
    }
    this.#isRunning = false;
  }

  /** Returns whether any of the retries has ended its settlement. */
  async #retryNext(names?: readonly string[]): Promise<boolean> {
    const retries: Promise<boolean>[] = [];
    for (const queue of this.#queues)
      for (const settlements of names?.map((name) => queue.byName.get(name) ?? []) ?? [queue.all]) {
        const end = retries.length + MAX_SETTLEMENTS_IN_FLIGHT / (names?.length ?? 1);
        for (const settlement of settlements) {
          settlement.retry ??= this.#retry(queue, settlement);
          if (retries.push(settlement.retry) >= end) break;
        }
      }
    return (await Promise.all(retries)).includes(true);
  }

  async #retry(queue: RetryQueue, settlement: Settlement): Promise<boolean> {
    const hasEnded = await this.#attempt(settlement, LAST);
    settlement.retry = undefined;
    if (queue.delete(settlement)) queue.add(settlement);
    return hasEnded;
  }

  /** Returns whether the settlement has ended. */
  async #attempt(settlement: Settlement, schedule: Schedule): Promise<boolean> {
    const { hold, amount, unplaced } = settlement;
    try {
      if (unplaced !== undefined) await this.#holds.placeForCommit(hold, amount, unplaced, schedule);
      settlement.unplaced = undefined;
      // The work is done, so it counts even beyond its hold, or after the hold has expired.
      await (amount === 0n
        ? this.#holds.void(hold, schedule)
        : this.#holds.commit(hold, amount, { force: true }, schedule));
      this.#end(settlement);
    } catch (error) {
      settlement.error = error as QuorateError;
      if (!(error instanceof Unknown || error instanceof Contention)) this.#giveUp(settlement);
    }
    return !this.#pending.has(settlement);
  }

  #giveUp(settlement: Settlement): void {
    if (!this.#pending.has(settlement)) return;
    this.#end(settlement);
    this.#report(settlement);
  }

  #report(settlement: Settlement): void {
    const { hold, amount, keptUntil } = settlement;
    if (amount === 0n || settlement.reported !== undefined) return;
    const deadline = keptUntil !== null && {
      repeatBy: new Date(this.#clock.wall() + keptUntil - this.#clock.monotonic()),
    };
    const { name, id, retention } = hold;
    const error = settlement.error ?? new Unknown('the commit had no response yet', id);
    settlement.reported = notify(
      this.#onCommitFailed,
      serializable({ name, id, retention, amount, ...deadline }),
      error,
    );
  }

  #end(settlement: Settlement): void {
    this.#pending.delete(settlement);
    if (settlement.timer !== undefined) {
      this.#clock.clear(settlement.timer);
      this.#clock.clear(settlement.reportTimer);
      for (const queue of this.#queues) queue.delete(settlement);
    }
    settlement.onEnd?.();
  }
}

/** Each line is the only record of an unpaid bill, so none is left out. */
function logFailure({ name, id, amount, repeatBy }: FailedCommit, { message }: QuorateError): void {
  const deadline = repeatBy
    ? `by ${repeatBy.toISOString()}`
    : "within the nodes' --key-retention of its expiry";
  console.error(
    `quorate: could not commit ${amount} to the hold ${JSON.stringify(id)} on ${JSON.stringify(name)}; repeat it with force ${deadline}: ${message}`,
  );
}
