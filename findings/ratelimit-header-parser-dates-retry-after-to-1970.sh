#!/usr/bin/env bash
# If a response has Retry-After but no reset header, ratelimit-header-parser reports a reset in 1970.
#
# Expected: with `Retry-After: 60`, the reset is a minute from now, as with `X-RateLimit-Reset: 60`.
# Actual: the delay is read as a Unix time, so the reset is 1970-01-01T00:01:00Z. The other form that RFC 9110 allows, a
# date, yields an invalid Date.
# Seen with ratelimit-header-parser 0.2.1.
# Why it matters: a client that sleeps until the reset retries at once, although the server told it how long to wait.
set -euo pipefail

dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
npm install --silent --no-audit --no-fund ratelimit-header-parser@0.2.1

cat >reset.mjs <<'JS'
import { getRateLimit } from 'ratelimit-header-parser'

const resetWith = (name, value) => {
  const { reset } = getRateLimit(new Headers({ 'X-RateLimit-Limit': '5', 'X-RateLimit-Remaining': '0', [name]: value }))
  console.log(`${name}: ${value} resets at`, reset)
  return reset.getTime()
}
const control = resetWith('X-RateLimit-Reset', '60')
const delay = resetWith('Retry-After', '60')
const date = resetWith('Retry-After', new Date(Date.now() + 60_000).toUTCString())
if (!(control > Date.now()) || delay !== 60_000 || !Number.isNaN(date)) throw new Error('This has changed.')
JS
node reset.mjs
