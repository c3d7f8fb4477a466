#!/usr/bin/env bash
# The npm package iso8601-duration converts PT1M to 3660 seconds just before the clocks go forward.
#
# Expected: 60 seconds at any time. Only days and larger units depend on the calendar.
# Actual: toSeconds measures from the current time, and adds the change of the zone's offset to a result that was right.
# Seen with iso8601-duration 2.2.0, in Berlin's zone. Output: PT1M, PT1H and PT2H are 60, 3600 and 7200 seconds on
# March 27, 2027 at 00:59:30 UTC, but 3660, 7200 and 7200 a day later.
# Why it matters: a service that reads its settings at that moment keeps a wrong window until it restarts.
set -euo pipefail

dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
npm install --silent --no-audit --no-fund iso8601-duration@2.2.0

cat >main.mjs <<'JS'
import { mock } from 'node:test'
import { parse, toSeconds } from 'iso8601-duration'

const seen = ['2027-03-27T00:59:30Z', '2027-03-28T00:59:30Z'].map((time) => {
  mock.timers.enable({ apis: ['Date'], now: Date.parse(time) })
  const seconds = ['PT1M', 'PT1H', 'PT2H'].map((text) => toSeconds(parse(text))).join(' ')
  mock.timers.reset()
  console.log(`At ${time}: ${seconds}`)
  return seconds
})
if (seen.join() !== '60 3600 7200,3660 7200 7200') throw new Error('This has changed.')
JS
TZ=Europe/Berlin node main.mjs
