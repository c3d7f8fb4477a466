#!/usr/bin/env bash
# In rate-limiter-flexible, wrapping a limiter in RLWrapperTimeouts erases the block of its insurance limiter.
#
# Expected: the wrapper adds a time limit to each call, and leaves the wrapped limiter as it is.
# Actual: the wrapper adopts the limiter's insuranceLimiter, and overwrites its blockDuration with its own, which is 0 by default.
# Both share that object, so the original limiter changes too, even if the wrapper is never called. The wrapper also reports
# 0 points, so a RateLimiterQueue on top of it rejects every request as too large.
# Seen with rate-limiter-flexible 11.7.1. Output: while Redis is unreachable, a key over the limit must wait for 15 minutes, but
# only for 1 once a wrapper exists, and the queue says "Requested tokens 1 exceeds maximum 0 tokens per interval".
# Why it matters: the insurance limiter runs only during an outage, so no ordinary test shows that it has changed.
set -euo pipefail

dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
npm install --silent --no-audit --no-fund rate-limiter-flexible@11.7.1 ioredis@6.2.0

cat >main.mjs <<'JS'
import { Redis } from 'ioredis'
import { RateLimiterMemory, RateLimiterQueue, RateLimiterRedis, RLWrapperTimeouts } from 'rate-limiter-flexible'

const storeClient = new Redis({ path: 'no-such-socket', enableOfflineQueue: false }).on('error', () => {})
const rule = { points: 1, duration: 60, blockDuration: 900 }
const limiter = new RateLimiterRedis({ ...rule, storeClient, insuranceLimiter: new RateLimiterMemory(rule) })
async function minutesToWait(key) {
  await limiter.consume(key)
  const { msBeforeNext } = await limiter.consume(key).catch((rejection) => rejection)
  return Math.ceil(msBeforeNext / 60_000)
}

const before = await minutesToWait('first')
const wrapper = new RLWrapperTimeouts({ limiter, timeoutMs: 500 })
const after = await minutesToWait('second')
const queued = await new RateLimiterQueue(wrapper).removeTokens(1).then(() => 'admitted', ({ message }) => message)
console.log(`Minutes to wait: ${before} before the wrapper was created, and ${after} after`)
console.log(`The first request of a queue on the wrapper: ${queued}`)
if (before !== 15 || after !== 1 || !queued.includes('maximum 0'))
  throw new Error('This has changed: expected the wrapper to drop the block and the points.')
process.exit()
JS
node main.mjs
