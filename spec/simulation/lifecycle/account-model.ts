/**
 * The reference model of a counter under a policy with history (docs/internals/protocol.md, "Closed periods" to "Credits"): what fits,
 * who pays, and what is kept. model.ts has the rules of all other counters. Clocks never go back here, and zones have fixed offsets.
 */
import { expiryOf } from '../../../src/counter/holds/hold-groups.ts';

const MINUTE = 60_000;
export const HOUR = 60 * MINUTE;
export const LENGTHS = { day: 24 * HOUR, week: 7 * 24 * HOUR } as const;
/** January 5, 1970. */
const FIRST_MONDAY = 4 * LENGTHS.day;

export interface Plan {
  readonly name: string;
  readonly allowance: number;
  readonly overage: number;
  readonly isBlocked: boolean;
  readonly unit: keyof typeof LENGTHS;
  /** A second limit, for the other unit. */
  readonly cap?: number | undefined;
  /** The first day of a week, from 1. */
  readonly anchor: number;
  /** In hours east of UTC. */
  readonly zone: number;
  /** The number of periods for which a closed one is kept, or 0 if the policy has history turned off. */
  readonly history: number;
  /** False if it has no history, or if requests bring the limit and its history instead of a policy. */
  readonly isBilled: boolean;
}

export type Cycle = Pick<Plan, 'unit' | 'anchor' | 'zone'>;

export interface Line {
  included: number;
  credited: number;
  over: number;
}

export interface Period {
  readonly unit: Plan['unit'];
  readonly anchor: number;
  readonly zone: number;
  readonly start: number;
  readonly end: number;
  readonly firstWrite: number;
  wasHeld: boolean;
  history: number;
  hasLedger: boolean;
  isCut: boolean;
  /** What resets have taken from `included`. */
  waived: number;
  /** That of its latest admission. */
  allowance: number;
  /** That of its latest hold under a policy with history, or of a later addition if that is higher. */
  overage: number;
  included: number;
  over: number;
  readonly lines: Map<string, Line>;
}

/** The credits with one expiry. */
interface Pool {
  readonly expires: number;
  left: number;
}

interface Grant {
  readonly amount: number;
  readonly pool: Pool;
  isRevoked: boolean;
}

export interface Hold {
  amount: number;
  period: Period;
  /** That of its plan's cap. */
  capped: Period | undefined;
  /** Whether one of those had lines when it was admitted. */
  hadLines: boolean;
  plan: Plan;
  admittedAt: number;
  ends: number;
  /** False once the counter has expired, unless it was an account. */
  affectsTotal: boolean;
}

type Verdict = 'counted' | 'out of bounds' | 'blocked';

export class AccountModel {
  #books = {
    total: 0,
    periods: [] as Period[],
    pools: [] as Pool[],
    grants: new Map<string, Grant>(),
    holds: new Map<string, Hold>(),
  };
  now: number;
  plan: Plan;

  constructor(now: number, plan: Plan) {
    this.now = now;
    this.plan = plan;
  }

  /** It ignores idle TTLs. */
  get total(): number {
    return this.#books.total;
  }

  /** Those that are open or retained. */
  get periods(): readonly Period[] {
    return this.#books.periods.filter((one) => this.now < droppedAt(one));
  }

  /** Those that are neither committed nor voided. */
  get holds(): ReadonlyMap<string, Hold> {
    return this.#books.holds;
  }

  get credits(): number {
    return sum(this.#usableAt(this.now), ({ left }) => left);
  }

  /** The open period of the plan's cycle, or the one that an admission would open. */
  get period(): Period {
    return this.#periodOf(this.plan);
  }

  /** Likewise for the plan's cap. */
  get capped(): Period | undefined {
    return this.plan.cap === undefined ? undefined : this.#periodOf(cycleOfCap(this.plan));
  }

  #periodOf({ unit, anchor, zone }: Cycle): Period {
    const { now } = this;
    // One without history still delays the next, unless it was reset.
    const known = this.#books.periods.filter((one) => one.history > 0 || !one.isCut);
    const earlier = known.filter((one) => one.unit === unit && one.anchor === anchor);
    const last = earlier.at(-1);
    if (last !== undefined && this.#isOpen(last)) return last;
    const [length, first] = [LENGTHS[unit], FIRST_MONDAY + (anchor - 1) * LENGTHS.day - zone * HOUR];
    let end = first + (Math.floor((now - first) / length) + 1) * length;
    // A period that was cut doesn't hide the end of the one before it.
    if (earlier.some((one) => now >= one.end && end - one.end < length / 2)) end += length;
    // After a change of zone, it starts where the last one ended.
    const isAdjacent = (one: Period) =>
      one.zone !== zone && now >= one.end && one.end + Math.min(26 * HOUR, length / 2 - 1) >= end - length;
    const start = earlier.findLast(isAdjacent)?.end ?? end - length;
    const status = { firstWrite: now, wasHeld: false, history: 0, hasLedger: false, isCut: false };
    const amounts = { allowance: 0, overage: Infinity, included: 0, over: 0, waived: 0 };
    return { unit, anchor, zone, start, end, ...status, ...amounts, lines: new Map() };
  }

  heldIn(period: Period): number {
    return this.#held((one) => one.period === period || one.capped === period);
  }

  #held(counts: (hold: Hold) => boolean): number {
    return sum([...this.holds.values()], (one) => (this.now < one.ends && counts(one) ? one.amount : 0));
  }

  get room(): number {
    const { period, capped, plan } = this;
    const most = capped ? (plan.cap as number) - capped.included - this.heldIn(capped) : Infinity;
    const here = this.heldIn(period);
    if (!plan.isBilled) return Math.min(most, plan.allowance - period.included - here);
    const credits = Math.max(0, this.credits - (this.#held(() => true) - here));
    const own = Math.max(0, plan.allowance - period.included) + Math.max(0, plan.overage - period.over);
    return Math.min(most, own + credits - here);
  }

  add(amount: number, isForced: boolean): Verdict {
    const period = this.#admit(amount, isForced);
    if (typeof period === 'string') return period;
    this.#books.total += amount;
    if (this.plan.isBilled) this.#charge(period, this.plan, amount, this.plan.allowance, this.now);
    this.#count(amount);
    return 'counted';
  }

  /** Applies the largest part of `amount` that leaves the total within the bounds, next to the holds. */
  saturate(amount: number, min: number, max: number): Verdict {
    this.label();
    const held = this.#held(({ affectsTotal }) => affectsTotal);
    const parts = Array.from({ length: Math.abs(amount) + 1 }, (_, at) => amount - at * Math.sign(amount));
    const part = parts.find(
      (one) => min <= this.total + one && this.total + one + (one > 0 ? held : 0) <= max,
    );
    if (part === undefined) return amount > 0 && this.plan.isBlocked ? 'blocked' : 'out of bounds';
    if (part >= 0) return this.add(part, false);
    this.refund(-part);
    return 'counted';
  }

  refund(amount: number): void {
    this.label();
    const period = this.#opened();
    this.#books.total -= amount;
    this.#count(-amount);
    if (!this.plan.isBilled) return;
    // The line and the totals for admission follow the same rule, each by its own amounts.
    const lower = (target: Omit<Line, 'credited'>, { included, over }: Omit<Line, 'credited'>) => {
      const part = Math.min(included, Math.max(0, amount - Math.max(0, over)));
      target.included -= part;
      target.over -= amount - part;
    };
    lower(lineOf(period, this.plan), refundableIn(period));
    lower(period, period);
  }

  hold(id: string, amount: number, ttl: number): Verdict {
    return this.#reserve(id, amount, expiryOf(this.now, ttl));
  }

  /** The hold must be live. Growth admits the whole amount anew. */
  resize(id: string, amount: number): Verdict {
    this.label();
    const { holds } = this.#books;
    const hold = holds.get(id) as Hold;
    if (amount <= hold.amount) {
      hold.amount = amount;
      return 'counted';
    }
    holds.delete(id);
    const verdict = this.#reserve(id, amount, hold.ends);
    if (verdict !== 'counted') holds.set(id, hold);
    return verdict;
  }

  /** If the unreserved part is rejected, nothing changes. */
  commit(id: string, amount: number, isForced: boolean): Verdict {
    this.label();
    const hold = this.holds.get(id) as Hold;
    const reserved = this.now < hold.ends ? Math.min(amount, hold.amount) : 0;
    const before = amount > reserved ? structuredClone(this.#books) : this.#books;
    this.void(id);
    if (hold.affectsTotal) this.#books.total += reserved;
    if (reserved > 0) this.#settle(hold, reserved);
    const verdict = amount > reserved ? this.add(amount - reserved, isForced) : 'counted';
    if (verdict !== 'counted') this.#books = before;
    return verdict;
  }

  void(id: string): void {
    this.#books.holds.delete(id);
  }

  reset(isDelete: boolean): void {
    if (isDelete && this.credits === 0 && this.periods.every(({ history }) => history === 0))
      return void this.erase();
    this.#books.total = 0;
    for (const period of this.#books.periods.filter((one) => this.#isOpen(one) || one.history === 0)) {
      const { hasLedger, included, over, waived } = period;
      if (hasLedger)
        Object.assign(period, { included: 0, over: Math.min(0, over), waived: waived + included });
      else period.isCut = true;
    }
  }

  /** A fixed TTL ends. */
  expire(): void {
    this.#books.total = 0;
    for (const period of this.#books.periods) period.isCut = true;
    if (this.credits > 0 || this.periods.some(({ hasLedger }) => hasLedger)) return;
    for (const hold of this.holds.values()) hold.affectsTotal = false;
  }

  /** The lines of other units that may already have the usage of `period`. */
  linesAlongside(period: Period): Line[] {
    const from = period.history > 0 ? period.start : period.firstWrite;
    return this.periods
      .filter((one) => one.unit !== period.unit && one.start < period.end && from < one.end)
      .flatMap(({ lines }) => [...lines.values()]);
  }

  /** What any operation under a policy with history does first, even if it is then rejected. */
  label(): void {
    const { plan, periods } = this;
    if (!plan.isBilled) return;
    for (const period of periods.filter(({ hasLedger, unit }) => !hasLedger && unit === plan.unit)) {
      const others = this.linesAlongside(period);
      const billed = sum(others, ({ included, credited, over }) => Math.max(0, included + credited + over));
      const left = period.included - billed;
      if (others.length === 0 || (left > 0 && this.#isOpen(period))) lineOf(period, plan).included = left;
    }
    for (const period of periods)
      Object.assign(period, { hasLedger: true, history: Math.max(period.history, plan.history) });
  }

  erase(): void {
    const { periods, pools, holds } = this.#books;
    this.#books.total = 0;
    periods.length = 0;
    for (const pool of pools) pool.left = 0;
    for (const hold of holds.values()) hold.ends = Math.min(hold.ends, this.now);
  }

  grant(id: string, amount: number, expires: number): string {
    this.label();
    const { grants, pools } = this.#books;
    const first = grants.get(id);
    if (first !== undefined)
      return first.amount === amount ? 'counted' : first.amount === 0 ? 'grant revoked' : 'grant mismatch';
    if (expires <= this.now) return 'grant expired';
    const pool = pools.find((one) => one.expires === expires && one.left > 0) ?? { expires, left: 0 };
    if (pool.left === 0) pools.push(pool);
    pool.left += amount;
    grants.set(id, { amount, pool, isRevoked: false });
    return 'counted';
  }

  revoke(id: string): void {
    const { grants } = this.#books;
    const grant = grants.get(id) ?? { amount: 0, pool: { expires: 0, left: 0 }, isRevoked: false };
    if (!grant.isRevoked) grant.pool.left = Math.max(0, grant.pool.left - grant.amount);
    grant.isRevoked = true;
    grants.set(id, grant);
  }

  #reserve(id: string, amount: number, ends: number): Verdict {
    const period = this.#admit(amount, false);
    if (typeof period === 'string') return period;
    const { plan, now, capped } = this;
    const periods = periodsOf({ period, capped });
    for (const one of periods) one.wasHeld = true;
    if (plan.isBilled) {
      this.#book(period, plan, 'included', 0);
      period.overage = plan.overage;
      if (capped) capped.overage = Infinity;
    }
    const hold = { amount, period, capped, plan, admittedAt: now, ends, affectsTotal: true };
    this.#books.holds.set(id, { ...hold, hadLines: periods.some(hasLines) });
    return 'counted';
  }

  /** Charges the reserved part of a commit to all of the hold's periods, and to one line. */
  #settle(hold: Hold, amount: number): void {
    const { plan, hadLines, admittedAt } = hold;
    const own = plan.isBilled ? hold.period : periodsOf(hold).find(hasLines);
    const billed = own ?? (this.plan.isBilled ? this.#open(this.period) : undefined);
    for (const one of periodsOf(hold)) if (one !== billed) one.included += amount;
    if (billed === undefined) return;
    const mostOver = this.#mostOver(plan);
    if (own !== undefined) {
      const name = plan.isBilled ? plan.name : ([...own.lines.keys()].at(hadLines ? -1 : 0) as string);
      const allowance = Math.max(own === hold.period ? plan.allowance : (plan.cap as number), own.allowance);
      this.#charge(own, { ...plan, name }, amount, allowance, hadLines ? admittedAt : this.now, mostOver);
    } else if (hasTerms(plan) && !periodsOf(hold).includes(billed))
      lineOf(billed, this.plan).included += amount;
    else this.#charge(billed, this.plan, amount, this.plan.allowance, this.now, mostOver);
  }

  /** How high a hold under `plan` may take `over`. The rest of it is included. */
  #mostOver(plan: Plan): number {
    if (!plan.isBilled) return hasTerms(plan) ? 0 : Infinity;
    return this.plan.isBilled && this.plan.unit === plan.unit ? Infinity : plan.overage;
  }

  /** Charges the open periods that the plan doesn't bill. Without a plan, the amount still goes to one line, if there is any. */
  #count(amount: number): void {
    const { plan, period } = this;
    const periods = periodsOf(this);
    const billed = plan.isBilled ? period : periods.find(hasLines);
    for (const one of periods)
      if (one !== billed) one.included = Math.max(0, one.included + amount);
      else if (!plan.isBilled) chargeWithoutPlan(one, amount);
  }

  #admit(amount: number, isForced: boolean): Period | Verdict {
    this.label();
    if (!isForced && amount > 0 && this.plan.isBlocked) return 'blocked';
    if (!isForced && amount > Math.max(0, this.room)) return 'out of bounds';
    const period = this.#opened();
    if (this.plan.isBilled) period.allowance = this.plan.allowance;
    return period;
  }

  #opened(): Period {
    const { period, capped, plan } = this;
    if (plan.isBilled) period.overage = Math.max(period.overage, plan.overage);
    if (capped) this.#open(capped);
    return this.#open(period);
  }

  #open(period: Period): Period {
    if (!this.periods.includes(period)) this.#books.periods.push(period);
    period.history = this.plan.history || period.history;
    period.hasLedger ||= this.plan.isBilled;
    return period;
  }

  #isOpen({ end, isCut }: Period): boolean {
    return this.now < end && !isCut;
  }

  #usableAt(time: number): Pool[] {
    return this.#books.pools.filter(({ expires }) => time < expires).sort((a, b) => a.expires - b.expires);
  }

  #charge(
    period: Period,
    plan: Plan,
    amount: number,
    allowance: number,
    admittedAt: number,
    overage = Infinity,
  ): void {
    let owed = amount;
    const pay = (from: keyof Line, most: number) => {
      const part = Math.max(0, Math.min(owed, most));
      this.#book(period, plan, from, part);
      owed -= part;
      return part;
    };
    pay('included', allowance - period.included);
    const { over } = refundableIn(period);
    const reused = pay('over', -period.over);
    // What a refund took from the lines' `included` goes back there.
    const restored = over > 0 ? 0 : Math.max(0, reused + over);
    lineOf(period, plan).over -= restored;
    lineOf(period, plan).included += restored;
    const pools = this.#usableAt(admittedAt);
    const needed = sum(this.periods, (other) => {
      const room = Math.max(0, other.allowance - other.included) + Math.max(0, other.overage - other.over);
      return other === period ? 0 : Math.max(0, this.heldIn(other) - room);
    });
    // A period doesn't know which of its holds it will bill, so after a change of the billing unit this is an estimate.
    let free =
      sum(pools, ({ left }) => left) - Math.min(needed, this.#held(() => true) - this.heldIn(period));
    for (const pool of pools) {
      const part = pay('credited', Math.min(free, pool.left));
      pool.left -= part;
      free -= part;
    }
    pay('over', overage - period.over);
    lineOf(period, plan).included += owed;
  }

  #book(period: Period, plan: Plan, field: keyof Line, amount: number): void {
    lineOf(period, plan)[field] += amount;
    if (field !== 'credited') period[field] += amount;
  }
}

export function cycleOfCap({ unit, zone }: Plan): Cycle {
  return { unit: unit === 'day' ? 'week' : 'day', anchor: 1, zone };
}

/** Requests that bring their own history have no policy. */
export function hasTerms({ isBilled, history }: Plan): boolean {
  return isBilled || history === 0;
}

/** The shorter one first. */
function periodsOf({ period, capped }: Pick<Hold, 'period' | 'capped'>): Period[] {
  return capped === undefined ? [period] : capped.unit === 'day' ? [capped, period] : [period, capped];
}

function hasLines({ lines }: Period): boolean {
  return lines.size > 0;
}

/** It goes to the last line. A refund lowers `included` first, and only a line goes below 0. */
function chargeWithoutPlan(period: Period, amount: number): void {
  const line = [...period.lines.values()].at(-1) as Line;
  const included = Math.max(amount, -refundableIn(period).included);
  period.included = Math.max(0, period.included + amount);
  line.included += included;
  line.over += amount - included;
}

function droppedAt({ end, unit, history, hasLedger, wasHeld, isCut }: Period): number {
  if (isCut && history === 0) return 0;
  const finalAt = hasLedger ? end + MINUTE + (wasHeld ? 27 * HOUR : 0) : end;
  return finalAt + history * LENGTHS[unit];
}

function lineOf({ lines }: Period, { name }: Plan): Line {
  const line = lines.get(name) ?? { included: 0, credited: 0, over: 0 };
  lines.set(name, line);
  return line;
}

/** The sums of the lines, or the totals for admission where those are higher. */
function refundableIn({ lines, included, over }: Period): Omit<Line, 'credited'> {
  const total = (field: keyof Line) => sum([...lines.values()], (line) => line[field]);
  return { included: Math.max(included, total('included')), over: Math.max(over, total('over')) };
}

function sum<T>(items: readonly T[], amountOf: (item: T) => number): number {
  return items.reduce((total, item) => total + amountOf(item), 0);
}
