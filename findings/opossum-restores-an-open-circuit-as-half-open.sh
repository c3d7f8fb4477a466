#!/usr/bin/env bash
# An Opossum circuit that opened a moment ago is half-open once it is restored from toJSON().
#
# Expected: the copy stays open for the rest of resetTimeout, like the original.
# Actual: the saved lastTimerAt is the time when the breaker was constructed, not when it opened.
# Seen with opossum 10.0.0, on a simulated clock. Output: the copy is open if the breaker was new, and half-open if it
# was a minute old.
# Why it matters: saved state is meant for short-lived workers. Each new one calls the failing service at once.
set -euo pipefail

dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
npm install --silent --no-audit --no-fund opossum@10.0.0

cat >main.mjs <<'JS'
import CircuitBreaker from 'opossum'

let now = Date.parse('2027-01-01T00:00Z')
Date.now = () => now
const fail = () => Promise.reject(new Error('unavailable'))
const describe = ({ opened, halfOpen }) => (opened ? 'open' : halfOpen ? 'half-open' : 'closed')

const seen = []
for (const age of [0, 60_000]) {
  const original = new CircuitBreaker(fail, { resetTimeout: 30_000 })
  now += age
  await original.fire().catch(() => {})
  const copy = new CircuitBreaker(fail, { resetTimeout: 30_000, state: original.toJSON().state })
  console.log({ age, original: describe(original), copy: describe(copy) })
  seen.push(describe(original), describe(copy))
}
if (seen.join() !== 'open,open,open,half-open') throw new Error('This has changed.')
JS
node main.mjs
