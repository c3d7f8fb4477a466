/**
 * What users expect of one counter, computed the slow way and without the code in src/counter: every hold is kept by
 * itself, and refers directly to the total and the meters in which it was placed. There are no groups, tags or generations.
 */
import type { Bounds } from '../../src/counter/limits/bounds.ts';
import type { Limit } from '../../src/counter/limits/meters.ts';
import type { Add } from '../../src/counter/ops/add.ts';
import type { PlaceHold } from '../../src/counter/ops/hold.ts';
import type { HoldStatus, OperationResult } from '../../src/counter/result.ts';
import type { Expiry } from '../../src/counter/value.ts';
import { CLOCK_SET_BACK_MS, MAX_METERS } from '../../src/limits.ts';

type Outcome = OperationResult['type'];

/** The total, or a meter. A bucket counts in fractions of a token, of which `scale` make up one. */
interface Account {
  used: bigint;
  scale: bigint;
}

interface Interval {
  from: number;
  ends: number;
}

interface Meter extends Account, Interval {
  limit: Limit;
}

interface Held {
  /** Null if a void or a commit came first. */
  request: PlaceHold | null;
  /** The first amount, once a resize has replaced it in `request`. */
  placed?: bigint;
  resize?: { readonly revision: number; readonly amount: bigint; readonly outcome: Outcome };
  accounts: readonly Account[];
  /** The buckets from which it took its tokens, and how much of each it could still get back. */
  refundable?: Map<Account, bigint>;
  status: HoldStatus;
  ends: number;
  committed?: bigint;
  hasRejectedCommit?: boolean;
}

const HOUR = 3_600_000;
const abs = (amount: bigint) => (amount < 0n ? -amount : amount);
const lower = (a: bigint, b: bigint) => (a < b ? a : b);
const higher = (a: bigint, b: bigint) => (a > b ? a : b);
const nameOf = (limit: Limit) => `${limit.type} ${limit.type === 'calendar' ? limit.calendar : limit.length}`;

/** After the clock was set back, an interval that starts in the future starts over. */
function restart(interval: Interval, now: number, tolerance = 0): void {
  if (now >= interval.from - tolerance) return;
  interval.ends -= interval.from - now;
  interval.from = now;
}

function endOf({ limit, from, ends, used }: Meter): number {
  return limit.type === 'bucket' ? from + Math.ceil(Number(used) / Number(limit.count)) : ends;
}

function expiryOf(now: number, ttl: number): number {
  const grid = 1_000 * 2 ** Math.max(0, Math.floor(Math.log2(ttl / 8_000)));
  return Math.ceil((now + ttl) / grid) * grid;
}

/** Its only calendar is the hour in UTC, and it never forgets a hold. */
export class Ledger {
  readonly holds = new Map<string, Held>();
  hasDroppedShares = false;
  #now = 0;
  #total: Account = { used: 0n, scale: 1n };
  #exists = false;
  #ttl: (Interval & { readonly kind: 'reset' | 'idle' | 'bucket' }) | null = null;
  #meters = new Map<string, Meter>();

  /** What a client can see. */
  get view() {
    const meters = [...this.#meters].map(
      ([name, one]) => `${name}: ${one.used} used, ${this.#held(one)} held, ${this.#prepaid(one)} prepaid`,
    );
    const [up, down] = [this.#held(this.#total), this.#held(this.#total, -1n)];
    const { used: total } = this.#total;
    return { total, exists: this.#exists, hasTtl: this.#ttl !== null, up, down, meters: meters.sort() };
  }

  advance(now: number): void {
    this.#now = now;
    for (const hold of this.#live.sort((a, b) => a.ends - b.ends)) {
      if (now < hold.ends) break;
      for (const meter of this.#meters.values()) if (meter.from < hold.ends) this.#refill(meter, hold.ends);
      hold.status = 'expired';
    }
    for (const [name, meter] of this.#meters) {
      const { limit } = meter;
      if (limit.type === 'bucket') this.#refill(meter, now);
      else restart(meter, now, limit.type === 'calendar' ? CLOCK_SET_BACK_MS : 0);
      if (limit.type === 'bucket' ? meter.used + this.#held(meter) === 0n : now >= meter.ends)
        this.#meters.delete(name);
    }
    if (this.#ttl === null) return;
    restart(this.#ttl, now);
    if (now >= this.#ttl.ends && (this.#ttl.kind === 'reset' || !this.#isInUse)) this.#reset();
  }

  #refill(meter: Meter, time: number): void {
    if (meter.limit.type !== 'bucket') return;
    const refill = BigInt(Math.max(0, time - meter.from)) * meter.limit.count;
    const overflow = higher(0n, refill - higher(0n, meter.used - this.#prepaid(meter) * meter.scale));
    for (const { refundable } of this.#live)
      if (refundable?.has(meter)) refundable.set(meter, (refundable.get(meter) ?? 0n) - overflow);
    meter.used = higher(0n, meter.used - refill);
    meter.from = time;
  }

  #prepaid(account: Account): bigint {
    const holds = this.#live.filter(({ refundable }) => refundable?.has(account));
    return holds.reduce((sum, { request }) => sum + (request?.amount ?? 0n), 0n);
  }

  /** Leaves `used` of a live hold in its accounts. A `sign` of -1 undoes that. */
  #settle({ accounts, refundable }: Held, used: bigint, sign = 1n): void {
    for (const account of accounts) {
      const [cost, paid] = [used * account.scale, refundable?.get(account)];
      account.used += sign * (paid === undefined ? cost : lower(0n, cost - paid));
    }
  }

  add(request: Add): Outcome {
    const { min, max } = request;
    let { amount } = request;
    if (request.saturates && min !== null && max !== null) {
      const { total, up, down } = this.view;
      amount = lower(higher(total + amount, min), max) - total;
      amount =
        amount > 0n
          ? higher(0n, lower(amount, max - total - up))
          : lower(0n, higher(amount, min - total - down));
    }
    const outcome = this.#request(amount, request);
    if (outcome === 'counted') this.#count(this.#open(request), amount);
    return outcome;
  }

  /** A plain increment. */
  increment(amount: bigint): void {
    if (this.#ttl?.kind === 'bucket') this.#ttl = null;
    this.#count([this.#total], amount);
  }

  /** Removes the TTL, like Redis's SET. */
  set(total: bigint): Outcome {
    this.#total.used = total;
    this.#exists = true;
    this.#ttl = null;
    this.#meters.clear();
    return 'counted';
  }

  delete(): Outcome {
    for (const hold of this.#live) hold.status = 'expired';
    this.#reset();
    return 'counted';
  }

  /** `isSame` says whether two requests have the same content. */
  hold(id: string, request: PlaceHold): Outcome {
    const old = this.holds.get(id);
    if (
      old?.request &&
      ((old.placed ?? old.request.amount) !== request.amount || old.request.scope !== request.scope)
    )
      return 'hold mismatch';
    if (old?.status === 'rejected' && old.request !== null) return 'out of bounds';
    if (old !== undefined) return old.status === 'held' ? 'counted' : 'hold ended';
    const outcome = this.#request(request.amount, request);
    if (outcome !== 'counted') {
      if (request.scope !== 'single')
        this.holds.set(id, { request, accounts: [], status: 'rejected', ends: 0 });
      return outcome;
    }
    const accounts = this.#open(request);
    this.#exists ||= request.expiry?.type === 'reset';
    const prepays = request.scope !== 'internal';
    const buckets = accounts.filter(({ scale }) => prepays && scale > 1n);
    const refundable = new Map(buckets.map((bucket) => [bucket, request.amount * bucket.scale]));
    for (const [bucket, cost] of refundable) bucket.used += cost;
    this.holds.set(id, {
      request,
      accounts,
      refundable,
      status: 'held',
      ends: expiryOf(this.#now, request.ttl),
    });
    return outcome;
  }

  extend(id: string, ttl: number): Outcome {
    const hold = this.holds.get(id);
    if (hold === undefined) return 'hold not found';
    if (hold.status !== 'held') return 'hold ended';
    hold.ends = Math.max(hold.ends, expiryOf(this.#now, ttl));
    return 'counted';
  }

  resize(id: string, amount: bigint, revision: number): Outcome {
    const hold = this.holds.get(id);
    if (hold === undefined) {
      this.#preempt(id);
      return 'hold not found';
    }
    const { request, resize: last } = hold;
    if (revision < (last?.revision ?? 0)) return 'resize superseded';
    if (revision === last?.revision) return amount === last.amount ? last.outcome : 'hold mismatch';
    if (request === null || hold.status !== 'held') return 'hold ended';
    if (amount * request.amount < 0n) return 'hold mismatch';
    const outcome =
      abs(amount) > abs(request.amount) ? this.#grow(hold, request, amount) : this.#shrink(hold, amount);
    hold.resize = { revision, amount, outcome };
    hold.placed ??= request.amount;
    if (outcome === 'counted') hold.request = { ...request, amount };
    return outcome;
  }

  #shrink({ refundable }: Held, amount: bigint): Outcome {
    for (const [bucket, paid] of refundable ?? []) {
      const kept = lower(paid, amount * bucket.scale);
      bucket.used -= paid - kept;
      refundable?.set(bucket, kept);
    }
    return 'counted';
  }

  #grow(hold: Held, request: PlaceHold, amount: bigint): Outcome {
    if (hold.hasRejectedCommit) return 'not met';
    const { accounts, refundable } = hold;
    const tokens = refundable?.size ? amount - request.amount : amount;
    hold.accounts = [];
    const outcome = this.#request(amount, request, tokens);
    hold.accounts = outcome === 'counted' ? this.#open(request) : accounts;
    if (outcome !== 'counted') return outcome;
    this.#exists ||= request.expiry?.type === 'reset';
    hold.refundable = new Map();
    for (const bucket of hold.accounts.filter(({ scale }) => scale > 1n)) {
      bucket.used += tokens * bucket.scale;
      hold.refundable.set(bucket, higher(0n, refundable?.get(bucket) ?? 0n) + tokens * bucket.scale);
    }
    return outcome;
  }

  void(id: string): Outcome {
    const hold = this.holds.get(id) ?? this.#preempt(id);
    if (hold.status === 'committed') return 'hold ended';
    if (hold.status === 'held') this.#settle(hold, 0n);
    if (hold.status !== 'rejected') hold.status = 'voided';
    return 'counted';
  }

  commit(id: string, requested: bigint | null, force: boolean): Outcome {
    const hold = this.holds.get(id);
    if (hold === undefined) {
      this.#preempt(id);
      return 'hold not found';
    }
    const { request, status, accounts } = hold;
    if (request === null || status === 'voided' || status === 'rejected') return 'hold ended';
    const amount = requested ?? request.amount;
    if (status === 'committed') return amount === hold.committed ? 'counted' : 'hold mismatch';
    if (amount * request.amount < 0n) return 'hold mismatch';
    const covered = abs(amount) < abs(request.amount) ? amount : request.amount;
    const reserved = status === 'held' ? covered : 0n;
    const tokens = amount - (hold.refundable?.size ? covered : reserved);
    hold.status = 'committed';
    if (status === 'held') this.#settle(hold, reserved);
    const rest = amount - reserved;
    const outcome =
      rest === 0n || force
        ? 'counted'
        : hold.hasRejectedCommit
          ? 'out of bounds'
          : this.#judge(rest, request, tokens);
    if (outcome !== 'counted') {
      if (status === 'held') this.#settle(hold, reserved, -1n);
      Object.assign(hold, { status, hasRejectedCommit: true });
      return outcome;
    }
    hold.committed = amount;
    if (status === 'held' && accounts.includes(this.#total)) {
      if (request.expiry === null || request.expiry.type === 'idle') this.#renew(request, false);
      this.#exists = true;
    }
    if (rest !== 0n) this.#count(this.#open(request), rest, tokens);
    return outcome;
  }

  get #live(): Held[] {
    return [...this.holds.values()].filter(({ status }) => status === 'held');
  }

  get #isInUse(): boolean {
    return this.#meters.size > 0 || this.#live.length > 0;
  }

  #held(account: Account, sign = 1n): bigint {
    const amounts = this.#live.flatMap(
      ({ accounts, refundable, request }) =>
        (accounts.includes(account) && !refundable?.has(account) && request?.amount) || [],
    );
    return amounts.reduce((sum, amount) => (amount * sign > 0n ? sum + amount : sum), 0n);
  }

  #reset(): void {
    this.#total = { used: 0n, scale: 1n };
    this.#exists = false;
    this.#ttl = null;
    this.#meters = new Map();
  }

  #preempt(id: string): Held {
    const hold: Held = { request: null, accounts: [], status: 'rejected', ends: 0 };
    this.holds.set(id, hold);
    return hold;
  }

  #isWithinBounds(amount: bigint, { min, max }: Bounds): boolean {
    const after = this.#total.used + amount;
    const atWorst = after + this.#held(this.#total, amount);
    return (min === null || lower(after, atWorst) >= min) && (max === null || higher(after, atWorst) <= max);
  }

  /** `tokens` is the part of `amount` that has yet to be taken from buckets. */
  #judge(amount: bigint, bounds: Bounds, tokens = amount): Outcome {
    const hasRoom = (limit: Limit) => {
      const meter = this.#meters.get(nameOf(limit)) ?? { used: 0n, scale: 1n };
      const cost = limit.type === 'bucket' ? tokens : amount;
      return cost <= 0n || meter.used + (cost + this.#held(meter)) * meter.scale <= limit.max * meter.scale;
    };
    if (!this.#isWithinBounds(amount, bounds) || !bounds.limits.every(hasRoom)) return 'out of bounds';
    return 'counted';
  }

  /** Judges an add, a hold or its growth. If waiting can help, a rejection gives the counter the TTL that it lacks. */
  #request(amount: bigint, bounds: Bounds, tokens = amount): Outcome {
    const outcome = this.#judge(amount, bounds, tokens);
    const { min, max, limits, expiry } = bounds;
    const fitsEmptyCounter =
      amount >= (min ?? amount) && amount <= (max ?? amount) && limits.every((limit) => amount <= limit.max);
    const helps =
      expiry?.type === 'idle' || (expiry?.type === 'reset' && !this.#isWithinBounds(amount, bounds));
    if (outcome === 'out of bounds' && helps && fitsEmptyCounter && this.#exists && this.#ttl === null)
      this.#expire(expiry);
    for (const limit of limits) {
      const meter = this.#meters.get(nameOf(limit));
      if (limit.type === 'bucket' && meter?.limit.type === 'bucket' && limit.count > meter.limit.count)
        meter.limit = limit;
    }
    return outcome;
  }

  #expire(expiry: Expiry | null): void {
    if (this.#ttl?.kind === 'bucket' || expiry?.type === 'never') this.#ttl = null;
    if (expiry?.type === 'idle' || (expiry?.type === 'reset' && this.#ttl === null))
      this.#ttl = { kind: expiry.type, from: this.#now, ends: this.#now + expiry.time };
  }

  #renew({ min, max, limits, expiry }: Bounds, isNew: boolean): void {
    const isOnlyRate =
      (min ?? max ?? expiry) === null && limits.length > 0 && limits.every(({ type }) => type === 'bucket');
    if (isOnlyRate && (isNew || this.#ttl?.kind === 'bucket'))
      this.#ttl = { kind: 'bucket', from: this.#now, ends: this.#now };
    else this.#expire(expiry);
  }

  /** Starts the TTL and the meters of an admitted request, and returns the accounts that it uses. */
  #open(bounds: Bounds): Account[] {
    this.#renew(bounds, !this.#exists && this.#ttl === null && !this.#isInUse);
    const now = this.#now;
    const meters = bounds.limits.map((limit) => {
      const ends = limit.type === 'calendar' ? now - (now % HOUR) + HOUR : now + limit.length;
      const scale = limit.type === 'bucket' ? BigInt(limit.length) : 1n;
      const meter = this.#meters.get(nameOf(limit)) ?? { used: 0n, scale, from: now, ends, limit };
      this.#meters.set(nameOf(limit), Object.assign(meter, { limit }));
      return meter;
    });
    const unnamed = [...this.#meters.values()].filter((meter) => !meters.includes(meter));
    for (const meter of unnamed.sort((a, b) => endOf(a) - endOf(b))) {
      if (this.#meters.size <= MAX_METERS) break;
      this.hasDroppedShares ||= this.#held(meter) > 0n;
      this.#meters.delete(nameOf(meter.limit));
    }
    return [this.#total, ...meters];
  }

  #count(accounts: readonly Account[], amount: bigint, tokens = amount): void {
    this.#exists = true;
    for (const account of accounts) {
      // Saturation can make an amount negative, but a bucket gives no refunds.
      account.used += account.scale === 1n ? amount : higher(0n, tokens) * account.scale;
      if (account !== this.#total) account.used = higher(0n, account.used);
    }
  }
}
