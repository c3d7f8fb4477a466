/** Calendar periods in a time zone, for limits such as 1,000 per month. */

export const CALENDAR_UNITS = ['hour', 'day', 'week', 'month', 'year'] as const;
export type CalendarUnit = (typeof CALENDAR_UNITS)[number];

export interface CalendarParts {
  readonly unit: CalendarUnit;
  /**
   * The day on which a period starts: 1 (Monday) to 7 for a week, and 1 to 31 for a month, where a shorter month uses
   * its last day. It is 1 for all other units. With `isInstant`, it is a Unix time in milliseconds instead.
   */
  readonly anchor: number;
  /** Set if the periods count from one point in time, in UTC. */
  readonly isInstant?: boolean;
  /** An IANA time zone, such as Europe/Berlin. */
  readonly zone: string;
}

/** Identifies a series of periods, such as `month/31/Europe/Berlin`, or `month/@1805135400000/UTC` with an instant. */
export type Calendar = string;

/** When the current period and the next one end, as Unix times in milliseconds. */
export type PeriodEnds = readonly [current: number, next: number];

const ZONE = /^[a-z][\w+-]*(\/[\w+-]+){0,2}$/i;
const HOUR_MS = 3_600_000;
const MEAN_MONTH_MS = 2_629_746_000;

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

/** The calendar that counts from `instant`, a Unix time in milliseconds. Null for days and hours, which follow their zone. */
export function anchoredCalendar(unit: CalendarUnit, instant: number): Calendar | null {
  return unit === 'day' || unit === 'hour' ? null : [unit, `@${instant}`, 'UTC'].join('/');
}

export function partsOf(calendar: Calendar): CalendarParts {
  const [unit, anchor = '', ...zone] = calendar.split('/');
  const parts = { unit: unit as CalendarUnit, anchor: Number(anchor), zone: zone.join('/') };
  return anchor[0] === '@' ? { ...parts, anchor: Number(anchor.slice(1)), isInstant: true } : parts;
}

/**
 * The start of the period that contains `now`, and the next two, or null unless the calendar has an instant. Each is counted from the
 * anchor itself, like Stripe's billing cycles, so January 31 gives February 28 and then March 31. Every customer can have an anchor of
 * their own, so this is plain arithmetic, without a cache.
 */
function anchoredStarts(calendar: Calendar, now: number): readonly [number, number, number] | null {
  const at = calendar.indexOf('@');
  if (at < 0) return null;
  const [unit, anchor] = [unitIn(calendar), Number.parseInt(calendar.slice(at + 1), 10)];
  const date = new Date(anchor);
  const [year, month, day] = [date.getUTCFullYear(), date.getUTCMonth(), date.getUTCDate()];
  const months = unit === 'year' ? 12 : 1;
  const startOf = (periods: number) => {
    if (unit === 'week') return anchor + periods * CALENDAR_MS.week;
    const target = month + periods * months;
    return Math.min(Date.UTC(year, target, day), Date.UTC(year, target + 1, 0)) + (anchor % CALENDAR_MS.day);
  };
  let periods = Math.floor((now - anchor) / (unit === 'week' ? CALENDAR_MS.week : months * MEAN_MONTH_MS));
  while (startOf(periods) > now) periods -= 1;
  while (startOf(periods + 1) <= now) periods += 1;
  return [Math.max(0, startOf(periods)), startOf(periods + 1), startOf(periods + 2)];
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
  const starts = anchoredStarts(calendar, now);
  if (starts !== null) return [starts[1], starts[2]];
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
  const starts = anchoredStarts(calendar, now);
  if (starts !== null) return starts[0];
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
