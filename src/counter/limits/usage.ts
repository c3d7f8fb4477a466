/** A counter's usage by calendar period (docs/internals/protocol.md, "Closed periods"). Times are Unix times in milliseconds. */

import { FINAL_AFTER_MS, MAX_CLOSED_PERIODS, MAX_METERS, MAX_STORED_METERS } from '../../limits.ts';
import { billedAlongside, hasLines } from '../accounts/account.ts';
import { type Split, totalOf } from '../accounts/ledger.ts';
import { heldIn, heldOnlyIn, holdsAt } from '../holds/hold-groups.ts';
import type { ClosedTime } from '../register/closed-time.ts';
import { type Value, valueWith, visibleValue } from '../value.ts';
import type { Admitted } from './bounds.ts';
import { type Calendar, longestPeriodOf, periodStart } from './calendar.ts';
import { isClosed, isClosedPeriod, type Meter } from './meters.ts';

/** One line of a period, or the total of a period without lines, which counts as included. */
export interface UsagePeriod extends Split {
  /** Null if the period isn't of the billing unit. Undefined if the stored value doesn't say, because it has no ledger. */
  readonly plan: string | null | undefined;
  readonly calendar: Calendar;
  readonly start: number;
  readonly end: number;
  readonly used: bigint;
  /** What live holds have reserved in the period. Only its last line has it. */
  readonly held: bigint;
  readonly isOpen: boolean;
  /** Whether its amounts can no longer change. */
  readonly isFinal: boolean;
  /** False if the period has no history, and will be gone once it ends. */
  readonly isRetained: boolean;
}

/**
 * The open and the closed periods, by their ends. Pass the value as it is stored, and a time from before it was read.
 *
 * @param finalized The time that was closed and finalized before the value was read. The default shows what finalizing would yield.
 */
export function usageOf(
  stored: Value & { readonly era?: number },
  now: number,
  finalized: ClosedTime = { era: Infinity, time: now },
): UsagePeriod[] {
  const { meters, holds } = visibleValue(stored, now);
  const settledAt = (stored.era ?? 0) > finalized.era ? 0 : Math.min(finalized.time, now - FINAL_AFTER_MS);
  const unsettled = holdsAt(stored.holds, settledAt);
  const periods: UsagePeriod[] = [];
  for (const meter of meters) {
    const { id, from, ends, used, tag, history, ledger } = meter;
    if (typeof id !== 'string') continue;
    const plan = ledger !== undefined || billedAlongside(meter, meters).length > 0 ? null : undefined;
    const total = { plan, included: used + (ledger?.waived ?? 0n), credited: 0n, over: 0n };
    const lines = ledger?.lines.length ? ledger.lines : [total];
    for (const line of lines)
      periods.push({
        plan: line.plan,
        calendar: id,
        start: history === undefined ? (periodStart(id, now) ?? from) : from,
        end: ends,
        included: line.included,
        credited: line.credited,
        over: line.over,
        used: totalOf(line),
        held: line === lines.at(-1) ? heldIn(holds, tag) : 0n,
        isOpen: !isClosed(meter),
        isFinal: ends <= settledAt && heldIn(unsettled, tag) === 0n,
        isRetained: history !== undefined,
      });
  }
  return periods.sort((a, b) => a.end - b.end);
}

/**
 * Adds up the parts of periods without a ledger that were closed early, latest first, as far as MAX_CLOSED_PERIODS requires. A part with
 * live holds stays, because their commits refer to its tag. Returns `value` itself if nothing is merged.
 */
export function withMergedPeriods(value: Value): Value {
  const excess = value.meters.filter(isClosedPeriod).length - MAX_CLOSED_PERIODS;
  if (excess <= 0) return value;
  const meters = [...value.meters];
  for (let at = meters.length - 1; at >= 0 && value.meters.length - meters.length < excess; at -= 1) {
    const part = meters[at] as Meter;
    if (!isClosedPeriod(part) || part.ledger !== undefined || isHeld(value, part)) continue;
    const into = meters.findLastIndex((other, index) => index !== at && isSamePeriod(part, other));
    const other = meters[into];
    if (other === undefined) continue;
    meters[into] = { ...other, used: other.used + part.used };
    meters.splice(at, 1);
  }
  if (meters.length === value.meters.length) return value;
  return valueWith(
    value.total,
    value.exists,
    value.ttl,
    meters,
    heldOnlyIn(value.holds, meters),
    value.credits,
  );
}

function isSamePeriod(a: Meter, b: Meter): boolean {
  const hasSameHistory = a.history?.periods === b.history?.periods && a.history?.status === b.history?.status;
  return a.id === b.id && a.from === b.from && a.ends === b.ends && hasSameHistory && a.ledger === b.ledger;
}

function isHeld({ holds }: Pick<Value, 'holds'>, { tag }: Meter): boolean {
  return heldIn(holds, tag) > 0n;
}

/** The closed periods that are exempt from MAX_CLOSED_PERIODS only for their live holds. */
function heldPeriods(value: Pick<Value, 'meters' | 'holds'>): Meter[] {
  if (value.meters.length < MAX_CLOSED_PERIODS) return [];
  return value.meters.filter((one) => isClosedPeriod(one) && !hasLines(one) && isHeld(value, one));
}

/**
 * Whether a hold must not use the admitted meters, which could become further `heldPeriods`. It takes many resets within the TTL of
 * a hold. Admission itself may have closed some of the others.
 */
export function holdsTooManyPeriods(value: Value, amount: bigint, { meters, others }: Admitted): boolean {
  const isFull = heldPeriods({ meters: others, holds: value.holds }).length >= MAX_CLOSED_PERIODS;
  return isFull && amount > 0n && meters.some(({ history }) => history !== undefined);
}

/** The periods that are open when the last hold is admitted may close too. */
const MAX_HELD_PERIODS = MAX_CLOSED_PERIODS + MAX_METERS;
/** Leaves room for the periods without lines, and for the meters that one batch can add. */
const MAX_BILLED_PERIODS = MAX_STORED_METERS - 4 * MAX_CLOSED_PERIODS;

/**
 * Beyond MAX_CLOSED_PERIODS, drops the oldest periods of the shortest unit, but none with lines or live holds. Returns `value` itself
 * if it drops nothing.
 */
export function withinMaxPeriods(value: Value): Value {
  const closed = value.meters.filter(isClosedPeriod);
  if (closed.length <= MAX_CLOSED_PERIODS) return value;
  const held = new Set(heldPeriods(value));
  const unit = ({ id }: Meter) => longestPeriodOf(id as Calendar);
  closed.sort((a, b) => unit(a) - unit(b) || a.ends - b.ends);
  const excess = Math.max(0, closed.length - held.size - MAX_CLOSED_PERIODS);
  const dropped = new Set([
    ...closed.filter((one) => !hasLines(one) && !held.has(one)).slice(0, excess),
    // Only an edited backup, or clocks that are set back again and again, can get this far.
    ...closed.filter((one) => held.has(one)).slice(0, -MAX_HELD_PERIODS),
    ...closed.filter(hasLines).slice(0, -MAX_BILLED_PERIODS),
  ]);
  if (dropped.size === 0) return value;
  const meters = value.meters.filter((meter) => !dropped.has(meter));
  return valueWith(
    value.total,
    value.exists,
    value.ttl,
    meters,
    heldOnlyIn(value.holds, meters),
    value.credits,
  );
}
