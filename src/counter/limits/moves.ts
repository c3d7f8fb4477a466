/**
 * A new anchor can move the end of the open period instead of starting another, as when a trial is extended
 * (docs/internals/state-machine.md, "Accounts"). Times are Unix times in milliseconds.
 */

import { type ByteReader, type ByteWriter, MalformedError } from '../../base/bytes.ts';
import { MAX_LIMITS, MAX_PLAN_NAME_BYTES, MAX_TIME_MS } from '../../base/limits.ts';
import { isAllowance } from '../accounts/account.ts';
import { EMPTY_LEDGER, withLine } from '../accounts/ledger.ts';
import { type Value, valueWith } from '../value.ts';
import type { Bounds } from './bounds.ts';
import {
  CALENDAR_MS,
  type Calendar,
  isSameCycle,
  partsOf,
  periodEnds,
  periodStart,
  unitIn,
} from './calendar.ts';
import {
  decodeLimit,
  encodeLimit,
  isClosed,
  type Limit,
  type Meter,
  openMeter,
  withStatus,
} from './meters.ts';

type CalendarLimit = Extract<Limit, { readonly type: 'calendar' }>;

/** A plan's limit for one unit, before and after its anchor changes. */
export interface PeriodMove {
  readonly before: CalendarLimit;
  readonly after: CalendarLimit;
  /** The start of the current period of `after`. The origin computes it, because that takes time zone data. */
  readonly start: number;
  /** If the plan changes too, and `after` is its allowance with an anchor in the future: its name. Otherwise it is empty. */
  readonly resumes: string;
}

export function movesBetween(old: Bounds, next: Bounds, now: number): PeriodMove[] {
  const calendarsOf = ({ limits }: Bounds) => limits.filter((one) => one.type === 'calendar');
  const billing = next.terms?.billing;
  return calendarsOf(next).flatMap((after) => {
    // A trial may have ended in no plan at all.
    const before =
      calendarsOf(old).find(({ calendar }) => unitIn(calendar) === unitIn(after.calendar)) ?? after;
    const mayResume = isAllowance(after, billing) && partsOf(after.calendar).anchor > now;
    const resumes = mayResume && billing.plan !== old.terms?.billing?.plan ? billing.plan : '';
    if (resumes === '' && isSameCycle(before.calendar, after.calendar)) return [];
    return { before, after, start: periodStart(after.calendar, now) ?? now, resumes };
  });
}

/** `value` must be current as of `now`. Returns `value` itself if no period moves. */
export function withMoves(value: Value, moves: readonly PeriodMove[], now: number): Value {
  let { meters } = value;
  for (const move of moves) {
    meters = moved(meters, openMeter(meters, move.before), move, now);
    if (move.resumes !== '') meters = resumed(meters, move, now);
  }
  if (meters === value.meters) return value;
  return valueWith(value.total, value.exists, value.ttl, meters, value.holds, value.account);
}

function moved(meters: readonly Meter[], period: Meter | undefined, move: PeriodMove, now: number) {
  if (period === undefined || openMeter(meters, move.after) !== undefined) return meters;
  const { after } = move;
  const ends = movedEnd(period, move, now);
  if (ends <= Math.max(now, period.from)) return meters;
  return meters.with(meters.indexOf(period), { ...period, id: after.calendar, ends });
}

/** It is 0 if the limit starts a cycle of its own. */
function movedEnd(period: Meter, { after: { calendar, ends }, start }: PeriodMove, now: number): number {
  const { anchor, isInstant } = partsOf(calendar);
  // A later anchor has boundaries before it, which must not bring the renewal forward.
  if (isInstant && anchor > now)
    return Math.min(anchor, periodEnds(calendar, period.ends - 1)?.[0] ?? anchor);
  // A day stands for its next occurrence, unless it is today, as for a customer who has just subscribed.
  if (!isInstant && now - start >= CALENDAR_MS.day) return ends[0];
  // This undoes a move.
  return start === period.from ? ends[0] : 0;
}

/** Whether the period has ended at its anchor, as a trial does, and the next one in its calendar hasn't ended yet. */
function hasLapsed(period: Meter, now: number): boolean {
  if (period.history?.status !== 'ended') return false;
  return partsOf(period.id as Calendar).anchor === period.ends && now < nextEnd(period);
}

function nextEnd({ id, ends }: Meter): number {
  return periodEnds(id as Calendar, ends)?.[0] ?? ends;
}

/**
 * A closed period must not change, so the one after it continues the plan's allowance. The earlier usage is on none of its
 * lines, and so isn't reported again. The plan's line, even if empty, shows that this has been done.
 */
function resumed(meters: readonly Meter[], move: PeriodMove, now: number): readonly Meter[] {
  const { after, resumes: plan } = move;
  const hasLine = ({ ledger }: Meter) => ledger?.lines.some((line) => line.plan === plan) === true;
  const lapsed = meters
    .filter((one) => hasLapsed(one, now) && unitIn(one.id as Calendar) === unitIn(after.calendar))
    .sort((a, b) => a.ends - b.ends)
    .at(-1);
  if (lapsed === undefined || lapsed.used <= 0n || !hasLine(lapsed)) return meters;
  const open = openMeter(meters, after) ?? meters.find((one) => one.id === lapsed.id && !isClosed(one));
  const times = { from: lapsed.ends, ends: nextEnd(lapsed) };
  const next = open ?? { ...withStatus(lapsed, 'open'), ...times, used: 0n, tag: 0, ledger: EMPTY_LEDGER };
  if (next.ledger === undefined || hasLine(next)) return meters;
  const lines = withLine(next.ledger.lines, plan, 'included', 0n);
  const ledger = { ...next.ledger, allowance: after.max, waived: 0n, lines };
  const period = { ...next, used: next.used + lapsed.used, ledger };
  return moved([...meters.filter((one) => one !== open), period], period, move, now);
}

/** `summary` with the periods of `value` that resuming a plan depends on, and all of their lines. */
export function withResumable(summary: Value, value: Value, now: number): Value {
  const isNeeded = (one: Meter) => !isClosed(one) || hasLapsed(one, now);
  const others = summary.meters.filter((one) => !isNeeded(one));
  return { ...summary, meters: [...others, ...value.meters.filter(isNeeded)] };
}

export function encodeMoves(to: ByteWriter, moves: readonly PeriodMove[]): void {
  to.natural(moves.length);
  for (const { before, after, start, resumes } of moves) {
    for (const limit of [before, after]) encodeLimit(to, limit);
    to.natural(start);
    to.text(resumes);
  }
}

export function decodeMoves(from: ByteReader): PeriodMove[] {
  const planned = (): CalendarLimit => {
    const limit = decodeLimit(from);
    if (limit.type !== 'calendar') throw new MalformedError('limit of a move', 'a calendar', limit.type);
    return { ...limit, isPlanned: true };
  };
  const length = from.choice(MAX_LIMITS + 1, 'moves');
  return Array.from({ length }, () => ({
    before: planned(),
    after: planned(),
    start: from.choice(MAX_TIME_MS, 'start of a period'),
    resumes: from.text('plan', MAX_PLAN_NAME_BYTES),
  }));
}
