/**
 * Sheds requests by waiting time (docs/how-it-works.md, "Overload"), for all protocols together.
 *
 * Like CoDel (Nichols and Jacobson, ACM Queue 10(5), 2012), it tolerates a queue that drains, and acts on one that stands. But a
 * request waits in many places: in the kernel, in this node's engine and in the leader's. Once it has left this node it can't be
 * called back, so the shedder works at the entrance. It computes the wait from the backlog and the throughput (Little's law),
 * and admits as many callers as the cluster serves within the target. Pipelines and batches get backpressure by the same measure.
 */
import type { Socket } from 'node:net';
import {
  BULK_SHARE,
  MAX_BATCH_INCREMENTS,
  MAX_BATCH_WAIT_MS,
  MAX_PIPELINED,
  MAX_SHED_CREDIT,
  MAX_SHED_PER_ADMITTED,
  MAX_WAITING,
  PIPELINE_TARGET_MS,
  REQUEST_BUDGET_SHARES,
  REQUEST_TIMEOUT_MS,
  SATURATED_WINDOWS,
  SHED_CALLERS,
  SHED_END_MS,
  SHED_GRACE,
  SHED_LIMIT_GROWTH,
  SHED_RECONNECTS,
  SHED_RULES,
  SHED_TARGET_MS,
  SHED_WARM_UP,
  SHED_WINDOW_MS,
} from '../limits.ts';
import { fullCollectionAt } from '../observe/collections.ts';
import { MEMORY } from '../observe/memory.ts';
import type { Holder } from './pool.ts';
import { RequestBudget } from './request-budget.ts';
import { ACCEPTS } from './turns.ts';

/** A connection, or a call of gRPC. A pipeline counts once, because it stops when its replies do. */
export type SheddableCaller = Pick<Socket, 'destroyed' | 'readableEnded'> | { readonly isAbandoned: boolean };

/** A client that closes its connection looks like one that only half-closes it, until a write fails. */
export function hasGivenUp(caller: SheddableCaller): boolean {
  return 'isAbandoned' in caller ? caller.isAbandoned : caller.destroyed || caller.readableEnded;
}

/** What else can make requests wait. Shedding would not shorten that. */
export interface Conditions {
  /** Whether the node has a majority, and its event loop or a peer's is busy. If not, requests wait for a disk or a timeout. */
  readonly isCpuBound: boolean;
  /** The milliseconds that the distance between the nodes explains. */
  readonly travelMs: number;
}

/** One token's part of the load. */
interface TokenLoad {
  requests: number;
  /** Its requests in the current window, including those that were shed. */
  arrivals: number;
  /** Its fraction of all arrivals in the previous window. */
  fraction: number;
  /** The arrivals that are admitted in any case, if it asked for less than an equal share in the previous window. */
  guaranteed: number;
}

const MAX_WINDOWS = Math.max(...SHED_RULES.map(({ windows }) => windows));
const MIN_WAIT_MS = Math.min(...SHED_RULES.map(({ waitMs }) => waitMs));

export class Shedder {
  readonly budget: RequestBudget;
  /** The connections whose next request waits to be parsed. */
  queued: () => number = () => 0;
  /** The share of `maxBatchIncrements` that a token's large requests may run at a time. */
  bulkShare = 1;
  /** How many callers may wait. Infinity unless the node is overloaded. */
  #limit = Infinity;
  /** The number of requests in flight for each caller, longest waiting first, and in all. */
  #callers = new Map<SheddableCaller, number>();
  #requests = 0;
  /** How many requests may be in flight before pipelines must wait. */
  #pipelineLimit = MAX_PIPELINED;
  /** Rises with each window in which they had to, and falls with each other one. */
  #fullWindows = 0;
  readonly #tokens = new Map<Holder, TokenLoad>();
  /** How many requests may be shed before another must be admitted. */
  #credit = MAX_SHED_CREDIT;
  /** Whether clients have given up during this overload. */
  #isImpatient = false;
  #window = newWindow(0);
  /** The peak backlog of each of the latest consecutive windows in which requests waited too long. */
  #standing: number[] = [];
  /** The arrivals per millisecond that the node has been keeping up with, when it last did so, and the arrivals since. */
  #keptUp = { rate: 0, at: 0, arrivals: 0 };
  /** Those of the previous window. */
  #conditions: Conditions = { isCpuBound: false, travelMs: 0 };
  #shedAt = 0;
  #served = 0;
  #warmAt = Infinity;
  readonly #accepts: typeof ACCEPTS;
  readonly #collectedAt: typeof fullCollectionAt;

  constructor(accepts = ACCEPTS, maxRequests = MEMORY.requests, collectedAt = fullCollectionAt) {
    this.budget = new RequestBudget(maxRequests, this, (holder) =>
      holder === null ? this.#requests : (this.#tokens.get(holder)?.requests ?? 0),
    );
    this.#accepts = accepts;
    this.#collectedAt = collectedAt;
  }

  get isShedding(): boolean {
    return this.#limit !== Infinity;
  }

  /** Whether pipelines have a standing queue for the CPU, which is not due to V8 compiling the code. */
  get isSaturated(): boolean {
    return (
      this.#fullWindows >= SATURATED_WINDOWS &&
      this.#conditions.isCpuBound &&
      this.#isWarm(this.#window.start)
    );
  }

  /**
   * Whether a pipeline or a batch may start another request. If not, it has one in flight, and should ask again when that ends.
   * It may if its token or the caller itself has less than an equal share of the limit.
   */
  hasRoom(holder: Holder | null, caller: SheddableCaller): boolean {
    const { guaranteed, window, pipelines } = REQUEST_BUDGET_SHARES;
    const share = this.budget.fits(holder, 1, pipelines) ? window : guaranteed;
    const limit = Math.min(this.#pipelineLimit, share * this.budget.limitOf(holder));
    if (this.#requests < limit) return true;
    this.#window.isFull = true;
    if ((this.#callers.get(caller) ?? 0) < limit / this.#callers.size) return true;
    return holder !== null && this.#loadOf(holder).requests < limit / this.#tokens.size;
  }

  /** Whether a token has been sending less than half of an equal share of the requests. False if the token is unknown. */
  isLight(holder: Holder | null): boolean {
    if (holder === null) return false;
    const token = this.#tokens.get(holder);
    if (token === undefined) return true;
    const fraction = Math.max(token.fraction, token.arrivals && token.arrivals / this.#window.arrivals);
    return fraction < 0.5 / this.#tokens.size;
  }

  /** How many increments of `POST /counters` or of large Redis commands may be in flight. It takes more to fill a longer path. */
  get maxBatchIncrements(): number {
    return MAX_BATCH_INCREMENTS * (1 + this.#conditions.travelMs / PIPELINE_TARGET_MS);
  }

  /** Whether to shed an admitted request that hasn't started after `waitedMs`. */
  shedsWaiting(caller: SheddableCaller, waitedMs: number): boolean {
    const isShed =
      waitedMs >= (this.isShedding || hasGivenUp(caller) ? MAX_BATCH_WAIT_MS : REQUEST_TIMEOUT_MS);
    this.#window.hasShed ||= isShed;
    return isShed;
  }

  /** False if the request must be rejected. Otherwise, call `release` when it has ended. */
  admit(holder: Holder, caller: SheddableCaller): boolean {
    const isAbandoned = hasGivenUp(caller);
    const token = this.#loadOf(holder);
    const own = this.#callers.get(caller) ?? 0;
    const queued = this.queued();
    const callers = this.#callers.size + queued + (own === 0 ? 1 : 0);
    const window = this.#window;
    token.arrivals += 1;
    window.arrivals += 1;
    if (isAbandoned) window.expired += 1;
    if (isAbandoned && this.isShedding) return false;
    const limit = this.#currentLimit();
    if (callers > limit && this.#credit > 0 && !this.#isWithinShare(token, callers / limit, queued)) {
      this.#credit -= 1;
      window.hasShed = true;
      return false;
    }
    const earned = MAX_SHED_PER_ADMITTED[this.#isImpatient ? 'impatient' : 'patient'];
    this.#credit = Math.min(MAX_SHED_CREDIT, this.#credit + earned);
    this.#callers.set(caller, own + 1);
    this.#requests += 1;
    token.requests += 1;
    window.callers = Math.max(window.callers, callers);
    window.backlog = Math.max(window.backlog, this.#requests + queued);
    return true;
  }

  release(holder: Holder, caller: SheddableCaller): void {
    const own = this.#callers.get(caller) as number;
    if (own === 1) this.#callers.delete(caller);
    else this.#callers.set(caller, own - 1);
    this.#requests -= 1;
    this.#loadOf(holder).requests -= 1;
    this.#window.served += 1;
    if (hasGivenUp(caller)) this.#window.abandoned += 1;
  }

  /** Call this more often than every SHED_WINDOW_MS. `measure` is called once per window. */
  tick(now: number, measure: () => Conditions): void {
    this.budget.tick(now);
    const window = this.#window;
    // A stall says nothing about the capacity, so however long it is, it counts as one window.
    const isOver = now - window.start >= SHED_WINDOW_MS && (window.served > 0 || this.#requests === 0);
    if (isOver) this.#conditions = measure();
    if (this.#mayHideLoad()) this.#keptUp.arrivals = Infinity;
    // A storm can't wait for the end of the window, because it feeds on every delay, and can itself stall the node.
    const isStorm = this.#conditions.isCpuBound && this.#limitReconnects(window);
    if (isStorm && this.#isWarm(now) && !this.#isCatchingUp(now)) {
      window.hasShed = true;
      if (!this.isShedding) this.#start(now, SHED_CALLERS.always);
    }
    if (isOver) this.#endWindow(now);
  }

  #isWarm(now: number): boolean {
    return now >= this.#warmAt || this.#served >= SHED_WARM_UP.requests;
  }

  /**
   * Whether the node has just fallen behind a load that it could serve before. A full garbage collection, here or at the leader,
   * slows a small node down for long enough to look like an overload in every other way.
   */
  #isCatchingUp(now: number): boolean {
    const { rate, at, arrivals } = this.#keptUp;
    const isUsual = arrivals + this.#window.arrivals <= SHED_GRACE.growth * rate * (now - at);
    return isUsual && now - at < SHED_GRACE.ms && !this.isShedding;
  }

  /** Any load may be behind connections that have long been waiting to be accepted, unless a full collection explains them. */
  #mayHideLoad(): boolean {
    const isExplained = this.#collectedAt() >= this.#keptUp.at - 2 * SHED_WINDOW_MS;
    return !isExplained && this.#accepts.backlogAge() >= SHED_RECONNECTS.dropMs;
  }

  #trackLoad(now: number, { start, arrivals }: Window, wait: number): void {
    const { rate } = this.#keptUp;
    const average = rate + SHED_GRACE.weight * (arrivals / (now - start) - rate);
    const isWaiting = wait >= MIN_WAIT_MS + this.#conditions.travelMs;
    if (isWaiting || this.isShedding || this.#accepts.backlogAge() >= SHED_RECONNECTS.acceptMs)
      this.#keptUp.arrivals += arrivals;
    else this.#keptUp = { rate: average, at: now, arrivals: 0 };
  }

  #start(now: number, limit: number): void {
    this.#limit = limit;
    this.#shedAt = now;
    this.#standing = [];
  }

  #endWindow(now: number): void {
    const [window, conditions] = [this.#window, this.#conditions];
    this.#served += window.served;
    if (this.#served >= SHED_WARM_UP.first) this.#warmAt = Math.min(this.#warmAt, now + SHED_WARM_UP.ms);
    if (window.hasShed) this.#shedAt = now;
    if (now - this.#shedAt >= SHED_END_MS) this.#limit = Infinity;
    const wait = (window.backlog * (now - window.start)) / window.served;
    if (window.served === 0 || !this.#isWarm(now)) this.#standing = [];
    else if (this.isShedding) this.#adjustLimit(window.hasShed, limitFor(window, wait, conditions));
    else if (this.#isOverloaded(window, wait, conditions) && !this.#isCatchingUp(now))
      this.#start(now, limitFor(window, wait, conditions));
    this.#trackLoad(now, window, wait);
    if (!this.isShedding) this.#isImpatient = false;
    else if (window.abandoned + window.expired >= SHED_RECONNECTS.abandoned) this.#isImpatient = true;
    this.#adjustPipelineLimit(window, now - window.start, conditions);
    this.#adjustBulkShare(conditions);
    const share = window.served / this.#tokens.size;
    for (const [holder, token] of this.#tokens) {
      if (token.arrivals + token.requests === 0) this.#tokens.delete(holder);
      token.fraction = token.arrivals && token.arrivals / window.arrivals;
      token.guaranteed = this.#tokens.size > 1 && token.arrivals <= share ? share : 0;
      token.arrivals = 0;
    }
    // Once a Map is in V8's old generation, its turnover allocates there, and full collections stall a small node.
    this.#callers = new Map(this.#callers);
    this.#window = { ...newWindow(now), callers: this.#callers.size, backlog: this.#requests };
  }

  /**
   * The requests of connections that wait to be accepted are backlog too, but can't be counted. Until the node has caught up with
   * them, its time is better spent on a 503, which leaves the client with a connection, than on a write.
   */
  #currentLimit(): number {
    const isAccepting = this.isShedding && this.#accepts.backlogAge() >= SHED_RECONNECTS.acceptMs;
    return isAccepting ? SHED_CALLERS.accepting : this.#limit;
  }

  /** Unless the limit was reached, the throughput says only what clients have asked for. */
  #adjustLimit(isReached: boolean, measured: number): void {
    this.#limit = isReached ? (this.#limit + measured) / 2 : this.#limit * SHED_LIMIT_GROWTH;
  }

  /** Additive increase and multiplicative decrease. Once the CPU is the limit, more operations only lengthen the leader's queue. */
  #adjustBulkShare({ isCpuBound }: Conditions): void {
    const next = isCpuBound ? this.bulkShare / 2 : this.bulkShare + BULK_SHARE.step;
    this.bulkShare = Math.max(BULK_SHARE.min, Math.min(1, next));
  }

  /** With CPU to spare, requests wait for a disk or a link, which serves more of them in the same time. */
  #adjustPipelineLimit(
    { served, isFull }: Window,
    elapsed: number,
    { isCpuBound, travelMs }: Conditions,
  ): void {
    const limit = this.#pipelineLimit;
    const measured = (served * (PIPELINE_TARGET_MS + travelMs)) / elapsed;
    const next = isFull && !isCpuBound ? 2 * limit : (limit + measured) / 2;
    this.#pipelineLimit = Math.max(MAX_PIPELINED, Math.min(MAX_WAITING, next));
    this.#fullWindows = Math.max(0, Math.min(2 * SATURATED_WINDOWS, this.#fullWindows + (isFull ? 1 : -1)));
  }

  /**
   * A client that gives up comes back on a new connection, which costs as much as several requests, and so makes more clients
   * give up. To end that, the open connections must get prompt replies, and the new ones must not wait behind dead ones.
   */
  #limitReconnects(window: Window): boolean {
    const accepts = this.#accepts;
    const { acceptMs, dropMs, abandoned, expired } = SHED_RECONNECTS;
    const isStorm =
      accepts.backlogAge() >= acceptMs && this.#abandonedIn(window) + window.expired >= abandoned;
    if (isStorm && window.expired >= expired) accepts.drop(dropMs);
    return isStorm;
  }

  /** This includes requests in flight. Otherwise, the slower the node, the later it would learn that clients are giving up. */
  #abandonedIn({ abandoned }: Window): number {
    const oldest = this.#callers.keys().take(SHED_CALLERS.inspected);
    return oldest.reduce((count, caller) => count + Number(hasGivenUp(caller)), abandoned);
  }

  #isOverloaded(window: Window, wait: number, { isCpuBound, travelMs }: Conditions): boolean {
    const isCrowded = isCpuBound && window.callers > SHED_CALLERS.always;
    const rules = isCrowded ? SHED_RULES.filter(({ waitMs }) => wait >= waitMs + travelMs) : [];
    const standing = rules.length === 0 ? [] : [...this.#standing, window.backlog].slice(-MAX_WINDOWS);
    this.#standing = standing;
    // Clients that wait for their replies can't build a longer queue than there are of them.
    if (window.callers <= SHED_CALLERS.patient && this.#abandonedIn(window) === 0) return false;
    const isAtLeastAs = (windowsAgo: number) => window.backlog >= (standing.at(-1 - windowsAgo) ?? Infinity);
    return isAtLeastAs(1) && rules.some(({ windows }) => isAtLeastAs(windows - 1));
  }

  /** Whether the token has less than an equal share of the throughput, or of the limit. `fullness` is callers per limit. */
  #isWithinShare(token: TokenLoad, fullness: number, queued: number): boolean {
    const { requests, arrivals, fraction, guaranteed } = token;
    if (arrivals <= guaranteed) return true;
    // The token of a request that is not parsed yet is unknown.
    const part = (1 + requests + queued * fraction) / (1 + this.#requests + queued);
    return part * fullness <= 1 / this.#tokens.size;
  }

  #loadOf(holder: Holder): TokenLoad {
    let token = this.#tokens.get(holder);
    if (token === undefined) {
      token = { requests: 0, arrivals: 0, fraction: 0, guaranteed: 0 };
      this.#tokens.set(holder, token);
    }
    return token;
  }
}

/** `callers` and `backlog`, which counts requests, are peaks. Clients gave up on `expired` requests even before they started. */
function newWindow(start: number) {
  const counts = { arrivals: 0, served: 0, abandoned: 0, expired: 0, callers: 0, backlog: 0 };
  return { start, ...counts, hasShed: false, isFull: false };
}

type Window = ReturnType<typeof newWindow>;

function limitFor({ callers }: Window, wait: number, { travelMs }: Conditions): number {
  return Math.max(SHED_CALLERS.always, (callers * (SHED_TARGET_MS + travelMs)) / wait);
}
