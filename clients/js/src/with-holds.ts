/** Runs a function under holds: places them, keeps them live while it runs, and then commits or voids them. */

import { bodyOf, type Charge, type Integer, invalid, isExactInteger, show } from './arguments.ts';
import type { Clock } from './clock.ts';
import { millisecondsOf } from './durations.ts';
import { HoldEnded, NotCounted, QuorateError, Unknown } from './errors.ts';
import type { Hold, HoldOptions, Holds, Placement } from './holds.ts';
import { randomId } from './keys.ts';
import { Lease, type Placed, timed } from './lease.ts';
import { HOLD_TTL_MS, JOB_RETENTION_MS, MAX_DIGITS, MAX_SETTLEMENTS } from './limits.ts';
import { type Log, throttledLog } from './log.ts';
import type { Settlements } from './settlements.ts';

export interface WithHoldsOptions<S extends string = string> extends HoldOptions<S> {
  /**
   * The counters that `report(amount)` applies to if it is given no name. Defaults to all of them, and is required if their
   * amounts differ, because they may then count different things, such as tokens and calls.
   */
  readonly reportTo?: readonly string[] | undefined;
}

/** What the function gets while it runs. */
export interface Holding {
  /** The ID of the holds. */
  readonly id: string;
  /** Aborts if a hold has ended, or may have expired because it could not be extended. Its capacity may then be taken. */
  readonly signal: AbortSignal;
  /**
   * Sets the amount to commit, even if the function then throws, for one counter or by default for those in `reportTo`. The
   * last call wins, and 0 voids the hold. An invalid call throws, but shows that work was done: every hold that has no valid
   * report is then committed in full. Once the function has ended, a call only logs that it came too late.
   */
  report(amount: Integer, name?: string): void;
}

export type Work<T> = (holding: Holding) => T | Promise<T>;

/** Whether a report is ambiguous must be known up front, because by the time it is made, the work is done. */
export function checkReportTo(counters: readonly Charge[], reportTo: readonly string[] | undefined): void {
  // Invalid counters get their own error.
  bodyOf(counters);
  const amounts = new Map(counters.map(({ name, amount }) => [name, BigInt(amount)]));
  if (reportTo === undefined) {
    if (new Set(amounts.values()).size === 1) return;
    throw invalid('the amounts differ, so reportTo must list the counters that report(amount) applies to');
  }
  if (!Array.isArray(reportTo) || reportTo.length === 0 || !reportTo.every((name) => amounts.has(name)))
    throw invalid(`reportTo must be a non-empty array of the counters' names; got ${show(reportTo)}`);
  const held = reportTo.map((name) => amounts.get(name) ?? 0n);
  if (held.some((amount) => amount > 0n) && held.some((amount) => amount < 0n))
    throw invalid('the counters in reportTo must have amounts with the same sign');
}

/** What the jobs of one client share. */
export interface JobContext {
  readonly clock: Clock;
  readonly holds: Holds;
  readonly settlements: Settlements;
}

/** Work that runs under holds. */
export class Job {
  readonly holding: Holding;
  readonly #clock: Clock;
  readonly #settlements: Settlements;
  readonly #leases: readonly Lease[];
  readonly #options: WithHoldsOptions;
  readonly #reports = new Map<string, bigint>();
  /** What `flush` has committed for each counter while the job was running. */
  readonly #flushed = new Map<string, bigint>();
  readonly #bounds: Placement<unknown>['bounds'] | undefined;
  /** Set once the job has ended, with the amounts to commit. */
  #settled: readonly Placed[] | undefined;

  constructor(
    { clock, settlements }: JobContext,
    leases: readonly Lease[],
    options: WithHoldsOptions = {},
    bounds?: Placement<unknown>['bounds'],
  ) {
    this.#clock = clock;
    this.#bounds = bounds;
    this.#settlements = settlements;
    this.#leases = leases;
    this.#options = options;
    const lost = new AbortController();
    for (const lease of leases) lease.watch(lost);
    const report: Holding['report'] = (amount, name) => this.#report(amount, name);
    this.holding = { id: leases[0]?.hold.id ?? '', signal: lost.signal, report };
  }

  #report(amount: Integer, name: string | undefined): void {
    const placed = this.#leases.map(({ hold }) => hold);
    const names = name === undefined ? (this.#options.reportTo ?? placed.map((hold) => hold.name)) : [name];
    if (this.#settled !== undefined) return void logIfLost(this.#clock, amount, names, this.#settled);
    const mistake = names.map((one) => mistakeIn(amount, one, placed)).find((one) => one !== null);
    if (mistake === undefined) {
      for (const one of names) this.#reports.set(one, BigInt(amount));
      return;
    }
    // Otherwise the error would void the holds, and the work would be free.
    for (const hold of placed) if (!this.#reports.has(hold.name)) this.#reports.set(hold.name, hold.amount);
    // It is not `NotCounted`, because the holds are committed.
    throw new QuorateError('invalid-argument', mistake);
  }

  /** Commits what the job has reported so far, because its process may be about to exit. The job goes on without those holds. */
  commitReported(): void {
    for (const lease of this.#leases) {
      const { name, amount: held } = lease.hold;
      const amount = this.#reports.get(name) ?? 0n;
      if ((amount - (this.#flushed.get(name) ?? 0n)) * held <= 0n) continue;
      void this.#settle(lease, amount);
      this.#flushed.set(name, amount);
    }
  }

  /** Commits the reports, and for a hold without one, all or nothing. Only the first call has an effect. Never rejects. */
  async end(hasSucceeded: boolean): Promise<void> {
    if (this.#settled !== undefined) return;
    const settled = this.#leases.map(({ hold: { name, id, retention, amount } }) => ({
      name,
      id,
      retention,
      amount: this.#reports.get(name) ?? (hasSucceeded ? amount : 0n),
    }));
    this.#settled = settled;
    await Promise.all(settled.map(({ amount }, at) => this.#settle(this.#leases[at] as Lease, amount)));
  }

  /** Brings what is counted for a lease's counter to `amount`. */
  #settle(lease: Lease, amount: bigint): Promise<void> | undefined {
    lease.watch(null);
    lease.stop();
    const { name, id, retention } = lease.hold;
    const flushed = this.#flushed.get(name);
    if (flushed !== undefined) return this.#settleRest(lease.hold, flushed, amount);
    // Another call with the caller's ID may be running under the hold by the time of a retry, and a void would make it free.
    const retries = amount !== 0n || this.#options.id === undefined;
    const keptUntil = retention === undefined ? null : lease.expiresAt + millisecondsOf(retention);
    return this.#settlements.settle(
      { hold: { name, id, retention }, amount, keptUntil },
      lease.schedule,
      retries,
    );
  }

  /** A hold is committed only once, so what the job has used since a flush needs another. */
  #settleRest({ name, amount: held }: Placed, flushed: bigint, total: bigint): Promise<void> | undefined {
    const amount = total - flushed;
    if (amount * held < 0n)
      log(
        this.#clock,
        'lower report',
        `report(${total}) for ${show(name)} was ignored, because flush had committed ${flushed}`,
      );
    if (amount * held <= 0n) return undefined;
    const hold = { name, id: randomId(this.#clock), retention: JOB_RETENTION_MS };
    const now = this.#clock.monotonic();
    const rest = { hold, amount, keptUntil: now + JOB_RETENTION_MS, unplaced: this.#bounds?.get(name) };
    return this.#settlements.settle(rest, { dueAt: now + HOLD_TTL_MS });
  }
}

/** The options for placing a job's holds. */
export function placementOptions<Options extends HoldOptions>(options: Options): Options {
  return options.id === undefined && options.retention === undefined
    ? { ...options, retention: JOB_RETENTION_MS }
    : options;
}

export const TOO_MANY_SETTLEMENTS = `the commits and voids of ${MAX_SETTLEMENTS} earlier jobs are still being retried`;

export async function withHolds<T>(
  context: JobContext,
  placement: Placement<Hold | Hold[]>,
  { id, ttl, retention, reportTo }: WithHoldsOptions,
  work: Work<T>,
): Promise<T> {
  if (typeof work !== 'function') throw invalid(`the last argument must be a function; got ${show(work)}`);
  const options = { id, ttl, retention, reportTo: reportTo?.slice() };
  const job = new Job(context, await acquire(context, placement, options), options, placement.bounds);
  const commitReported = () => job.commitReported();
  context.settlements.running.add(commitReported);
  let hasSucceeded = false;
  try {
    const result = await work(job.holding);
    hasSucceeded = true;
    return result;
  } finally {
    context.settlements.running.delete(commitReported);
    await job.end(hasSucceeded);
  }
}

async function acquire(
  { clock, holds, settlements }: JobContext,
  { names, send }: Placement<Hold | Hold[]>,
  { id, ttl = HOLD_TTL_MS, retention }: WithHoldsOptions,
): Promise<Lease[]> {
  if (names.some((name) => settlements.has(name))) await settlements.makeRoom(names);
  if (settlements.isFull) {
    const error = new NotCounted('too-many-calls', TOO_MANY_SETTLEMENTS);
    throw id === undefined
      ? error
      : new Unknown(`an earlier call may have placed the hold: ${error.message}`, id, error);
  }
  let placedId: string | undefined;
  try {
    const { result, ...timing } = await timed(clock, send);
    const placed = [result].flat();
    placedId = placed[0]?.id ?? '';
    const leases = placed.map((hold) => new Lease(clock, holds, hold, millisecondsOf(ttl), timing));
    // With the caller's ID, the holds may be older ones that are about to expire.
    if (id !== undefined || leases[0]?.needsExtension) await renew(leases, placedId);
    return leases;
  } catch (error) {
    if (id !== undefined && error instanceof HoldEnded && error.status !== 'committed')
      throw new HoldEnded(`${error.message}. Give each attempt of a job its own id, or none`, error.status);
    const orphanId = error instanceof Unknown ? error.key : placedId;
    if (id !== undefined || !orphanId) throw error;
    for (const name of names)
      settlements.release({ name, id: orphanId, retention }, placedId ? 'placed' : 'in doubt');
    if (!(error instanceof Unknown)) throw error;
    // A retry with the orphan's ID would lose its hold to the void.
    throw new Unknown(error.message, randomId(clock), error.cause as QuorateError | undefined);
  }
}

/** All clients of a process share one log, because an application may create a client for each request. */
const logs = new WeakMap<Clock, Log>();

function log(clock: Clock, kind: string, line: string): void {
  const shared = logs.get(clock) ?? throttledLog(clock);
  logs.set(clock, shared);
  shared(kind, line);
}

/** An exception would crash an application whose stream calls back once more after it was canceled. */
function logIfLost(
  clock: Clock,
  amount: Integer,
  names: readonly string[],
  settled: readonly Placed[],
): void {
  const hold = settled.find((one) => names.includes(one.name) && `${one.amount}` !== `${amount}`);
  if (hold === undefined) return;
  log(
    clock,
    'late report',
    `report(${amount}) for ${show(hold.name)} was ignored, because the function had ended with an amount of ${hold.amount}. ` +
      'If it streams a response, it must wait for the end of the stream.',
  );
}

/** Why no node would commit this amount to the hold on `name`, or null if one would. */
function mistakeIn(amount: Integer, name: string, placed: readonly Placed[]): string | null {
  const hold = placed.find((one) => one.name === name);
  if (hold === undefined) return `there is no hold on ${show(name)}`;
  if (!isExactInteger(amount) || `${amount}`.replace('-', '').length > MAX_DIGITS)
    return `the reported amount must be a safe integer or a bigint of up to ${MAX_DIGITS} digits; got ${show(amount)}`;
  if (BigInt(amount) * hold.amount < 0n)
    return `the reported amount must have the sign of the hold on ${show(name)}; got ${amount}`;
  return null;
}

async function renew(leases: readonly Lease[], id: string): Promise<void> {
  try {
    await Promise.all(leases.map((lease) => lease.extend()));
  } catch (error) {
    for (const lease of leases) lease.stop();
    if (!(error instanceof NotCounted)) throw error;
    throw new Unknown(`the hold was placed, but could not be extended: ${error.message}`, id, error);
  }
}
