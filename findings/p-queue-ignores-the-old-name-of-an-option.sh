#!/usr/bin/env bash
# p-queue still declares `carryoverConcurrencyCount` and has a fallback for it, but the option has no effect.
#
# Expected: it works like `carryoverIntervalCount`, since the types only mark it as deprecated and renamed.
# Actual: the new name gets its default of false first, so the fallback is never reached.
# Seen with p-queue 9.3.5. Output: while the first task is unfinished, 1 task starts under the new name, and 3 under the old.
# Why it matters: code with the old name compiles and runs, but no longer waits for slow tasks.
set -euo pipefail

dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
npm install --silent --no-audit --no-fund p-queue@9.3.5

cat >main.mjs <<'JS'
import { setTimeout as sleep } from 'node:timers/promises'
import PQueue from 'p-queue'

const seen = []
for (const option of ['carryoverIntervalCount', 'carryoverConcurrencyCount']) {
  const queue = new PQueue({ interval: 50, intervalCap: 1, [option]: true })
  const slow = sleep(1500)
  for (let task = 0; task < 3; task += 1) queue.add(() => slow)
  await sleep(1000)
  seen.push(queue.pending)
  console.log(`With ${option}: ${queue.pending} running`)
  await queue.onIdle()
}
if (seen.join() !== '1,3') throw new Error('This has changed.')
JS
node main.mjs
