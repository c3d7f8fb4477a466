#!/usr/bin/env bash
# In Effect, adding jitter to an hourly schedule makes the job run about twice as often.
#
# Expected: `Schedule.jittered` moves each run by up to 20% of its delay, and there is still about one run per hour.
# Actual: after a run that jitter has made early, `fixed` and `cron` aim at the same full hour again. The job repeats at
# ever shorter gaps until it happens to be late. `spaced` is not affected.
# Seen with effect 4.2.3, on its test clock and with a seed. Output, in runs per 500 hours without and with jitter:
# 500 and 495 for `spaced`, but 500 and 960 for both `fixed` and `cron`.
# Why it matters: jitter that was meant to spread the load doubles it, and an hourly refill or charge is repeated.
set -euo pipefail

dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
npm install --silent --no-audit --no-fund effect@4.2.3

cat >main.mjs <<'JS'
import { Effect, Random, Schedule } from 'effect'
import { TestClock } from 'effect/testing'

const count = (schedule) =>
  Effect.gen(function* () {
    let runs = 0
    yield* Effect.sync(() => (runs += 1)).pipe(Effect.schedule(schedule), Effect.forkChild)
    yield* TestClock.adjust('500 hours')
    return runs
  }).pipe(Random.withSeed(1), Effect.provide(TestClock.layer()), Effect.runPromise)

const schedules = {
  spaced: Schedule.spaced('1 hour'),
  fixed: Schedule.fixed('1 hour'),
  cron: Schedule.cron('0 * * * *', 'UTC'),
}
const seen = []
for (const [name, schedule] of Object.entries(schedules)) {
  const [plain, jittered] = [await count(schedule), await count(Schedule.jittered(schedule))]
  console.log(`${name}: ${plain} runs in 500 hours, and ${jittered} with jitter`)
  seen.push(Math.round(jittered / plain))
}
if (seen.join() !== '1,2,2') throw new Error('This has changed.')
JS
node main.mjs
