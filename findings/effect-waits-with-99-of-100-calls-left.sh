#!/usr/bin/env bash
# Effect's rate-limited HTTP client holds its second request for 14 minutes, after the server said that 99 of 100 remain.
#
# Expected: client and server agree on 100 calls a day, so the second goes out at once, at any time of day.
# Actual: withRateLimiter takes RateLimit-Reset, the time left in the window, for the window's length. The first call was
# booked as a hundredth of a day, and is now valued at a hundredth of what is left. The second waits out the difference.
# Seen with effect 4.2.3, on its test clock. This script supplies the responses itself.
# Output (wait of the second request): "reset in 24 h: 0 s; reset in 12 h: 432 s; reset in 1 h: 828 s".
# Why it matters: a correctly configured client stalls on correct headers, and the longer, the sooner its quota renews.
set -euo pipefail

dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
npm install --silent --no-audit --no-fund effect@4.2.3

cat >main.mjs <<'JS'
import { Clock, Effect, Fiber } from 'effect'
import { HttpClient, HttpClientResponse } from 'effect/http'
import { RateLimiter } from 'effect/persistence'
import { TestClock } from 'effect/testing'

const seen = []
for (const hours of [24, 12, 1]) {
  const arrivals = []
  const server = HttpClient.make((request) =>
    Effect.map(Clock.currentTimeMillis, (now) => {
      arrivals.push(now / 1000)
      const headers = { 'RateLimit-Limit': 100, 'RateLimit-Remaining': 100 - arrivals.length, 'RateLimit-Reset': hours * 3600 - now / 1000 }
      return HttpClientResponse.fromWeb(request, new Response(null, { headers }))
    }),
  )
  await Effect.gen(function* () {
    const client = HttpClient.withRateLimiter(server, { limiter: yield* RateLimiter.make, key: 'api', limit: 100, window: '1 day' })
    const call = client.get('http://localhost/')
    const calls = yield* Effect.forkChild(Effect.andThen(call, call))
    yield* TestClock.adjust('1 day')
    yield* Fiber.join(calls)
  }).pipe(Effect.provide(RateLimiter.layerStoreMemory), Effect.provide(TestClock.layer()), Effect.runPromise)
  seen.push(`reset in ${hours} h: ${arrivals[1] - arrivals[0]} s`)
}
console.log(seen.join('; '))
if (seen.join('; ') !== 'reset in 24 h: 0 s; reset in 12 h: 432 s; reset in 1 h: 828 s') throw new Error('This has changed.')
JS
node main.mjs
