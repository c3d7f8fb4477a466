/**
 * Keeps bulk work below the limit on concurrent requests, by making it wait. The limit itself rejects one operation at a time, so
 * it would leave a transaction or a batch partly applied.
 */
import {
  MAX_BATCH_WAIT_MS,
  type PoolLimits,
  REQUEST_BUDGET_SHARES,
  SMALL_PERMIT,
  sharesOf,
} from '../limits.ts';
import type { Holder } from './pool.ts';

interface PermitOptions {
  /** The most operations that the request has in flight at a time. */
  readonly count: number;
  /** Whether `requestsOf` counts the request. The permit then takes its place. */
  readonly isCounted: boolean;
  readonly isOverdue: (waitedMs: number) => boolean;
  /** Called when a waiting permit is granted or shed. It must not call back into the budget. */
  readonly decided: () => void;
}

/** Room for the operations of one request. Pass it to `release` in any state. */
export interface Permit {
  state: 'waiting' | 'granted' | 'shed' | 'released';
  readonly options: PermitOptions;
  readonly queue: PermitQueue;
  readonly since: number;
  /** When it began to claim its room. */
  dueAt: number | null;
}

interface Usage {
  /** What permits add to the count of requests. */
  extra: number;
  /** What other work must leave free, for permits that are due but don't fit yet. */
  claimed: number;
}

interface PermitQueue {
  readonly holder: Holder;
  readonly usage: Usage;
  /** Oldest first. */
  readonly waiting: Set<Permit>;
  granted: number;
  claimed: number;
}

/** Small and large requests don't wait in one line. */
interface TokenBudget {
  readonly usage: Usage;
  readonly small: PermitQueue;
  readonly large: PermitQueue;
}

export class RequestBudget {
  readonly #limits: PoolLimits;
  readonly #bulkWindow: () => number;
  readonly #requestsOf: (holder: Holder | null) => number;
  readonly #total: Usage = { extra: 0, claimed: 0 };
  readonly #tokens = new WeakMap<Holder, TokenBudget>();
  /** The queues that have waiting permits. The one that was served last comes last. */
  readonly #blocked = new Set<PermitQueue>();
  #granted = 0;
  #now = 0;

  /**
   * @param bulkWindow How many operations a token's large requests may have in flight. More would only delay everyone's writes.
   * @param requestsOf Counts the requests that a token has in flight, or those of all tokens.
   */
  constructor(maxRequests: number, bulkWindow: () => number, requestsOf: (holder: Holder | null) => number) {
    this.#bulkWindow = bulkWindow;
    this.#limits = sharesOf(maxRequests);
    this.#requestsOf = requestsOf;
  }

  limitOf(holder: Holder | null): number {
    return holder?.name ? this.#limits.each[holder.rank] : this.#limits.anonymous;
  }

  /** Whether `count` more operations stay within this `share` of both the token's limit and the node's. Below 1, claims count too. */
  fits(holder: Holder | null, count: number, share = 1): boolean {
    const total = this.#requestsOf(null) + usedOf(this.#total, share) + count;
    const limit = share * this.limitOf(holder);
    if (total <= limit) return true;
    if (holder === null || total > share * this.#limits.together[holder.rank]) return false;
    return this.#requestsOf(holder) + usedOf(this.#budgetOf(holder).usage, share) + count <= limit;
  }

  acquire(holder: Holder, options: PermitOptions): Permit {
    const queue = this.#budgetOf(holder)[options.count <= SMALL_PERMIT ? 'small' : 'large'];
    const permit: Permit = { state: 'waiting', options, queue, since: this.#now, dueAt: null };
    if (options.isCounted) this.#charge(queue, -1);
    if (queue.waiting.size === 0 && this.#tryToGrant(permit)) return permit;
    queue.waiting.add(permit);
    this.#blocked.add(queue);
    return permit;
  }

  release(permit: Permit): void {
    const { state, queue, options } = permit;
    if (state === 'released') return;
    permit.state = 'released';
    if (options.isCounted) this.#charge(queue, 1);
    if (state === 'granted') {
      queue.granted -= options.count;
      this.#granted -= options.count;
      this.#charge(queue, -options.count);
    } else queue.waiting.delete(permit);
    if (this.#blocked.size === 0) return;
    // Otherwise, busy tokens would pass their room on to themselves forever.
    this.#advance(this.#blocked.values().next().value as PermitQueue);
    this.#advance(queue);
  }

  /** Notices the room that other requests have freed, and sheds what has waited for too long. */
  tick(now: number): void {
    this.#now = now;
    for (const queue of [...this.#blocked]) this.#advance(queue);
  }

  #advance(queue: PermitQueue): void {
    this.#claim(queue, 0);
    for (const permit of queue.waiting) {
      if (permit.options.isOverdue(this.#now - permit.since)) permit.state = 'shed';
      else if (!this.#tryToGrant(permit)) return void this.#blocked.add(queue);
      queue.waiting.delete(permit);
      this.#blocked.delete(queue);
      permit.options.decided();
    }
    this.#blocked.delete(queue);
  }

  #tryToGrant(permit: Permit): boolean {
    const { queue } = permit;
    const { count } = permit.options;
    const { holder, granted } = queue;
    if (count > SMALL_PERMIT && granted >= this.#bulkWindow()) return false;
    const { guaranteed, permits } = REQUEST_BUDGET_SHARES;
    const isDue = granted === 0 || granted + count <= guaranteed * this.limitOf(holder);
    if (isDue) permit.dueAt ??= this.#now;
    if (!this.fits(holder, count, isDue ? 1 : permits) && !this.#isStarved(permit)) {
      if (isDue) this.#claim(queue, count);
      return false;
    }
    permit.state = 'granted';
    queue.granted += count;
    this.#granted += count;
    this.#charge(queue, count);
    return true;
  }

  /**
   * Whether only requests without a permit are in the way, although pipelines have had time to drain. Those may never end, and may
   * not even count toward the limit: increments of one counter are merged, and other batches are queued behind this one.
   */
  #isStarved({ dueAt, queue: { holder }, options: { count } }: Permit): boolean {
    if (dueAt === null || this.#now - dueAt < MAX_BATCH_WAIT_MS) return false;
    const { small, large } = this.#budgetOf(holder);
    const fitsNode = this.#granted + count <= this.#limits.together[holder.rank];
    return fitsNode && small.granted + large.granted + count <= this.limitOf(holder);
  }

  #charge({ usage }: PermitQueue, count: number): void {
    usage.extra += count;
    this.#total.extra += count;
  }

  #claim(queue: PermitQueue, count: number): void {
    queue.usage.claimed += count - queue.claimed;
    this.#total.claimed += count - queue.claimed;
    queue.claimed = count;
  }

  #budgetOf(holder: Holder): TokenBudget {
    let token = this.#tokens.get(holder);
    if (token === undefined) {
      const usage = { extra: 0, claimed: 0 };
      const newQueue = (): PermitQueue => ({ holder, usage, waiting: new Set(), granted: 0, claimed: 0 });
      token = { usage, small: newQueue(), large: newQueue() };
      this.#tokens.set(holder, token);
    }
    return token;
  }
}

function usedOf({ extra, claimed }: Usage, share: number): number {
  return share < 1 ? extra + claimed : extra;
}
