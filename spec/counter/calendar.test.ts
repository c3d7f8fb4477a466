import test from 'ava';
import { calendarOf, periodEnds } from '../../src/counter/limits/calendar.ts';

/** A calendar, a time, and the ends of its period and of the next one. */
const CASES: Record<string, readonly [string, string, string, string]> = {
  'a period includes its first millisecond': [
    'day/1/UTC',
    '2024-05-01T00:00Z',
    '2024-05-02T00:00Z',
    '2024-05-03T00:00Z',
  ],
  'a period includes its last millisecond': [
    'day/1/UTC',
    '2024-04-30T23:59:59.999Z',
    '2024-05-01T00:00Z',
    '2024-05-02T00:00Z',
  ],
  'the day on which daylight saving time starts has 23 hours': [
    'day/1/Europe/Berlin',
    '2024-03-30T12:00+01:00',
    '2024-03-31T00:00+01:00',
    '2024-04-01T00:00+02:00',
  ],
  'the day on which daylight saving time ends has 25 hours': [
    'day/1/Europe/Berlin',
    '2024-10-26T12:00+02:00',
    '2024-10-27T00:00+02:00',
    '2024-10-28T00:00+01:00',
  ],
  'a skipped hour is no period': [
    'hour/1/Europe/Berlin',
    '2024-03-31T01:30+01:00',
    '2024-03-31T03:00+02:00',
    '2024-03-31T04:00+02:00',
  ],
  'a repeated hour is two periods': [
    'hour/1/Europe/Berlin',
    '2024-10-27T02:30+02:00',
    '2024-10-27T02:00+01:00',
    '2024-10-27T03:00+01:00',
  ],
  'a day without a midnight starts at 1 a.m.': [
    'day/1/America/Sao_Paulo',
    '2018-11-03T12:00-03:00',
    '2018-11-04T01:00-02:00',
    '2018-11-05T00:00-02:00',
  ],
  'a day whose last hour repeats ends after both': [
    'day/1/America/Sao_Paulo',
    '2019-02-16T23:30-02:00',
    '2019-02-17T00:00-03:00',
    '2019-02-18T00:00-03:00',
  ],
  'a day with two midnights starts at the first': [
    'day/1/America/Havana',
    '2023-11-04T12:00-04:00',
    '2023-11-05T00:00-04:00',
    '2023-11-06T00:00-05:00',
  ],
  'a day does not start again when the date goes back': [
    'day/1/America/St_Johns',
    '2010-11-06T23:30-03:30',
    '2010-11-08T00:00-03:30',
    '2010-11-09T00:00-03:30',
  ],
  'a skipped day is no period': [
    'day/1/Pacific/Apia',
    '2011-12-29T12:00-10:00',
    '2011-12-31T00:00+14:00',
    '2012-01-01T00:00+14:00',
  ],
  'a month whose anchor is skipped starts on the next day': [
    'month/30/Pacific/Apia',
    '2011-12-01T12:00-10:00',
    '2011-12-31T00:00+14:00',
    '2012-01-30T00:00+14:00',
  ],
  'hours follow an offset of half an hour': [
    'hour/1/Asia/Kolkata',
    '2024-05-01T10:15+05:30',
    '2024-05-01T11:00+05:30',
    '2024-05-01T12:00+05:30',
  ],
  'an hour is cut short when the clock skips half of it': [
    'hour/1/Australia/Lord_Howe',
    '2024-10-06T01:15+10:30',
    '2024-10-06T02:30+11:00',
    '2024-10-06T03:00+11:00',
  ],
  'a repeated half hour is a period of its own': [
    'hour/1/Australia/Lord_Howe',
    '2024-04-07T01:15+11:00',
    '2024-04-07T01:30+10:30',
    '2024-04-07T02:00+10:30',
  ],
  'an hour continues across a shift that is not on the hour': [
    'hour/1/Pacific/Chatham',
    '2024-09-29T02:15+12:45',
    '2024-09-29T04:00+13:45',
    '2024-09-29T05:00+13:45',
  ],
  'the 31st is the last day of a shorter month': [
    'month/31/UTC',
    '2023-01-31T00:00Z',
    '2023-02-28T00:00Z',
    '2023-03-31T00:00Z',
  ],
  'the 31st is February 29 in a leap year': [
    'month/31/UTC',
    '2024-02-28T12:00Z',
    '2024-02-29T00:00Z',
    '2024-03-31T00:00Z',
  ],
  '2100 is not a leap year': ['month/29/UTC', '2100-02-01T00:00Z', '2100-02-28T00:00Z', '2100-03-29T00:00Z'],
  'a month continues into the next year': [
    'month/15/America/New_York',
    '2023-12-15T00:00-05:00',
    '2024-01-15T00:00-05:00',
    '2024-02-15T00:00-05:00',
  ],
  'a year is local': [
    'year/1/Pacific/Kiritimati',
    '2023-12-31T12:00Z',
    '2025-01-01T00:00+14:00',
    '2026-01-01T00:00+14:00',
  ],
  'a week that starts on Monday includes Sunday': [
    'week/1/UTC',
    '2024-12-29T23:00Z',
    '2024-12-30T00:00Z',
    '2025-01-06T00:00Z',
  ],
  'a week can start on Sunday': [
    'week/7/America/New_York',
    '2024-03-04T12:00-05:00',
    '2024-03-10T00:00-05:00',
    '2024-03-17T00:00-04:00',
  ],
  'a week that started today ends in seven days': [
    'week/3/UTC',
    '2024-05-01T00:00Z',
    '2024-05-08T00:00Z',
    '2024-05-15T00:00Z',
  ],
};

for (const [title, [calendar, now, ...ends]] of Object.entries(CASES)) {
  test(title, (t) => {
    t.deepEqual(periodEnds(calendar, Date.parse(now)), ends.map(Date.parse));
  });
}

test('the cached periods are not used for an earlier or a later time', (t) => {
  for (const hour of [5, 5, 6, 4])
    t.is(periodEnds('hour/1/Etc/GMT+5', hour * 3_600_000)?.[0], (hour + 1) * 3_600_000);
});

// A calendar is stored with its counter, so its name must not depend on which of a zone's names is the current one.
test('a zone keeps the name that it was given, even if that is a link to another', (t) => {
  for (const zone of [
    'Asia/Calcutta',
    'Asia/Kolkata',
    'Europe/Kiev',
    'US/Pacific',
    'Etc/UTC',
    'GMT',
    'EST5EDT',
  ])
    t.is(calendarOf({ unit: 'day', anchor: 1, zone: zone.toLowerCase() }), `day/1/${zone}`);
});

test("a zone's case doesn't matter, and an unknown zone or an impossible anchor is no calendar", (t) => {
  t.is(calendarOf({ unit: 'month', anchor: 31, zone: 'europe/BERLIN' }), 'month/31/Europe/Berlin');
  for (const zone of ['', 'Europe/Atlantis', '+01:00', '2024-01-01T00:00Z', 'UTC '])
    t.is(calendarOf({ unit: 'day', anchor: 1, zone }), null, zone);
  for (const calendar of [
    'month/0/UTC',
    'month/32/UTC',
    'month/1.5/UTC',
    'week/8/UTC',
    'day/2/UTC',
    'minute/1/UTC',
    'day',
    '',
  ])
    t.is(periodEnds(calendar, 0), null, calendar);
});
