#!/usr/bin/env bash
# In rrule, limiting a rule of every 45 minutes to certain hours yields times that the rule doesn't contain.
#
# Expected: BYHOUR only filters a MINUTELY rule (RFC 5545). From midnight, hours 9 and 10 hold 09:00, 09:45 and 10:30.
# Actual: the times are off the grid, by a different amount from day to day. It is all in UTC.
# Seen with rrule 2.8.1. Output for the first day: 09:30 10:15. Filtering by hand and rrule-temporal 2.3.0 both give
# 09:00 09:45 10:30.
# Why it matters: a refill that is limited to business hours runs at the wrong times, and some days once too few.
set -euo pipefail

dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
npm install --silent --no-audit --no-fund rrule@2.8.1 rrule-temporal@2.3.0

cat >main.mjs <<'JS'
import rrule from 'rrule'
import { RRuleTemporal } from 'rrule-temporal'

const allDay = 'DTSTART:20260131T000000Z\nRRULE:FREQ=MINUTELY;INTERVAL=45;UNTIL=20260131T235959Z'
const limited = `${allDay};BYHOUR=9,10`
const seen = [
  rrule.rrulestr(allDay).all().filter((date) => [9, 10].includes(date.getUTCHours())),
  new RRuleTemporal({ rruleString: limited }).all().map((time) => new Date(time.epochMilliseconds)),
  rrule.rrulestr(limited).all(),
].map((dates) => dates.map((date) => date.toISOString().slice(11, 16)).join(' '))
console.log(`By hand: ${seen[0]}. rrule-temporal: ${seen[1]}. rrule: ${seen[2]}.`)
if (seen.join() !== '09:00 09:45 10:30,09:00 09:45 10:30,09:30 10:15') throw new Error('This has changed.')
JS
node main.mjs
