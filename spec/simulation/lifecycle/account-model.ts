/**
 * The reference model of a counter under a policy with history (docs/internals/protocol.md, "Accounts" and "Credits"): what fits,
 * and who pays. model.ts has the rules of all other counters. Clocks never go back here, and zones have fixed offsets.
 */
import { expiryOf } from '../../../src/counter/holds/hold-groups.ts';

export const HOUR = 3_600_000;
export const LENGTHS = { day: 24 * HOUR, week: 7 * 24 * HOUR } as const;
/** January 5, 1970. */
const FIRST_MONDAY = 4 * LENGTHS.day;

export interface Plan {
  readonly name: string;
  readonly allowance: number;
  readonly overage: number;
  readonly isBlocked: boolean;
  readonly unit: keyof typeof LENGTHS;
  /** The first day of a week, from 1. */
  readonly anchor: number;
  /** In hours east of UTC. */
  readonly zone: number;
}

export interface Line {
  included: number;
  credited: number;
  over: number;
}

export interface Period {
  readonly unit: Plan['unit'];
  readonly anchor: number;
  readonly end: number;
  /** That of its latest admission. */
  allowance: number;
  /** That of its latest hold. */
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
  plan: Plan;
  admittedAt: number;
  ends: number;
}

type Verdict = 'counted' | 'out of bounds' | 'blocked';

export class AccountModel {
  #books = {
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

  get periods(): readonly Period[] {
    return this.#books.periods;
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
    const { now } = this;
    const { unit, anchor, zone } = this.plan;
    const last = this.periods.findLast((one) => one.unit === unit && one.anchor === anchor);
    if (last !== undefined && now < last.end) return last;
    const [length, first] = [LENGTHS[unit], FIRST_MONDAY + (anchor - 1) * LENGTHS.day - zone * HOUR];
    let end = first + (Math.floor((now - first) / length) + 1) * length;
    if (last !== undefined && end - last.end < length / 2) end += length;
    return { unit, anchor, end, allowance: 0, overage: 0, included: 0, over: 0, lines: new Map() };
  }

  heldIn(isIn: (period: Period) => boolean): number {
    return sum([...this.holds.values()], (one) => (this.now < one.ends && isIn(one.period) ? one.amount : 0));
  }

  get room(): number {
    const { period, plan } = this;
    const credits = Math.max(0, this.credits - this.heldIn((one) => one !== period));
    const own = Math.max(0, plan.allowance - period.included) + Math.max(0, plan.overage - period.over);
    return own + credits - this.heldIn((one) => one === period);
  }

  add(amount: number, isForced: boolean): Verdict {
    const period = this.#admit(amount, isForced);
    if (typeof period === 'string') return period;
    this.#charge(period, this.plan, amount, this.plan.allowance, this.now);
    return 'counted';
  }

  refund(amount: number): void {
    const period = this.#opened();
    // The line and the totals for admission follow the same rule, each by its own amounts.
    const lower = (target: Omit<Line, 'credited'>, { included, over }: Omit<Line, 'credited'>) => {
      const part = Math.min(included, Math.max(0, amount - Math.max(0, over)));
      target.included -= part;
      target.over -= amount - part;
    };
    lower(lineOf(period, this.plan), invoiceOf(period));
    lower(period, period);
  }

  hold(id: string, amount: number, ttl: number): Verdict {
    return this.#reserve(id, amount, expiryOf(this.now, ttl));
  }

  /** The hold must be live. Growth admits the whole amount anew. */
  resize(id: string, amount: number): Verdict {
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
    const { period, plan, admittedAt, ends, amount: held } = this.holds.get(id) as Hold;
    const reserved = this.now < ends ? Math.min(amount, held) : 0;
    const before = amount > reserved ? structuredClone(this.#books) : this.#books;
    this.void(id);
    this.#charge(period, plan, reserved, Math.max(plan.allowance, period.allowance), admittedAt);
    const verdict = amount > reserved ? this.add(amount - reserved, isForced) : 'counted';
    if (verdict !== 'counted') this.#books = before;
    return verdict;
  }

  void(id: string): void {
    this.#books.holds.delete(id);
  }

  reset(): void {
    for (const period of this.periods.filter(({ end }) => this.now < end))
      Object.assign(period, { included: 0, over: Math.min(0, period.over) });
  }

  erase(): void {
    const { periods, pools, holds } = this.#books;
    periods.length = 0;
    for (const pool of pools) pool.left = 0;
    for (const hold of holds.values()) hold.ends = Math.min(hold.ends, this.now);
  }

  grant(id: string, amount: number, expires: number): string {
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
    this.#book(period, this.plan, 'included', 0);
    period.overage = this.plan.overage;
    this.#books.holds.set(id, { amount, period, plan: this.plan, admittedAt: this.now, ends });
    return 'counted';
  }

  #admit(amount: number, isForced: boolean): Period | Verdict {
    if (!isForced && this.plan.isBlocked) return 'blocked';
    if (!isForced && amount > this.room) return 'out of bounds';
    return Object.assign(this.#opened(), { allowance: this.plan.allowance });
  }

  #opened(): Period {
    const { period } = this;
    if (!this.periods.includes(period)) this.#books.periods.push(period);
    return period;
  }

  #usableAt(time: number): Pool[] {
    return this.#books.pools.filter(({ expires }) => time < expires).sort((a, b) => a.expires - b.expires);
  }

  #charge(period: Period, plan: Plan, amount: number, allowance: number, admittedAt: number): void {
    let owed = amount;
    const pay = (from: keyof Line, most: number) => {
      const part = Math.max(0, Math.min(owed, most));
      this.#book(period, plan, from, part);
      owed -= part;
      return part;
    };
    pay('included', allowance - period.included);
    const { over } = invoiceOf(period);
    const reused = pay('over', -period.over);
    // What a refund took from the lines' `included` goes back there.
    const restored = over > 0 ? 0 : Math.max(0, reused + over);
    lineOf(period, plan).over -= restored;
    lineOf(period, plan).included += restored;
    const pools = this.#usableAt(admittedAt);
    const needed = sum(this.periods, (other) => {
      const room = Math.max(0, other.allowance - other.included) + Math.max(0, other.overage - other.over);
      return other === period ? 0 : Math.max(0, this.heldIn((one) => one === other) - room);
    });
    let free = sum(pools, ({ left }) => left) - needed;
    for (const pool of pools) {
      const part = pay('credited', Math.min(free, pool.left));
      pool.left -= part;
      free -= part;
    }
    pay('over', owed);
  }

  #book(period: Period, plan: Plan, field: keyof Line, amount: number): void {
    lineOf(period, plan)[field] += amount;
    if (field !== 'credited') period[field] += amount;
  }
}

function lineOf({ lines }: Period, { name }: Plan): Line {
  const line = lines.get(name) ?? { included: 0, credited: 0, over: 0 };
  lines.set(name, line);
  return line;
}

function invoiceOf({ lines }: Period): Omit<Line, 'credited'> {
  const all = [...lines.values()];
  return { included: sum(all, ({ included }) => included), over: sum(all, ({ over }) => over) };
}

function sum<T>(items: readonly T[], amountOf: (item: T) => number): number {
  return items.reduce((total, item) => total + amountOf(item), 0);
}
