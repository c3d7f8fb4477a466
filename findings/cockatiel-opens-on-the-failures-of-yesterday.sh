#!/usr/bin/env bash
# Cockatiel's SamplingBreaker, set to look at the last 10 seconds, opens because of failures from a day ago.
#
# Expected: one failure in 10 seconds is below a `minimumRps` of 1, so the circuit stays closed.
# Actual: a call moves the window on by at most one bucket, however much time has passed. Old calls still count.
# Seen with cockatiel 4.0.0, on a simulated clock. Output: Closed after 9 failures, and Open after one more a day later.
# Why it matters: a job that runs now and then is cut off at its first error, because of an outage that is long over.
set -euo pipefail

dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
npm install --silent --no-audit --no-fund cockatiel@4.0.0

cat >main.mjs <<'JS'
import { CircuitState, SamplingBreaker, circuitBreaker, handleAll } from 'cockatiel'

let now = Date.parse('2027-01-01T00:00Z')
Date.now = () => now
const breaker = new SamplingBreaker({ threshold: 0.5, duration: 10_000, minimumRps: 1 })
const policy = circuitBreaker(handleAll, { breaker, halfOpenAfter: 30_000 })
const fail = () => policy.execute(() => Promise.reject(new Error('unavailable'))).catch(() => {})

for (let call = 0; call < 9; call += 1) await fail()
const before = CircuitState[policy.state]
now += 86_400_000
await fail()
const after = CircuitState[policy.state]
console.log(`After 9 failures: ${before}. After one more, a day later: ${after}.`)
if (`${before} ${after}` !== 'Closed Open') throw new Error('This has changed.')
JS
node main.mjs
