/**
 * A new anchor can move the end of the open period instead of starting another, as when a trial is extended
 * (docs/internals/state-machine.md, "Accounts"). Times are Unix times in milliseconds.
 */

import { type ByteReader, type ByteWriter, MalformedError } from '../../base/bytes.ts';
import { MAX_LIMITS } from '../../base/limits.ts';
import { type Value, valueWith } from '../value.ts';
import type { Bounds } from './bounds.ts';
import { isSameCycle, partsOf, periodEnds, unitIn } from './calendar.ts';
import { decodeLimit, encodeLimit, type Limit, type Meter, openMeter } from './meters.ts';

type CalendarLimit = Extract<Limit, { readonly type: 'calendar' }>;

/** A plan's limit for one unit, before and after its anchor changes. */
export interface PeriodMove {
  readonly before: CalendarLimit;
  readonly after: CalendarLimit;
}

export function movesBetween(old: Bounds, next: Bounds): PeriodMove[] {
  const calendarsOf = ({ limits }: Bounds) => limits.filter((one) => one.type === 'calendar');
  return calendarsOf(next).flatMap((after) => {
    const before = calendarsOf(old).find(({ calendar }) => unitIn(calendar) === unitIn(after.calendar));
    return before === undefined || isSameCycle(before.calendar, after.calendar) ? [] : { before, after };
  });
}

/** `value` must be current as of `now`. Returns `value` itself if no period moves. */
export function withMoves(value: Value, moves: readonly PeriodMove[], now: number): Value {
  let { meters } = value;
  for (const { before, after } of moves) {
    const period = openMeter(meters, before);
    if (period === undefined || openMeter(meters, after) !== undefined) continue;
    const ends = movedEnd(period, after, now);
    if (ends > Math.max(now, period.from))
      meters = meters.with(meters.indexOf(period), { ...period, id: after.calendar, ends });
  }
  if (meters === value.meters) return value;
  return valueWith(value.total, value.exists, value.ttl, meters, value.holds, value.account);
}

/** It is 0 if the limit starts a cycle of its own. */
function movedEnd(period: Meter, { calendar, start, ends }: CalendarLimit, now: number): number {
  const { anchor, isInstant } = partsOf(calendar);
  // A later anchor has boundaries before it, which must not bring the renewal forward.
  if (isInstant && anchor > now)
    return Math.min(anchor, periodEnds(calendar, period.ends - 1)?.[0] ?? anchor);
  // This undoes a move.
  return start === period.from ? ends[0] : 0;
}

export function encodeMoves(to: ByteWriter, moves: readonly PeriodMove[]): void {
  to.natural(moves.length);
  for (const { before, after } of moves) for (const limit of [before, after]) encodeLimit(to, limit);
}

export function decodeMoves(from: ByteReader): PeriodMove[] {
  const planned = (): CalendarLimit => {
    const limit = decodeLimit(from);
    if (limit.type !== 'calendar') throw new MalformedError('limit of a move', 'a calendar', limit.type);
    return { ...limit, isPlanned: true };
  };
  const length = from.choice(MAX_LIMITS + 1, 'moves');
  return Array.from({ length }, () => ({ before: planned(), after: planned() }));
}
