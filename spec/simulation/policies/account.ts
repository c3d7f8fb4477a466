/** What the clients of one customer have seen, and the promises that it must satisfy. It never looks inside a node. */
import type { Assignment } from '../../../src/counter/limits/policy.ts';
import type { UsagePeriod } from '../../../src/counter/limits/usage.ts';
import type { OperationResult } from '../../../src/counter/result.ts';
import { FINAL_AFTER_MS, MAX_CLOCK_SKEW_MS } from '../../../src/limits.ts';
import { Violation } from '../violation.ts';
import { type Customer, termsOf, UNIT } from './policy.ts';

/** A request, over all its attempts. */
export interface Attempts {
  /** Those that weren't rejected, and so may have taken effect. */
  possible: number;
}

/** A request that wrote or used an assignment, in virtual time. `end` is infinite while its outcome is unknown. */
interface Use {
  readonly assignment: Assignment;
  readonly start: number;
  end: number;
}

/** An addition, or the commit of a hold. */
export interface Charge extends Attempts {
  readonly bit: bigint;
  mustBeBilled: boolean;
  /** The assignment that admitted it, and the proposer's time, if a reply has revealed them. */
  assignment?: Assignment | undefined;
  time?: number | undefined;
}

export class Account {
  readonly customer: Customer;
  readonly changes: (Use & Attempts)[] = [{ assignment: '', start: -1, end: -1, possible: 1 }];
  readonly uses: Use[] = [];
  readonly charges: Charge[] = [];
  readonly sets: Attempts = { possible: 0 };
  readonly reports: { readonly time: number; readonly periods: readonly UsagePeriod[] }[] = [];

  constructor(customer: Customer) {
    this.customer = customer;
  }

  /** Checks that a positive amount was admitted exactly if its plan and the mode say so. */
  checkDecision(assignment: Assignment, { type, value, notices }: OperationResult): void {
    const { mode } = this.customer;
    const terms = termsOf(this.customer, assignment);
    if (typeof terms === 'string') return void this.#demand(type === terms, 'limit', `${type} with ${terms}`);
    // The clocks have leaped over both of the periods that the origin named.
    if (type === 'period ended') return;
    const window = value.meters.find(
      ({ id, history }) => id === terms.calendar && history?.status === 'open',
    );
    const shares = value.holds?.groups.flatMap(({ metered }) => metered) ?? [];
    const held = shares.reduce((sum, { tag, amount }) => (tag === window?.tag ? sum + amount : sum), 0n);
    const isOver = type !== 'counted' || notices?.isOverLimit === true;
    const needed = Number(((window?.used ?? 0n) + held) / UNIT) + (isOver && mode !== 'soft' ? 1 : 0);
    this.#demand(
      isOver === needed > terms.size && type === (isOver && mode === 'enforce' ? 'out of bounds' : 'counted'),
      'limit',
      `write ${needed} of ${terms.size} was ${type}, ${isOver ? 'over' : 'within'} the limit`,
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
      this.#demand(
        changes.some((one) => one.assignment === assignment && one.start <= end && one.end >= replacedAt),
        'current plan',
        `the request from ${start} ms used the assignment "${assignment}"`,
      );
    }
  }

  /**
   * Checks everything against the last report, which must come after all periods and holds have ended. A clock that
   * is far behind can start a period over, or write to the next one. A billed one gets another row only once all are set back.
   */
  checkBills(clocks: 'close' | 'far apart' | 'set back'): void {
    const { lowersBy } = this.customer;
    const periods = this.reports.at(-1)?.periods ?? [];
    for (const period of periods) this.#demand(period.isFinal, 'final', `${rowOf(period)} is never final`);
    if (lowersBy === 'delete') return;
    this.#checkFinal(periods, clocks === 'set back');
    const restarts = periods.length - new Set(periods.map(({ end }) => end)).size;
    const calendars = new Set(periods.map(({ calendar }) => calendar)).size;
    const mayRestart = clocks !== 'close' || restarts <= calendars * this.sets.possible;
    this.#demand(mayRestart, 'limit', 'a period started over without a set');
    for (const { bit, possible, mustBeBilled } of this.charges) {
      const times = periods.filter(({ used }) => used & bit).length;
      // A refund stops at 0, which erases the bits.
      const least = mustBeBilled && lowersBy !== 'refund' ? 1 : 0;
      const isRight = least <= times && times <= Math.min(possible, 1);
      this.#demand(isRight, 'adds up', `write 0x${bit.toString(16)} is billed ${times} times`);
    }
    if (lowersBy !== 'refund') for (const period of periods) this.#checkPeriod(period, clocks === 'close');
  }

  #checkFinal(last: readonly UsagePeriod[], mayAppear: boolean): void {
    const rows = last.map(rowOf);
    for (const { time, periods } of this.reports) {
      for (const row of periods.filter(({ isFinal }) => isFinal).map(rowOf))
        this.#demand(rows.includes(row), 'final', `${row} changed after the report of ${time}`);
      const isBillable = ({ end }: UsagePeriod) => end <= time - FINAL_AFTER_MS;
      const isComplete = periods.filter(isBillable).length === last.filter(isBillable).length;
      this.#demand(
        isComplete || mayAppear,
        'final',
        `a period appeared or vanished after the report of ${time}`,
      );
    }
  }

  #checkPeriod(period: UsagePeriod, checksTime: boolean): void {
    const { calendar, start, end, used } = period;
    const charges = this.charges.filter(({ bit }) => used & bit);
    this.#demand(used / UNIT === BigInt(charges.length), 'adds up', `${rowOf(period)} has a write twice`);
    let size = this.customer.mode === 'soft' ? Infinity : 0;
    for (const { bit, assignment, time = start } of charges) {
      const known = assignment === undefined ? null : termsOf(this.customer, assignment);
      const terms = known !== null && typeof known === 'object' ? known : { size: Infinity, calendar };
      size = Math.max(size, terms.size);
      this.#demand(
        terms.calendar === calendar && (!checksTime || (start - MAX_CLOCK_SKEW_MS <= time && time < end)),
        'right period',
        `write 0x${bit.toString(16)} of ${time} is in ${rowOf(period)}`,
      );
    }
    this.#demand(charges.length <= size, 'limit', `${rowOf(period)} has more than ${size} writes`);
  }

  #demand(holds: boolean, invariant: string, problem: string): void {
    if (!holds) throw new Violation(invariant, `${this.customer.name}: ${problem}`);
  }
}

export function rowOf({ calendar, start, end, used }: UsagePeriod): string {
  return `${calendar} ${start}..${end} with 0x${used.toString(16)}`;
}
