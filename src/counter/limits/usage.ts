/** A counter's usage by calendar period (docs/internals/protocol.md, "Closed periods"). Times are Unix times in milliseconds. */

import { FINAL_AFTER_MS, MAX_CLOSED_PERIODS } from '../../limits.ts';
import { heldIn, heldOnlyIn, holdsAt } from '../holds/hold-groups.ts';
import type { ClosedTime } from '../register/closed-time.ts';
import { type Value, valueWith, visibleValue } from '../value.ts';
import { type Calendar, longestPeriodOf, periodStart } from './calendar.ts';
import { isClosed, isClosedPeriod, type Meter } from './meters.ts';

export interface UsagePeriod {
  readonly calendar: Calendar;
  readonly start: number;
  readonly end: number;
  readonly used: bigint;
  /** What live holds have reserved in it. */
  readonly held: bigint;
  readonly isOpen: boolean;
  /** Whether `used` can no longer change. */
  readonly isFinal: boolean;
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
    const { id, from, ends, used, tag, history } = meter;
    if (typeof id !== 'string') continue;
    periods.push({
      calendar: id,
      start: history === undefined ? (periodStart(id, now) ?? from) : from,
      end: ends,
      used,
      held: heldIn(holds, tag),
      isOpen: !isClosed(meter),
      isFinal: ends <= settledAt && heldIn(unsettled, tag) === 0n,
    });
  }
  return periods.sort((a, b) => a.end - b.end);
}

/**
 * Adds up the parts of periods that were closed early, latest first, as far as MAX_CLOSED_PERIODS requires. A part with
 * live holds stays, because their commits refer to its tag. Returns `value` itself if nothing is merged.
 */
export function withMergedPeriods(value: Value): Value {
  const excess = value.meters.filter(isClosedPeriod).length - MAX_CLOSED_PERIODS;
  if (excess <= 0) return value;
  const meters = [...value.meters];
  for (let at = meters.length - 1; at >= 0 && value.meters.length - meters.length < excess; at -= 1) {
    const part = meters[at] as Meter;
    if (!isClosedPeriod(part) || heldIn(value.holds, part.tag) > 0n) continue;
    const into = meters.findLastIndex((other, index) => index !== at && isSamePeriod(part, other));
    const other = meters[into];
    if (other === undefined) continue;
    meters[into] = { ...other, used: other.used + part.used };
    meters.splice(at, 1);
  }
  if (meters.length === value.meters.length) return value;
  return valueWith(value.total, value.exists, value.ttl, meters, heldOnlyIn(value.holds, meters));
}

function isSamePeriod(a: Meter, b: Meter): boolean {
  const hasSameHistory = a.history?.periods === b.history?.periods && a.history?.status === b.history?.status;
  return a.id === b.id && a.from === b.from && a.ends === b.ends && hasSameHistory;
}

/** Drops the oldest periods of the shortest unit beyond MAX_CLOSED_PERIODS. Returns `value` itself if there are none. */
export function withinMaxPeriods(value: Value): Value {
  const closed = value.meters.filter(isClosedPeriod);
  if (closed.length <= MAX_CLOSED_PERIODS) return value;
  const unit = ({ id }: Meter) => longestPeriodOf(id as Calendar);
  const dropped = new Set(
    closed.sort((a, b) => unit(a) - unit(b) || a.ends - b.ends).slice(0, -MAX_CLOSED_PERIODS),
  );
  const meters = value.meters.filter((meter) => !dropped.has(meter));
  return valueWith(value.total, value.exists, value.ttl, meters, heldOnlyIn(value.holds, meters));
}
