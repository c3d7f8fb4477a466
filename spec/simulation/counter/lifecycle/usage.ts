/**
 * What users expect of a counter's value (docs/internals/state-machine.md, "Limits" and "Holds"). `Usage` shares no code with src/counter, and
 * keeps things the slow way: each hold by itself, with references to the total and the meters that it was placed in.
 */
import { heldIn, prepaidIn } from '../../../../src/counter/holds/hold-groups.ts';
import type { Bounds } from '../../../../src/counter/limits/bounds.ts';
import type { Limit } from '../../../../src/counter/limits/meters.ts';
import type { Value } from '../../../../src/counter/value.ts';

/** A calendar window keeps its end if the clock goes back by at most this many milliseconds. */
const CALENDAR_TOLERANCE_MS = 60_000;
/** The documented number of meters per counter, and how many of them a restricted request can fill. */
const [MAX_METERS, MAX_RESTRICTED_METERS] = [8, 4];

interface Meter {
  /** A later window of the same limit is a different account. */
  readonly account: symbol;
  readonly type: Limit['type'];
  readonly from: number;
  readonly ends: number;
  /** In units of 1/`scale`. A bucket's usage falls by `rate` of them per millisecond. */
  readonly used: bigint;
  readonly scale: bigint;
  readonly rate: bigint;
}

export interface Reservation {
  readonly amount: bigint;
  readonly ends: number;
  /** The accounts in which it reserves its amount. */
  readonly accounts: readonly symbol[];
  /** The buckets from which it took its amount instead, and how much of their usage it could still get back. */
  readonly refundable: ReadonlyMap<symbol, bigint>;
}

interface Ttl {
  readonly kind: 'fixed' | 'idle' | 'bucket';
  readonly from: number;
  readonly ends: number;
}

export type Admission = 'counted' | 'out of bounds' | 'period ended' | 'too many windows';

export class Usage {
  total = 0n;
  exists = false;
  ttl: Ttl | null = null;
  /** The live holds. */
  holds = new Map<symbol, Reservation>();
  #account = Symbol('total');
  #meters = new Map<string, Meter>();

  copy(): Usage {
    const copy = Object.assign(new Usage(), this, { holds: new Map(this.holds) });
    copy.#account = this.#account;
    copy.#meters = new Map(this.#meters);
    return copy;
  }

  /** The sum of the holds that affect the total. */
  get held(): bigint {
    return this.#held(this.#account, 1n) + this.#held(this.#account, -1n);
  }

  /** Equal to `summaryOf` the value that this stands for. */
  get summary(): string {
    const held = [this.#held(this.#account, 1n), this.#held(this.#account, -1n)];
    const meters = [...this.#meters].map(([id, { account, used, ends }]) => {
      return { id, used, ends, held: this.#held(account, 1n), prepaid: this.#prepaid(account) };
    });
    return summary(this, this.expiresAt, this.holds.size, held, meters);
  }

  /** Equal to `visibleIn` the value that this stands for. */
  get visible(): string {
    const [up, down] = [this.#held(this.#account, 1n), this.#held(this.#account, -1n)];
    return visible(this.exists ? this.total : null, this.expiresAt, up, down);
  }

  /** When the counter would expire after a set that keeps the TTL. */
  get expiresAfterSet(): number {
    const copy = this.copy();
    copy.replace(0n);
    return this.ttl?.kind === 'bucket' ? Infinity : copy.expiresAt;
  }

  /** Ends the holds that end by a closed time, and the counter if nothing of it outlives that time. */
  close(time: number): void {
    if (this.emptyAt <= time) this.clear();
    for (const [hold, { ends }] of this.holds) if (ends <= time) this.holds.delete(hold);
  }

  /** Forgets whatever has ended by `now`. A period that starts in the future starts now instead. */
  passTo(now: number): void {
    for (const [hold, { ends }] of [...this.holds].sort(([, a], [, b]) => a.ends - b.ends)) {
      if (now < ends) break;
      this.#refill(ends);
      this.holds.delete(hold);
    }
    this.#refill(now);
    for (const [id, meter] of this.#meters) {
      const next = meterAt(meter, now);
      if (now < next.ends || (next.type === 'bucket' && this.#held(next.account, 1n) > 0n))
        this.#meters.set(id, next);
      else this.#meters.delete(id);
    }
    const { ttl } = this;
    if (ttl !== null && now < ttl.from) this.ttl = { ...ttl, from: now, ends: now + ttl.ends - ttl.from };
    if (this.expiresAt <= now) this.clear();
  }

  /** Refill that arrives while a bucket lacks no more than its holds took is deducted from what each can get back. */
  #refill(time: number): void {
    for (const [id, meter] of this.#meters) {
      const { type, account, from, used, scale, rate } = meter;
      if (type !== 'bucket' || time <= from) continue;
      const holds = [...this.holds].filter(([, { refundable }]) => refundable.has(account));
      const taken = this.#prepaid(account) * scale;
      const overflow = clamp(rate * BigInt(time - from) - clamp(used - taken, 0n, null), 0n, null);
      for (const [hold, one] of holds) {
        const refundable = new Map(one.refundable).set(
          account,
          (one.refundable.get(account) ?? 0n) - overflow,
        );
        this.holds.set(hold, { ...one, refundable });
      }
      this.#meters.set(id, meterAt(meter, time));
    }
  }

  /** The counter expires. Its holds stay live, but no longer affect it. */
  clear(): void {
    this.replace(0n);
    this.exists = false;
    this.ttl = null;
    this.#account = Symbol('total');
  }

  /** The holds that `stays` picks still affect the total. Returns whether there are any. */
  delete(stays: (hold: Reservation) => boolean): boolean {
    for (const [hold, one] of this.holds) if (!stays(one)) this.holds.delete(hold);
    this.replace(0n);
    this.exists = false;
    if (this.ttl?.kind !== 'bucket' || this.holds.size === 0) this.ttl = null;
    return this.holds.size > 0;
  }

  replace(total: bigint): void {
    this.total = total;
    this.exists = true;
    this.#meters.clear();
  }

  /** The part of `amount` that fits between the bounds, next to the holds. */
  saturated(amount: bigint, { min, max }: Bounds): bigint {
    const step = clamp(this.total + amount, min, max) - this.total;
    const bound = step > 0n ? max : min;
    if (bound === null) return step;
    const room = bound - this.total - this.#held(this.#account, step);
    return step > 0n ? clamp(room, 0n, step) : clamp(room, step, 0n);
  }

  /** `tokens` is the part of `amount` that has yet to be taken from buckets. */
  judge(amount: bigint, bounds: Bounds, now: number, tokens = amount): Admission {
    if (!this.#isWithin(amount, bounds)) return 'out of bounds';
    const meters = bounds.limits.map((limit) => this.#meterFor(limit, bounds, now));
    if (meters.some(({ ends }) => ends === -Infinity)) return 'period ended';
    const fits = ({ type, used, scale, account }: Meter, at: number) => {
      const cost = type === 'bucket' ? tokens : amount;
      return (
        cost <= 0n ||
        used + (cost + this.#held(account, 1n)) * scale <= (bounds.limits[at] as Limit).max * scale
      );
    };
    if (!meters.every(fits)) return 'out of bounds';
    return this.#hasMetersFor(bounds) ? 'counted' : 'too many windows';
  }

  raiseRates({ limits, mode }: Bounds): void {
    for (const limit of mode === 'restricted' ? [] : limits) {
      const meter = this.#meters.get(idOf(limit));
      if (limit.type === 'bucket' && meter !== undefined && meter.rate < limit.count)
        this.#meters.set(idOf(limit), withUsed({ ...meter, rate: limit.count }, 0n));
    }
  }

  /** A rejected request gives a TTL to a counter that has none, unless an empty counter would reject it too. */
  reject(amount: bigint, bounds: Bounds, now: number): void {
    const { expiry, min, max, limits } = bounds;
    const starts =
      expiry?.type === 'idle' || (expiry?.type === 'lifetime' && !this.#isWithin(amount, bounds));
    const couldFit = clamp(amount, min, max) === amount && limits.every((limit) => amount <= limit.max);
    if (starts && couldFit && this.exists && this.ttl === null) this.ttl = this.ttlAfter(bounds, now);
  }

  add(amount: bigint, bounds: Bounds, now: number, tokens = amount): void {
    const ttl = this.ttlAfter(bounds, now);
    this.#charge(this.#open(bounds, now), amount, tokens);
    this.ttl = ttl;
  }

  hold(amount: bigint, ends: number, bounds: Bounds, now: number, prepays: boolean): symbol {
    const [hold, ttl] = [Symbol('hold'), this.ttlAfter(bounds, now)];
    const all = this.#open(bounds, now);
    const refundable = new Map<symbol, bigint>();
    for (const { type, account, scale } of this.#meters.values())
      if (prepays && type === 'bucket' && all.includes(account)) refundable.set(account, amount * scale);
    this.#charge([...refundable.keys()], amount);
    this.holds.set(hold, { amount, ends, accounts: all.filter((one) => !refundable.has(one)), refundable });
    this.exists ||= bounds.expiry?.type === 'lifetime';
    this.ttl = ttl;
    return hold;
  }

  /** Lowers the amount of a live hold. Buckets get back what a commit of that amount would return. */
  shrink(hold: symbol, amount: bigint): void {
    const old = this.holds.get(hold) as Reservation;
    this.#release(hold, amount);
    const refundable = new Map<symbol, bigint>();
    for (const { account, scale } of this.#meters.values()) {
      const left = old.refundable.get(account);
      if (left !== undefined) refundable.set(account, clamp(left, 0n, amount * scale));
    }
    this.holds.set(hold, { ...old, amount, refundable });
  }

  /** Replaces a live hold with a larger one, for which `paid` tokens were already taken. */
  grow(hold: symbol, amount: bigint, paid: bigint, bounds: Bounds, now: number): void {
    const old = this.holds.get(hold) as Reservation;
    const extra = this.hold(amount - paid, old.ends, bounds, now, true);
    const added = this.holds.get(extra) as Reservation;
    const refundable = new Map(added.refundable);
    for (const [account, tokens] of added.refundable)
      refundable.set(account, tokens + clamp(old.refundable.get(account) ?? 0n, 0n, null));
    if (refundable.size === 0) this.#release(hold, 0n);
    this.holds.delete(extra);
    this.holds.set(hold, { ...added, amount, refundable });
  }

  /** Releases a live hold, and counts `amount` in those of its accounts that are still open. */
  commit(hold: symbol, amount: bigint, bounds: Bounds, now: number): void {
    const { accounts } = this.holds.get(hold) as Reservation;
    const type = bounds.expiry?.type ?? 'idle';
    const renews =
      accounts.includes(this.#account) && (type === 'idle' || (type === 'lifetime' && !this.exists));
    const ttl = renews ? this.ttlAfter(bounds, now) : this.ttl;
    this.#release(hold, amount);
    this.#charge(accounts, amount);
    this.ttl = ttl;
  }

  /** Moves the expiry of a live hold, or releases it if `ends` is null. */
  move(hold: symbol, ends: number | null): void {
    if (ends === null) this.#release(hold, 0n);
    else this.holds.set(hold, { ...(this.holds.get(hold) as Reservation), ends });
  }

  #release(hold: symbol, used: bigint): void {
    const { refundable } = this.holds.get(hold) as Reservation;
    this.holds.delete(hold);
    for (const [id, meter] of this.#meters) {
      const paid = refundable.get(meter.account);
      if (paid !== undefined)
        this.#meters.set(id, withUsed(meter, clamp(used * meter.scale - paid, null, 0n)));
    }
  }

  ttlAfter({ min, max, limits, expiry }: Bounds, now: number): Ttl | null {
    const isBucket = this.ttl?.kind === 'bucket';
    const ttl = isBucket ? null : this.ttl;
    if (expiry === null) {
      const isRate = min === null && max === null && limits.every(({ type }) => type === 'bucket');
      const isNew = !this.exists && this.ttl === null && this.holds.size + this.#meters.size === 0;
      return isRate && limits.length > 0 && (isBucket || isNew)
        ? { kind: 'bucket', from: now, ends: now }
        : ttl;
    }
    if (expiry.type === 'never') return null;
    if (expiry.type === 'idle' && expiry.isDefault && !isBucket) {
      const isOwn = ttl === null ? !this.exists : ttl.kind === 'idle' && ttl.ends - ttl.from === expiry.time;
      if (!isOwn) return ttl;
    }
    if (expiry.type === 'at') return { kind: 'fixed', from: 0, ends: expiry.time };
    if (expiry.type === 'lifetime' && ttl !== null) return ttl;
    return { kind: expiry.type === 'idle' ? 'idle' : 'fixed', from: now, ends: now + expiry.time };
  }

  /** When the counter expires, or Infinity if it has no TTL. Only a fixed TTL may cut a meter or a hold short. */
  get expiresAt(): number {
    const others = this.ttl?.kind === 'fixed' ? [] : [...this.#meters.values(), ...this.holds.values()];
    return Math.max(this.ttl?.ends ?? Infinity, ...others.map(({ ends }) => ends));
  }

  /** When nothing is left of the counter, or Infinity if it exists and has no TTL. */
  get emptyAt(): number {
    const meters = [...this.#meters.values()].map(({ ends }) => ends);
    const own = this.ttl !== null ? [this.expiresAt] : this.exists ? [Infinity] : meters;
    return Math.max(...own, ...[...this.holds.values()].map(({ ends }) => ends));
  }

  /** The sum of the holds in `account` that have the same sign as `sign`. */
  #held(account: symbol, sign: bigint): bigint {
    let sum = 0n;
    for (const { amount, accounts } of this.holds.values())
      if (amount * sign > 0n && accounts.includes(account)) sum += amount;
    return sum;
  }

  /** The tokens that the live holds have taken from a bucket. */
  #prepaid(account: symbol): bigint {
    let sum = 0n;
    for (const { amount, refundable } of this.holds.values()) if (refundable.has(account)) sum += amount;
    return sum;
  }

  #hasMetersFor({ limits, mode }: Bounds): boolean {
    if (mode !== 'restricted') return true;
    const { size } = new Set([...this.#meters.keys(), ...limits.map(idOf)]);
    return size <= Math.max(this.#meters.size, MAX_RESTRICTED_METERS);
  }

  #isWithin(amount: bigint, { min, max }: Bounds): boolean {
    const after = this.total + amount;
    const worst = after + this.#held(this.#account, amount);
    return clamp(after, min, max) === after && clamp(worst, min, max) === worst;
  }

  /** A new calendar window ends at -Infinity if both of the limit's periods are over. */
  #meterFor(limit: Limit, { mode }: Bounds, now: number): Meter {
    const rate = limit.type === 'bucket' ? limit.count : 0n;
    const open = this.#meters.get(idOf(limit));
    if (open !== undefined) return mode === 'restricted' && open.rate < rate ? open : { ...open, rate };
    const scale = limit.type === 'bucket' ? BigInt(limit.length) : 1n;
    const ends =
      limit.type === 'calendar' ? (limit.ends.find((end) => end > now) ?? -Infinity) : now + limit.length;
    return { account: Symbol('meter'), type: limit.type, from: now, ends, used: 0n, scale, rate };
  }

  /** Returns the accounts that a request with these bounds is charged to. It displaces the other meters that end first. */
  #open(bounds: Bounds, now: number): symbol[] {
    const ids = bounds.limits.map(idOf);
    // Only a forced commit can lack meters. It is charged to those that the counter has.
    for (const limit of this.#hasMetersFor(bounds) ? bounds.limits : [])
      this.#meters.set(idOf(limit), withUsed(this.#meterFor(limit, bounds, now), 0n));
    const others = [...this.#meters].filter(([id]) => !ids.includes(id));
    for (const [id] of others.sort(([, a], [, b]) => a.ends - b.ends))
      if (this.#meters.size > MAX_METERS) this.#meters.delete(id);
    return [this.#account, ...ids.flatMap((id) => this.#meters.get(id)?.account ?? [])];
  }

  /** A token bucket gives no refunds. */
  #charge(accounts: readonly symbol[], amount: bigint, tokens = amount): void {
    for (const [id, meter] of this.#meters) {
      const cost = meter.type === 'bucket' ? clamp(tokens, 0n, null) : amount;
      if (accounts.includes(meter.account)) this.#meters.set(id, withUsed(meter, cost * meter.scale));
    }
    if (!accounts.includes(this.#account)) return;
    this.total += amount;
    this.exists = true;
  }
}

function idOf(limit: Limit): string {
  return `${limit.type} ${limit.type === 'calendar' ? limit.calendar : limit.length}`;
}

function withUsed(meter: Meter, change: bigint): Meter {
  const { type, from, ends, rate } = meter;
  const used = clamp(meter.used + change, 0n, null);
  return { ...meter, used, ends: type === 'bucket' ? from + Math.ceil(Number(used) / Number(rate)) : ends };
}

function meterAt(meter: Meter, now: number): Meter {
  const { type, from, ends, rate } = meter;
  if (type === 'bucket') return withUsed({ ...meter, from: now }, -rate * BigInt(Math.max(0, now - from)));
  const isAhead = from - now > (type === 'calendar' ? CALENDAR_TOLERANCE_MS : 0);
  return isAhead ? { ...meter, from: now, ends: now + ends - from } : meter;
}

function clamp(value: bigint, min: bigint | null, max: bigint | null): bigint {
  if (max !== null && value > max) return max;
  return min !== null && value < min ? min : value;
}

/** Describes a value that src/counter has computed. */
export function summaryOf(value: Value): string {
  const count = (value.holds?.groups ?? []).reduce((sum, group) => sum + group.count, 0);
  const held = [heldBy(value, 'up'), heldBy(value, 'down')];
  const meters = value.meters.map(({ type, id, used, ends, tag }) => {
    return {
      id: `${type} ${id}`,
      used,
      ends,
      held: heldIn(value.holds, tag),
      prepaid: prepaidIn(value.holds, tag),
    };
  });
  return summary(value, value.ttl?.ends ?? Infinity, count, held, meters);
}

function heldBy({ holds }: Value, side: 'up' | 'down'): bigint {
  return (holds?.groups ?? []).reduce((sum, group) => sum + group[side], 0n);
}

/** Describes what a script sees of a value. */
export function visibleIn(value: Value): string {
  const { exists, total, ttl } = value;
  return visible(exists ? total : null, ttl?.ends ?? Infinity, heldBy(value, 'up'), heldBy(value, 'down'));
}

export function visible(total: bigint | null, expiresAt: number, up: bigint, down: bigint): string {
  return `${total ?? 'missing'} until ${expiresAt} with ${up} and ${down} held`;
}

function summary(
  { exists, total }: Pick<Value, 'exists' | 'total'>,
  expiresAt: number,
  holds: number,
  held: readonly bigint[],
  meters: readonly { id: string; used: bigint; ends: number; held: bigint; prepaid: bigint }[],
): string {
  const usage = meters
    .map(
      (one) =>
        `, ${one.id} with ${one.used} used, ${one.held} held and ${one.prepaid} prepaid until ${one.ends}`,
    )
    .sort();
  return `${exists ? total : 'missing'} until ${expiresAt}, ${holds} holds of ${held}${usage.join('')}`;
}
