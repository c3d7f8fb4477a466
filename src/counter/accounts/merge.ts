/**
 * Joins what a customer had before an erase with what they have done since (docs/internals/state-machine.md, "Bringing back a customer").
 * Times are Unix times in milliseconds.
 */

import { MAX_METERS, MAX_STORED_GRANTS, REFUNDABLE_RUNS } from '../../base/limits.ts';
import { heldOnlyIn } from '../holds/hold-groups.ts';
import type { Bounds } from '../limits/bounds.ts';
import { type Calendar, unitIn } from '../limits/calendar.ts';
import { charged, isClosed, type Limit, type Meter, meterFor, openMeter } from '../limits/meters.ts';
import { type Value, valueWith } from '../value.ts';
import { admittedTo, booked, hasLines, isAllowance } from './account.ts';
import { type Account, accountOf, EMPTY_ACCOUNT } from './credits.ts';
import { atLeastZero, between, type Ledger, PAYERS, withLine } from './ledger.ts';

/** How to charge the newer usage again, now that the customer's plan and credits are back. */
export interface Recharge {
  /** The plan that the customer has been on since the erase, or null if it has no lines. */
  readonly interim: string | null;
  /** The bounds of the plan that they are on after the merge. */
  readonly plan: Bounds;
}

/**
 * Both values must be as of `now`. Only the newer one keeps its holds, because the erase has ended the others. Null if the result would
 * have too many grants, or one of them twice.
 */
export function mergedValue(
  older: Value,
  newer: Value,
  recharge: Recharge | null,
  now: number,
): Value | null {
  const { value: rest, owed } = withoutInterimUsage(newer, recharge);
  const account = mergedAccount(older.account, rest.account);
  if (account === null) return null;
  let meters = mergedMeters(older.meters, rest.meters);
  for (const limit of recharge?.plan.limits ?? [])
    meters = withUsageOfOtherCycle(meters, rest.meters, limit, now);
  const ttl = newer.exists || newer.ttl !== null ? newer.ttl : older.ttl;
  const holds = heldOnlyIn(newer.holds, meters);
  const value = valueWith(
    older.total + newer.total,
    older.exists || newer.exists,
    ttl,
    meters,
    holds,
    account,
  );
  const paid = owed > 0n && recharge !== null ? withCharge(value, owed, recharge.plan, now) : value;
  // The plan has no period that could take the usage, so it stays where it was.
  return paid ?? mergedValue(older, newer, null, now);
}

/**
 * Takes the open period's usage off the interim plan's line, because that plan started with a fresh allowance and no credits. What
 * newer credits have paid for stays, and so does what a reset has waived.
 */
function withoutInterimUsage(value: Value, recharge: Recharge | null): { value: Value; owed: bigint } {
  const { interim, plan } = recharge ?? {};
  const isInterim = (one: { readonly plan: string }) => one.plan === interim;
  // A write moves its meters to the end.
  const period = value.meters.findLast((one) => !isClosed(one) && one.ledger?.lines.some(isInterim));
  const line = period?.ledger?.lines.find(isInterim);
  if (!plan?.terms?.billing || period?.ledger === undefined || line === undefined) return { value, owed: 0n };
  const [included, over] = [between(0n, line.included, period.used), atLeastZero(line.over)];
  const lines = withLine(
    withLine(period.ledger.lines, line.plan, 'included', -included),
    line.plan,
    'over',
    -over,
  )
    // A hold may still need its line.
    .filter((one) => period.tag !== 0 || !isInterim(one) || PAYERS.some((payer) => one[payer] !== 0n));
  const rest = { ...period, used: period.used - included, ledger: { ...period.ledger, lines } };
  const isEmpty = lines.length === 0 && rest.used === 0n;
  const meters = value.meters.flatMap((one) => (one !== period ? one : isEmpty ? [] : rest));
  const { grants, runs, forgottenUntil } = value.account ?? EMPTY_ACCOUNT;
  const kept = runs.filter((one) => !isInterim(one) || one.payer === 'credited');
  return {
    value: { ...value, meters, account: accountOf(grants, kept, forgottenUntil) },
    owed: included + over,
  };
}

/** Charges `amount` to the plan's open period, like a forced write. Null if it has none. */
function withCharge(value: Value, amount: bigint, { limits, terms }: Bounds, now: number): Value | null {
  const billing = terms?.billing;
  const limit = limits.find((one) => isAllowance(one, billing));
  const target = limit && meterFor(value.meters, limit, now);
  if (!billing || !target) return null;
  const booking = { plan: billing.plan, allowance: limit.max, time: now };
  const { period, account } = booked(value, admittedTo(target, limit.max, billing, false), amount, booking);
  const previous = openMeter(value.meters, limit);
  const meters = [...value.meters.filter((one) => one !== previous), period];
  return valueWith(value.total, value.exists, value.ttl, meters, value.holds, account);
}

/** Without its subscription, the customer may have had another zone or anchor. A window without history moves to the plan's cycle. */
function withUsageOfOtherCycle(meters: Meter[], newer: readonly Meter[], limit: Limit, now: number): Meter[] {
  if (limit.type !== 'calendar' || openMeter(newer, limit)?.id === limit.calendar) return meters;
  const isOther = (one: Meter) =>
    one.type === 'calendar' && unitIn(one.id as Calendar) === unitIn(limit.calendar);
  // One that is still in `meters` wasn't added to an older one.
  const source = newer.findLast(
    (one) => isOther(one) && !isClosed(one) && !one.history && meters.includes(one),
  );
  const others = meters.filter((one) => one !== source);
  const target = source && meterFor(others, limit, now);
  if (!source || !target || hasLines(target)) return meters;
  const previous = openMeter(others, limit);
  const moved = { ...charged(target, source.used), tag: source.tag || target.tag };
  return [...others.filter((one) => one !== previous), moved];
}

function mergedAccount(older = EMPTY_ACCOUNT, newer = EMPTY_ACCOUNT): Account | undefined | null {
  const grants = [...older.grants, ...newer.grants].sort((a, b) => a.expires - b.expires);
  if (grants.length > MAX_STORED_GRANTS || new Set(grants.map(({ tag }) => tag)).size < grants.length)
    return null;
  const runs = [...older.runs, ...newer.runs].slice(-Math.max(REFUNDABLE_RUNS, older.runs.length));
  return accountOf(grants, runs, Math.max(older.forgottenUntil, newer.forgottenUntil));
}

function mergedMeters(older: readonly Meter[], newer: readonly Meter[]): Meter[] {
  const unmatched = new Set(older);
  const joined = newer.map((one) => {
    const match = unmatched.values().find((other) => isSameWindow(one, other));
    if (match === undefined) return one;
    unmatched.delete(match);
    return summed(match, one);
  });
  const all = [...unmatched, ...joined];
  const excess = all.filter(({ history }) => history === undefined).slice(0, -MAX_METERS);
  return all.filter((one) => !excess.includes(one));
}

function isSameWindow(a: Meter, b: Meter): boolean {
  if (a.type !== b.type || a.id !== b.id || isClosed(a) !== isClosed(b)) return false;
  return !isClosed(a) || (a.ends === b.ends && a.history?.status === b.history?.status);
}

/** The older window has the right times, unless only the newer one has history. A bucket has refilled since the backup. */
function summed(older: Meter, newer: Meter): Meter {
  if (newer.type === 'bucket') return newer;
  const base = older.history === undefined && newer.history !== undefined ? newer : older;
  const ledger = older.ledger && newer.ledger && summedLedgers(older.ledger, newer.ledger);
  return { ...base, used: older.used + newer.used, tag: newer.tag || older.tag, ...(ledger && { ledger }) };
}

function summedLedgers(older: Ledger, newer: Ledger): Ledger {
  let { lines } = older;
  for (const line of newer.lines)
    for (const payer of PAYERS) lines = withLine(lines, line.plan, payer, line[payer]);
  const { allowance } = newer.lines.length > 0 ? newer : older;
  return {
    allowance,
    overage: newer.overage,
    waived: lines.length > 0 ? 0n : older.waived + newer.waived,
    lines,
  };
}
