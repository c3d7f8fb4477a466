/** Runs a function under holds: places them, keeps them live while it runs, and then commits or voids them. */
import { bodyOf, type Charge, type Integer, invalid, isBuiltIn, isExactInteger, show } from './arguments.ts';
import { brand } from './brand.ts';
import type { Duration } from './durations.ts';
import { NotCounted, QuorateError, Unknown } from './errors.ts';
import type { CommitOptions, Hold, HoldOptions, HoldRef, Holds, Placement } from './holds.ts';
import { serializable } from './json.ts';
import { randomId } from './keys.ts';
import { Lease, timed } from './lease.ts';
import { COMMIT_RETRY_MS, HOLD_TTL_MS, MAX_DIGITS } from './limits.ts';
import { throttledLog } from './log.ts';
import { sleep } from './nodes.ts';
import type { Orphans } from './orphans.ts';
import type { Writes } from './writes.ts';

export type WithHoldOptions<S extends string = string> = HoldOptions<S> & CommitOptions;

export interface WithHoldsOptions<S extends string = string> extends WithHoldOptions<S> {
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

/** The function has run, but its amounts are not known to be counted. `cause` is the error of the first failed commit. */
export class CommitFailed extends QuorateError {
  override name = 'CommitFailed';
  /** What the function returned; undefined if it threw. */
  readonly result: unknown;
  /** What the function threw; undefined if it returned. */
  readonly thrown: unknown;
  /** The holds that remain, each with the amount to commit. Commit or void them, or they expire without counting. */
  readonly pending: readonly (HoldRef & { readonly amount: bigint })[];

  constructor(cause: unknown, result: unknown, pending: CommitFailed['pending'], thrown?: unknown) {
    const names = pending.map(({ name }) => show(name)).join(', ');
    super(
      'commit-failed',
      `the function has run, but the commit to ${names} failed: ${(cause as Error).message}`,
    );
    this.cause = cause;
    this.result = result;
    this.thrown = thrown;
    this.pending = pending.map(serializable);
  }

  /** The errors of HTTP libraries often have cycles, which `JSON.stringify` rejects. */
  override toJSON(): Record<string, unknown> {
    const { thrown } = this;
    return { ...super.toJSON(), thrown: isBuiltIn(thrown, 'Error') ? String(thrown) : undefined };
  }
}
brand(CommitFailed, 'CommitFailed');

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

/** What a job that has ended owes on one of its holds. */
interface Settlement {
  readonly lease: Lease;
  readonly amount: bigint;
}

/** What the jobs of one client share. */
export interface JobContext {
  readonly holds: Holds;
  readonly writes: Writes;
  readonly orphans: Orphans;
}

export async function withHolds<T>(
  context: JobContext,
  placement: Placement<Hold | Hold[]>,
  options: WithHoldsOptions,
  work: Work<T>,
): Promise<T> {
  if (typeof work !== 'function') throw invalid(`the last argument must be a function; got ${show(work)}`);
  const { holds, writes, orphans } = context;
  const { id, force = false } = options;
  const reportTo = options.reportTo?.slice();
  const leases = await acquire(context, placement, options);
  const placed = leases.map(({ hold }) => hold);
  const holdId = placed[0]?.id ?? '';
  const reports = new Map<string, bigint>();
  let settled: readonly Settlement[] | undefined;
  const report: Holding['report'] = (amount, name) => {
    const names = name === undefined ? (reportTo ?? placed.map((hold) => hold.name)) : [name];
    if (settled !== undefined) return logIfLost(amount, names, refsOf(settled));
    const mistake = names.map((one) => mistakeIn(amount, one, placed)).find((one) => one !== null);
    if (mistake === undefined) {
      for (const one of names) reports.set(one, BigInt(amount));
      return;
    }
    // Otherwise the error would void the holds, and the work would be free.
    for (const hold of placed) if (!reports.has(hold.name)) reports.set(hold.name, hold.amount);
    // It is not `NotCounted`, because the holds are committed.
    throw new QuorateError('invalid-argument', mistake);
  };
  const lost = new AbortController();
  for (const lease of leases) lease.watch(lost);
  let ending: { readonly result?: T; readonly thrown?: unknown };
  try {
    ending = { result: await work({ id: holdId, signal: lost.signal, report }) };
  } catch (thrown) {
    ending = { thrown };
  }
  for (const lease of leases) lease.watch(null);
  settled = leases.map((lease) => ({
    lease,
    amount: reports.get(lease.hold.name) ?? ('thrown' in ending ? 0n : lease.hold.amount),
  }));
  const unused = settled.filter(({ amount }) => amount === 0n);
  const used = settled.filter(({ amount }) => amount !== 0n);
  const [failure] = await Promise.all([
    commitAll(holds, writes, used, force),
    voidAll(holds, unused, id === undefined ? orphans : null),
  ]);
  if (failure !== null) throw new CommitFailed(failure.cause, ending.result, failure.pending, ending.thrown);
  if ('thrown' in ending) throw ending.thrown;
  return ending.result as T;
}

async function acquire(
  { holds, orphans }: JobContext,
  { names, send }: Placement<Hold | Hold[]>,
  { id, ttl = HOLD_TTL_MS, retention }: WithHoldsOptions,
): Promise<Lease[]> {
  if (names.some((name) => orphans.has(name))) await orphans.makeRoom(names);
  let placedId: string | undefined;
  try {
    const { result, ...timing } = await timed(send);
    const placed = [result].flat();
    placedId = placed[0]?.id ?? '';
    const leases = placed.map((hold) => new Lease(holds, hold, millisecondsOf(ttl), timing));
    // With the caller's ID, the holds may be older ones that are about to expire.
    if (id !== undefined || leases[0]?.needsExtension) await renew(leases, placedId);
    return leases;
  } catch (error) {
    const orphanId = error instanceof Unknown ? error.key : placedId;
    if (id !== undefined || !orphanId) throw error;
    for (const name of names) orphans.add({ name, id: orphanId, retention }, placedId ? 'placed' : 'inDoubt');
    if (!(error instanceof Unknown)) throw error;
    // A retry with the orphan's ID would lose its hold to the void.
    throw new Unknown(error.message, randomId(), error.cause as QuorateError | undefined);
  }
}

const log = throttledLog();

/** An exception would crash an application whose stream calls back once more after it was canceled. */
function logIfLost(amount: Integer, names: readonly string[], settled: CommitFailed['pending']): void {
  const hold = settled.find((one) => names.includes(one.name) && `${one.amount}` !== `${amount}`);
  if (hold === undefined) return;
  log(
    'late report',
    `report(${amount}) for ${show(hold.name)} was ignored, because the function had ended with an amount of ${hold.amount}. ` +
      'If it streams a response, it must wait for the end of the stream.',
  );
}

/** Why no node would commit this amount to the hold on `name`, or null if one would. */
function mistakeIn(amount: Integer, name: string, placed: readonly Hold[]): string | null {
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

/** Never rejects, because a hold that isn't voided expires. */
async function voidAll(holds: Holds, all: readonly Settlement[], orphans: Orphans | null): Promise<void> {
  for (const { lease } of all) lease.stop();
  const voids = all.map(({ lease: { hold, schedule } }) =>
    holds
      .void(hold, schedule)
      .catch((error: unknown) => error instanceof Unknown && orphans?.add(hold, 'placed')),
  );
  await Promise.all(voids);
}

async function confirmLive(lease: Lease): Promise<void> {
  try {
    await lease.extend();
  } catch (error) {
    // Only a live hold gets this error, and committing it is the remedy.
    if (!(error instanceof NotCounted && error.code === 'hold-too-long')) throw error;
  }
}

/**
 * Retries a write that times out while the cluster is up. Many clients' jobs can end at once, and the random pauses spread
 * their commits out until the counter keeps up.
 */
async function retryWhileUp<T>(
  writes: Writes,
  start: number,
  leases: readonly Lease[],
  write: () => Promise<T>,
): Promise<T> {
  for (;;) {
    try {
      return await write();
    } catch (error) {
      const elapsed = performance.now() - start;
      const hasTimedOut = error instanceof Unknown && error.cause === undefined;
      if (!hasTimedOut || elapsed >= COMMIT_RETRY_MS || !(await writes.isClusterUp())) throw error;
      // The commit of an expired hold may no longer fit.
      const spare = leases.map(({ expiresAt }) => (expiresAt - performance.now()) / 2).filter((ms) => ms > 0);
      await sleep(Math.random() * Math.min(elapsed, COMMIT_RETRY_MS - elapsed, ...spare));
    }
  }
}

async function commitAll(holds: Holds, writes: Writes, all: readonly Settlement[], force: boolean) {
  const start = performance.now();
  const leases = all.map(({ lease }) => lease);
  try {
    // A hold that has expired may no longer fit. Find that out before any of the others is committed.
    if (all.length > 1 && !force)
      await retryWhileUp(writes, start, leases, () => Promise.all(leases.map(confirmLive)));
  } catch (cause) {
    return { cause, pending: refsOf(all) };
  } finally {
    // A hold on a quiet counter may have had a long wait for one on a busy counter.
    for (const lease of leases) lease.stop();
  }
  const results = await Promise.allSettled(
    all.map(({ lease, amount }) =>
      retryWhileUp(writes, start, [lease], () => holds.commit(lease.hold, amount, { force }, lease.schedule)),
    ),
  );
  const failed = results.find((result) => result.status === 'rejected');
  if (failed === undefined) return null;
  return { cause: failed.reason, pending: refsOf(all.filter((_, at) => results[at]?.status === 'rejected')) };
}

function refsOf(all: readonly Settlement[]): CommitFailed['pending'] {
  return all.map(({ lease: { hold }, amount }) => ({
    name: hold.name,
    id: hold.id,
    retention: hold.retention,
    amount,
  }));
}

const UNITS: Readonly<Record<string, number>> = { ms: 1, s: 1_000, m: 60_000, h: 3_600_000, d: 86_400_000 };

/** The node has validated the duration. */
function millisecondsOf(duration: Duration): number {
  if (typeof duration === 'number') return duration;
  return Number.parseInt(duration, 10) * (UNITS[duration.replace(/^[0-9]+/, '')] ?? 1);
}
