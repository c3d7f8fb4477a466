/**
 * The rules of a counter under a policy with history: what fits, who pays, and what a reset leaves (docs/internals/protocol.md,
 * "Accounts"). Times are Unix times in milliseconds.
 */

import { MAX_LINES } from '../../limits.ts';
import { held, heldIn, heldOnlyIn } from '../holds/hold-groups.ts';
import { type Calendar, unitIn } from '../limits/calendar.ts';
import {
  charged,
  closedEarly,
  type History,
  isClosed,
  type Limit,
  type Meter,
  withHistory,
} from '../limits/meters.ts';
import { type Value, valueWith } from '../value.ts';
import { type Credits, creditsLeft, spent } from './credits.ts';
import {
  between,
  EMPTY_LEDGER,
  type Ledger,
  type Split,
  splitOf,
  totalOf,
  withLine,
  withOverage,
} from './ledger.ts';
import type { Billing } from './terms.ts';

export function isAllowance(limit: Limit, billing: Billing | null | undefined): billing is Billing {
  return !!billing && limit.type === 'calendar' && unitIn(limit.calendar) === billing.unit;
}

export function isOfUnit({ id }: Meter, { unit }: Billing): boolean {
  return typeof id === 'string' && unitIn(id) === unit;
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

function atLeastZero(amount: bigint): bigint {
  return amount > 0n ? amount : 0n;
}

/**
 * The amount that still fits in the open billing period. A hold reserves only a total, so one in any other period may end up
 * using credits.
 */
export function roomInAccount(
  { holds, credits }: Value,
  { used, tag, ledger = EMPTY_LEDGER }: Meter,
  allowance: bigint,
  { overage }: Billing,
  now: number,
): bigint {
  const here = heldIn(holds, tag);
  const room = atLeastZero(allowance - used) + atLeastZero(overage - ledger.over) - here;
  if (credits === undefined) return room;
  return room + atLeastZero(creditsLeft(credits, now) - atLeastZero(held(holds, 'up') - here));
}

/**
 * `period` with a ledger. If it is of the billing unit, whatever it has counted so far becomes a line of this plan, less all that
 * the lines of `meters` may already have.
 *
 * @param from When it started counting.
 */
export function withLedger(
  period: Meter,
  billing: Billing,
  meters: readonly Meter[],
  from = period.from,
): Meter {
  if (period.ledger !== undefined || period.history === undefined) return period;
  if (!isOfUnit(period, billing)) return { ...period, ledger: EMPTY_LEDGER };
  const others = billedAlongside({ ...period, from }, meters).flatMap(({ ledger }) => ledger?.lines ?? []);
  const included = others.reduce((left, line) => left - atLeastZero(totalOf(line)), period.used);
  // A closed period's row may already be final, without a plan.
  if (others.length > 0 && (included <= 0n || isClosed(period))) return { ...period, ledger: EMPTY_LEDGER };
  const lines = [{ plan: billing.plan, included, credited: 0n, over: 0n }];
  return { ...period, ledger: { ...EMPTY_LEDGER, lines } };
}

function lacksLedger(one: Meter): boolean {
  return one.ledger === undefined && one.type === 'calendar' && one.from !== one.ends;
}

/**
 * The periods of other units whose lines may already have the usage of a period without a ledger. After `history` is turned off,
 * writes still go to the lines of the open period.
 */
export function billedAlongside({ id, from, ends }: Meter, meters: readonly Meter[]): Meter[] {
  const unit = unitIn(id as Calendar);
  return meters.filter(
    (one) => hasLines(one) && unitIn(one.id as Calendar) !== unit && one.from < ends && from < one.ends,
  );
}

function hasShorterHistory({ ledger, history }: Meter, billing: Billing): boolean {
  return ledger !== undefined && (history as History).periods < billing.history;
}

/**
 * Gives a ledger to every period that has none, because it is imported or from before `history` was turned on, and extends
 * those with a shorter `history`. `billing` and `limits` are those of the plan that was in effect until now. Returns `value` itself
 * if nothing changes.
 */
export function labeled(value: Value, billing: Billing, limits: readonly Limit[]): Value {
  if (!value.meters.some((one) => lacksLedger(one) || hasShorterHistory(one, billing))) return value;
  const meters = value.meters.map((one) => {
    const period = lacksLedger(one) ? withFirstLedger(one, value.meters, billing, limits) : one;
    if (!hasShorterHistory(period, billing)) return period;
    return { ...period, history: { ...(period.history as History), periods: billing.history } };
  });
  return valueWith(value.total, value.exists, value.ttl, meters, value.holds, value.credits);
}

function withFirstLedger(
  one: Meter,
  meters: readonly Meter[],
  billing: Billing,
  limits: readonly Limit[],
): Meter {
  const limit = limits.find((limit) => limit.type === 'calendar' && limit.calendar === one.id);
  const opened = limit
    ? withHistory(one, limit)
    : { ...one, history: { periods: billing.history, status: 'open' as const } };
  const { isPlanned: _, ...period } = one.history === undefined ? opened : one;
  return withLedger(period, billing, meters, one.from);
}

/**
 * The credits that a charge to `period` must leave, because holds in other periods would exceed their overage without them.
 * Admission has set aside all that those holds reserve.
 */
export function creditsSetAside({ meters, holds, credits }: Value, period: Meter): bigint {
  if (credits === undefined || holds === null) return 0n;
  let needed = 0n;
  for (const { used, tag, ledger } of meters) {
    if (ledger?.overage === undefined || tag === period.tag) continue;
    const room = atLeastZero(ledger.allowance - used) + atLeastZero(ledger.overage - ledger.over);
    needed += atLeastZero(heldIn(holds, tag) - room);
  }
  return between(0n, needed, held(holds, 'up') - heldIn(holds, period.tag));
}

/** The plan's overage if it is above the one in the ledger. An addition under it may leave the period's holds nothing else. */
export function raisedOverage({ ledger }: Meter, { overage }: Billing): bigint | undefined {
  return ledger?.overage !== undefined && overage > ledger.overage ? overage : undefined;
}

/** For a period that is no longer of the billing unit. Its new holds are billed elsewhere, so it must not set credits aside for them too. */
export function withoutOverage(period: Meter): Meter {
  if (period.ledger?.overage === undefined) return period;
  const { overage: _, ...ledger } = period.ledger;
  return withUsage(period, period.used, ledger);
}

/** How to charge an amount to a billing period. */
export interface Booking {
  readonly plan: string;
  readonly allowance: bigint;
  /** Whether the period admits the amount just now, and not earlier as a hold. */
  readonly isAdmission: boolean;
  /** The credits that have not expired at this time can pay. */
  readonly time: number;
  /** What the period's holds may rely on from now on, if that changes. */
  readonly overage?: bigint | undefined;
}

/**
 * Adds `amount`, which may be negative or 0, to a line of `period`. It never fails: what nothing else pays for is over.
 *
 * @param setAside See `creditsSetAside`.
 */
export function booked(
  period: Meter,
  credits: Credits,
  amount: bigint,
  { plan, allowance, isAdmission, time, overage }: Booking,
  setAside = 0n,
): { readonly period: Meter; readonly credits: Credits } {
  const before = period.ledger ?? EMPTY_LEDGER;
  const split = splitOf(amount, period.used, before.over, allowance, creditsLeft(credits, time) - setAside);
  const ledger: Ledger = {
    credited: before.credited + split.credited,
    over: before.over + split.over,
    allowance: isAdmission && amount >= 0n ? allowance : before.allowance,
    waived: before.waived,
    lines: withLine(before.lines, plan, invoiced(period, amount, split)),
  };
  return {
    period: withUsage(period, period.used + split.included, withOverage(ledger, overage ?? before.overage)),
    credits: spent(credits, split.credited, time),
  };
}

/**
 * What a line gets of `amount`, given its `split` for admission. They differ only after a reset, which must not decide what a refund
 * is worth. Admission can't follow the lines too, because an origin recomputes it from a summary, which has none.
 */
function invoiced(period: Meter, amount: bigint, split: Split): Split {
  const freed = -(period.ledger?.over ?? 0n);
  if (amount >= 0n && freed <= 0n) return split;
  const { included, over } = refundable(period);
  if (amount < 0n) return splitOf(amount, included, over, 0n, 0n);
  // Admission's `over` is also negative for a refund that lowered the lines' `included`. Using that again must stay free.
  const restored = over > 0n ? 0n : atLeastZero(between(0n, split.over, freed) + over);
  return { included: split.included + restored, credited: split.credited, over: split.over - restored };
}

/** The sums of the lines, or the totals for admission if they are higher, as in a period that got its lines late. */
function refundable({ used, ledger = EMPTY_LEDGER }: Meter): Omit<Split, 'credited'> {
  let [included, over] = [0n, 0n];
  for (const line of ledger.lines) {
    included += line.included;
    over += line.over;
  }
  return { included: included > used ? included : used, over: over > ledger.over ? over : ledger.over };
}

/** Spelled out, because a spread is several times slower. */
function withUsage(period: Meter, used: bigint, ledger: Ledger): Meter {
  const { type, id, from, ends, count, overflow, tag, history } = period as Required<Meter>;
  return { type, id, from, ends, used, count, overflow, tag, history, ledger };
}

/** Adds `included` to the line of `plan`, but not to the totals for admission. */
export function withIncluded(period: Meter, plan: string, included: bigint): Meter {
  if (included === 0n) return period;
  const { used, ledger = EMPTY_LEDGER } = period;
  const lines = withLine(ledger.lines, plan, { included, credited: 0n, over: 0n });
  return withUsage(period, used, { ...ledger, lines });
}

/** Like `charged`, for a write that names no plan, as at a node without the policy file. It goes to the period's last line. */
export function chargedWithoutPlan(one: Meter, amount: bigint): Meter {
  const after = charged(one, amount);
  const last = one.ledger?.lines.at(-1);
  if (one.ledger === undefined || last === undefined || after === one) return after;
  const included = amount < 0n ? -between(0n, -amount, refundable(one).included) : amount;
  const lines = withLine(one.ledger.lines, last.plan, { included, credited: 0n, over: amount - included });
  return withUsage(one, after.used, { ...one.ledger, lines });
}

/** The meters and holds after a set or a delete. It frees the limits, but changes no line, and leaves a ledger's period open. */
export function afterReset(value: Value): Pick<Value, 'meters' | 'holds'> {
  const meters = value.meters.flatMap((one) => {
    const { used, ledger } = one;
    if (ledger === undefined) return closedEarly([one]);
    if (isClosed(one)) return one;
    const over = ledger.over > 0n ? 0n : ledger.over;
    const waived = hasLines(one) ? ledger.waived : ledger.waived + used;
    return withUsage(one, 0n, { ...ledger, credited: 0n, over, waived });
  });
  return { meters, holds: heldOnlyIn(value.holds, meters) };
}
