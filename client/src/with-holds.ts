/** Runs a function under holds: places them, keeps them live while it runs, and then commits or voids them. */
import { type Duration, type Integer, integerOf, invalid, show } from './arguments.ts';
import { HoldEnded, QuorateError } from './errors.ts';
import type { CommitOptions, Hold, HoldOptions, HoldRef, Holds } from './holds.ts';
import { serializable } from './json.ts';
import { EXTENSIONS_PER_TTL, HOLD_TTL_MS } from './limits.ts';
import { sleep } from './nodes.ts';

export type WithHoldOptions = HoldOptions & CommitOptions;

/** What the function gets while it runs. */
export interface Holding {
  /** The ID of the holds. */
  readonly id: string;
  /** Aborts if a hold has ended, or may have expired because it could not be extended. Its capacity may then be taken. */
  readonly signal: AbortSignal;
  /** Sets the amount to commit, for one counter or by default for all. The last call wins, and 0 voids the hold. */
  report(amount: Integer, name?: string): void;
}

export type Work<T> = (holding: Holding) => T | Promise<T>;

/** The function succeeded, but its amounts are not known to be counted. `cause` is the error of the first failed commit. */
export class CommitFailed extends QuorateError {
  override name = 'CommitFailed';
  /** What the function returned. */
  readonly result: unknown;
  /** The holds that remain, each with the amount to commit. Commit or void them, or they expire without counting. */
  readonly pending: readonly (HoldRef & { readonly amount: bigint })[];

  constructor(cause: unknown, result: unknown, pending: CommitFailed['pending']) {
    const names = pending.map(({ name }) => show(name)).join(', ');
    super(
      'commit-failed',
      `the function succeeded, but the commit to ${names} failed: ${(cause as Error).message}`,
    );
    this.cause = cause;
    this.result = result;
    this.pending = pending.map(serializable);
  }
}

export async function withHolds<T>(
  holds: Holds,
  place: () => Promise<Hold[]>,
  { id, ttl = HOLD_TTL_MS, force = false }: WithHoldOptions,
  work: Work<T>,
): Promise<T> {
  if (typeof work !== 'function') throw invalid(`the last argument must be a function; got ${show(work)}`);
  const placedAt = performance.now();
  const placed = await place();
  // With the caller's ID, these may be older holds that are about to expire.
  if (id !== undefined) await Promise.all(placed.map((hold) => holds.extend(hold, ttl)));
  const amounts = new Map(placed.map(({ name, amount }) => [name, amount]));
  const report: Holding['report'] = (amount, name) => {
    if (name !== undefined && !amounts.has(name)) throw invalid(`there is no hold on ${show(name)}`);
    for (const one of name === undefined ? amounts.keys() : [name])
      amounts.set(one, integerOf('the reported amount', amount));
  };
  const keepalive = new Keepalive(holds, placed, ttl, placedAt);
  let result: T;
  try {
    result = await work({ id: placed[0]?.id ?? '', signal: keepalive.signal, report });
  } catch (error) {
    keepalive.stop();
    await voidAll(holds, placed);
    throw error;
  }
  keepalive.stop();
  const pending = placed.map(({ name, id, retention }) => ({
    name,
    id,
    retention,
    amount: amounts.get(name) ?? 0n,
  }));
  const unused = pending.filter(({ amount }) => amount === 0n);
  const used = pending.filter(({ amount }) => amount !== 0n);
  const [failure] = await Promise.all([commitAll(holds, used, ttl, force), voidAll(holds, unused)]);
  if (failure !== null) throw new CommitFailed(failure.cause, result, failure.pending);
  return result;
}

/** Ignores errors, because a hold that isn't voided expires. */
async function voidAll(holds: Holds, all: readonly HoldRef[]): Promise<void> {
  await Promise.allSettled(all.map((hold) => holds.void(hold)));
}

async function commitAll(holds: Holds, all: CommitFailed['pending'], ttl: Duration, force: boolean) {
  try {
    // A hold that has expired may no longer fit. Find that out before any of the others is committed.
    if (all.length > 1 && !force) await Promise.all(all.map((hold) => holds.extend(hold, ttl)));
  } catch (cause) {
    return { cause, pending: all };
  }
  const results = await Promise.allSettled(all.map((hold) => holds.commit(hold, hold.amount, { force })));
  const failed = results.find((result) => result.status === 'rejected');
  if (failed === undefined) return null;
  return { cause: failed.reason, pending: all.filter((_, at) => results[at]?.status === 'rejected') };
}

/** Extends holds until it is stopped. */
class Keepalive {
  readonly #lost = new AbortController();
  readonly #stopped = new AbortController();
  #expiry: ReturnType<typeof setTimeout> | undefined;

  constructor(holds: Holds, all: readonly HoldRef[], ttl: Duration, placedAt: number) {
    void this.#run(holds, all, millisecondsOf(ttl), placedAt);
  }

  /** Aborts once a hold may no longer be live. */
  get signal(): AbortSignal {
    return this.#lost.signal;
  }

  stop(): void {
    this.#stopped.abort();
    clearTimeout(this.#expiry);
  }

  async #run(holds: Holds, all: readonly HoldRef[], ttlMs: number, placedAt: number): Promise<void> {
    const { signal: stopped } = this.#stopped;
    // The TTL counts from when the request was sent, so the signal aborts before the cluster can expire the hold.
    let sentAt = placedAt;
    this.#expireAt(sentAt + ttlMs);
    for (;;) {
      await sleep(Math.max(0, sentAt + ttlMs / EXTENSIONS_PER_TTL - performance.now()), stopped);
      if (stopped.aborted) return;
      sentAt = performance.now();
      const results = await Promise.allSettled(all.map((hold) => holds.extend(hold, ttlMs)));
      if (stopped.aborted) return;
      const errors = results.flatMap((result) => (result.status === 'rejected' ? [result.reason] : []));
      if (errors.length === 0) this.#expireAt(sentAt + ttlMs);
      const ended = errors.filter((error) => error instanceof HoldEnded);
      if (ended.length > 0) this.#lost.abort(ended[0]);
      if (ended.length === all.length) return;
    }
  }

  #expireAt(time: number): void {
    clearTimeout(this.#expiry);
    const abort = () =>
      this.#lost.abort(
        new QuorateError('no-response', 'the hold could not be extended, and may have expired'),
      );
    this.#expiry = setTimeout(abort, Math.max(0, time - performance.now()));
  }
}

const UNITS: Readonly<Record<string, number>> = { ms: 1, s: 1_000, m: 60_000, h: 3_600_000, d: 86_400_000 };

/** The node has validated the duration. */
function millisecondsOf(duration: Duration): number {
  if (typeof duration === 'number') return duration;
  return Number.parseInt(duration, 10) * (UNITS[duration.replace(/^[0-9]+/, '')] ?? 1);
}
