#!/usr/bin/env bash
# The `eventLoopDelay` of overload-protection stays at 0 during stalls, unless an unrelated memory limit is set.
#
# Expected: the delay of the latest sample. The README says it is always 0 if `maxEventLoopDelay` is 0, and names no other case.
# Actual: it is refreshed only when the delay crosses the limit, or as a side effect of checking memory, which is off by default.
# Seen with overload-protection 1.2.3. Output: stalls of 300 ms are reported as 0 ms, and as about 300 ms with `maxRssBytes`.
# Why it matters: the number shows a healthy server until the moment it starts to shed load.
set -euo pipefail

dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
npm install --silent --no-audit --no-fund overload-protection@1.2.3

cat >main.mjs <<'JS'
import { setTimeout as sleep } from 'node:timers/promises'
import protect from 'overload-protection'

async function longest(memory) {
  const guard = protect('http', { maxEventLoopDelay: 10_000, ...memory })
  let delay = 0
  for (let stall = 0; stall < 5; stall += 1) {
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 300)
    await sleep(1)
    delay = Math.max(delay, guard.eventLoopDelay)
  }
  guard.stop()
  console.log(`With ${JSON.stringify(memory)}, the longest delay is ${Math.round(delay)} ms`)
  return delay
}
if ((await longest({})) !== 0 || !((await longest({ maxRssBytes: 1e12 })) > 250)) throw new Error('This has changed.')
JS
node main.mjs
