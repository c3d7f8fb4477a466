#!/usr/bin/env bash
# In cron-parser, prev() skips a run that next() returns, if daylight saving time begins at the scheduled hour.
#
# Expected: both walk the same schedule, so the run before October's is the one that follows August's.
# Actual: in Santiago, September 5, 2027 has no midnight. Going forward, that run moves to 01:00. Going backward, it doesn't exist.
# Seen with cron-parser 5.10.7. Output: in 2027, the run after August 5 is on September 5, but the run before October 5 is on August 5.
# In 2026, when that day has a midnight, both are on September 5.
# Why it matters: a monthly job that asks prev() where its period began gets two months, one of which it has already billed.
set -euo pipefail

dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
npm install --silent --no-audit --no-fund cron-parser@5.10.7

cat >main.mjs <<'JS'
import { CronExpressionParser } from 'cron-parser'

const from = (currentDate) => CronExpressionParser.parse('0 0 5 * *', { tz: 'America/Santiago', currentDate })
const seen = [2026, 2027].flatMap((year) => {
  const next = from(`${year}-08-20T00:00Z`).next().toISOString()
  const previous = from(`${year}-09-20T00:00Z`).prev().toISOString()
  console.log(`After August's run: ${next}. Before October's: ${previous}`)
  return [next, previous].map((time) => time.slice(0, 10))
})
if (seen.join() !== '2026-09-05,2026-09-05,2027-09-05,2027-08-05') throw new Error('This has changed.')
JS
node main.mjs
