#!/usr/bin/env bash
# When daylight saving time ends, ratelimit-header-parser turns "resets in 60 seconds" into a time that is an hour off.
#
# Expected: the reset is 60 seconds from now, since the header holds a duration and has no time zone.
# Actual: the seconds are added to the local time of day. Just before the clocks go back, the reset is 3,660 seconds away.
# During the repeated hour, it is 3,540 seconds in the past.
# Seen with ratelimit-header-parser 0.2.1.
# Why it matters: once a year, a client that sleeps until the reset stalls for an hour, or retries without a pause for an
# hour. Tests that run in UTC never show it.
set -euo pipefail

dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
npm install --silent --no-audit --no-fund ratelimit-header-parser@0.2.1

cat >reset.mjs <<'JS'
import { mock } from 'node:test'
import { getRateLimit } from 'ratelimit-header-parser'

const headers = new Headers({ RateLimit: '"minute";r=0;t=60' })
const waits = ['04:30:00', '05:59:30', '06:30:00'].map((time) => {
  mock.timers.enable({ apis: ['Date'], now: Date.parse(`2026-11-01T${time}Z`) })
  const seconds = (getRateLimit(headers).reset - Date.now()) / 1000
  console.log(`At ${new Date().toTimeString()}, t=60 means a wait of ${seconds} seconds`)
  mock.timers.reset()
  return seconds
})
if (waits.join() !== '60,3660,-3540') throw new Error('This has changed.')
JS
TZ=America/New_York node reset.mjs
