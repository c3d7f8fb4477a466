#!/usr/bin/env bash
# For one instant in an explicit time zone, date-fns's startOfHour depends on the host's zone, and can be in the future.
#
# Expected: 02:10+02:00 in Berlin, just before the clocks go back, is in the hour from 02:00+02:00, on any host.
# Actual: TZDate resolves the repeated wall time anew, and the host's zone decides which of the two it picks.
# Seen with date-fns 4.4.0 and @date-fns/tz 1.5.0. Output: the hour of 00:10Z starts at 00:00Z on a host in Berlin or
# Tokyo, but at 01:00Z on one in UTC or New York.
# Why it matters: two servers put the same event into different hours of usage.
set -euo pipefail

dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
npm install --silent --no-audit --no-fund date-fns@4.4.0 @date-fns/tz@1.5.0

cat >main.mjs <<'JS'
import { TZDate } from '@date-fns/tz'
import { startOfHour } from 'date-fns'

const seen = []
for (const host of ['Europe/Berlin', 'Asia/Tokyo', 'UTC', 'America/New_York']) {
  process.env.TZ = host
  const start = startOfHour(new TZDate(Date.parse('2027-10-31T00:10Z'), 'Europe/Berlin'))
  seen.push(new Date(start.getTime()).toISOString().slice(11, 16))
  console.log(`On a host in ${host}, the hour of 00:10Z starts at ${seen.at(-1)}Z`)
}
if (seen.join() !== '00:00,00:00,01:00,01:00') throw new Error('This has changed.')
JS
node main.mjs
