#!/usr/bin/env bash
# With `retryOnRateLimit: false`, Lago's client for JavaScript still retries a 429 three times, and no longer waits in between.
#
# Expected: one request, and then a LagoRateLimitError.
# Actual: the client throws that error inside its own retry loop, which catches it and tries again. `maxRetries: 0` does turn retries off.
# Seen with lago-javascript-client 1.53.0. This script supplies the responses itself. Output: 4 requests without a pause, and 1 with `maxRetries: 0`.
# Why it matters: a job that turns retries off to pace itself sends four times the requests just when it is told to slow down.
set -euo pipefail

dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
npm install --silent --no-audit --no-fund lago-javascript-client@1.53.0

cat >main.mjs <<'JS'
import { Client } from 'lago-javascript-client'

const event = { transaction_id: 'call-1', external_subscription_id: 'acme', code: 'calls' }
const seen = []
for (const rateLimitRetry of [{ retryOnRateLimit: false }, { maxRetries: 0 }]) {
  let requests = 0
  const customFetch = async () => {
    requests += 1
    return Response.json({}, { status: 429, headers: { 'x-ratelimit-reset': '10' } })
  }
  const start = performance.now()
  const error = await Client('test', { baseUrl: 'http://127.0.0.1', customFetch, rateLimitRetry }).events.createEvent({ event }).catch((error) => error)
  const hasWaited = performance.now() - start > 9_000
  seen.push(`${requests} sent, ${hasWaited ? 'paused' : 'no pause'}, ${error.name}`)
  console.log(`${JSON.stringify(rateLimitRetry)}: ${seen.at(-1)}`)
}
if (seen.join('; ') !== '4 sent, no pause, LagoRateLimitError; 1 sent, no pause, LagoRateLimitError') throw new Error('This has changed.')
JS
node main.mjs
