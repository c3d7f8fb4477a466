/**
 * The rules of a counter under a policy with history: what fits, who pays, and what a refund or a reset undoes
 * (docs/internals/state-machine.md, "Accounts"). Times are Unix times in milliseconds.
 */

import { appended, replaced } from '../../base/immutable.ts';
import { MAX_LINES, REFUNDABLE_RUNS } from '../../base/limits.ts';
import { type Change, changeOf } from '../entries/change.ts';
import { held, heldIn, heldOnlyIn } from '../holds/hold-groups.ts';
import { unitIn } from '../limits/calendar.ts';
import { charged, isClosed, type Limit, type Meter } from '../limits/meters.ts';
import { keepsHistory, type Value } from '../value.ts';
import {
  type Account,
  accountOf,
  type CreditRun,
  creditsLeft,
  EMPTY_ACCOUNT,
  type Grant,
  unusedIn,
  withUse,
} from './credits.ts';
import { atLeastZero, between, EMPTY_LEDGER, type Ledger, type Payer, paidBy, withLine } from './ledger.ts';
import type { Billing } from './terms.ts';

export function isAllowance(limit: Limit, billing: Billing | null | undefined): billing is Billing {
  return !!billing && limit.type === 'calendar' && unitIn(limit.calendar) === billing.unit;
}

export function hasLines({ ledger }: Meter): boolean {
  return ledger !== undefined && ledger.lines.length > 0;
}

/** Whether an open period has no room for a line of this plan. */
export function lacksLine(meters: readonly Meter[], { plan }: Billing): boolean {
  const isFull = ({ lines }: Ledger) =>
    lines.length === MAX_LINES && lines.every((line) => line.plan !== plan);
  return meters.some((one) => !isClosed(one) && one.ledger !== undefined && isFull(one.ledger));
}

/** What a period has left of its allowance and its overage. A refund of earlier overage doesn't raise the cap. */
function ownRoom({ used, ledger }: Meter, allowance: bigint, overage: bigint): bigint {
  return atLeastZero(allowance - used) + atLeastZero(overage - atLeastZero(paidBy('over', ledger)));
}

/**
 * The amount that still fits in the open billing period. A hold reserves only a total, so one in any other period may end up
 * using credits.
 */
export function roomInAccount(
  { holds, account }: Value,
  period: Meter,
  allowance: bigint,
  { overage }: Billing,
  now: number,
): bigint {
  const here = heldIn(holds, period.tag);
  const credits = atLeastZero(creditsLeft(account, now) - atLeastZero(held(holds, 'up') - here));
  return ownRoom(period, allowance, overage) + credits - here;
}

/**
 * The credits that a charge to `period` must leave, because holds in other periods would exceed their overage without them.
 * Admission has set aside all that those holds reserve.
 */
function creditsSetAside({ meters, holds }: Value, period: Meter): bigint {
  if (holds === null) return 0n;
  let needed = 0n;
  for (const one of meters) {
    if (one.ledger?.overage === undefined || one.tag === period.tag) continue;
    needed += atLeastZero(heldIn(holds, one.tag) - ownRoom(one, one.ledger.allowance, one.ledger.overage));
  }
  return between(0n, needed, held(holds, 'up') - heldIn(holds, period.tag));
}

/**
 * `period` after it has admitted an amount under a plan. A hold leaves the plan's overage there, for
 * `creditsSetAside`. An addition can only raise it, because its admission may have left the holds nothing else.
 */
export function admittedTo(period: Meter, allowance: bigint, billing: Billing, isHold: boolean): Meter {
  const { ledger = EMPTY_LEDGER } = period;
  const overage =
    isHold || (ledger.overage ?? billing.overage) < billing.overage ? billing.overage : ledger.overage;
  const isSame = allowance === ledger.allowance && overage === ledger.overage;
  return isSame ? period : withUsage(period, period.used, { ...ledger, allowance, overage });
}

/** For a period that is no longer of the billing unit. Its new holds are billed elsewhere, so it must not set credits aside for them too. */
export function withoutOverage(period: Meter): Meter {
  const { used, ledger } = period;
  return ledger?.overage === undefined ? period : withUsage(period, used, { ...ledger, overage: undefined });
}

/** Spelled out, because a spread is several times slower. */
function withUsage(period: Meter, used: bigint, ledger: Ledger): Meter {
  const { type, id, from, ends, count, overflow, tag, history } = period as Required<Meter>;
  return { type, id, from, ends, used, count, overflow, tag, history, ledger };
}

/** A billing period and its account, while a charge or a refund changes them. */
class Books {
  period: Meter;
  #grants: readonly Grant[];
  #runs: readonly CreditRun[];
  readonly #forgottenUntil: number;

  constructor(period: Meter, { grants, runs, forgottenUntil }: Account = EMPTY_ACCOUNT) {
    this.period = period;
    this.#grants = grants;
    this.#runs = runs;
    this.#forgottenUntil = forgottenUntil;
  }

  get account(): Account | undefined {
    return accountOf(this.#grants, this.#runs, this.#forgottenUntil);
  }

  /** The only way in which a line or a grant's usage changes, so that they always agree. */
  book(plan: string, payer: Payer, grant: number, amount: bigint): void {
    const { used, ledger: { allowance, overage, lines } = EMPTY_LEDGER } = this.period;
    const ledger = { allowance, overage, waived: 0n, lines: withLine(lines, plan, payer, amount) };
    this.period = withUsage(this.period, payer === 'included' ? used + amount : used, ledger);
    if (payer === 'credited') this.#grants = withUse(this.#grants, grant, amount);
  }

  /** Books as much of `owed` as `most` allows, remembers it for refunds, and returns it. */
  pay(plan: string, payer: Payer, grant: number, owed: bigint, most: bigint): bigint {
    const amount = between(0n, owed, most);
    if (amount === 0n) return 0n;
    this.book(plan, payer, grant, amount);
    const last = this.#runs.at(-1);
    this.#runs =
      last?.plan === plan && last.payer === payer && last.grant === grant
        ? replaced(this.#runs, this.#runs.length - 1, { plan, payer, grant, amount: last.amount + amount })
        : appended(this.#runs, { plan, payer, grant, amount });
    return amount;
  }

  /** Takes back up to `most` of the latest run, and returns that. It is 0 if there is none. */
  undo(most: bigint): bigint {
    const last = this.#runs.at(-1);
    if (last === undefined) return 0n;
    const part = between(0n, most, last.amount);
    this.book(last.plan, last.payer, last.grant, -part);
    const rest = last.amount - part;
    this.#runs = rest === 0n ? this.#runs.slice(0, -1) : this.#runs.with(-1, { ...last, amount: rest });
    return part;
  }
}

/** How to charge an amount to a billing period. */
export interface Booking {
  readonly plan: string;
  readonly allowance: bigint;
  /** The credits that have not expired at this time can pay. */
  readonly time: number;
  /** If set, whatever would take the period's `over` beyond this is included instead. */
  readonly mostOver?: bigint | undefined;
}

/**
 * Puts `amount` on the lines of `period`, which is one of the meters of `value` or a new one. It never fails: what nothing else pays
 * for is over. A negative amount undoes the latest charges, newest first.
 */
export function booked(
  value: Value,
  period: Meter,
  amount: bigint,
  { plan, allowance, time, mostOver }: Booking,
): { readonly period: Meter; readonly account: Account | undefined } {
  // Only a hold from an edited backup can bill a window without history, which can't store lines.
  if (period.history === undefined) return { period: charged(period, amount), account: value.account };
  const books = new Books(period, value.account);
  if (amount <= 0n) {
    let rest = -amount;
    for (let part = 1n; rest > 0n && part > 0n; rest -= part) part = books.undo(rest);
    if (rest > 0n || amount === 0n) books.book(plan, 'included', 0, -rest);
    return books;
  }
  let owed = amount - books.pay(plan, 'included', 0, amount, allowance - period.used);
  if (owed === 0n) return books;
  const spare = creditsLeft(value.account, time) - creditsSetAside(value, period);
  let credited = between(0n, owed, spare);
  owed -= credited;
  for (const grant of value.account?.grants ?? [])
    if (credited > 0n && time < grant.expires)
      credited -= books.pay(plan, 'credited', grant.tag, credited, unusedIn(grant));
  const most = mostOver === undefined ? owed : mostOver - paidBy('over', period.ledger);
  owed -= books.pay(plan, 'over', 0, owed, most);
  books.pay(plan, 'included', 0, owed, owed);
  return books;
}

/** `after` with its latest REFUNDABLE_RUNS runs, and all of those that the operation which turned `before` into it has charged. */
export function withinRefundableRuns(before: Value, after: Value): Value {
  const { account } = after;
  if (account === undefined || account.runs.length <= REFUNDABLE_RUNS || after.total <= before.total)
    return after;
  const { runs } = account;
  const first = runs.findIndex((run, at) => run !== before.account?.runs[at]);
  const from = Math.min(first, runs.length - REFUNDABLE_RUNS);
  return from <= 0 ? after : { ...after, account: { ...account, runs: runs.slice(from) } };
}

/** The meters and holds after a set or a delete. It frees the limits, but changes no line, and so doesn't free the overage. */
export function afterReset(value: Value): Pick<Value, 'meters' | 'holds'> {
  const meters = value.meters.flatMap((one) => {
    const { used, ledger } = one;
    if (ledger === undefined) return [];
    if (isClosed(one) || used <= 0n) return one;
    return withUsage(one, 0n, hasLines(one) ? ledger : { ...ledger, waived: ledger.waived + used });
  });
  return { meters, holds: heldOnlyIn(value.holds, meters) };
}

/** What replacing the total of `before` with `total` adds to the activity. Null if the counter has no history. */
export function resetOf(before: Value, total: bigint): Change | null {
  return keepsHistory(before) ? changeOf('reset', { previous: `${before.total}`, value: `${total}` }) : null;
}
