/** What the clients of one customer have seen, and the promises that it must satisfy. It never looks inside a node. */

import { FINAL_AFTER_MS, MAX_CLOCK_SKEW_MS } from '../../../../src/base/limits.ts';
import type { GrantReport } from '../../../../src/counter/accounts/credits.ts';
import type { Assignment, Resolved } from '../../../../src/counter/limits/policy.ts';
import type { UsagePeriod } from '../../../../src/counter/limits/usage.ts';
import type { OperationResult } from '../../../../src/counter/result.ts';
import type { Value } from '../../../../src/counter/value.ts';
import { Violation } from '../../violation.ts';
import {
  assignmentOf,
  type Customer,
  HALF_HOUR,
  isLater,
  type Terms,
  termsOf,
  UNIT,
  untilOf,
} from './policy.ts';

/** A request, over all its attempts. */
export interface Attempts {
  /** Those that weren't rejected, and so may have taken effect. */
  possible: number;
}

/** When a request was running, in virtual time. `end` is infinite while its outcome is unknown. */
interface Span {
  start: number;
  end: number;
}

/** A request that wrote or used an assignment. */
interface Use extends Span {
  readonly assignment: Assignment;
}

/** An amount that must end up on one line or on none. Its plan must have been current at some time in its span. */
export interface Charge extends Attempts, Span {
  readonly bit: bigint;
  readonly amount: bigint;
  /** Whether it is counted by the commit of a hold. */
  readonly isHeld: boolean;
  mustBeBilled: boolean;
  /** The plan that admitted it, and the proposer's time, if a reply has revealed them. */
  plan?: string | undefined;
  time?: number | undefined;
}

/** A clock that is far behind can start a period over, or write to the next one. A billed one gets another row only once all are set back. */
export type Clocks = 'close' | 'far apart' | 'set back';

/** A row of the last report, and the writes that it adds up. A refund can span lines, so the first row of its period has all writes. */
interface Row extends UsagePeriod {
  readonly charges: readonly Charge[];
}

export class Account {
  readonly customer: Customer;
  readonly changes: (Use & Attempts)[] = [{ assignment: '', start: -1, end: -1, possible: 1 }];
  readonly uses: Use[] = [];
  readonly charges: Charge[] = [];
  readonly resets: Attempts = { possible: 0 };
  readonly forcedCommits: Attempts = { possible: 0 };
  readonly reports: { readonly time: number; readonly periods: readonly UsagePeriod[] }[] = [];
  /** The latest reply to each batch without keys, by its origin and number. */
  readonly replies = new Map<string, { readonly result: OperationResult; readonly time: number }>();
  /** What responses have said about grants, with the IDs of their entries. */
  readonly grants: (GrantReport & { readonly id: string })[] = [];
  /** The charges of the last report. */
  readonly billed = new Set<Charge>();

  constructor(customer: Customer) {
    this.customer = customer;
  }

  newCharge(start: number, kind: { readonly isHeld: boolean; readonly isRefund?: boolean }): Charge {
    const bit = 1n << BigInt(this.charges.length);
    const amount = kind.isRefund ? -UNIT - bit : UNIT + bit;
    const charge = {
      bit,
      amount,
      isHeld: kind.isHeld,
      start,
      end: Infinity,
      possible: 0,
      mustBeBilled: false,
    };
    this.charges.push(charge);
    return charge;
  }

  /** Checks that a positive amount was admitted exactly if its plan and the mode say so. `time` is the proposer's. */
  checkDecision(request: Resolved, isAddition: boolean, result: OperationResult, time: number): void {
    const { mode } = this.customer;
    const { type, value, notices } = result;
    const terms = termsOf(this.customer, request.plan.name as string);
    // The clocks have leaped over both of the periods that the origin named.
    if (type === 'period ended') return;
    if (typeof terms === 'string') return void this.demand(type === terms, 'limit', `${type} with ${terms}`);
    const isOver = type !== 'counted' || notices?.isOverLimit === true;
    if (terms.isBlocked) {
      const expected = mode === 'soft' && isAddition ? 'counted' : 'blocked';
      return void this.demand(isOver && type === expected, 'blocked', `a write was ${type}`);
    }
    const room = roomIn(value, terms, time);
    // With another anchor, an origin that is ahead names only the next period, and a rejection leaves no trace of that one.
    const meters = value.meters.filter(
      ({ id, ends }) => id === terms.calendar || time + MAX_CLOCK_SKEW_MS < ends,
    );
    const isFull = [room, roomIn({ ...value, meters }, terms, time)].some((one) => one < request.amount);
    // What a soft write has taken can't be told from what is left.
    const isRight = isOver ? mode === 'soft' || isFull : room >= 0n;
    this.demand(
      isRight && type === (isOver && mode === 'enforce' ? 'out of bounds' : 'counted'),
      'limit',
      `a write that leaves ${room / UNIT} units was ${type}, ${isOver ? 'over' : 'within'} the limit`,
    );
  }

  /** Checks that no request used an assignment after another one was acknowledged or seen to have replaced it. */
  checkAssignments(): void {
    const changes = this.changes
      .filter(({ possible }) => possible > 0)
      .map(({ assignment, start, end }) => {
        const seen = this.uses.filter((use) => assignment !== '' && use.assignment === assignment);
        return { assignment, start, end: Math.min(end, ...seen.map((use) => use.end)) };
      });
    const all = [...changes, ...this.uses];
    for (const { assignment, start, end } of this.uses) {
      const others = all.filter((other) => other.assignment !== assignment && other.end < start);
      const replacedAt = Math.max(...others.map((other) => other.start));
      this.demand(
        changes.some((one) => one.assignment === assignment && one.start <= end && one.end >= replacedAt),
        'current plan',
        `the request from ${start} ms used the assignment "${assignment}"`,
      );
    }
  }

  /** Checks everything against the last report, which must come after all periods and holds have ended. */
  checkBills(clocks: Clocks): void {
    const last = this.reports.at(-1)?.periods ?? [];
    for (const period of last) this.demand(period.isFinal, 'final', `${rowOf(period)} is never final`);
    if (this.customer.lowersBy === 'erase') return;
    this.#checkFinal(last, clocks === 'set back');
    const periods = [
      ...Map.groupBy(last, ({ calendar, start, end }) => `${calendar} ${start} ${end}`).values(),
    ].map((lines) => this.#rowsOf(lines));
    const rows = periods.flat();
    for (const charge of this.charges) {
      const times = rows.filter(({ charges }) => charges.includes(charge)).length;
      const isRight = Number(charge.mustBeBilled) <= times && times <= Math.min(charge.possible, 1);
      this.demand(isRight, 'adds up', `write ${hex(charge.bit)} is billed ${times} times`);
      if (times > 0) this.billed.add(charge);
    }
    if (clocks === 'close') for (const row of rows) this.#checkTimes(row);
    for (const row of rows) if (!hasRefund(row.charges)) this.#checkPlans(row);
    if (clocks !== 'close') return;
    this.#checkSequence(rows, periods);
    if (this.resets.possible === 0) for (const lines of periods) this.#checkLimits(lines, rows);
  }

  #checkFinal(last: readonly UsagePeriod[], mayAppear: boolean): void {
    for (const { time, periods } of this.reports) {
      for (const row of periods.filter(({ isFinal }) => isFinal)) {
        const isKept = last.some((one) => rowOf(one) === rowOf(row));
        this.demand(isKept, 'final', `${rowOf(row)} changed after the report of ${time}`);
      }
      const isBillable = ({ end }: UsagePeriod) => end <= time - FINAL_AFTER_MS;
      const isComplete = periods.filter(isBillable).length === last.filter(isBillable).length;
      this.demand(isComplete || mayAppear, 'final', `a row appeared or vanished after the report of ${time}`);
    }
  }

  #rowsOf(lines: readonly UsagePeriod[]): Row[] {
    const all = this.#chargesIn(lines);
    const isShared = hasRefund(all);
    return lines.map((line, at) => ({
      ...line,
      charges: !isShared ? this.#chargesIn([line]) : at > 0 ? [] : all,
    }));
  }

  /** The lowest bit of a sum belongs to the first of its writes. */
  #chargesIn(lines: readonly UsagePeriod[]): Charge[] {
    let rest = sum(lines, ({ used }) => used);
    const charges = this.charges.filter(({ bit, amount }) => {
      if ((rest & bit) === 0n) return false;
      rest -= amount;
      return true;
    });
    this.demand(
      rest === 0n,
      'adds up',
      `${lines.map(rowOf)} is not a sum of whole writes, each counted once`,
    );
    return charges;
  }

  #checkTimes(row: Row): void {
    for (const { bit, time = row.start } of row.charges) {
      const isRight = row.start - MAX_CLOCK_SKEW_MS <= time && time < row.end;
      this.demand(isRight, 'right period', `write ${hex(bit)} of ${time} is in ${rowOf(row)}`);
    }
  }

  /** `checkAssignments` then checks the plans that no reply has revealed. */
  #checkPlans(row: Row): void {
    for (const { bit, start, end, isHeld, plan = row.plan } of row.charges) {
      // Without a usable plan at its node, the commit of an expired hold falls back on the hold's.
      const isInTime = isHeld || isLater(`${plan}`) || row.start < untilOf(`${plan}`);
      const isRight = typeof plan === 'string' && plan === row.plan && isInTime;
      this.demand(isRight, 'right plan', `write ${hex(bit)} of "${plan}" is in ${rowOf(row)}`);
      this.uses.push({ assignment: assignmentOf(plan as string), start, end });
    }
  }

  /** Neither a reset nor a change of zone opens a period early. */
  #checkSequence(rows: readonly Row[], periods: readonly (readonly Row[])[]): void {
    const lines = new Set(rows.map(({ end, plan }) => `${end} ${plan}`));
    this.demand(lines.size === rows.length, 'fresh quota', 'a period started over');
    let previous = 0;
    for (const [period] of periods as readonly (readonly [Row])[]) {
      const isNext = period.start >= previous && period.end >= previous + HALF_HOUR;
      this.demand(isNext, 'fresh quota', `${rowOf(period)} follows a period until ${previous}`);
      previous = period.end;
    }
  }

  /** The lines of one period stay within the highest allowance and overage of their plans. */
  #checkLimits(lines: readonly Row[], all: readonly Row[]): void {
    const { mode, credits } = this.customer;
    const plansOf = (rows: readonly Row[]) =>
      rows.map(({ plan }) => termsOf(this.customer, plan ?? '') as Terms);
    const [own, plans, name] = [plansOf(lines), plansOf(all), rowOf(lines[0] as Row)];
    const included = sum(lines, (line) => line.included);
    const isWithin = own.some(({ allowance }) => included <= allowance);
    this.demand(isWithin, 'limit', `the period of ${name} includes ${included / UNIT} units`);
    if (mode !== 'enforce') return;
    // The ways in which a hold can lose what backed it (docs/internals/state-machine.md, "Accounts").
    const areHoldsExcused =
      this.forcedCommits.possible > 0 ||
      plans.some(({ allowance }) => allowance !== plans[0]?.allowance) ||
      (credits !== null && credits !== 'lasting');
    const excused = lines.flatMap(({ charges }) => (areHoldsExcused ? charges : []));
    const over =
      sum(lines, (line) => line.over) -
      sum(excused, (one) => (one.isHeld && one.amount > 0n ? one.amount : 0n));
    const isCapped = own.some(({ overage }) => over <= overage);
    this.demand(isCapped, 'overage', `the period of ${name} is ${over / UNIT} units over`);
  }

  demand(holds: boolean, invariant: string, problem: string): void {
    if (!holds) throw new Violation(invariant, `${this.customer.name}: ${problem}`);
  }
}

/** What fits in `value`, by the formula of docs/internals/state-machine.md, "Accounts". */
function roomIn({ meters, holds, account }: Value, terms: Terms, time: number): bigint {
  const open = meters.filter(({ history }) => history?.status === 'open');
  const period = open.find(({ id }) => id === terms.calendar) ?? open.at(-1);
  const groups = holds?.groups ?? [];
  const shares = groups.flatMap(({ metered }) => metered);
  const here = sum(shares, ({ tag, amount }) => (tag === period?.tag ? amount : 0n));
  const room = positive(terms.allowance - (period?.used ?? 0n)) - here;
  const elsewhere = sum(groups, ({ up }) => up) - here;
  const unexpired = sum(account?.grants ?? [], ({ expires, amount, revoked, used }) =>
    time < expires ? positive(amount - revoked - used) : 0n,
  );
  const over = sum(period?.ledger?.lines ?? [], (line) => line.over);
  return room + positive(unexpired - elsewhere) + positive(terms.overage - positive(over));
}

function hasRefund(charges: readonly Charge[]): boolean {
  return charges.some(({ amount }) => amount < 0n);
}

function positive(amount: bigint): bigint {
  return amount > 0n ? amount : 0n;
}

export function sum<T>(items: readonly T[], amountOf: (item: T) => bigint): bigint {
  return items.reduce((total, item) => total + amountOf(item), 0n);
}

export function hex(amount: bigint): string {
  return amount < 0n ? `-${hex(-amount)}` : `0x${amount.toString(16)}`;
}

export function rowOf({ calendar, start, end, plan, included, credited, over }: UsagePeriod): string {
  return `${calendar} ${start}..${end} of "${plan}" with ${[included, credited, over].map(hex).join('/')}`;
}
