/** Calendar periods in a time zone, for limits such as 1,000 per month. */
import { Temporal } from 'temporal-polyfill';

export const CALENDAR_UNITS = ['hour', 'day', 'week', 'month', 'year'] as const;
export type CalendarUnit = (typeof CALENDAR_UNITS)[number];

export interface CalendarParts {
  readonly unit: CalendarUnit;
  /**
   * The day on which a period starts: 1 (Monday) to 7 for a week, and 1 to 31 for a month, where a shorter month uses
   * its last day. It is 1 for all other units.
   */
  readonly anchor: number;
  /** An IANA time zone, such as Europe/Berlin. */
  readonly zone: string;
}

/** Identifies a series of periods, such as `month/31/Europe/Berlin`. */
export type Calendar = string;

/** When the current period and the next one end, as Unix times in milliseconds. */
export type PeriodEnds = readonly [current: number, next: number];

const ZONE = /^[a-z][\w+-]*(\/[\w+-]+){0,2}$/i;
const HOUR_MS = 3_600_000;

/** The longest period of each unit in milliseconds, apart from daylight saving time. */
export const CALENDAR_MS: Readonly<Record<CalendarUnit, number>> = {
  hour: HOUR_MS,
  day: 24 * HOUR_MS,
  week: 7 * 24 * HOUR_MS,
  month: 31 * 24 * HOUR_MS,
  year: 366 * 24 * HOUR_MS,
};

/** Every write looks this up for every closed period, and the units happen to differ in their first letter. */
const UNIT_BY_INITIAL = Array.from({ length: 128 }, (_, code) =>
  CALENDAR_UNITS.find((unit) => unit.charCodeAt(0) === code),
);
const MS_BY_INITIAL = UNIT_BY_INITIAL.map((unit) => (unit === undefined ? 0 : CALENDAR_MS[unit]));

export function longestPeriodOf(calendar: Calendar): number {
  return MS_BY_INITIAL[calendar.charCodeAt(0)] ?? 0;
}

/** Like `partsOf(calendar).unit`, but quick. */
export function unitIn(calendar: Calendar): CalendarUnit {
  return UNIT_BY_INITIAL[calendar.charCodeAt(0)] as CalendarUnit;
}

/** The highest anchor of a unit. */
export function lastAnchorOf(unit: CalendarUnit): number {
  return unit === 'month' ? 31 : unit === 'week' ? 7 : 1;
}

/** Returns null if the zone is unknown or the anchor is out of range. The case of the zone doesn't matter. */
export function calendarOf({ unit, anchor, zone }: CalendarParts): Calendar | null {
  const isValid = CALENDAR_UNITS.includes(unit) && Number.isInteger(anchor) && ZONE.test(zone);
  if (!isValid || anchor < 1 || anchor > lastAnchorOf(unit)) return null;
  try {
    return `${unit}/${anchor}/${new Temporal.ZonedDateTime(0n, zone).timeZoneId}`;
  } catch {
    return null;
  }
}

export function partsOf(calendar: Calendar): CalendarParts {
  const [unit, anchor, ...zone] = calendar.split('/');
  return { unit: unit as CalendarUnit, anchor: Number(anchor), zone: zone.join('/') };
}

/**
 * By how many milliseconds two versions of the time zone data may disagree about the end of one period. It is at most half
 * a period, so two ends belong to the period with the same local start exactly if they are this close. That identifies a
 * stored period without knowing which data computed it.
 *
 * UTC never changes, and a new offset of whole hours doesn't move the end of an hour.
 */
export function leewayOf(calendar: Calendar): number {
  if (calendar.endsWith('/UTC') || calendar.startsWith('hour/')) return 0;
  return (calendar.startsWith('day/') ? 10 : 24) * HOUR_MS;
}

/** Whether two calendars have the same unit and anchor, so that they differ at most in their zones. */
export function isSameCycle(a: Calendar, b: Calendar): boolean {
  if (a.charCodeAt(0) !== b.charCodeAt(0)) return false;
  return a.startsWith(b.slice(0, b.indexOf('/', b.indexOf('/') + 1) + 1));
}

/**
 * For how many milliseconds after the end of a period the same boundary may still come in another zone, but less than half a
 * period. Offsets range from -12 to +14 hours. It is never less than `leewayOf`.
 */
export function zoneSpreadOf(calendar: Calendar): number {
  return Math.min(26 * HOUR_MS, longestPeriodOf(calendar) / 2 - 1);
}

/** Time zone arithmetic takes tens of microseconds, and its result is the same for a whole period. */
const cache = new Map<Calendar, { readonly from: number; readonly ends: PeriodEnds; start?: number }>();
const MAX_CACHED = 16_384;

/** The ends of the period that contains `now` and of the next one. Null if this process doesn't know the zone. */
export function periodEnds(calendar: Calendar, now: number): PeriodEnds | null {
  const cached = cache.get(calendar);
  if (cached !== undefined && cached.from <= now && now < cached.ends[0]) return cached.ends;
  const parts = partsOf(calendar);
  if (calendarOf(parts) === null) return null;
  const current = endAfter(parts, now);
  const ends = [current, endAfter(parts, current)] as const;
  if (cache.size >= MAX_CACHED) cache.clear();
  cache.set(calendar, { from: now, ends });
  return ends;
}

/** The start of the period that contains `now`. Null if this process doesn't know the zone. */
export function periodStart(calendar: Calendar, now: number): number | null {
  const cached = periodEnds(calendar, now) && cache.get(calendar);
  if (!cached) return null;
  if (cached.start === undefined) {
    const parts = partsOf(calendar);
    let start = now - 2 * longestPeriodOf(calendar);
    for (let end = start; end <= now; end = endAfter(parts, end)) start = end;
    cached.start = Math.max(0, start);
  }
  return cached.start;
}

function endAfter(parts: CalendarParts, now: number): number {
  const local = Temporal.Instant.fromEpochMilliseconds(now).toZonedDateTimeISO(parts.zone);
  if (parts.unit === 'hour') return nextFullHour(local);
  // Where daylight saving time ends just after midnight, the date goes back, so the next day may have started already.
  for (let periods = 0; ; periods += 1) {
    const start = firstDay(parts, local.toPlainDate(), periods).toZonedDateTime(parts.zone);
    if (start.epochMilliseconds > now) return start.epochMilliseconds;
  }
}

/** The first day of a period in the calendar day, week, month or year that is `periods` after the one of `today`. */
function firstDay({ unit, anchor }: CalendarParts, today: Temporal.PlainDate, periods: number) {
  if (unit === 'day') return today.add({ days: periods });
  if (unit === 'week') return today.add({ days: 7 * periods + anchor - today.dayOfWeek });
  if (unit === 'month') return today.with({ day: 1 }).add({ months: periods }).with({ day: anchor });
  return today.with({ month: 1, day: 1 }).add({ years: periods });
}

/** The next time at which the local clock shows a full hour. Some zones shift by half an hour. */
function nextFullHour(local: Temporal.ZonedDateTime): number {
  const next = ({ epochMilliseconds, offsetNanoseconds }: Temporal.ZonedDateTime, after: number) => {
    const offset = offsetNanoseconds / 1e6;
    return Math.ceil((epochMilliseconds + after + offset) / HOUR_MS) * HOUR_MS - offset;
  };
  const end = next(local, 1);
  const transition = local.getTimeZoneTransition('next');
  return transition === null || transition.epochMilliseconds >= end ? end : next(transition, 0);
}
